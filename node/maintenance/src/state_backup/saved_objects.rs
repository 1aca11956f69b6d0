//! The records of Kubernetes objects in a backup, and the changes that restore them.

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_cluster::meta::{KubernetesObjects, OBJECT_CHANGE_BYTES_MAX, ObjectChange};
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::content::Content;
use super::keys::StateKeys;
use crate::restore_error::RestoreError;

/// Rules have no place for a secret. Objects of any other kind may hold one.
const RULE_PREFIX: &str = "PrometheusRule/";
/// A name that no document can have.
const SECRET_NAME: &str = "kubernetes:objects";

type Records = BTreeMap<Arc<str>, Arc<str>>;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SavedObjects {
    is_complete: bool,
    rules: Records,
    /// The records of the other kinds as a JSON object, if there are any.
    others: Option<Content>,
}

impl SavedObjects {
    /// Returns `None` if there are no objects.
    pub(super) fn of(objects: &KubernetesObjects, keys: &StateKeys) -> Result<Option<Self>, RestoreError> {
        // The summary of the leader's watches is the only record whose key has no slash.
        let records = objects.records.clone().into_iter().filter(|(key, _)| key.contains('/'));
        let (rules, others): (Records, Records) = records.partition(|(key, _)| key.starts_with(RULE_PREFIX));
        let others = if others.is_empty() {
            None
        } else {
            Some(Content::secret(SECRET_NAME, &serde_json::to_string(&others)?, keys)?)
        };
        let has_objects = !rules.is_empty() || others.is_some();
        Ok(has_objects.then_some(Self { is_complete: objects.is_complete, rules, others }))
    }

    pub(super) fn secret(&self) -> Option<(String, &Content)> {
        self.others.as_ref().map(|content| (SECRET_NAME.to_owned(), content))
    }

    /// Returns the changes that add the missing records. Metadata that has a complete list needs none, because the API
    /// server brings it up to date.
    pub(super) fn changes(&self, current: &KubernetesObjects, keys: &StateKeys) -> Vec<ObjectChange> {
        if current.is_complete {
            return Vec::new();
        }
        let others: Option<Records> = match &self.others {
            Some(content) => content.text(SECRET_NAME, keys).and_then(|text| serde_json::from_str(&text).ok()),
            None => Some(Records::new()),
        };
        if others.is_none() {
            warn!("of the Kubernetes objects, only rules can be restored: the others need the API server");
        }

        let mut changes = Vec::<ObjectChange>::new();
        let mut room = 0;
        let saved = self.rules.iter().chain(others.iter().flatten());
        for (key, record) in saved.filter(|(key, _)| !current.records.contains_key(*key)) {
            let bytes = key.len() + record.len();
            if bytes > room {
                changes.push(ObjectChange {
                    expected: current.revision + changes.len() as u64,
                    ..ObjectChange::default()
                });
                room = OBJECT_CHANGE_BYTES_MAX;
            }

            room = room.saturating_sub(bytes);
            let change = changes.last_mut().expect("the first record adds one");
            change.writes.insert(Arc::clone(key), Some(Arc::clone(record)));
        }

        if let Some(last) = changes.last_mut() {
            last.completes = self.is_complete && others.is_some();
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn objects(records: &[(&str, &str)]) -> KubernetesObjects {
        let records = records.iter().map(|(key, record)| (Arc::from(*key), Arc::from(*record))).collect();
        KubernetesObjects { revision: 7, is_complete: true, records }
    }

    /// Returns the expected revision, the number of writes and `completes` of each change.
    fn shape(changes: &[ObjectChange]) -> Vec<(u64, usize, bool)> {
        changes.iter().map(|change| (change.expected, change.writes.len(), change.completes)).collect()
    }

    #[test]
    fn rules_need_no_key_and_only_all_objects_complete_the_list() {
        let large = "x".repeat(OBJECT_CHANGE_BYTES_MAX - 20);
        let all = objects(&[("PrometheusRule/a/b", large.as_str()), ("Probe/a/b", "hunter2"), ("summary", "{}")]);
        let with_key = StateKeys::parse(&"ab".repeat(32)).unwrap();
        for (keys, expected) in
            [(with_key, vec![(0, 1, false), (1, 1, true)]), (StateKeys::default(), vec![(0, 1, false)])]
        {
            let saved = SavedObjects::of(&all, &keys).unwrap().unwrap();
            assert!(!serde_json::to_string(&saved).unwrap().contains("hunter2"));
            assert_eq!(shape(&saved.changes(&KubernetesObjects::default(), &keys)), expected);
            assert!(saved.changes(&objects(&[]), &keys).is_empty(), "a complete list is not changed");
        }
    }

    #[test]
    fn a_kept_backup_adds_only_the_missing_records() {
        let saved: SavedObjects = serde_json::from_str(include_str!("objects-8.json")).unwrap();
        let current = KubernetesObjects { is_complete: false, ..objects(&[("PrometheusRule/shop/web", "newer")]) };
        assert_eq!(shape(&saved.changes(&current, &StateKeys::default())), [(7, 1, false)]);
    }
}

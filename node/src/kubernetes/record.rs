//! What the metadata stores about each object. The layout is in `docs/format/kubernetes-objects.md`.

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_cluster::meta::{KubernetesObjects, OBJECT_CHANGE_BYTES_MAX, ObjectChange};
use pharos_operator::ObjectId;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tracing::warn;

const SUMMARY_KEY: &str = "summary";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Verdict {
    Accepted,
    Rejected,
    NotSelected,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    pub id: ObjectId,
    pub uid: String,
    /// The newest generation, which the verdict is about.
    pub generation: u64,
    /// Empty if the namespace maps to no valid tenant.
    pub tenant: String,
    pub verdict: Verdict,
    pub reason: String,
    /// The last accepted generation, which stays in effect while a newer one is rejected.
    pub accepted: Option<Arc<Value>>,
}

/// What the leader reports about its watches.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Summary {
    pub warnings: Vec<String>,
    pub failing_watches: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Records {
    pub objects: BTreeMap<ObjectId, Arc<Record>>,
    pub summary: Summary,
    /// Whether all kinds have been listed once.
    pub is_complete: bool,
}

/// A change of the metadata, with its records whose verdicts are new.
pub(super) type Change = (ObjectChange, Vec<Arc<Record>>);

/// The records in the metadata, each of which is parsed once.
#[derive(Default)]
pub(super) struct Stored {
    texts: Arc<KubernetesObjects>,
    parsed: BTreeMap<Arc<str>, Arc<Record>>,
    pub records: Arc<Records>,
}

impl Stored {
    pub(super) fn follow(&mut self, texts: Arc<KubernetesObjects>) {
        if texts.revision == self.texts.revision {
            return;
        }
        let mut parsed = BTreeMap::new();
        let mut summary = Summary::default();
        for (key, text) in &texts.records {
            if &**key == SUMMARY_KEY {
                summary = serde_json::from_str(text).unwrap_or_default();
                continue;
            }
            let known = self.parsed.get(key).filter(|_| self.texts.records.get(key) == Some(text)).cloned();
            match known.map_or_else(|| serde_json::from_str::<Arc<Record>>(text), Ok) {
                Ok(record) => drop(parsed.insert(key.clone(), record)),
                Err(error) => warn!(key = &**key, %error, "skipping a Kubernetes object that this release cannot read"),
            }
        }
        let objects = parsed.values().map(|record| (record.id.clone(), record.clone())).collect();
        *self = Self { records: Arc::new(Records { objects, summary, is_complete: texts.is_complete }), parsed, texts };
    }

    /// Returns the changes that turn the stored records into `wanted`, in the order in which to commit them.
    pub(super) fn changes(&self, wanted: &Records) -> Vec<Change> {
        let known = &self.records;
        let changed = wanted.objects.iter().filter(|(id, record)| known.objects.get(*id) != Some(*record));
        let written = changed.map(|(id, record)| {
            let is_new = known.objects.get(id).is_none_or(|old| news(old) != news(record));
            (key(id), Some(text(record)), is_new.then(|| record.clone()))
        });
        let gone = known.objects.keys().filter(|id| !wanted.objects.contains_key(*id)).map(|id| (key(id), None, None));
        let has_new_summary = wanted.summary != known.summary || wanted.is_complete && !known.is_complete;
        let summary = has_new_summary.then(|| (Arc::from(SUMMARY_KEY), Some(text(&wanted.summary)), None));

        let mut changes = Vec::<Change>::new();
        let mut room = 0;
        // Removals come last, so that a rule that has moved between objects is never absent.
        for (key, text, news) in written.chain(gone).chain(summary) {
            let bytes = key.len() + text.as_deref().map_or(0, str::len);
            if bytes > room {
                let expected = self.texts.revision + changes.len() as u64;
                changes.push((ObjectChange { expected, ..ObjectChange::default() }, Vec::new()));
                room = OBJECT_CHANGE_BYTES_MAX;
            }
            room = room.saturating_sub(bytes);

            let (change, of_change) = changes.last_mut().expect("the first write adds one");
            change.completes = &*key == SUMMARY_KEY && wanted.is_complete;
            change.writes.insert(key, text);
            of_change.extend(news);
        }
        changes
    }
}

/// Returns what an Event would say about a record.
fn news(record: &Record) -> (&str, Verdict, &str, Option<u64>) {
    let generation = (record.verdict == Verdict::Rejected).then_some(record.generation);
    (&record.uid, record.verdict, &record.reason, generation)
}

fn key(id: &ObjectId) -> Arc<str> {
    format!("{}/{}/{}", id.kind, id.namespace, id.name).into()
}

fn text(value: &impl Serialize) -> Arc<str> {
    serde_json::to_string(value).expect("records are plain data").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept() -> Stored {
        let mut stored = Stored::default();
        stored.follow(serde_json::from_str(include_str!("records-8.json")).unwrap());
        stored
    }

    #[test]
    fn the_records_of_protocol_8_are_read_and_cause_no_change() {
        let stored = kept();
        let record = stored.records.objects.values().next().unwrap();
        assert_eq!((record.id.to_string().as_str(), record.verdict), ("PrometheusRule shop/web", Verdict::Rejected));
        assert_eq!(record.accepted.as_ref().unwrap()["metadata"]["generation"], 1);
        assert_eq!(stored.records.summary.failing_watches, 1);
        assert!(stored.changes(&stored.records).is_empty());
    }

    #[test]
    fn a_long_list_is_split_and_only_its_last_change_completes_it() {
        let mut wanted = Records::clone(&kept().records);
        let (id, record) = wanted.objects.pop_first().unwrap();
        for number in 0..5 {
            let id = ObjectId { name: number.to_string(), ..id.clone() };
            let record = Record { id: id.clone(), reason: "x".repeat(200 << 10), ..Record::clone(&record) };
            wanted.objects.insert(id, Arc::new(record));
        }
        let changes = Stored::default().changes(&wanted);
        let shape: Vec<_> = changes.iter().map(|(it, news)| (it.expected, news.len(), it.completes)).collect();
        assert_eq!(shape, [(0, 2, false), (1, 2, false), (2, 1, true)]);
    }
}

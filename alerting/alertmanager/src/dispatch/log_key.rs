//! Identifiers of aggregation groups and their log entries. They must be the same on every node and in every release.

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_model::LabelSet;
use pharos_model::labels::quote;

use crate::deliver::notification_log::LogKey;
use crate::route::{Node, group_labels};

/// Identifies an aggregation group.
///
/// Routes with the same key may group by different labels, and still produce the same group labels for an alert that
/// lacks some of them. The receiver is therefore part of the id, so that each route notifies its own receiver. A
/// receiver that both routes share is notified once.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupId {
    /// The route's key.
    pub route: Arc<str>,
    /// The route's index among the routes that have the same key and group by the same labels.
    pub duplicates_before: usize,
    /// The group labels, which all alerts of the group have in common.
    pub labels: LabelSet,
    pub receiver: Arc<str>,
}

/// The components of a log key: a group, and an integration of its receiver, identified by its kind and its index
/// within that kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogKeyParts {
    pub group: GroupId,
    pub kind: String,
    pub index: usize,
}

impl GroupId {
    /// Returns the id of the group that `route` assigns to an alert.
    pub fn of(route: &Node, alert: &LabelSet) -> Self {
        Self {
            route: route.key.clone(),
            duplicates_before: route.duplicates_before,
            labels: group_labels(&route.group_by, alert),
            receiver: route.receiver.clone(),
        }
    }

    /// Returns whether the two ids are equal except for their receivers.
    pub fn differs_only_in_receiver(&self, other: &Self) -> bool {
        (&self.route, self.duplicates_before, &self.labels) == (&other.route, other.duplicates_before, &other.labels)
    }

    /// Returns the group key that receivers are sent and by which they identify incidents.
    pub fn group_key(&self) -> String {
        let labels: Vec<_> = self.labels.iter().map(|label| format!("{}={}", label.name, quote(label.value))).collect();
        format!("{}:{{{}}}", self.route, labels.join(", "))
    }
}

impl LogKeyParts {
    /// Encodes the key as JSON, so that it can be parsed back whatever characters the names contain.
    pub fn key(&self) -> LogKey {
        let Self { group: GroupId { route, duplicates_before, labels, receiver }, kind, index } = self;
        let labels: BTreeMap<_, _> = labels.iter().map(|label| (label.name, label.value)).collect();
        let parts = (route, duplicates_before, labels, receiver, kind, index);
        let text = serde_json::to_string(&parts).expect("texts and numbers");
        LogKey(text.into())
    }

    /// Parses a log key. Returns `None` if it is malformed.
    pub fn of(key: &LogKey) -> Option<Self> {
        let (route, duplicates_before, labels, receiver, kind, index) = serde_json::from_str(&key.0).ok()?;
        let labels: BTreeMap<String, String> = labels;
        let labels = LabelSet::from_pairs(&labels);
        Some(Self { group: GroupId { route, duplicates_before, labels, receiver }, kind, index })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_key_can_be_parsed() {
        let group = GroupId {
            route: "{}/{severity=\"page\"}".into(),
            duplicates_before: 1,
            labels: LabelSet::from_pairs([("alertname", "a \"b\""), ("job", "ä/1")]),
            receiver: "team/\"x\"".into(),
        };
        assert_eq!(group.group_key(), r#"{}/{severity="page"}:{alertname="a \"b\"", job="ä/1"}"#);
        let parts = LogKeyParts { group, kind: "webhook".to_owned(), index: 2 };
        assert_eq!(
            &*parts.key().0,
            r#"["{}/{severity=\"page\"}",1,{"alertname":"a \"b\"","job":"ä/1"},"team/\"x\"","webhook",2]"#
        );
        assert_eq!(LogKeyParts::of(&parts.key()), Some(parts));
        assert_eq!(LogKeyParts::of(&LogKey("other".into())), None);
    }
}

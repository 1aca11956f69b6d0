//! Names of aggregation groups and of their log entries, the same on every node and in every release.

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_model::LabelSet;
use pharos_model::labels::quote;

use crate::deliver::notification_log::LogKey;
use crate::route::{Node, group_labels};

/// Routes with the same key may group by different labels, and come to the same ones for an alert that lacks some. So the receiver is part
/// of the name: each is notified by its own route. One that both routes have is notified once.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupId {
    /// The route's key.
    pub route: Arc<str>,
    /// The route's place among those with the same key that group by the same labels.
    pub duplicates_before: usize,
    /// What the group's alerts have in common.
    pub labels: LabelSet,
    pub receiver: Arc<str>,
}

/// Where a log entry belongs: a group, and an integration of its receiver by its kind and its place among those of that kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogKeyParts {
    pub group: GroupId,
    pub kind: String,
    pub index: usize,
}

impl GroupId {
    /// The group of an alert that has come to a route.
    pub fn of(route: &Node, alert: &LabelSet) -> Self {
        Self {
            route: route.key.clone(),
            duplicates_before: route.duplicates_before,
            labels: group_labels(&route.group_by, alert),
            receiver: route.receiver.clone(),
        }
    }

    /// Whether they differ by their receivers alone.
    pub fn is_beside(&self, other: &Self) -> bool {
        (&self.route, self.duplicates_before, &self.labels) == (&other.route, other.duplicates_before, &other.labels)
    }

    /// As receivers see it, and know their incidents by.
    pub fn group_key(&self) -> String {
        let labels: Vec<_> = self.labels.iter().map(|label| format!("{}={}", label.name, quote(label.value))).collect();
        format!("{}:{{{}}}", self.route, labels.join(", "))
    }
}

impl LogKeyParts {
    /// JSON, so that any name can be read back.
    pub fn key(&self) -> LogKey {
        let Self { group: GroupId { route, duplicates_before, labels, receiver }, kind, index } = self;
        let labels: BTreeMap<_, _> = labels.iter().map(|label| (label.name, label.value)).collect();
        let parts = (route, duplicates_before, labels, receiver, kind, index);
        let text = serde_json::to_string(&parts).expect("texts and numbers");
        LogKey(text.into())
    }

    /// `None` for a key that no release has made.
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

//! Group labels and group keys. Receivers see the keys and identify incidents by them. The keys match the
//! Alertmanager's byte for byte, so that Pharos can close incidents that an Alertmanager opened.

use pharos_model::LabelSet;
use pharos_model::labels::quote;

use super::tree::Node;
use crate::config::GroupBy;

/// Returns the group labels of an alert. A `group_by` label that the alert lacks is omitted.
pub fn group_labels(group_by: &GroupBy, alert: &LabelSet) -> LabelSet {
    match group_by {
        GroupBy::All => alert.clone(),
        GroupBy::Labels(names) => alert.filter(|name| names.contains(name)),
    }
}

/// Returns the group key, which is the path to the route followed by the group labels:
/// `{}/{severity="page"}:{alertname="Down"}`.
pub fn group_key(route: &Node, group: &LabelSet) -> String {
    let labels: Vec<String> = group.iter().map(|label| format!("{}={}", label.name, quote(label.value))).collect();
    format!("{}:{{{}}}", route.key, labels.join(", "))
}

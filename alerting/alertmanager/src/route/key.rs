//! Groups and their keys. Receivers see the keys, and incidents are known by them: they are the Alertmanager's byte for byte, so that
//! what it opened is closed from here.

use pharos_model::LabelSet;
use pharos_model::labels::quote;

use super::tree::Node;
use crate::config::GroupBy;

/// What the alerts of a group have in common. A label that an alert lacks is not among them.
pub fn group_labels(group_by: &GroupBy, alert: &LabelSet) -> LabelSet {
    match group_by {
        GroupBy::All => alert.clone(),
        GroupBy::Labels(names) => alert.filter(|name| names.contains(name)),
    }
}

/// `{}/{severity="page"}:{alertname="Down"}`: the way to the route, and the group's labels.
pub fn group_key(route: &Node, group: &LabelSet) -> String {
    let labels: Vec<String> = group.iter().map(|label| format!("{}={}", label.name, quote(label.value))).collect();
    format!("{}:{{{}}}", route.key, labels.join(", "))
}

//! Recognizes alerting rules that have moved to another group or file.
//!
//! The new group may be on another node, and resumes the alerts from their series ([`super::restore`]). The old group
//! keeps them firing until the new one has had time to do so, and then drops them without resolving them.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use parking_lot::RwLock;
use pharos_model::{LabelSet, TimestampMs};

use super::alert::{ALERT_STATE, Alert, fixed_labels, identity_of_series};
use super::configured_group::ConfiguredGroup;
use super::group::Rule;
use super::state::GroupState;

/// The old group reports the alerts for two intervals of the new group plus this time, in which all nodes reload.
const HANDOVER_GRACE_MS: i64 = 60_000;

/// The alerting rules of all configured groups, by expression. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct AlertingRules(Arc<RwLock<HashMap<String, Vec<Location>>>>);

#[derive(Debug)]
struct Location {
    group: Arc<str>,
    interval_ms: i64,
    /// The labels that all alerts of the rule have.
    labels: Vec<(String, String)>,
}

impl AlertingRules {
    pub(crate) fn set(&self, groups: &[ConfiguredGroup]) {
        let mut rules: HashMap<String, Vec<Location>> = HashMap::new();
        for configured in groups {
            for rule in &configured.group.rules {
                let Rule::Alerting(rule) = rule else { continue };
                let labels = fixed_labels(rule).map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
                let location = Location { group: configured.key(), interval_ms: configured.interval_ms, labels };
                rules.entry(rule.query.clone()).or_default().push(location);
            }
        }
        *self.0.write() = rules;
    }

    /// Returns the time until which `group` reports an alert of a rule that it has lost. Returns `None` unless the
    /// alert was firing and another group now has the rule.
    pub(crate) fn handover_end(
        &self,
        group: &str,
        (expression, labels): &(String, LabelSet),
        alert: &Alert,
    ) -> Option<TimestampMs> {
        let removed_at = alert.removed_while_firing_at()?;
        let has_label = |(name, value): &(String, String)| labels.get_or_empty(name) == value;
        let rules = self.0.read();
        let moved_to =
            rules.get(expression)?.iter().find(|it| *it.group != *group && it.labels.iter().all(has_label))?;
        Some(removed_at + 2 * moved_to.interval_ms + HANDOVER_GRACE_MS)
    }

    /// Keeps the series of moved alerts from being marked stale, because the new group reads and continues them.
    pub(crate) fn release_series(&self, group: &str, state: &mut GroupState) {
        let moved = state.orphans.iter().filter(|(key, alert)| self.handover_end(group, key, alert).is_some());
        let moved: BTreeSet<LabelSet> = moved.map(|((_, labels), _)| labels.without(ALERT_STATE)).collect();
        state
            .stale_series
            .retain(|series| identity_of_series(series).is_none_or(|(labels, _)| !moved.contains(&labels)));
    }
}

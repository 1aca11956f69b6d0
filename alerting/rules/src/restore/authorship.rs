//! Finds out which stored series a group has written. Their names and timestamps prove nothing, because another cluster
//! with the same rule file has the same slots, and may push its results here.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use pharos_model::labels::METRIC_NAME;
use pharos_model::{LabelSet, TimestampMs};

use super::writers;
use crate::alert::{ALERT_NAME, ALERT_STATE};
use crate::group::{Group, Rule};
use crate::store::{NewSample, Store};

/// Maximum number of times at which one rule is evaluated again. The series of one writer mostly end at the same time.
const TIMES_MAX: usize = 4;

/// Returns the series that no rule of the group returns at the time of their newest sample.
pub(super) async fn unproven(group: &Group, store: &dyn Store, newest: Vec<&NewSample>) -> BTreeSet<LabelSet> {
    let mut by_rule = BTreeMap::<usize, BTreeMap<TimestampMs, Vec<&LabelSet>>>::new();
    for sample in &newest {
        for at in writers(group, &sample.labels) {
            by_rule.entry(at).or_default().entry(sample.ts).or_default().push(&sample.labels);
        }
    }

    let mut unproven: BTreeSet<LabelSet> = newest.iter().map(|sample| sample.labels.clone()).collect();
    for (at, mut by_time) in by_rule {
        let rule = &group.rules[at];
        for _ in 0..TIMES_MAX {
            let Some((ts, series)) = by_time.pop_last() else { break };
            // A rule that fails proves nothing, and must not keep the others from running.
            let Ok(input) = store.query(rule.source(), ts).await else { break };

            let returned: HashSet<LabelSet> = input.elements.iter().map(|it| of_expression(rule, &it.labels)).collect();
            for labels in series {
                if returned.contains(&of_expression(rule, labels)) {
                    unproven.remove(labels);
                }
            }
        }
    }
    unproven
}

/// Returns the labels that a series of a rule and a result of its expression have in common.
fn of_expression(rule: &Rule, labels: &LabelSet) -> LabelSet {
    let is_set = |name: &str| match rule {
        Rule::Recording(rule) => rule.labels.contains_key(name),
        Rule::Alerting(rule) => rule.labels.contains_key(name) || name == ALERT_NAME || name == ALERT_STATE,
    };
    labels.filter(|name| !is_set(name) && !matches!(name, METRIC_NAME | "__type__" | "__unit__"))
}

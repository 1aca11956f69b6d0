//! Decides what an alerting rule may conclude from a result whose input may be incomplete. Regular and emergency
//! evaluations share this decision, and differ only in how they find their doubts. It reads no clock and does no I/O.

use std::collections::BTreeMap;

use pharos_model::LabelSet;
use pharos_model::vector::Element;

use crate::alert::{ALERT_NAME, AlertState};
use crate::doubt::{Doubt, Doubts, Effect};
use crate::group::AlertingRule;
use crate::late_sources::LateSources;
use crate::state::RuleState;

#[derive(Debug, Default)]
pub struct Decision {
    /// The results that count as returned.
    pub trusted: Vec<Element>,
    /// The doubt about one of the other results, if there are any.
    pub withheld: Option<Doubt>,
    /// The active and the restored alerts that stay as they are, unless a trusted result returns them.
    pub protected: BTreeMap<LabelSet, Doubt>,
}

/// `state` is that of the rule before the evaluation that has returned `results`.
pub fn decide(
    rule: &AlertingRule,
    state: &RuleState,
    results: Vec<Element>,
    doubts: &Doubts,
    late: &[LateSources],
) -> Decision {
    if doubts.is_empty() && late.is_empty() {
        return Decision { trusted: results, ..Decision::default() };
    }

    let mut decision = Decision::default();
    for result in results {
        match doubts.withholding(&result) {
            Some(doubt) => decision.withheld = decision.withheld.or_else(|| Some(doubt.clone())),
            None => decision.trusted.push(result),
        }
    }

    let replaced: Vec<String> = rule.labels.keys().cloned().chain([ALERT_NAME.to_owned()]).collect();
    let of_alerts = doubts.relabeled(&replaced);
    let active = state.alerts.iter().filter_map(|(labels, alert)| match alert.state {
        AlertState::Pending => Some((labels, Effect::HoldsEnd)),
        // With `keep_firing_since`, an earlier evaluation has already found that the alert is over.
        AlertState::Firing if alert.keep_firing_since.is_none() => Some((labels, Effect::HoldsResolution)),
        AlertState::Firing | AlertState::Inactive => None,
    });
    let restored = state.restored_alerts.keys().filter(|labels| !state.alerts.contains_key(*labels));
    let protected = active.chain(restored.map(|labels| (labels, Effect::HoldsEnd))).filter_map(|(labels, needed)| {
        let doubt = of_alerts.about(labels).filter(|doubt| doubt.effect >= needed).cloned();
        Some((labels.clone(), doubt.or_else(|| late.iter().find_map(|sources| sources.doubt_about(labels)))?))
    });

    Decision { protected: protected.collect(), ..decision }
}

//! Decides what an alerting rule may conclude from a result whose input may be incomplete. Regular and emergency
//! evaluations share this decision, and differ only in how they find their doubts. It reads no clock and does no I/O.

use std::collections::BTreeMap;

use pharos_model::vector::Element;
use pharos_model::{LabelSet, TimestampMs};

use crate::alert::{ALERT_NAME, AlertState};
use crate::doubt::{Doubt, Doubts, Effect};
use crate::gap::{CATCH_UP_MS, HOLD_MAX_MS};
use crate::group::AlertingRule;
use crate::late_sources::LateSources;
use crate::state::RuleState;

#[derive(Debug, Default)]
pub struct Decision {
    /// The results that count as returned.
    pub trusted: Vec<Element>,
    /// The doubt about one of the other results, if there are any.
    pub withheld: Option<Doubt>,
    /// For how long each result with a [bounded](Doubt::is_bounded) doubt has had one.
    pub withheld_for_ms: BTreeMap<LabelSet, i64>,
    /// The active and the restored alerts that stay as they are, unless a trusted result returns them.
    pub protected: BTreeMap<LabelSet, Doubt>,
}

/// `state` is that of the rule before the evaluation at `now` that has returned `results`.
pub fn decide(
    rule: &AlertingRule,
    state: &RuleState,
    results: Vec<Element>,
    doubts: &Doubts,
    late: &[LateSources],
    now: TimestampMs,
) -> Decision {
    if doubts.is_empty() && late.is_empty() {
        return Decision { trusted: results, ..Decision::default() };
    }

    // Only the time in which the rule runs counts, or an outage would use up the hold that is needed after it.
    let elapsed_ms = state.evaluated_at.map_or(0, |at| (now - at).clamp(0, CATCH_UP_MS));
    let mut decision = Decision::default();
    for result in results {
        let mut doubt = doubts.withholding(&result);
        if doubt.is_some_and(|doubt| doubt.is_bounded) {
            let for_ms = state.withheld_for_ms.get(&result.labels).map_or(0, |for_ms| for_ms + elapsed_ms);
            decision.withheld_for_ms.insert(result.labels.clone(), for_ms);
            doubt = doubt.filter(|_| for_ms < HOLD_MAX_MS);
        }
        match doubt {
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

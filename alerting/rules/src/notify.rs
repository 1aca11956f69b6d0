//! Conversion of a group's state into the batch of alerts that notifiers receive.

use std::sync::Arc;

use pharos_alerting::notifier;
use pharos_model::{LabelSet, TimestampMs};
use pharos_template::table_link;

use super::alert::{Alert, AlertState};
use super::configured_group::ConfiguredGroup;
use super::moved::AlertingRules;
use super::state::GroupState;

/// Allows for the time that a batch takes to reach an Alertmanager.
const HANDOVER_MARGIN_MS: i64 = 10_000;

/// The slot under which alerts are sent, and [`notifier::AlertBatch::is_newest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchTime {
    pub slot: TimestampMs,
    pub is_newest: bool,
}

/// Returns all firing and recently resolved alerts of a group, as of a slot. If the evaluation at that slot failed, the
/// alerts are those from before it.
pub(crate) fn batch(
    configured: &ConfiguredGroup,
    state: &GroupState,
    at: BatchTime,
    now: TimestampMs,
    external_url: &str,
    all_rules: &AlertingRules,
) -> notifier::AlertBatch {
    let url = |expression: &str| Arc::from(format!("{external_url}{}", table_link(expression)));
    let mut alerts = Vec::new();
    for (rule, state) in configured.group.rules.iter().zip(&state.rules) {
        let url = url(rule.query());
        alerts.extend(state.alerts.iter().filter_map(|(labels, alert)| notified(labels, alert, &url)));
    }

    // A current rule may produce the same alert as a removed one, and then takes precedence.
    let is_taken = |labels: &LabelSet| state.rules.iter().any(|rule| rule.alerts.contains_key(labels));
    let orphans = state.orphans.iter().filter(|((_, labels), _)| !is_taken(labels));
    let group = configured.key();
    alerts.extend(orphans.filter_map(|(key @ (expression, labels), alert)| {
        let orphan = notified(labels, alert, &url(expression))?;
        match all_rules.handover_end(&group, key, alert) {
            // The alert must be left out before its end has passed, or it would count as resolved.
            Some(end) => (now < end - HANDOVER_MARGIN_MS).then_some(notifier::Alert { ends_at: Some(end), ..orphan }),
            None => Some(orphan),
        }
    }));

    notifier::AlertBatch {
        group,
        record: state.record_id.map_or(0, |record_id| record_id.number),
        slot: at.slot,
        interval_ms: configured.interval_ms,
        is_newest: at.is_newest,
        alerts,
    }
}

fn notified(labels: &LabelSet, alert: &Alert, url: &Arc<str>) -> Option<notifier::Alert> {
    (alert.state != AlertState::Pending).then(|| notifier::Alert {
        labels: labels.clone(),
        annotations: alert.annotations.clone(),
        starts_at: alert.fired_at.unwrap_or(alert.active_at),
        ends_at: alert.resolved_at,
        generator_url: Arc::clone(url),
    })
}

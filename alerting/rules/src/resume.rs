//! Resuming a group from its replicated state, on a new leader.
//!
//! After an outage of all nodes, alerts are treated in the same way as when they are restored from series
//! ([`super::restore`]).

use std::collections::BTreeSet;
use std::sync::Arc;

use pharos_model::{LabelSet, TimestampMs};

use super::alert::{Alert, AlertState, Alerts, RestoredAlert, series};
use super::changes::alerts;
use super::configured_group::ConfiguredGroup;
use super::group::Rule;
use super::record::{ReplicatedGroup, ReplicatedRule, RuleIdentity};
use super::restore::{OutageOptions, RESUME_INTERVALS, after_outage, pause_max};
use super::state::{GroupState, RuleState};
use super::state_log::SLOT_WRITTEN_EACH_MS;

/// A slot that is further in the future than this was evaluated before the clock was set back. The group does not wait
/// for it.
pub(crate) const AHEAD_MAX_MS: i64 = 60_000;

/// Returns the group's state at `now`, based on the last evaluation in the Raft log. Returns `None` if no evaluation
/// was committed completely. The group's rules may have changed since.
pub(crate) fn resume(
    replicated: &ReplicatedGroup,
    configured: &ConfiguredGroup,
    now: TimestampMs,
    outage: OutageOptions,
) -> Option<GroupState> {
    let old: Vec<RuleIdentity> = replicated.rules.iter().map(|rule| rule.identity.clone()).collect();
    let slot = replicated.slot?;
    let until = now + RESUME_INTERVALS * configured.interval_ms;

    let state = GroupState {
        rules: replicated.rules.iter().map(|rule| rule_state(rule, now, until)).collect(),
        slot: (slot - now <= AHEAD_MAX_MS.max(configured.interval_ms)).then_some(slot),
        maybe_evaluated_until: Some(slot + SLOT_WRITTEN_EACH_MS - 1),
        record_id: Some(replicated.record_id),
        stale_series: replicated.stale_series.clone(),
        orphans: replicated.orphans.iter().map(|(key, alert)| (key.clone(), not_after(alert, now))).collect(),
        ..GroupState::default()
    };
    let mut state = state.carried_over(&old, &configured.group, now);

    // Restoring is no evaluation. A node that crashes before its first one must not keep a heartbeat going.
    let is_interrupted = now - slot > SLOT_WRITTEN_EACH_MS + 2 * configured.interval_ms;
    if is_interrupted {
        state.rules.iter_mut().for_each(|rule| rule.failing_since = Some(slot));
    }

    if now - slot > pause_max(configured.interval_ms) {
        let is_tolerable = now - slot <= outage.tolerance_ms;
        for (rule, state) in configured.group.rules.iter().zip(&mut state.rules) {
            let Rule::Alerting(rule) = rule else { continue };
            let was_pending = |active_at| after_outage(rule, active_at, slot, now, outage);
            // Alerts from an earlier outage that no evaluation has returned since.
            let before = state.restored_alerts.iter().map(|(labels, alert)| (labels, was_pending(alert.active_at)));
            let of_alerts = state.alerts.iter().map(|(labels, alert)| {
                let active_at = match alert.state {
                    AlertState::Inactive => None,
                    AlertState::Pending => was_pending(alert.active_at),
                    AlertState::Firing => is_tolerable.then_some(alert.active_at),
                };
                (labels, active_at)
            });

            let remember = |(labels, active_at): (&LabelSet, Option<TimestampMs>)| {
                Some((labels.clone(), RestoredAlert { active_at: active_at?, until }))
            };
            state.restored_alerts = before.chain(of_alerts).filter_map(remember).collect();

            Arc::make_mut(&mut state.alerts).retain(|_, alert| match alert.state {
                AlertState::Inactive => true,
                AlertState::Pending => false,
                AlertState::Firing => is_tolerable,
            });
        }

        // The missed slots are too old to be evaluated.
        (state.slot, state.lacks_alerts) = (None, !is_tolerable);
    } else if is_interrupted {
        // This is longer than a failover. Short ranges are empty until the targets have been scraped again.
        for rule in &mut state.rules {
            let firing = rule.alerts.iter().filter(|(_, alert)| alert.state == AlertState::Firing);
            let held =
                firing.map(|(labels, alert)| (labels.clone(), RestoredAlert { active_at: alert.active_at, until }));
            rule.restored_alerts.extend(held);
        }
    }

    Some(state)
}

/// Builds a rule's state from its replicated state. Restored alerts get the new deadline `until`, because their targets
/// must be scraped again.
fn rule_state(replicated: &ReplicatedRule, now: TimestampMs, until: TimestampMs) -> RuleState {
    let alerts: Alerts =
        alerts(replicated).into_iter().map(|(labels, alert)| (labels, not_after(&alert, now))).collect();
    let of_alerts = series(&alerts).into_iter().map(|element| element.labels);
    let written: BTreeSet<LabelSet> = replicated.written.iter().cloned().chain(of_alerts).collect();
    let again = |alert: &RestoredAlert| RestoredAlert { active_at: alert.active_at.min(now), until };
    let restored_alerts =
        replicated.restored_alerts.iter().map(|(labels, alert)| (labels.clone(), again(alert))).collect();
    RuleState { alerts: Arc::new(alerts), restored_alerts, written: Arc::new(written), ..RuleState::default() }
}

/// Caps an alert's times at `now`. An alert from a period in which the clock was ahead would otherwise neither fire nor
/// expire.
fn not_after(alert: &Alert, now: TimestampMs) -> Alert {
    let time = |at: Option<TimestampMs>| at.map(|at| at.min(now));
    Alert {
        active_at: alert.active_at.min(now),
        fired_at: time(alert.fired_at),
        keep_firing_since: time(alert.keep_firing_since),
        resolved_at: time(alert.resolved_at),
        ..alert.clone()
    }
}

#[cfg(test)]
mod tests;

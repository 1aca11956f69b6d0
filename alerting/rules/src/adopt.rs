//! Taking over the alerts that an emergency evaluation raised while the cluster had no quorum.

use std::sync::Arc;

use pharos_model::TimestampMs;
use pharos_model::labels::METRIC_NAME;

use super::alert::{ALERTS, Alert, AlertState, RestoredAlert, charged_bytes};
use super::configured_group::ConfiguredGroup;
use super::emergency_alerts::{EmergencyAlert, EmergencyAlerts};
use super::gap::times::USUAL_INTERVAL_MS;
use super::restore::{RESUME_INTERVALS, pause_max, writers};
use super::state::{GroupState, RuleState};

impl EmergencyAlerts {
    /// Adds the alerts to a group's state. The firing ones are not resolved by the next evaluation.
    pub(crate) fn adopt(&self, configured: &ConfiguredGroup, state: &mut GroupState, now: TimestampMs) {
        // A timer is taken over only once, or an alert that has ended since would resume it.
        let has_new_timers =
            state.adopted_slot < Some(self.slot) && now - self.slot <= pause_max(configured.interval_ms);
        let until = now + (RESUME_INTERVALS * configured.interval_ms).max(USUAL_INTERVAL_MS);
        for alert in self.alerts.iter().filter(|alert| !alert.is_superseded) {
            match (alert.rule_in(configured), alert.fired_at) {
                (Some(at), Some(fired_at)) => alert.adopt_firing(&mut state.rules[at], fired_at, now),
                (Some(at), None) if has_new_timers => {
                    alert.adopt_pending(&mut state.rules[at], until);
                    state.adopted_slot = Some(self.slot);
                }
                _ => {}
            }
        }
    }

    /// Returns the memory to charge for the alerts that the rules of `adopter` do not take over.
    pub fn unadopted_bytes(&self, adopter: Option<&ConfiguredGroup>) -> usize {
        self.alerts
            .iter()
            .filter(|alert| alert.is_superseded || adopter.and_then(|group| alert.rule_in(group)).is_none())
            .map(|alert| charged_bytes(&alert.expression, &alert.labels, &alert.annotations))
            .sum()
    }
}

impl EmergencyAlert {
    fn rule_in(&self, ConfiguredGroup { group, .. }: &ConfiguredGroup) -> Option<usize> {
        let series = self.labels.with(METRIC_NAME, ALERTS);
        writers(group, &series).find(|at| group.rules[*at].query() == &*self.expression)
    }

    fn adopt_firing(&self, rule: &mut RuleState, fired_at: TimestampMs, now: TimestampMs) {
        let known = rule.alerts.get(&self.labels);
        if known.is_some_and(|known| known.resolved_at >= Some(fired_at)) {
            return;
        }
        // A later start would make receivers take it for a new alert.
        if !known.is_some_and(|known| known.state == AlertState::Firing && known.fired_at <= Some(fired_at)) {
            let alert = Alert {
                state: AlertState::Firing,
                annotations: self.annotations.clone(),
                fired_at: Some(fired_at),
                ..Alert::pending_since(self.active_at)
            };
            Arc::make_mut(&mut rule.alerts).insert(self.labels.clone(), alert);
        }
        rule.restored_alerts.insert(self.labels.clone(), RestoredAlert { active_at: self.active_at, until: now + 1 });
    }

    /// The timer replaces one from before the outage, because the alert may have been interrupted since.
    fn adopt_pending(&self, rule: &mut RuleState, until: TimestampMs) {
        let known = rule.alerts.get(&self.labels);
        if known.is_some_and(|known| known.state == AlertState::Firing || known.resolved_at >= Some(self.active_at)) {
            return;
        }
        Arc::make_mut(&mut rule.alerts).insert(self.labels.clone(), Alert::pending_since(self.active_at));
        rule.restored_alerts.insert(self.labels.clone(), RestoredAlert { active_at: self.active_at, until });
    }
}

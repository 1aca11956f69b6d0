//! The alerts that emergency evaluations have raised. Merging never removes a firing alert or makes its start later,
//! unless a new alert replaces one that is superseded.

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_alerting::notifier::{Alert, AlertBatch, EMERGENCY_GROUPS, SUPERSEDED_GROUPS};
use pharos_model::{TenantId, TimestampMs};
use pharos_rules::emergency_alerts::{EmergencyAlert, EmergencyAlerts};
use pharos_rules::gap::times::{ONGOING_MS, USUAL_INTERVAL_MS};
use pharos_template::table_link;
use serde::{Deserialize, Serialize};

/// An Alertmanager resolves an alert that nobody has sent for this long. It is the default of Prometheus.
const ALERT_VALIDITY_MS: i64 = 240_000;
/// The slot of unchanged alerts advances only this often, because each change is copied to all nodes.
const SLOT_PRECISION_MS: i64 = 60_000;

/// Clones share the alerts.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Ledger {
    /// Changes whenever the alerts do.
    pub version: u64,
    /// The entries by tenant and by the key of their group.
    tenants: BTreeMap<String, BTreeMap<String, Entry>>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub interval_ms: i64,
    /// When the outage was last seen.
    pub outage_at: TimestampMs,
    pub state: Arc<EmergencyAlerts>,
}

impl Ledger {
    /// Creates an empty ledger whose versions differ from those of earlier processes.
    pub(crate) fn new(now: TimestampMs) -> Self {
        Self { version: now.unsigned_abs() * 1000, ..Self::default() }
    }

    pub(crate) fn get(&self, tenant: &TenantId, group: &str) -> Option<Arc<EmergencyAlerts>> {
        Some(self.tenants.get(tenant.as_str())?.get(group)?.state.clone())
    }

    /// Returns each entry with its tenant and its group.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&str, &str, &Entry)> {
        let tenants = self.tenants.iter();
        tenants.flat_map(|(tenant, groups)| groups.iter().map(move |(group, entry)| (&**tenant, &**group, entry)))
    }

    pub(crate) fn alert_count(&self) -> usize {
        self.tenants.values().flat_map(BTreeMap::values).map(|entry| entry.state.alerts.len()).sum()
    }

    pub(crate) fn merge(&mut self, other: Self, now: TimestampMs) {
        for (tenant, groups) in other.tenants {
            for (group, entry) in groups.into_iter().filter(|(_, entry)| entry.is_valid(now)) {
                self.add(&tenant, &group, entry);
            }
        }
    }

    pub(crate) fn add(&mut self, tenant: &str, group: &str, entry: Entry) {
        let groups = self.tenants.entry(tenant.to_owned()).or_default();
        if entry.state.alerts.is_empty() && !groups.contains_key(group) {
            return;
        }
        let known = groups.entry(group.to_owned()).or_insert_with(|| Entry { state: Arc::default(), ..entry });
        known.outage_at = known.outage_at.max(entry.outage_at);
        let state = merged(&known.state, &entry.state);
        if state.alerts != known.state.alerts || state.slot >= known.state.slot + SLOT_PRECISION_MS {
            known.state = Arc::new(state);
            self.version += 1;
        }
    }

    /// Restarts the time that leaders have to adopt the alerts.
    pub(crate) fn keep_alerts(&mut self, now: TimestampMs) {
        self.tenants.values_mut().flat_map(BTreeMap::values_mut).for_each(|entry| entry.outage_at = now);
    }

    /// Records that all partitions have had leaders for `led_for_ms`, somewhere in the cluster. Those have had the
    /// time to raise the alerts that still hold, and the stored samples are current again.
    pub(crate) fn supersede(&mut self, led_for_ms: i64) {
        for entry in self.tenants.values_mut().flat_map(BTreeMap::values_mut) {
            let overdue_ms = led_for_ms - entry.handover_ms();
            // A pending alert is not kept for its `for`, because a leader would fire at once on its old timer.
            let is_due = |alert: &EmergencyAlert| {
                !alert.is_superseded && overdue_ms > alert.fired_at.map_or(0, |_| alert.hold_ms)
            };
            if entry.state.alerts.iter().any(is_due) {
                let due = Arc::make_mut(&mut entry.state).alerts.iter_mut().filter(|alert| is_due(alert));
                due.for_each(|alert| alert.is_superseded = true);
                self.version += 1;
            }
        }
    }

    /// Drops the alerts that the leaders have had time to adopt.
    pub(crate) fn expire(&mut self, now: TimestampMs) {
        self.tenants.values_mut().for_each(|groups| groups.retain(|_, entry| entry.is_valid(now)));
        self.tenants.retain(|_, groups| !groups.is_empty());
    }

    /// Returns the firing alerts of a tenant. Their groups have names of their own, because a batch replaces the
    /// previous alerts of its group.
    pub(crate) fn batches(&self, tenant: &TenantId, external_url: &str, now: TimestampMs) -> Vec<AlertBatch> {
        let groups = self.tenants.get(tenant.as_str()).into_iter().flatten();
        groups.flat_map(|(group, entry)| entry.batches(group, external_url, now)).collect()
    }
}

impl Entry {
    /// Returns for how long the alerts are kept after an outage. Their leader adopts them, and the targets are scraped again.
    fn handover_ms(&self) -> i64 {
        2 * self.interval_ms + USUAL_INTERVAL_MS
    }

    fn is_valid(&self, now: TimestampMs) -> bool {
        now <= self.outage_at + self.handover_ms()
    }

    fn batches(&self, group: &str, external_url: &str, now: TimestampMs) -> Vec<AlertBatch> {
        let batch = |prefix: &str, alerts: Vec<&EmergencyAlert>, ends_at| AlertBatch {
            group: format!("{prefix}{group}").into(),
            record: 0,
            slot: now,
            interval_ms: self.interval_ms,
            is_newest: true,
            alerts: alerts.into_iter().filter_map(|alert| firing(alert, ends_at, external_url)).collect(),
        };

        let (superseded, current) = self.state.alerts.iter().partition(|alert| alert.is_superseded);
        // No leader resolves a superseded alert that it has never had, so that ends together with its entry.
        let is_ongoing = now <= self.outage_at + ONGOING_MS;
        let ends_at = if is_ongoing { now + ALERT_VALIDITY_MS } else { self.outage_at + self.handover_ms() };
        let superseded = batch(SUPERSEDED_GROUPS, superseded, ends_at);
        let current = batch(EMERGENCY_GROUPS, current, now + ALERT_VALIDITY_MS);

        match (superseded.alerts.is_empty(), current.alerts.is_empty()) {
            (true, true) => Vec::new(),
            (true, false) => vec![current],
            // The second batch takes the superseded alerts out of their former group.
            (false, _) => vec![superseded, current],
        }
    }
}

fn firing(alert: &EmergencyAlert, ends_at: TimestampMs, external_url: &str) -> Option<Alert> {
    Some(Alert {
        starts_at: alert.fired_at?,
        ends_at: Some(ends_at),
        labels: alert.labels.clone(),
        annotations: alert.annotations.clone(),
        generator_url: format!("{external_url}{}", table_link(&alert.expression)).into(),
    })
}

/// Returns the firing alerts of both, and the pending alerts of the newer one.
fn merged(known: &EmergencyAlerts, other: &EmergencyAlerts) -> EmergencyAlerts {
    let newer = if other.slot > known.slot { other } else { known };
    let firing = known.alerts.iter().chain(&other.alerts).filter(|alert| alert.fired_at.is_some());
    let mut alerts: Vec<&EmergencyAlert> = firing.chain(&newer.alerts).collect();
    // The sorts are stable, so a known alert keeps its annotations, which could otherwise change with every evaluation.
    // Of two copies of one alert, the superseded one wins.
    alerts.sort_by_key(|&alert| (&alert.labels, &alert.expression, alert.fired_at, !alert.is_superseded));
    alerts.dedup_by_key(|&mut alert| (&alert.labels, &alert.expression, alert.fired_at));
    // An alert of a later outage replaces it, and can be notified.
    alerts.sort_by_key(|&alert| (&alert.labels, &alert.expression, alert.fired_at.is_none(), alert.is_superseded));
    alerts.dedup_by_key(|&mut alert| (&alert.labels, &alert.expression));
    EmergencyAlerts { slot: newer.slot, alerts: alerts.into_iter().cloned().collect() }
}

#[cfg(test)]
mod tests {
    use pharos_model::LabelSet;

    use super::*;

    fn entry(slot: TimestampMs, alerts: &[(&str, Option<TimestampMs>)]) -> Entry {
        let alerts = alerts.iter().map(|&(name, fired_at)| EmergencyAlert {
            expression: "up".into(),
            labels: LabelSet::from_pairs([("alertname", name)]),
            annotations: Default::default(),
            active_at: 0,
            hold_ms: if name == "slow" { 1000 } else { 0 },
            fired_at,
            is_superseded: false,
        });
        Entry { interval_ms: 0, outage_at: slot, state: Arc::new(EmergencyAlerts { slot, alerts: alerts.collect() }) }
    }

    #[test]
    fn firing_alerts_stay_with_their_first_start_and_pending_ones_follow_the_newest_evaluation() {
        let older = entry(1, &[("a", Some(1)), ("b", Some(1)), ("c", None)]).state;
        let newer = entry(2, &[("b", Some(2)), ("d", None)]).state;
        let expected = entry(2, &[("a", Some(1)), ("b", Some(1)), ("d", None)]).state;
        assert_eq!(merged(&older, &newer), *expected);
        assert_eq!(merged(&newer, &older), *expected);
    }

    #[test]
    fn alerts_that_missed_their_handover_stay_superseded_until_they_fire_again() {
        let tenant = TenantId::anonymous();
        let sizes = |ledger: &Ledger| Vec::from_iter(ledger.batches(&tenant, "", 1).iter().map(|it| it.alerts.len()));
        let mut ledger = Ledger::default();
        ledger.add(tenant.as_str(), "g", entry(1, &[("a", Some(1)), ("b", Some(1))]));
        ledger.supersede(USUAL_INTERVAL_MS);
        assert_eq!(sizes(&ledger), [2]);
        let of_peer = ledger.clone();
        ledger.supersede(USUAL_INTERVAL_MS + 1);
        ledger.merge(of_peer, 1);
        assert_eq!(sizes(&ledger), [2, 0]);
        ledger.add(tenant.as_str(), "g", entry(2, &[("a", Some(2)), ("b", None)]));
        assert_eq!(sizes(&ledger), [1, 1]);
    }

    #[test]
    fn an_alert_is_superseded_only_once_the_leaders_could_have_raised_it() {
        let mut ledger = Ledger::default();
        ledger.add("t", "g", entry(1, &[("slow", Some(1))]));
        for (overdue_ms, expected) in [(1000, false), (1001, true)] {
            ledger.supersede(USUAL_INTERVAL_MS + overdue_ms);
            assert_eq!(ledger.tenants["t"]["g"].state.alerts[0].is_superseded, expected);
        }
    }

    #[test]
    fn a_pending_alert_is_superseded_without_waiting_for_its_timer() {
        let mut ledger = Ledger::default();
        ledger.add("t", "g", entry(1, &[("slow", None)]));
        ledger.supersede(USUAL_INTERVAL_MS + 1);
        assert!(ledger.tenants["t"]["g"].state.alerts[0].is_superseded);
    }

    #[test]
    fn a_peer_does_not_bring_expired_alerts_back() {
        let mut ledger = Ledger::default();
        ledger.add("t", "g", entry(1, &[("a", Some(1))]));
        let of_peer = ledger.clone();
        ledger.expire(USUAL_INTERVAL_MS + 2);
        ledger.merge(of_peer, USUAL_INTERVAL_MS + 2);
        assert_eq!(ledger.alert_count(), 0);
    }
}

//! Counts of alerts, silences, groups and other objects, for metrics.

use std::collections::BTreeMap;

use super::Alertmanager;
use crate::mute::silence::SilenceState;

/// A snapshot of the counts. Alerts and silences are keyed by the state names that the Alertmanager's metrics use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub alerts: BTreeMap<&'static str, usize>,
    pub silences: BTreeMap<&'static str, usize>,
    pub groups: usize,
    pub log_entries: usize,
    pub failing_notifications: usize,
    /// Whether the last write of the notification log failed.
    pub is_log_unwritable: bool,
    pub receivers: usize,
    pub integrations: usize,
    pub inhibition_rules: usize,
    /// The number of cluster members. Both this and `alive_members` include this node.
    pub members: usize,
    pub alive_members: usize,
}

impl Alertmanager {
    pub fn counts(&self) -> Counts {
        let is_log_unwritable = self.0.write_failure.lock().is_some();
        let [active, suppressed] = self.count_muted();
        let alerts = BTreeMap::from([("active", active), ("suppressed", suppressed), ("unprocessed", 0)]);
        self.inspect(|view| {
            let dispatcher = view.dispatcher;
            let as_of = view.ctx.as_of();

            let mut silences = BTreeMap::from([("active", 0), ("pending", 0), ("expired", 0)]);
            for silence in dispatcher.silencer().silences().iter() {
                let state = match silence.state(as_of.now) {
                    SilenceState::Active => "active",
                    SilenceState::Pending => "pending",
                    SilenceState::Expired => "expired",
                };
                *silences.entry(state).or_default() += 1;
            }

            let config = &dispatcher.active_config().config;
            Counts {
                alerts,
                silences,
                groups: dispatcher.groups(),
                log_entries: dispatcher.log().entries(),
                failing_notifications: dispatcher.failing_notifications(as_of),
                is_log_unwritable,
                receivers: config.receivers.len(),
                integrations: config.receivers.iter().map(|receiver| receiver.integrations.len()).sum(),
                inhibition_rules: config.inhibit_rules.len(),
                members: view.ctx.members,
                alive_members: view.ctx.alive_peers.len() + 1,
            }
        })
    }
}

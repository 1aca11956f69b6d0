//! Sends the alerts of a group, and repeats them while its evaluation or its restoration takes long.

use parking_lot::Mutex;
use pharos_alerting::notifier::AlertBatch;
use pharos_model::TimestampMs;

use super::{GroupRunner, until};
use crate::notify::{self, BatchTime};
use crate::resume::resume;
use crate::state::GroupState;

/// The state whose alerts were last sent to the notifiers.
#[derive(Clone, Debug)]
pub(super) struct NotifiedState {
    pub(super) state: GroupState,
    /// The slot of the evaluation that produced the state, or `None` while a newer evaluation is in progress.
    pub(super) slot: Option<TimestampMs>,
}

impl NotifiedState {
    pub(super) fn of(state: &GroupState) -> Self {
        Self { state: state.clone(), slot: state.slot }
    }
}

impl GroupRunner {
    /// Runs `work`, and resends the alerts at each slot that passes meanwhile. Recipients treat alerts that are not
    /// repeated as resolved.
    pub(super) async fn while_notifying<T>(&self, newest: &Mutex<NotifiedState>, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        loop {
            let now = self.now();
            tokio::select! {
                result = &mut work => return result,
                () = tokio::time::sleep(until(self.slots.next(now), now)) => {
                    let newest = newest.lock().clone();
                    self.notify(&newest, false);
                }
            }
        }
    }

    /// Sends the alerts, unless they are incomplete. Also sends nothing if this node has lost the leadership, because
    /// the new leader has newer state.
    pub(super) fn notify(&self, notified: &NotifiedState, is_newest: bool) {
        let is_evaluated = notified.slot.is_some();
        if (is_evaluated || !notified.state.lacks_alerts) && self.is_leader() {
            let at = BatchTime { slot: self.slots.notified(notified.slot, self.now()), is_newest };
            self.ports.notify(&self.configured, &notified.state, at, &self.settings, &self.all_rules);
        }
    }

    /// Returns the alerts of the last evaluation that the local replica has applied, unless this node evaluates the group.
    /// The batch has the slot of that evaluation, so it replaces none that a leader has sent since.
    pub(in crate::manager) fn replicated_alerts(&self) -> Option<AlertBatch> {
        let log = self.ports.log_of(&self.configured).filter(|_| !self.is_leader())?;
        let replicated = log.log.known(log.file_key, log.group)?;
        let state = resume(&replicated, &self.configured, self.now(), self.settings.outage)?;
        let at = BatchTime { slot: replicated.slot?, is_newest: true };
        let url = &self.settings.external_url;
        (!state.lacks_alerts).then(|| notify::batch(&self.configured, &state, at, self.now(), url, &self.all_rules))
    }
}

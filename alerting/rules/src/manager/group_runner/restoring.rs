//! What a new leader does before its first regular evaluation: it restores the group's state, and fills in missed slots.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use pharos_model::{LabelSet, TimestampMs};
use tokio::sync::watch;
use tracing::warn;

use super::notifying::NotifiedState;
use super::{GroupRunner, RESTORE_PAUSE};
use crate::configured_group::ConfiguredGroup;
use crate::record::ReplicatedGroup;
use crate::restore::{restore, restore_added_rules, series_of_removed_rules, takeover};
use crate::resume::resume;
use crate::state::GroupState;
use crate::state_log::SLOT_WRITTEN_EACH_MS;

/// Maximum number of missed slots that a new leader evaluates.
const CATCH_UP_MAX: usize = 10;

impl GroupRunner {
    /// Restores the state that the group had on its previous leader, or on this node before a restart. Returns `None`
    /// if this node is no longer the leader.
    pub(super) async fn restored(&self, changes: &mut watch::Receiver<u64>) -> Option<GroupState> {
        let replicated = loop {
            let Some(log) = self.ports.log_of(&self.configured) else { break None };
            match log.read().await {
                Ok(replicated) => break replicated,
                Err(error) => self.pause(&error, changes).await?,
            }
        };

        let Some(replicated) = replicated else { return self.series(BTreeSet::new(), changes).await };
        let Some((mut state, needs_series)) = self.resumed(&replicated).await else {
            let state = self.series(BTreeSet::new(), changes).await?;
            return Some(GroupState { record_id: Some(replicated.record_id), ..state });
        };

        self.adopt_emergency_alerts(&mut state).await;
        // Send the previous leader's alerts immediately, because the next evaluation may be far off.
        self.remember(&state, false);
        let before = NotifiedState::of(&state);
        self.notify(&before, true);

        if needs_series {
            let before = Mutex::new(before);
            let series = self.series(state.open_series(), changes);
            state.add_series(self.while_notifying(&before, series).await?);
            let store = &*self.ports.store;
            let removed =
                series_of_removed_rules(&self.configured, &replicated, store, self.now(), self.settings.outage);
            match self.while_notifying(&before, removed).await {
                Ok(series) => state.stale_series.extend(series),
                Err(err) => warn!(group = self.configured.group.name, err, "Series of removed rules cannot be found"),
            }
        }

        Some(state)
    }

    pub(super) async fn adopt_emergency_alerts(&self, state: &mut GroupState) {
        if let Some(alerts) = self.ports.store.emergency_alerts(self.configured.key()).await {
            alerts.adopt(&self.configured, state, self.now());
        }
    }

    /// Leaves the series of rules that have moved away to their new groups, and resumes the alerts of rules that may
    /// have moved here.
    pub(super) async fn take_over_moved_rules(&self, state: &mut GroupState) {
        self.all_rules.release_series(&self.configured.key(), state);
        let before = Mutex::new(NotifiedState::of(state));
        let new_rules = takeover::new_rules(state);
        let restoring =
            restore_added_rules(&self.configured, &*self.ports.store, self.now(), self.settings.outage, state);
        // This is not retried, because it must not hold up the other rules.
        if let Err(error) = self.while_notifying(&before, restoring).await {
            warn!(group = self.configured.group.name, err = error, "Earlier alerts of added rules cannot be restored");
        }

        // An emergency evaluation has no log, and must not wait for old samples.
        if self.ports.log.is_some() {
            let store = &*self.ports.store;
            let checking = takeover::check(&self.configured, store, self.now(), &new_rules, state);
            self.while_notifying(&before, Box::pin(checking)).await;
        }
    }

    /// Restores the group's state from its own series, of which the Raft log has `listed` some. It retries on errors.
    async fn series(&self, listed: BTreeSet<LabelSet>, changes: &mut watch::Receiver<u64>) -> Option<GroupState> {
        let listed = self.ports.log.is_some().then_some(&listed);
        loop {
            match restore(&self.configured, &*self.ports.store, self.now(), self.settings.outage, listed).await {
                Ok(state) => return Some(state),
                Err(error) => self.pause(&error, changes).await?,
            }
        }
    }

    /// Logs a read error and waits before the retry. Returns `None` if this node is no longer the leader or is
    /// stopping.
    async fn pause(&self, error: &str, changes: &mut watch::Receiver<u64>) -> Option<()> {
        warn!(group = self.configured.group.name, err = error, "The rule group's state cannot be restored yet");
        self.wait(RESTORE_PAUSE, changes).await;
        (self.is_leader() && !self.stop.is_cancelled()).then_some(())
    }

    /// Restores the group's state from the Raft log. Also returns whether the stored series must be read too, to find
    /// unlisted series or the last evaluated slot. Returns `None` if the group's first evaluation was not committed
    /// completely.
    async fn resumed(&self, replicated: &ReplicatedGroup) -> Option<(GroupState, bool)> {
        let mut state = resume(replicated, &self.configured, self.now(), self.settings.outage)?;
        let ConfiguredGroup { group, interval_ms, .. } = &*self.configured;
        // The last evaluation may have been committed without writing its staleness markers. Writing them again is
        // harmless.
        let ended: Vec<LabelSet> = replicated.rules.iter().flat_map(|rule| rule.ended.iter().cloned()).collect();
        let unfinished = match self.ports.store.end(ended.clone(), group.samples_at(replicated.slot?)).await {
            Ok(()) => Vec::new(),
            // The next evaluation marks these series as stale.
            Err(_) => ended,
        };
        let needs_series = group.has_recording_rules() && *interval_ms < SLOT_WRITTEN_EACH_MS;
        let is_unlisted = replicated.rules.iter().any(|rule| rule.is_unlisted);
        state.stale_series.extend(unfinished);
        Some((state, needs_series || is_unlisted))
    }

    /// Evaluates the recording rules at missed slots, so that their series have no gap. The last evaluated slot is
    /// repeated too, because its samples may not have been written. Returns the slots at which rules were evaluated.
    pub(super) async fn catch_up(&self, state: &mut GroupState) -> Vec<TimestampMs> {
        let Some(last) = state.slot else { return Vec::new() };
        let newest = self.slots.newest(self.now());
        // If the newest slot has not been evaluated, it is left to the regular evaluation of the whole group.
        let end = if newest == last { newest + self.configured.interval_ms } else { newest };
        let mut missed = self.slots.between((last - 1).max(self.last_slot_before_recovery()), end, CATCH_UP_MAX);
        missed.retain(|slot| !self.may_read_lost_samples(*slot));

        for &slot in &missed {
            let before = state.rules.clone();
            self.ports
                .context(&self.settings, &self.configured, &self.batches)
                .record(&self.configured.group, state, slot)
                .await;
            if slot == last {
                // Existing samples stay unchanged. The repeated evaluation may produce different values, and their
                // rejection is not an error.
                for (rule, before) in state.rules.iter_mut().zip(before) {
                    Arc::make_mut(&mut rule.written).extend(before.written.iter().cloned());
                    rule.error = before.error;
                }
            }
            state.slot = Some(slot);
        }

        if self.configured.group.has_recording_rules() { missed } else { Vec::new() }
    }
}

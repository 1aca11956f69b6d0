//! One evaluation of a rule group. A rule is evaluated only after the results of the earlier rules that it reads have
//! been written.

mod admission;
mod audit;
mod expand;
mod omitted;
mod outcome;
mod write;

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_model::{Clock, LabelSet, TimestampMs};
use tokio::sync::{Semaphore, SemaphorePermit};
use tracing::warn;

use super::RuleError;
use super::changes::CurrentSeries;
use super::group::{Group, Rule};
use super::record::RuleIdentity;
use super::recordings::Recordings;
use super::state::GroupState;
use super::state_log::{GroupLog, LogError};
use super::store::Store;
pub(crate) use expand::TemplateExpander;
use outcome::{RuleResult, accept};

/// The dependencies and settings that a group's evaluations share.
#[derive(Clone, Debug)]
pub struct EvaluationContext<'a> {
    pub store: &'a dyn Store,
    /// Measures the duration of evaluations. The evaluation time itself comes from the slot.
    pub clock: &'a dyn Clock,
    pub external_labels: LabelSet,
    /// The URL at which users reach this server.
    pub external_url: Arc<str>,
    /// Batches of rule indexes. All rules of a batch are evaluated before any of their results is written. If this is
    /// `None`, each rule is written before the next is evaluated.
    pub batches: Option<&'a [Vec<usize>]>,
    /// Limits concurrent rule evaluations across all groups, in addition to the one that each group may always run. If
    /// this is `None`, a group's rules are evaluated sequentially.
    pub permits: Option<&'a Semaphore>,
    /// The Raft log through which the group's state is replicated to other nodes.
    pub log: Option<GroupLog<'a>>,
    /// The recording rules through which a gap can reach an alerting rule.
    pub recordings: Option<&'a Recordings>,
}

/// Statistics of one evaluation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Iteration {
    /// The number of rules that failed. Rejected samples do not count as a failure.
    pub failures: u64,
    /// The number of samples that the rules produced.
    pub samples: usize,
}

/// A group and the slot at which it is evaluated.
#[derive(Clone, Copy)]
struct EvaluationSlot<'a> {
    group: &'a Group,
    slot: TimestampMs,
}

impl EvaluationSlot<'_> {
    /// Returns the timestamp at which samples are read and written.
    fn samples(self) -> TimestampMs {
        self.group.samples_at(self.slot)
    }
}

impl EvaluationContext<'_> {
    /// Evaluates the group's rules at `slot`. A rule that fails keeps its previous state and does not stop the others.
    ///
    /// State changes are committed to the Raft log before samples are written. `notify` is called after the last
    /// commit, without waiting for the samples of the last batch. It gets the new state, and whether the Raft log was
    /// confirmed to have nothing newer.
    ///
    /// Returns `None` if another node has evaluated the group in the meantime, which makes `state` stale.
    pub async fn evaluate(
        &self,
        group: &Group,
        state: &mut GroupState,
        slot: TimestampMs,
        notify: &(dyn Fn(&GroupState, bool) + Sync),
    ) -> Option<Iteration> {
        let begun_at = self.clock.now_ms();
        let begun = self.clock.monotonic();
        let mut iteration = Iteration::default();
        state.orphans.retain(|_, alert| !alert.is_forgotten(slot));

        let unreadable = match self.expect(state).await {
            Ok(()) => None,
            Err(LogError::Overtaken) => return None,
            Err(LogError::Failed(reason) | LogError::DiskFull { reason, .. }) => Some(RuleError::Log(reason)),
        };
        if self.log.is_some() && unreadable.is_none() {
            self.end_unlisted_series(EvaluationSlot { group, slot }, state).await;
        }

        let singly: Vec<Vec<usize>> = (0..group.rules.len()).map(|at| vec![at]).collect();
        // A group without rules still needs one batch, because it may have alerts of removed rules.
        let no_rules = [Vec::new()];
        let batches = match self.batches.unwrap_or(&singly) {
            [] => &no_rules[..],
            batches => batches,
        };

        for (nth, batch) in batches.iter().enumerate() {
            let mut results = self.results(EvaluationSlot { group, slot }, state, batch, unreadable.as_ref()).await;
            if unreadable.is_none() {
                self.keep(group, state, &mut results, slot).await?;
            }
            let series = accept(group, state, results, &mut iteration);
            if nth + 1 == batches.len() {
                notify(state, unreadable.is_none());
            }
            self.write_all(EvaluationSlot { group, slot }, state, series, &mut iteration).await;
        }

        self.end_stale_series(EvaluationSlot { group, slot }, state).await;
        (state.slot, state.evaluated_at, state.lacks_alerts) = (Some(slot), Some(begun_at), false);
        state.took = self.clock.monotonic().saturating_sub(begun);
        Some(iteration)
    }

    /// Evaluates only the recording rules at a missed slot, so that their series have no gap. Alerting rules are
    /// evaluated only at the newest slot.
    pub async fn record(&self, group: &Group, state: &mut GroupState, slot: TimestampMs) {
        for (at, _) in group.rules.iter().enumerate().filter(|(_, rule)| matches!(rule, Rule::Recording(_))) {
            let results = self.results(EvaluationSlot { group, slot }, state, &[at], None).await;
            // Failures are not counted here. The next regular evaluation counts those that persist.
            let mut uncounted = Iteration::default();
            let series = accept(group, state, results, &mut uncounted);
            self.write_all(EvaluationSlot { group, slot }, state, series, &mut uncounted).await;
        }
    }

    /// Checks that the Raft log has no newer record than the one on which `state` is based.
    async fn expect(&self, state: &GroupState) -> Result<(), LogError> {
        match &self.log {
            Some(log) => log.expect(state.record_id).await,
            None => Ok(()),
        }
    }

    /// Commits the rules' changes to the Raft log. If that fails, all the rules fail. A full disk is the exception,
    /// because alerts must still be sent: the rules continue, and the changes are committed later. Returns `None` if
    /// another node has evaluated the group.
    async fn keep(
        &self,
        group: &Group,
        state: &mut GroupState,
        results: &mut [RuleResult],
        slot: TimestampMs,
    ) -> Option<()> {
        let Some(log) = &self.log else { return Some(()) };

        let mut next = state.clone();
        let mut series = BTreeMap::new();
        for RuleResult { at, outcome, .. } in &*results {
            let Ok(outcome) = outcome else { continue };
            let ended = state.rules[*at].written.difference(&outcome.series.names).cloned().collect();
            next.rules[*at] = outcome.state.clone();
            series.insert(*at, CurrentSeries { written: &outcome.series.names, ended });
        }

        match log.keep(&RuleIdentity::of(group), &next, &series, slot).await {
            Ok(record_id) => state.record_id = record_id,
            Err(LogError::Overtaken) => return None,
            Err(LogError::DiskFull { reason, newest }) => {
                warn!(group = group.name, err = reason, "The rule group's state cannot be replicated yet");
                state.record_id = newest;
            }
            Err(LogError::Failed(reason)) => {
                results.iter_mut().for_each(|result| result.outcome = Err(RuleError::Log(reason.clone())));
            }
        }
        Some(())
    }

    /// Acquires the group's own permit or a shared one. Slow rules in other groups can therefore reduce this group's
    /// concurrency, but cannot block it.
    async fn permit<'a>(&'a self, own_permit: &'a Semaphore) -> Option<SemaphorePermit<'a>> {
        let Some(permits) = self.permits else { return own_permit.acquire().await.ok() };
        tokio::select! {
            biased;
            permit = own_permit.acquire() => permit.ok(),
            permit = permits.acquire() => permit.ok(),
        }
    }
}

#[cfg(test)]
mod tests;

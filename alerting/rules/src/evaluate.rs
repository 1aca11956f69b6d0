//! One evaluation of a group: its rules in their order, each after what it reads was written.

mod expand;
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
use super::state::GroupState;
use super::state_log::{GroupLog, LogError};
use super::store::Store;
use outcome::{RuleResult, accept};

/// What evaluations have in common.
#[derive(Clone, Debug)]
pub struct EvaluationContext<'a> {
    pub store: &'a dyn Store,
    /// Tells how long evaluations take. What they are about is the slot's time.
    pub clock: &'a dyn Clock,
    pub external_labels: LabelSet,
    /// Where users reach this server.
    pub external_url: Arc<str>,
    /// The places of the rules that are evaluated before any of them is written. Without it each is written before the next is evaluated.
    pub batches: Option<&'a [Vec<usize>]>,
    /// How many rules of all groups are evaluated beside the one that each group always may. Without it a group's rules are evaluated one
    /// after the other.
    pub permits: Option<&'a Semaphore>,
    /// Where other nodes find what the group was like.
    pub log: Option<GroupLog<'a>>,
}

/// Figures of an evaluation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Iteration {
    /// Rules that failed. One whose samples were refused has not.
    pub failures: u64,
    /// Samples that the rules made.
    pub samples: usize,
}

/// One evaluation of a group.
#[derive(Clone, Copy)]
struct EvaluationSlot<'a> {
    group: &'a Group,
    slot: TimestampMs,
}

impl EvaluationSlot<'_> {
    /// The time of what is read and written.
    fn samples(self) -> TimestampMs {
        self.group.samples_at(self.slot)
    }
}

impl EvaluationContext<'_> {
    /// Evaluates the rules at a slot. A rule that fails keeps its memory, and the others go on. What changes is in the log before samples are
    /// written; `notify` gets the alerts then, and whether the log had nothing newer, and waits for no samples of the last rules. `None`: another
    /// node has evaluated the group since, and knows better what it is like.
    pub async fn evaluate(
        &self,
        group: &Group,
        state: &mut GroupState,
        slot: TimestampMs,
        notify: &(dyn Fn(&GroupState, bool) + Sync),
    ) -> Option<Iteration> {
        let (begun_at, begun) = (self.clock.now_ms(), self.clock.monotonic());
        let mut iteration = Iteration::default();
        state.orphans.retain(|_, alert| !alert.is_forgotten(slot));
        let unreadable = match self.expect(state).await {
            Ok(()) => None,
            Err(LogError::Overtaken) => return None,
            Err(LogError::Failed(reason) | LogError::DiskFull { reason, .. }) => Some(RuleError::Log(reason)),
        };
        let singly: Vec<Vec<usize>> = (0..group.rules.len()).map(|at| vec![at]).collect();
        // A group without rules may have alerts of former ones.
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

    /// Evaluates the recording rules alone, at a slot that went by without an evaluation: so their series have no hole. Of alerts only the
    /// newest slot counts.
    pub async fn record(&self, group: &Group, state: &mut GroupState, slot: TimestampMs) {
        for (at, _) in group.rules.iter().enumerate().filter(|(_, rule)| matches!(rule, Rule::Recording(_))) {
            let results = self.results(EvaluationSlot { group, slot }, state, &[at], None).await;
            // The next evaluation counts what fails then too.
            let mut uncounted = Iteration::default();
            let series = accept(group, state, results, &mut uncounted);
            self.write_all(EvaluationSlot { group, slot }, state, series, &mut uncounted).await;
        }
    }

    /// Makes sure that the state is the newest one.
    async fn expect(&self, state: &GroupState) -> Result<(), LogError> {
        match &self.log {
            Some(log) => log.expect(state.record_id).await,
            None => Ok(()),
        }
    }

    /// Writes to the log what the rules change. Where that fails, all of them have failed. A full disk is none of their faults, and people
    /// have to be notified: rules go on, and the log has that later.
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
                warn!(group = group.name, err = reason, "Other nodes do not hear yet what the group is like");
                state.record_id = newest;
            }
            Err(LogError::Failed(reason)) => {
                results.iter_mut().for_each(|result| result.outcome = Err(RuleError::Log(reason.clone())));
            }
        }
        Some(())
    }

    /// Slow rules of other groups keep a group from evaluating its rules side by side, not from evaluating them.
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

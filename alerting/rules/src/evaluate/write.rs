//! Writing of rule results, and of staleness markers for series that a rule no longer returns.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join_all};
use pharos_model::supervisor::catch_panic;
use pharos_model::vector::Element;
use pharos_model::{LabelSet, TimestampMs};
use tokio::sync::Semaphore;
use tracing::warn;

use super::super::RuleError;
use super::super::changes::are_all_listed;
use super::super::restore::writers;
use super::super::state::{GroupState, RuleState};
use super::super::store::{NewSample, RejectedSample};
use super::outcome::Series;
use super::{EvaluationContext, EvaluationSlot, Iteration};

/// Maximum number of samples in a write that combines several rules.
const COMBINED_SAMPLES_MAX: usize = 2_000;

/// The pending write of one rule, and its result.
struct RuleWrite {
    /// The index of the rule.
    at: usize,
    /// The samples. Rejections refer to them by index.
    samples: Vec<NewSample>,
    names: BTreeSet<LabelSet>,
    /// The series that the rule no longer returns, which must be marked stale.
    ended: Vec<LabelSet>,
    took: Duration,
    rejected: Result<Vec<RejectedSample>, RuleError>,
}

impl RuleWrite {
    fn new(at: usize, Series { elements, names }: Series, before: &RuleState, ts: TimestampMs) -> Self {
        let ended = before.written.difference(&names).cloned().collect();
        let samples = elements.into_iter().map(|Element { labels, point }| NewSample { labels, ts, point }).collect();
        Self { at, samples, names, ended, took: Duration::ZERO, rejected: Ok(Vec::new()) }
    }
}

impl EvaluationContext<'_> {
    /// Writes the rules' results, combining consecutive rules into one write where possible.
    pub(super) async fn write_all(
        &self,
        now: EvaluationSlot<'_>,
        state: &mut GroupState,
        series: BTreeMap<usize, Series>,
        iteration: &mut Iteration,
    ) {
        let ts = now.samples();
        let writings = series.into_iter().map(|(at, series)| RuleWrite::new(at, series, &state.rules[at], ts));

        let own_permit = &Semaphore::new(1);
        let writes = runs(writings).into_iter().map(|mut run| async move {
            let _permit = self.permit(own_permit).await;
            self.write_run(&mut run, ts).await;
            run
        });

        for writing in join_all(writes).await.into_iter().flatten() {
            let rule = &now.group.rules[writing.at];
            let state = &mut state.rules[writing.at];
            state.took += writing.took;
            let samples = writing.samples.len();
            match state.take_written(writing) {
                Ok(()) => iteration.samples += samples,
                Err(error) => {
                    state.fail(now.group, rule, &error);
                    iteration.failures += 1;
                }
            }
        }
    }

    /// Writes the results of several rules together. If that fails, it writes each rule separately, so that only the
    /// affected rules fail. Samples that were already written are not changed by this.
    async fn write_run(&self, run: &mut [RuleWrite], ts: TimestampMs) {
        if run.len() > 1 {
            let begun = self.clock.monotonic();
            let samples = run.iter().flat_map(|writing| writing.samples.iter().cloned()).collect();
            // A series is not stale if another of these rules writes it.
            let goes_on = |series: &&LabelSet| run.iter().any(|writing| writing.names.contains(*series));
            let ended = run.iter().flat_map(|writing| &writing.ended).filter(|series| !goes_on(series)).cloned();

            let rejected = self.write(samples, ended.collect(), ts).await;
            let took = self.clock.monotonic().saturating_sub(begun) / run.len() as u32;
            run.iter_mut().for_each(|writing| writing.took = took);
            if let Ok(rejected) = rejected {
                return assign_rejected(rejected, run);
            }
        }

        for writing in run {
            let begun = self.clock.monotonic();
            writing.rejected = self.write(writing.samples.clone(), writing.ended.clone(), ts).await;
            writing.took += self.clock.monotonic().saturating_sub(begun);
        }
    }

    async fn write(
        &self,
        samples: Vec<NewSample>,
        ended: Vec<LabelSet>,
        ts: TimestampMs,
    ) -> Result<Vec<RejectedSample>, RuleError> {
        let written = catch_panic(join(self.write_some(samples), self.end_some(ended, ts))).await;
        match written.map_err(RuleError::Panicked)? {
            (Ok(rejected), Ok(())) => Ok(rejected),
            (Err(error), _) | (_, Err(error)) => Err(RuleError::Store(error)),
        }
    }

    async fn write_some(&self, samples: Vec<NewSample>) -> Result<Vec<RejectedSample>, String> {
        if samples.is_empty() { Ok(Vec::new()) } else { self.store.write(samples).await }
    }

    async fn end_some(&self, series: Vec<LabelSet>, ts: TimestampMs) -> Result<(), String> {
        if series.is_empty() { Ok(()) } else { self.store.end(series, ts).await }
    }

    /// Marks the series of removed rules as stale before the removal is committed, if the Raft log cannot list them all.
    /// The next leader would know neither the rules nor their series. Those that another rule may write have to wait.
    pub(super) async fn end_unlisted_series(&self, now: EvaluationSlot<'_>, state: &mut GroupState) {
        if are_all_listed(&state.stale_series) {
            return;
        }
        let may_go_on = |series: &LabelSet| writers(now.group, series).next().is_some();
        let ended = state.stale_series.iter().filter(|series| !may_go_on(series)).cloned().collect();
        match self.end_some(ended, now.samples()).await {
            Ok(()) => state.stale_series.retain(may_go_on),
            Err(err) => warn!(
                group = now.group.name,
                err,
                "Series of removed rules could not be marked stale yet, and a new leader would not know all of them"
            ),
        }
    }

    /// Marks the series of removed rules as stale, unless another rule writes them. A series that a failed rule might
    /// write is left for a later evaluation.
    pub(super) async fn end_stale_series(&self, now: EvaluationSlot<'_>, state: &mut GroupState) {
        let group = now.group;
        let goes_on = |series: &&LabelSet| state.rules.iter().any(|rule| rule.written.contains(*series));
        let is_unknown = |series: &LabelSet| writers(group, series).any(|at| state.rules[at].error.is_some());
        let left = state.stale_series.iter().filter(|series| !goes_on(series)).cloned();
        let (unknown, ended): (Vec<LabelSet>, Vec<LabelSet>) = left.partition(is_unknown);
        match self.end_some(ended, now.samples()).await {
            Ok(()) => state.stale_series = unknown.into_iter().collect(),
            Err(error) => {
                warn!(group = group.name, err = error, "Series of removed rules could not be marked stale yet")
            }
        }
    }
}

/// Groups consecutive rules into runs that are small enough for one write.
fn runs(writings: impl Iterator<Item = RuleWrite>) -> Vec<Vec<RuleWrite>> {
    let mut runs: Vec<Vec<RuleWrite>> = Vec::new();
    let mut samples: usize = 0;
    for writing in writings {
        samples += writing.samples.len();
        match runs.last_mut().filter(|_| samples <= COMBINED_SAMPLES_MAX) {
            Some(run) => run.push(writing),
            None => {
                samples = writing.samples.len();
                runs.push(vec![writing]);
            }
        }
    }
    runs
}

/// Assigns the rejected samples of a combined write to the rules that produced them.
fn assign_rejected(rejected: Vec<RejectedSample>, run: &mut [RuleWrite]) {
    let starts: Vec<usize> = run
        .iter()
        .scan(0, |next, writing| {
            let start = *next;
            *next += writing.samples.len();
            Some(start)
        })
        .collect();
    let mut of_rules: Vec<Vec<RejectedSample>> = vec![Vec::new(); run.len()];
    for RejectedSample { position, reason } in rejected {
        // Take the last matching rule, because a rule without samples has the same start as the next one.
        let of = starts.partition_point(|start| *start <= position) - 1;
        of_rules[of].push(RejectedSample { position: position - starts[of], reason });
    }
    run.iter_mut().zip(of_rules).for_each(|(writing, rejected)| writing.rejected = Ok(rejected));
}

impl RuleState {
    /// Records the result of the rule's write.
    fn take_written(&mut self, RuleWrite { samples, mut names, rejected, .. }: RuleWrite) -> Result<(), RuleError> {
        let rejected = match rejected {
            Ok(rejected) => rejected,
            Err(error) => {
                // Any of these series may have been written, so all are tracked and later marked stale when the rule
                // stops returning them.
                names.extend(self.written.iter().cloned());
                self.written = Arc::new(names);
                return Err(error);
            }
        };

        for rejected in &rejected {
            names.remove(&samples[rejected.position].labels);
        }
        self.written = Arc::new(names);

        self.error = rejected.last().map(|last| last.reason.clone());
        if let Some(reason) = &self.error {
            let series = &samples[rejected[0].position].labels;
            warn!(%series, reason, num_dropped = rejected.len(), "Samples of a rule's result were refused");
        }
        Ok(())
    }
}

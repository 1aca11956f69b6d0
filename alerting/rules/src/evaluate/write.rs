//! Writes what rules said, and ends what they say no more.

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
use super::super::restore::writers;
use super::super::state::{GroupState, RuleState};
use super::super::store::{NewSample, RejectedSample};
use super::outcome::Series;
use super::{EvaluationContext, EvaluationSlot, Iteration};

/// Most samples of several rules that are written together.
const TOGETHER_SAMPLES_MAX: usize = 2_000;

/// What a rule writes.
struct RuleWrite {
    /// The rule's place.
    at: usize,
    /// By their places.
    samples: Vec<NewSample>,
    names: BTreeSet<LabelSet>,
    /// Series that it had and has no more.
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
    /// Writes what rules said, in their order.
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
            let (rule, state) = (&now.group.rules[writing.at], &mut state.rules[writing.at]);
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

    /// Writes what some rules said at once. If that fails, each by itself, so that only those fail of which something cannot be written; what
    /// is there already stays as it is.
    async fn write_run(&self, run: &mut [RuleWrite], ts: TimestampMs) {
        if run.len() > 1 {
            let begun = self.clock.monotonic();
            let samples = run.iter().flat_map(|writing| writing.samples.iter().cloned()).collect();
            // Another one of them may go on with a series.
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

    /// Ends series of rules that are gone, unless another rule writes them now. One that failed may have them still.
    pub(super) async fn end_stale_series(&self, now: EvaluationSlot<'_>, state: &mut GroupState) {
        let group = now.group;
        let goes_on = |series: &&LabelSet| state.rules.iter().any(|rule| rule.written.contains(*series));
        let is_unknown = |series: &LabelSet| writers(group, series).any(|at| state.rules[at].error.is_some());
        let left = state.stale_series.iter().filter(|series| !goes_on(series)).cloned();
        let (unknown, ended): (Vec<LabelSet>, Vec<LabelSet>) = left.partition(is_unknown);
        match self.end_some(ended, now.samples()).await {
            Ok(()) => state.stale_series = unknown.into_iter().collect(),
            Err(error) => warn!(group = group.name, err = error, "Series of former rules could not be ended yet"),
        }
    }
}

/// Rules in their order, as many together as may be written at once.
fn runs(writings: impl Iterator<Item = RuleWrite>) -> Vec<Vec<RuleWrite>> {
    let (mut runs, mut samples): (Vec<Vec<RuleWrite>>, usize) = (Vec::new(), 0);
    for writing in writings {
        samples += writing.samples.len();
        match runs.last_mut().filter(|_| samples <= TOGETHER_SAMPLES_MAX) {
            Some(run) => run.push(writing),
            None => {
                samples = writing.samples.len();
                runs.push(vec![writing]);
            }
        }
    }
    runs
}

/// Tells each rule which of its samples were refused, of those that were written together.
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
        // Rules without samples begin where the next one does.
        let of = starts.partition_point(|start| *start <= position) - 1;
        of_rules[of].push(RejectedSample { position: position - starts[of], reason });
    }
    run.iter_mut().zip(of_rules).for_each(|(writing, rejected)| writing.rejected = Ok(rejected));
}

impl RuleState {
    /// Remembers what was written.
    fn take_written(&mut self, RuleWrite { samples, mut names, rejected, .. }: RuleWrite) -> Result<(), RuleError> {
        let rejected = match rejected {
            Ok(rejected) => rejected,
            Err(error) => {
                // Whatever may be there is ended once the rule has it no more.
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

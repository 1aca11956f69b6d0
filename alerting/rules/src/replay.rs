//! Evaluates rules at their past slots, for backtests and backfills. It writes and sends nothing.
//!
//! Time advances in slices. Within a slice, a rule is evaluated with range queries, after the rules that it reads. Their
//! results stay in memory for as long as a rule can still read them.
//!
//! Invariant: the results do not depend on where the slices begin and end.

mod alerting;
mod claim;
mod comparison;
mod correction;
mod coverage;
mod gaps;
mod history;
mod outages;
mod output;
mod plan;
mod replacing;
mod rule;
mod unrecorded;

#[cfg(test)]
mod test_history;

use std::mem::take;
use std::sync::Arc;

use futures::future::LocalBoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use pharos_model::{Clock, LabelSet, TimeRange, TimestampMs};

pub use self::alerting::AlertChange;
pub use self::claim::{ForeignSeries, MARKER_SHIFT_MS};
pub use self::comparison::Comparison;
pub use self::correction::{ChangeCounts, ChangedSeries, Correction, Corrector, Difference, Kept, KeptReason};
pub use self::coverage::{Coverage, MissingData, empty_periods};
pub use self::gaps::{Gap, GapKind, Gaps, IncompletePeriod, IncompleteSlots};
pub use self::history::{History, Inputs, RangeResult, ReplayError, Steps, StoredSamples, Window};
pub use self::outages::OutageHoles;
pub use self::output::{Output, OutputSeries, Overlay};
pub use self::plan::{Plan, PlannedRule, REPLACED_RULES_MAX, Request, selects_metric};
pub use self::replacing::Replacing;
pub use self::rule::RuleCounts;
use self::rule::{Evaluated, Evaluator, RuleState, SliceMemory};
pub use self::unrecorded::Unrecorded;

/// The length of the first slice and of the longest one, in slots of the group with the shortest interval.
const SLICE_SLOTS_FIRST: i64 = 64;
const SLICE_SLOTS_MAX: i64 = 4096;
/// A slice whose results exceed this size is evaluated again in shorter slices.
const SLICE_BYTES_MAX: usize = 128 << 20;
/// A slice may take the memory limit of a request divided by this number, which leaves room for its queries.
const SLICE_MEMORY_DIVISOR: usize = 4;
/// The factor by which slices and queries grow and shrink.
const RESIZE_FACTOR: usize = 4;
/// One rule's query runs while the result of another is being processed.
const CONCURRENT_RULES_MAX: usize = 2;

/// What a replay reads, and the settings that its templates see.
#[derive(Debug)]
pub struct Context<'a> {
    pub history: &'a dyn History,
    pub clock: &'a dyn Clock,
    pub external_labels: LabelSet,
    pub external_url: Arc<str>,
}

/// The results of the slots after the previous slice, up to and including `end_ms`.
#[derive(Debug, Default)]
pub struct Slice {
    pub end_ms: TimestampMs,
    /// The samples and staleness markers that the rules would have written, in dependency order.
    pub outputs: Vec<Arc<Output>>,
    /// Sorted by slot and rule.
    pub changes: Vec<AlertChange>,
}

/// A replay in progress.
#[derive(Debug)]
pub struct Replay<'a> {
    plan: &'a Plan,
    context: Context<'a>,
    /// The state and the retained outputs of each rule of the plan.
    states: Vec<RuleState>,
    outputs: Vec<Vec<Arc<Output>>>,
    next_ms: TimestampMs,
    slice_slots: i64,
    /// Lowered when a slice does not fit into memory, so that its length is not tried again.
    slice_slots_max: i64,
}

impl<'a> Replay<'a> {
    pub fn new(plan: &'a Plan, context: Context<'a>) -> Self {
        Self {
            plan,
            context,
            states: vec![RuleState::default(); plan.rules.len()],
            outputs: vec![Vec::new(); plan.rules.len()],
            next_ms: plan.rules.iter().map(|rule| rule.start_ms).min().unwrap_or(TimestampMs::MAX),
            slice_slots: SLICE_SLOTS_FIRST,
            slice_slots_max: SLICE_SLOTS_MAX,
        }
    }

    /// Returns the counts of each rule of the plan so far.
    pub fn counts(&self) -> impl Iterator<Item = &RuleCounts> {
        self.states.iter().map(|state| &state.counts)
    }

    /// Evaluates the next slice of the requested range. After an error or a cancellation, the replay must be dropped.
    pub fn next_slice(&mut self) -> LocalBoxFuture<'_, Result<Option<Slice>, ReplayError>> {
        Box::pin(async move {
            let TimeRange { start_ms, end_ms } = self.plan.range;
            while self.next_ms < start_ms {
                self.advance(start_ms - 1).await?;
            }
            if self.next_ms == start_ms {
                // The slices before the range had only some of the rules, so they say little about the size of this one.
                self.slice_slots = self.slice_slots.min(SLICE_SLOTS_FIRST);
            }
            if self.next_ms > end_ms { Ok(None) } else { self.advance(end_ms).await.map(Some) }
        })
    }

    /// Evaluates a slice that fits into memory and ends at `until_ms` or earlier.
    async fn advance(&mut self, until_ms: TimestampMs) -> Result<Slice, ReplayError> {
        self.forget_outputs();
        let interval_ms = self.plan.rules.iter().map(|rule| rule.group.interval_ms).min().unwrap_or(1);
        let retained_bytes = self.outputs.iter().flatten().map(|output| output.bytes).sum();
        let slice_bytes_max = SLICE_BYTES_MAX.min(self.context.history.memory_bytes_max() / SLICE_MEMORY_DIVISOR);

        loop {
            self.context.history.reserve(retained_bytes)?;
            let before = (self.states.clone(), self.outputs.clone());
            let end_ms = self.next_ms.saturating_add(interval_ms.saturating_mul(self.slice_slots) - 1).min(until_ms);
            let memory = SliceMemory::new(retained_bytes, (self.slice_slots > 1).then_some(slice_bytes_max));

            match self.evaluate(TimeRange::new(self.next_ms, end_ms), &memory).await {
                Ok(slice) => {
                    // A fifth of the limit is left for new series.
                    let growth = (slice_bytes_max / 5 * 4 / memory.used().max(1)).clamp(1, RESIZE_FACTOR);
                    self.slice_slots = (self.slice_slots * growth as i64).min(self.slice_slots_max);
                    self.next_ms = end_ms + 1;
                    return Ok(slice);
                }
                Err(ReplayError::TooLarge(_)) if self.slice_slots > 1 => {
                    (self.states, self.outputs) = before;
                    self.slice_slots_max = self.slice_slots / 2;
                    self.slice_slots = (self.slice_slots / RESIZE_FACTOR as i64).max(1);
                }
                Err(error) => return Err(error),
            }
        }
    }

    async fn evaluate(&mut self, range: TimeRange, memory: &SliceMemory) -> Result<Slice, ReplayError> {
        let plan = self.plan;
        let mut slice = Slice { end_ms: range.end_ms, ..Slice::default() };
        for level in &plan.levels {
            self.evaluate_rules(level, range, memory, &mut slice).await?;
        }
        let mut from_ms = range.start_ms;
        while let Some(slot) = plan.next_stepwise_slot(from_ms).filter(|slot| *slot <= range.end_ms) {
            for at in &plan.stepwise {
                self.evaluate_rules(&[*at], TimeRange::new(slot, slot), memory, &mut slice).await?;
            }
            from_ms = slot + 1;
        }
        slice.changes.sort_by_key(|change| (change.slot, change.rule));
        Ok(slice)
    }

    /// Evaluates rules that do not read each other, at their slots in `range`.
    async fn evaluate_rules(
        &mut self,
        rules: &[usize],
        range: TimeRange,
        memory: &SliceMemory,
        slice: &mut Slice,
    ) -> Result<(), ReplayError> {
        rules.iter().for_each(|at| self.abandon_with_inputs(*at));
        let states: Vec<(usize, RuleState)> = rules.iter().map(|at| (*at, take(&mut self.states[*at]))).collect();
        let plan = self.plan;
        let context = &self.context;
        let outputs = &self.outputs[..];
        let evaluations =
            states.into_iter().map(|(at, state)| Evaluator { plan, context, outputs, memory, at }.run(state, range));
        let results: Vec<Evaluated> = stream::iter(evaluations).buffered(CONCURRENT_RULES_MAX).try_collect().await?;

        for (at, Evaluated { state, outputs, changes }) in rules.iter().zip(results) {
            self.states[*at] = state;
            self.outputs[*at].extend(outputs.iter().cloned());
            slice.outputs.extend(outputs);
            slice.changes.extend(changes);
        }
        Ok(())
    }

    /// Abandons a rule if it reads one that has been abandoned.
    fn abandon_with_inputs(&mut self, at: usize) {
        let rules = &self.plan.rules;
        let input = rules[at].reads.keys().find(|read| self.states[**read].abandoned.is_some());
        if let Some(name) = input.map(|read| rules[*read].rule().name()) {
            self.states[at].abandoned.get_or_insert_with(|| format!("it reads {name}, which was not repaired"));
        }
    }

    /// Drops the outputs that no later slot reads.
    fn forget_outputs(&mut self) {
        for (rule, outputs) in self.plan.rules.iter().zip(&mut self.outputs) {
            let read_from_ms = rule.read_for_ms.map_or(TimestampMs::MAX, |ms| self.next_ms.saturating_sub(ms));
            // A result stands in for the stored samples of the interval after it.
            outputs.retain(|output| output.range.end_ms + rule.group.interval_ms > read_from_ms);
        }
    }
}

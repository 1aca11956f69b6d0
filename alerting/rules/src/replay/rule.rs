//! Evaluates one rule at consecutive slots, with as few queries as possible.

use std::cell::Cell;
use std::mem::take;
use std::sync::Arc;

use pharos_model::{LabelSet, TimeRange, TimestampMs};

use super::Context;
use super::alerting::{AlertChange, AlertStepper};
use super::history::{Parts, RangeResult, ReplayError, Steps};
use super::output::{Layer, Output, OutputBuilder, Overlay};
use super::plan::{Plan, PlannedRule};
use crate::RuleError;
use crate::alert::{self, Alerts};
use crate::group::{AlertingRule, RecordingRule, Rule};
use crate::recording::{kind_of, renamed};

/// The evaluations of a rule within the requested range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleCounts {
    pub evaluations: u64,
    pub failures: u64,
    pub last_error: Option<String>,
    /// The first error of a template, which does not fail an evaluation.
    pub template_error: Option<String>,
}

/// What a rule keeps from one slice to the next.
#[derive(Clone, Debug, Default)]
pub(super) struct RuleState {
    pub counts: RuleCounts,
    alerts: Alerts,
    /// The series that the rule has written and not marked stale.
    open: Vec<LabelSet>,
    /// Why a repair evaluates the rule no further.
    pub abandoned: Option<String>,
}

#[derive(Debug)]
pub(super) struct Evaluated {
    pub state: RuleState,
    pub outputs: Vec<Arc<Output>>,
    pub changes: Vec<AlertChange>,
}

/// Counts the size of a slice's results.
#[derive(Debug)]
pub(super) struct SliceMemory {
    /// The size of the outputs of earlier slices.
    retained: usize,
    used: Cell<usize>,
    /// `None` if the slice cannot be made shorter.
    max: Option<usize>,
}

impl SliceMemory {
    pub(super) fn new(retained: usize, max: Option<usize>) -> Self {
        Self { retained, used: Cell::new(0), max }
    }

    pub(super) fn used(&self) -> usize {
        self.used.get()
    }
}

#[derive(Clone, Copy)]
pub(super) struct Evaluator<'a> {
    pub plan: &'a Plan,
    pub context: &'a Context<'a>,
    /// The outputs of all rules so far.
    pub outputs: &'a [Vec<Arc<Output>>],
    pub memory: &'a SliceMemory,
    /// The rule's index in the plan.
    pub at: usize,
}

impl<'a> Evaluator<'a> {
    /// Evaluates the rule's slots in `range`.
    pub(super) async fn run(self, state: RuleState, range: TimeRange) -> Result<Evaluated, ReplayError> {
        let planned = self.planned();
        let interval_ms = self.planned().group.interval_ms;
        let mut done = Evaluated { state, outputs: Vec::new(), changes: Vec::new() };
        let start_ms = planned.first_slot(range.start_ms);
        let end_ms = range.end_ms.min(planned.end_ms);
        if start_ms > end_ms {
            return Ok(done);
        }

        let slots = Steps { start_ms, interval_ms, count: ((end_ms - start_ms) / interval_ms) as usize + 1 };
        let query = |slots: Steps| {
            let steps = Steps { start_ms: slots.start_ms - planned.offset_ms(), ..slots };
            self.context.history.query(planned.rule().source(), steps, self.overlay(slots))
        };

        let mut parts = Parts::new(slots, if planned.needs_instant_queries { 1 } else { usize::MAX });
        let mut next_step = 0;
        while done.state.abandoned.is_none()
            && let Some((part, result)) = parts.next(query).await
        {
            match result {
                Ok(result) => self.apply(slots.part(part.clone()), result, &mut done).await?,
                Err(ReplayError::Failed(error)) => {
                    self.count(slots.at(part.start), Err(RuleError::Store(error)), &mut done.state);
                }
                // Its other slots would probably fail too, each after an expensive query.
                Err(ReplayError::TooLarge(error)) if planned.is_in_repair() => {
                    done.state.abandoned = Some(error);
                    break;
                }
                // The live rule may have other limits, so its result at this slot is unknown.
                Err(ReplayError::TooLarge(error)) => {
                    return Err(ReplayError::Failed(format!("rule {}: {error}", planned.rule().name())));
                }
                Err(error) => return Err(error),
            }
            next_step = part.end;
        }

        if let Some(error) = done.state.abandoned.clone() {
            for step in next_step..slots.count {
                self.count(slots.at(step), Err(RuleError::Store(error.clone())), &mut done.state);
            }
        }
        Ok(done)
    }

    fn planned(self) -> &'a PlannedRule {
        &self.plan.rules[self.at]
    }

    fn overlay(self, slots: Steps) -> Overlay {
        let layer = |(read, reach_ms): (&usize, &i64)| {
            let writer = &self.plan.rules[*read];
            let outputs = &self.outputs[*read];
            let read_from_ms = slots.start_ms.saturating_sub(*reach_ms);
            let first = outputs.partition_point(|it| it.range.end_ms + writer.group.interval_ms <= read_from_ms);
            let end_ms = slots.end_ms() - writer.delay_ms(self.planned());
            Layer {
                group: Arc::clone(&writer.group),
                position: writer.position,
                claim: writer.claim.clone(),
                range: TimeRange::new(writer.start_ms - writer.offset_ms(), end_ms),
                outputs: outputs[first..].iter().take_while(|it| it.range.start_ms <= end_ms).cloned().collect(),
            }
        };
        Overlay(self.planned().reads.iter().map(layer).collect())
    }

    async fn apply(self, slots: Steps, result: RangeResult, done: &mut Evaluated) -> Result<(), ReplayError> {
        let mut builder = OutputBuilder::new(take(&mut done.state.open));
        match self.planned().rule() {
            Rule::Recording(rule) => self.record(rule, slots, result, &mut builder, &mut done.state)?,
            Rule::Alerting(rule) => self.alert(rule, slots, result, &mut builder, done).await?,
        }
        let offset_ms = self.planned().offset_ms();
        let (output, open) =
            builder.finish(self.at, TimeRange::new(slots.start_ms - offset_ms, slots.end_ms() - offset_ms));
        done.state.open = open;
        // An empty result shows that the stored samples of its time are surplus.
        if !output.series.is_empty() || self.planned().claim.is_some() {
            done.outputs.push(Arc::new(output));
        }
        Ok(())
    }

    fn record(
        self,
        rule: &RecordingRule,
        slots: Steps,
        result: RangeResult,
        builder: &mut OutputBuilder,
        state: &mut RuleState,
    ) -> Result<(), ReplayError> {
        let group = &self.planned().group.group;
        // The labels can depend on the kind of a value.
        let mut indexes = vec![[None; 3]; result.series.len()];
        for (step, mut elements) in result.steps.into_iter().enumerate() {
            for (at, point) in &mut elements {
                let known = &mut indexes[*at][kind_of(point)];
                *at = match *known {
                    Some(index) => index,
                    None => {
                        self.build(builder, |builder| builder.index_of(renamed(rule, &result.series[*at], point)))?
                    }
                };
                *known = Some(*at);
            }
            let ts = group.samples_at(slots.at(step));
            let outcome = self.build(builder, |builder| builder.push(ts, elements, group.limit))?;
            self.count(slots.at(step), outcome, state);
        }
        Ok(())
    }

    async fn alert(
        self,
        rule: &AlertingRule,
        slots: Steps,
        result: RangeResult,
        builder: &mut OutputBuilder,
        done: &mut Evaluated,
    ) -> Result<(), ReplayError> {
        let group = &self.planned().group.group;
        let Evaluated { state, changes, .. } = done;
        let mut stepper =
            AlertStepper::new(self.context, self.at, rule, group.limit, &result.series, self.overlay(slots));

        for (step, elements) in result.steps.iter().enumerate() {
            let slot = slots.at(step);
            let mut outcome = Ok(());
            if !elements.is_empty() || !state.alerts.is_empty() {
                outcome = stepper.step(slot, elements, &mut state.alerts, changes).await;
                self.charge(take(&mut stepper.new_bytes))?;
            }

            if outcome.is_ok() && self.planned().read_for_ms.is_some() {
                outcome = self.build(builder, |builder| {
                    let series = alert::series(&state.alerts).into_iter();
                    let elements = series.map(|element| (builder.index_of(element.labels), element.point)).collect();
                    builder.push(group.samples_at(slot), elements, 0)
                })?;
            }
            self.count(slot, outcome, state);
        }

        state.counts.template_error = state.counts.template_error.take().or(stepper.template_error);
        self.charge(state.alerts.keys().map(|labels| size_of::<alert::Alert>() + labels.as_bytes().len()).sum())
    }

    fn count(self, slot: TimestampMs, outcome: Result<(), RuleError>, state: &mut RuleState) {
        if self.plan.range.contains(slot) {
            state.counts.evaluations += 1;
            if let Err(error) = outcome {
                state.counts.failures += 1;
                state.counts.last_error = Some(error.to_string());
            }
        }
    }

    /// Changes a builder, and charges for its growth.
    fn build<T>(
        self,
        builder: &mut OutputBuilder,
        change: impl FnOnce(&mut OutputBuilder) -> T,
    ) -> Result<T, ReplayError> {
        let before = builder.bytes;
        let result = change(builder);
        self.charge(builder.bytes - before).map(|()| result)
    }

    fn charge(self, bytes: usize) -> Result<(), ReplayError> {
        if bytes == 0 {
            return Ok(());
        }
        let SliceMemory { retained, used, max } = self.memory;
        used.set(used.get() + bytes);
        let reserved = self.context.history.reserve(retained + used.get());
        if max.is_some_and(|max| used.get() > max || reserved.is_err()) {
            return Err(ReplayError::TooLarge("the results of a slice do not fit into memory".to_owned()));
        }
        reserved
    }
}

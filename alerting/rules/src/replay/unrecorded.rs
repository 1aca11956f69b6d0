//! Leaves out the results for the periods that another evaluator has recorded. A server whose history was imported, or
//! the same group under another name, has other timestamps, so storing both would double every sum over time.
//!
//! Invariant: a stored sample belongs to its nearest slot, so what a backfill writes never displaces another result.

use std::sync::Arc;

use pharos_model::labels::METRIC_NAME;
use pharos_model::{Matcher, TimestampMs};

use super::comparison::MARKER_SHIFT_MS;
use super::history::{History, Parts, ReplayError, Steps, selector_text};
use super::output::{Output, Overlay};
use super::plan::Plan;

/// The part of a slice that a backfill must write.
#[derive(Debug, Default)]
pub struct Unrecorded {
    pub outputs: Vec<Arc<Output>>,
    pub has_left_out: bool,
    /// The first time at which the stored samples could not be read. Nothing is left out there.
    pub unreadable: Option<(TimestampMs, ReplayError)>,
}

impl Unrecorded {
    pub async fn from_outputs(
        plan: &Plan,
        outputs: &[Arc<Output>],
        history: &dyn History,
    ) -> Result<Self, ReplayError> {
        let mut unrecorded = Self::default();
        for output in outputs.iter().filter(|output| !output.series.is_empty()) {
            let recorded = unrecorded.recorded_slots(plan, output, history).await?;
            let mut output = Arc::clone(output);
            for (at, slots) in recorded.iter().enumerate().filter(|(_, slots)| !slots.is_empty()) {
                Arc::make_mut(&mut output).series[at].samples.retain(|(ts, _)| slots.binary_search(ts).is_err());
                unrecorded.has_left_out = true;
            }
            unrecorded.outputs.push(output);
        }
        Ok(unrecorded)
    }

    /// Returns the sorted times, for each series of the output, that have a stored sample nearby and none of their own.
    async fn recorded_slots(
        &mut self,
        plan: &Plan,
        output: &Output,
        history: &dyn History,
    ) -> Result<Vec<Vec<TimestampMs>>, ReplayError> {
        let planned = &plan.rules[output.rule];
        let name = planned.rule().name();
        let interval_ms = planned.group.interval_ms;
        let count = ((output.range.end_ms - output.range.start_ms) / interval_ms) as usize + 1;
        let steps = Steps { start_ms: output.range.start_ms, interval_ms, count };
        let query = recorded_nearby(name, interval_ms);
        let mut recorded = vec![Vec::new(); output.series.len()];
        let mut parts = Parts::new(steps, usize::MAX);
        while let Some((part, result)) = parts.next(|part| history.query(&query, part, Overlay::default())).await {
            let result = match result {
                Ok(result) => result,
                Err(error @ ReplayError::Unavailable(_)) => return Err(error),
                Err(error) => {
                    self.unreadable.get_or_insert((steps.at(part.start), error));
                    continue;
                }
            };
            let own: Vec<_> =
                result.series.iter().map(|labels| output.indexes.get(&labels.with(METRIC_NAME, name))).collect();
            for (step, elements) in part.zip(&result.steps) {
                elements.iter().filter_map(|(at, _)| own[*at]).for_each(|at| recorded[*at].push(steps.at(step)));
            }
        }
        Ok(recorded)
    }
}

/// A slot that has a sample of its own is written again, which changes nothing, so that the values are compared.
fn recorded_nearby(name: &str, interval_ms: i64) -> String {
    let selector = selector_text(&[Matcher::equal(METRIC_NAME, name)]);
    let within =
        |range_ms: i64, ahead_ms: i64| format!("present_over_time({selector}[{range_ms}ms] offset -{ahead_ms}ms)");
    format!("{} unless {}", within(interval_ms, interval_ms / 2), within(MARKER_SHIFT_MS + 1, MARKER_SHIFT_MS))
}

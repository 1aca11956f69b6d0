//! Leaves out the results for the periods that another evaluator has recorded. A server whose history was imported, or
//! the same group under another name, has other timestamps, so storing both would double every sum over time.
//!
//! Invariant: a stored sample belongs to its nearest slot, so what a backfill writes never displaces another result.

use pharos_model::labels::METRIC_NAME;
use pharos_model::time::rfc3339;
use pharos_model::vector::Point;
use pharos_model::{LabelSet, Matcher, TimestampMs};

use super::claim::MARKER_SHIFT_MS;
use super::gaps::IncompleteSlots;
use super::history::{History, Parts, ReplayError, Steps, selector_text};
use super::output::{Output, Overlay};
use super::plan::Plan;

/// The part of an output that a backfill must write. It copies no sample, because those are charged only once.
#[derive(Debug)]
pub struct Unrecorded<'a> {
    pub(super) output: &'a Output,
    /// Whether each sample of each series is left out.
    left_out: Vec<Vec<bool>>,
}

impl<'a> Unrecorded<'a> {
    /// Fails if the stored samples cannot be read, because writing without this check could double them for good.
    pub async fn from_output(plan: &Plan, output: &'a Output, history: &dyn History) -> Result<Self, ReplayError> {
        let interval_ms = plan.rules[output.rule].group.interval_ms;
        let left_out = output.series.iter().map(|series| vec![false; series.samples.len()]).collect();
        let mut unrecorded = Self { output, left_out };
        unrecorded.mark(plan, history, Window { length_ms: interval_ms, ahead_ms: interval_ms / 2 }, true).await?;
        if unrecorded.has_left_out() {
            // A slot with a sample of its own is written again, which changes nothing, so that the values are compared.
            let own = Window { length_ms: MARKER_SHIFT_MS + 1, ahead_ms: MARKER_SHIFT_MS };
            unrecorded.mark(plan, history, own, false).await?;
        }
        Ok(unrecorded)
    }

    /// Also leaves out the results of the incomplete slots.
    pub fn skip(&mut self, plan: &Plan, incomplete: &IncompleteSlots) {
        let output = self.output;
        let offset_ms = plan.rules[output.rule].offset_ms();
        for (series, flags) in output.series.iter().zip(&mut self.left_out) {
            for ((ts, _), is_left_out) in series.samples.iter().zip(flags) {
                *is_left_out |= incomplete.kind_at(output.rule, ts + offset_ms).is_some();
            }
        }
    }

    pub fn has_left_out(&self) -> bool {
        self.left_out.iter().any(|flags| flags.contains(&true))
    }

    pub fn samples(&self) -> impl Iterator<Item = (&LabelSet, &(TimestampMs, Point))> {
        let all = self.output.series.iter().flat_map(|series| series.labelled_samples());
        all.zip(self.left_out.iter().flatten()).filter(|(_, is_left_out)| !**is_left_out).map(|(sample, _)| sample)
    }

    pub(super) fn is_left_out(&self, series: usize, ts: TimestampMs) -> bool {
        self.position(series, ts).is_some_and(|at| self.left_out[series][at])
    }

    fn position(&self, series: usize, ts: TimestampMs) -> Option<usize> {
        self.output.series[series].samples.binary_search_by_key(&ts, |(ts, _)| *ts).ok()
    }

    /// Sets the flag of each result that has a stored sample in its window.
    async fn mark(
        &mut self,
        plan: &Plan,
        history: &dyn History,
        window: Window,
        is_left_out: bool,
    ) -> Result<(), ReplayError> {
        let output = self.output;
        let planned = &plan.rules[output.rule];
        let name = planned.rule().name();
        let interval_ms = planned.group.interval_ms;
        let count = ((output.range.end_ms - output.range.start_ms) / interval_ms) as usize + 1;
        let steps = Steps { start_ms: output.range.start_ms, interval_ms, count };
        let selector = selector_text(&[Matcher::equal(METRIC_NAME, name)]);
        let query = format!("present_over_time({selector}[{}ms] offset -{}ms)", window.length_ms, window.ahead_ms);

        let mut parts = Parts::new(steps, usize::MAX);
        while let Some((part, result)) = parts.next(|part| history.query(&query, part, Overlay::default())).await {
            let result = match result {
                Ok(result) => result,
                Err(error @ ReplayError::Unavailable(_)) => return Err(error),
                // Nothing is written for this slot, for example because a lost file has also failed the rule.
                Err(_) if (0..output.series.len()).all(|at| self.position(at, steps.at(part.start)).is_none()) => {
                    continue;
                }
                Err(error) => return Err(unreadable(name, steps.at(part.start), &error)),
            };

            let own: Vec<_> =
                result.series.iter().map(|labels| output.indexes.get(&labels.with(METRIC_NAME, name))).collect();
            for (step, elements) in part.zip(&result.steps) {
                for series in elements.iter().filter_map(|(at, _)| own[*at]) {
                    if let Some(at) = self.position(*series, steps.at(step)) {
                        self.left_out[*series][at] = is_left_out;
                    }
                }
            }
        }

        Ok(())
    }
}

/// A period that ends `ahead_ms` after a slot.
struct Window {
    length_ms: i64,
    ahead_ms: i64,
}

fn unreadable(name: &str, ts: TimestampMs, error: &ReplayError) -> ReplayError {
    let time = rfc3339(ts);
    ReplayError::Failed(format!("the stored samples of {name} cannot be read at {time}, and could be doubled: {error}"))
}

//! Compares the output of a rule with what is stored. A backfill removes no sample, and a series keeps the first one
//! that it got for a timestamp, so the two differ where the live rule has run on incomplete data.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pharos_model::labels::METRIC_NAME;
use pharos_model::sample::{almost_equal, is_stale};
use pharos_model::vector::Point;
use pharos_model::{LabelSet, Matcher, TimeRange, TimestampMs};

use super::claim::{MARKER_SHIFT_MS, may_write};
use super::history::{History, Parts, RangeResult, ReplayError, Steps, selector_text};
use super::output::{Output, OutputSeries, Overlay};
use super::plan::Plan;
use super::unrecorded::Unrecorded;
use crate::group::Rule;

/// Sums differ in their last bits if their series are read in another order.
const RELATIVE_ERROR_MAX: f64 = 5e-10;

#[derive(Debug, Default)]
pub struct Comparison {
    /// The samples that staleness markers have displaced, with the timestamps at which they can be stored.
    pub displaced: Vec<OutputSeries>,
    /// A series, and a time at which it has a stored value that the rule has not computed.
    pub conflict: Option<(LabelSet, TimestampMs)>,
    /// The first time at which the stored samples could not be read, and so were not compared.
    pub unreadable: Option<(TimestampMs, ReplayError)>,
}

impl Comparison {
    /// Compares the part of an output that has been written.
    pub async fn new(plan: &Plan, written: &Unrecorded<'_>, history: &dyn History) -> Result<Self, ReplayError> {
        let output = written.output;
        let planned = &plan.rules[output.rule];
        let interval_ms = planned.group.interval_ms;
        let count = ((output.range.end_ms - output.range.start_ms) / interval_ms) as usize + 2;
        let steps = Steps { start_ms: output.range.start_ms - interval_ms, interval_ms, count };
        let selector = selector_text(&[Matcher::equal(METRIC_NAME, planned.rule().name())]);

        let mut comparison = Self::default();
        let mut cursors = vec![Cursor::default(); output.series.len()];
        let mut parts = Parts::new(steps, usize::MAX);
        while let Some((part, result)) = parts.next(|part| history.query(&selector, part, Overlay::default())).await {
            let result = match result {
                Ok(result) => result,
                Err(error @ ReplayError::Unavailable(_)) => return Err(error),
                Err(error) => {
                    comparison.unreadable.get_or_insert((steps.at(part.start), error));
                    continue;
                }
            };

            let own: Vec<Option<usize>> =
                result.series.iter().map(|labels| output.indexes.get(labels).copied()).collect();
            for (step, elements) in part.zip(&result.steps) {
                let mut stored = vec![None; output.series.len()];
                for (at, point) in elements {
                    own[*at].into_iter().for_each(|at| stored[at] = Some(point));
                }
                for (at, (cursor, stored)) in cursors.iter_mut().zip(stored).enumerate() {
                    if written.is_left_out(at, steps.at(step)) {
                        cursor.was_stored = stored.is_some();
                    } else {
                        comparison.add(&output.series[at], cursor, steps.at(step), stored);
                    }
                }
            }
        }

        Ok(comparison)
    }

    /// Looks for a sample that is stored at a rule's slot in `range`, but is in none of the `outputs` for that range. A
    /// live rule such as `absent(up)` writes those while its input is late. Before the outputs are written, this usually
    /// reads nothing.
    pub async fn of_surplus(
        plan: &Plan,
        range: TimeRange,
        outputs: &[Arc<Output>],
        history: &dyn History,
    ) -> Result<Self, ReplayError> {
        let mut comparison = Self::default();
        for planned in plan.rules.iter().filter(|planned| planned.first_slot(range.start_ms) <= range.end_ms) {
            let first_ms = planned.first_slot(range.start_ms);
            let interval_ms = planned.group.interval_ms;
            let count = ((range.end_ms - first_ms) / interval_ms) as usize + 1;
            let steps = Steps { start_ms: first_ms - planned.offset_ms(), interval_ms, count };
            let selector = selector_text(&[Matcher::equal(METRIC_NAME, planned.rule().name())]);
            // Samples at other times come from other groups or from senders.
            let at_slots = format!("{selector} and timestamp({selector}) == time()");

            let mut parts = Parts::new(steps, usize::MAX);
            while let Some((part, result)) = parts.next(|part| history.query(&at_slots, part, Overlay::default())).await
            {
                match result {
                    Ok(stored) => comparison.conflict = surplus(planned.rule(), steps.part(part), &stored, outputs),
                    Err(error @ ReplayError::Unavailable(_)) => return Err(error),
                    Err(error) => _ = comparison.unreadable.get_or_insert((steps.at(part.start), error)),
                }
                if comparison.conflict.is_some() {
                    return Ok(comparison);
                }
            }
        }

        Ok(comparison)
    }

    fn add(&mut self, series: &OutputSeries, cursor: &mut Cursor, ts: TimestampMs, stored: Option<&Point>) {
        let was_stored = std::mem::replace(&mut cursor.was_stored, stored.is_some());
        cursor.next += series.samples[cursor.next..].iter().take_while(|(at, _)| *at < ts).count();
        let Some((_, computed)) = series.samples.get(cursor.next).filter(|(at, _)| *at == ts) else { return };
        match stored {
            // A marker follows a sample. A series that is absent twice in a row is hidden, for example by retention.
            None if was_stored && !is_stale(computed.float()) => {
                let samples = vec![(ts + MARKER_SHIFT_MS, computed.clone())];
                self.displaced.push(OutputSeries { labels: series.labels.clone(), samples });
            }
            Some(stored) if !is_same(stored, computed) => _ = self.conflict.get_or_insert((series.labels.clone(), ts)),
            _ => {}
        }
    }
}

/// The position of a comparison in one series.
#[derive(Clone, Debug, Default)]
struct Cursor {
    next: usize,
    was_stored: bool,
}

/// Returns a sample of `stored` that `rule` may have written, and that no output has.
fn surplus(
    rule: &Rule,
    steps: Steps,
    stored: &RangeResult,
    outputs: &[Arc<Output>],
) -> Option<(LabelSet, TimestampMs)> {
    let mut times = vec![BTreeSet::new(); stored.series.len()];
    for (step, elements) in stored.steps.iter().enumerate() {
        for (at, _) in elements {
            times[*at].insert(steps.at(step));
        }
    }

    let mut left: BTreeMap<&LabelSet, BTreeSet<TimestampMs>> = stored.series.iter().zip(times).collect();
    left.retain(|labels, _| may_write(rule, |name, value| labels.get_or_empty(name) == value));
    if left.is_empty() {
        return None;
    }

    for series in outputs.iter().flat_map(|output| &output.series) {
        let Some(times) = left.get_mut(&series.labels) else { continue };
        for (ts, _) in &series.samples {
            times.remove(ts);
        }
    }

    left.into_iter().find_map(|(labels, times)| Some((labels.clone(), *times.first()?)))
}

pub(super) fn is_same(stored: &Point, computed: &Point) -> bool {
    let is_close = |one: f64, other: f64| almost_equal(one, other, RELATIVE_ERROR_MAX);
    match (stored, computed) {
        (Point::Float(stored), Point::Float(computed)) => !is_stale(*computed) && is_close(*stored, *computed),
        (Point::Histogram(stored), Point::Histogram(computed)) => {
            is_close(stored.count, computed.count) && is_close(stored.sum, computed.sum)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_infinity_differs_from_every_other_value() {
        let is_same_as = |computed| is_same(&Point::Float(f64::INFINITY), &Point::Float(computed));
        assert_eq!([f64::INFINITY, f64::NEG_INFINITY, 0.5].map(is_same_as), [true, false, false]);
    }
}

//! Evaluates a long range query in time slices.
//!
//! A row has a value for every step, although most series of a long history exist for few of them. The memory of a query
//! therefore grows with the square of its range. Slices avoid that, but each plans and selects again. A query is sliced
//! only once it has proved too large, so small queries pay nothing.

use std::sync::Arc;
use std::time::Duration;

use super::positive_ms;
use super::run::QueryRun;
use crate::error::QueryError;
use crate::exec::QueryContext;
use crate::plan::{Op, Plan, Query};
use crate::results_cache::{Extent, Steps, extents, reach_of};
use crate::value::Value;

const DAY_MS: i64 = 86_400_000;
/// The lengths of slices, in the order in which they are tried. The first is about that of the longest data files.
const LENGTHS_MS: [i64; 3] = [32 * DAY_MS, 8 * DAY_MS, 2 * DAY_MS];
/// A join over more than the first length is sliced beyond this much memory. It holds both of its sides, and would waste
/// much time before it reaches the limit of the query.
const WHOLE_JOIN_BYTES_MAX: usize = 32 << 20;

/// How one attempt of a query divides its steps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Slicing {
    /// The length of a slice, or `None` to evaluate all steps together.
    pub length_ms: Option<i64>,
    /// A lower memory limit for this attempt.
    pub memory_bytes_max: Option<usize>,
    /// The lengths that are left to try, shortest first.
    untried_ms: Vec<i64>,
}

impl Slicing {
    /// Returns the first attempt for a plan. `requested` is a length that is used at once.
    fn first(plan: &Plan, steps: Steps, requested: Option<Duration>) -> Self {
        let range_ms = steps.last_ms.saturating_sub(steps.first_ms);
        if requested.is_none() && LENGTHS_MS.iter().all(|length_ms| range_ms <= *length_ms) {
            return Self::default();
        }
        // The steps of such a plan depend on each other.
        if reach_of(plan).is_none() {
            return Self::default();
        }
        if let Some(length) = requested {
            return Self { length_ms: Some(positive_ms(length)), ..Self::default() };
        }
        // Each slice reads the windows of the selectors again, so a shorter one would save little.
        let window_ms = longest_window_ms(plan);
        let is_useful = |length_ms: &i64| (window_ms..range_ms).contains(length_ms);
        let untried_ms: Vec<i64> = LENGTHS_MS.into_iter().rev().filter(is_useful).collect();
        let is_long_join = untried_ms.contains(&LENGTHS_MS[0]) && has_join(plan);
        Self { length_ms: None, memory_bytes_max: is_long_join.then_some(WHOLE_JOIN_BYTES_MAX), untried_ms }
    }

    /// Changes to shorter slices if they may avoid the error. Returns whether it has.
    pub(super) fn shorten_after(&mut self, error: &QueryError) -> bool {
        let Some(length_ms) = self.untried_ms.pop_if(|_| error.is_out_of_memory()) else { return false };
        self.length_ms = Some(length_ms);
        self.memory_bytes_max = None;
        true
    }
}

/// Returns the longest time that one selector or subquery reads for a step.
fn longest_window_ms(plan: &Plan) -> i64 {
    if !matches!(plan.op, Op::Scan(_) | Op::RangeOverSubquery { .. }) {
        return plan.inputs.iter().map(longest_window_ms).max().unwrap_or(0);
    }
    let windows = reach_of(plan).into_iter().flat_map(|reach| [reach.around, reach.pinned]).flatten();
    windows.map(|window| window.end_ms.saturating_sub(window.start_ms)).max().unwrap_or(0)
}

fn has_join(plan: &Plan) -> bool {
    matches!(plan.op, Op::Match { .. } | Op::Set { .. }) || plan.inputs.iter().any(has_join)
}

/// Divides steps into runs of about `length_ms`. None has only one step, because such a grid may read another resolution.
fn divide(steps: Steps, length_ms: Option<i64>) -> impl Iterator<Item = Steps> {
    let first_of = move |rest: Steps| {
        let Some(length_ms) = length_ms else { return Some(rest) };
        let slice = rest.until(rest.first_ms.saturating_add(rest.step_ms.max(length_ms - 1)))?;
        Some(if rest.last_ms - slice.last_ms == rest.step_ms { rest } else { slice })
    };
    std::iter::successors(first_of(steps), move |done| first_of(steps.from(done.last_ms.checked_add(1)?)?))
}

impl QueryRun<'_> {
    /// Returns how the first attempt divides the steps of the query.
    pub(super) fn slicing(&self, query: &Query) -> Slicing {
        // Statistics per step are counted on the grid of the whole query.
        let is_divisible = self.times.step_ms.is_some()
            && self.times.end_ms.checked_sub(self.times.start_ms).is_some_and(|range_ms| range_ms > 0)
            && !self.options.per_step_stats;
        match query {
            Query::Rows(plan) if is_divisible => Steps::of(&self.times.grid())
                .map_or_else(Slicing::default, |steps| Slicing::first(plan, steps, self.options.slice)),
            _ => Slicing::default(),
        }
    }

    /// Evaluates a rewritten plan at some of the query's steps. Returns the result and the time spent sorting it.
    pub(super) async fn evaluate_steps(
        &self,
        plan: &Plan,
        steps: Steps,
        context: &Arc<QueryContext>,
    ) -> Result<(Extent, Duration), QueryError> {
        let mut slices = Vec::new();
        let mut sorting = Duration::ZERO;
        for slice in divide(steps, context.slice_ms) {
            context.fetch_counter.forget_series();
            let prepared = self.prepare_rows(plan.clone(), slice.grid(), true, context).await?;
            let (value, sorted_in) = self.value(&prepared, context).await?;
            let Value::Matrix(series) = value else { unreachable!("the result of a range query is a matrix") };
            slices.push(Extent { steps: slice, series: Arc::new(series) });
            sorting += sorted_in;

            // The result of each slice has had the whole limit.
            let limit_bytes = context.limits.memory_bytes_max;
            if slices.len() > 1 && context.result_bytes() > limit_bytes {
                return Err(QueryError::MemoryLimit { limit_bytes });
            }
        }

        Ok((Extent { steps, series: Arc::new(extents::into_series(slices)) }, sorting))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_step_is_in_one_slice_and_none_is_alone() {
        let slices = |length_ms| -> Vec<(i64, i64)> {
            let steps = Steps { first_ms: 5, last_ms: 45, step_ms: 10 };
            divide(steps, length_ms).map(|slice| (slice.first_ms, slice.last_ms)).collect()
        };
        assert_eq!(slices(None), [(5, 45)]);
        assert_eq!(slices(Some(i64::MAX)), [(5, 45)]);
        assert_eq!(slices(Some(21)), [(5, 25), (35, 45)]);
        assert_eq!(slices(Some(20)), [(5, 15), (25, 45)]);
        assert_eq!(slices(Some(1)), [(5, 15), (25, 45)]);
    }
}

//! Finds what an expression reads, without running it.

use pharos_model::regex::{self, REQUEST_BYTES_MAX};
use pharos_model::{Matcher, TenantId, TimeRange, TimestampMs};
use pharos_promql::Expr;

use super::parse::parse_and_lower;
use super::{Engine, QueryOptions, Times};
use crate::error::QueryError;
use crate::exec::request_of;
use crate::functions::Grid;
use crate::plan::{Op, Plan, Query};
use crate::results_cache::is_of_each_step;

#[derive(Debug)]
pub struct ExpressionInputs {
    /// The matchers of each selector, and how many milliseconds before the evaluation time it reads at most.
    pub selectors: Vec<(Vec<Matcher>, i64)>,
    /// Whether the result at a step depends on the start, the end or the step of the query.
    pub depends_on_range: bool,
}

/// The times of the samples that one evaluation of a selector may read.
#[derive(Debug)]
pub struct SelectorWindow {
    pub matchers: Vec<Matcher>,
    /// Relative to the evaluation time, unless the window is pinned.
    pub range: TimeRange,
    /// Whether an `@` makes the window the same for all evaluation times.
    pub is_pinned: bool,
}

impl Engine {
    /// Analyzes an expression that returns a scalar or an instant vector. It compiles patterns on the caller's thread.
    pub fn inputs(&self, text: &str) -> Result<ExpressionInputs, QueryError> {
        // At time zero, the ranges of selectors are relative to the evaluation time.
        let (tree, plan) = self.plan_at(text, 0)?;
        let depends_on_range = !is_of_each_step(&tree) || tree.to_string().contains("step()");
        Ok(ExpressionInputs { selectors: selectors(&plan), depends_on_range })
    }

    /// Returns the window of each selector in an instant query. It accepts the same expressions as [`Self::inputs`].
    pub fn windows(&self, text: &str) -> Result<Vec<SelectorWindow>, QueryError> {
        // The plan has replaced `@ start()` and `@ end()` by times, so only a second plan shows that they move.
        let at_zero = ranges_at(&self.plan_at(text, 0)?.1, 0);
        let at_one = ranges_at(&self.plan_at(text, 1)?.1, 1);
        let pairs = at_zero.into_iter().zip(at_one);
        Ok(pairs
            .map(|((matchers, range), (_, later))| SelectorWindow { matchers, range, is_pinned: range == later })
            .collect())
    }

    fn plan_at(&self, text: &str, at: TimestampMs) -> Result<(Expr, Plan), QueryError> {
        let settings = self.settings(Times::instant(at), &QueryOptions::default());
        let parsed = regex::with_budget(REQUEST_BYTES_MAX, || parse_and_lower(text, &self.options.parser, &settings));
        let (tree, lowered) = parsed.map_err(|error| QueryError::Parse(error.to_string()))?.0?;
        let Query::Rows(plan) = lowered.query else {
            return Err(QueryError::Parse("the expression must return a scalar or an instant vector".to_owned()));
        };
        Ok((tree, plan))
    }
}

/// Returns the matchers of each selector, and the range that it may read if the plan is evaluated at `at`.
fn ranges_at(plan: &Plan, at: TimestampMs) -> Vec<(Vec<Matcher>, TimeRange)> {
    let mut found = Vec::new();
    let mut pending = vec![(plan, TimeRange::new(at, at))];
    while let Some((plan, times)) = pending.pop() {
        let mut first_input_times = times;
        match &plan.op {
            Op::Scan(scan) => {
                let request_at = |ts| request_of(scan, &Grid::instant(ts), &TenantId::anonymous());
                let first = request_at(times.start_ms);
                found.push((first.matchers, first.range.union(request_at(times.end_ms).range)));
            }
            Op::RangeOverSubquery { window, .. } => {
                let start_ms = window.shift.reference(times.start_ms).saturating_sub(window.range_ms);
                first_input_times = TimeRange::new(start_ms, window.shift.reference(times.end_ms));
            }
            _ => {}
        }

        // The inputs after a subquery are the scalar arguments of its function.
        let input_times = std::iter::once(first_input_times).chain(std::iter::repeat(times));
        pending.extend(plan.inputs.iter().zip(input_times));
    }
    found
}

fn selectors(plan: &Plan) -> Vec<(Vec<Matcher>, i64)> {
    let mut found = Vec::new();
    let mut pending = vec![(plan, 0_i64)];
    while let Some((plan, mut reach_ms)) = pending.pop() {
        match &plan.op {
            Op::Scan(scan) => {
                let request = request_of(scan, &Grid::instant(0), &TenantId::anonymous());
                found.push((request.matchers, reach_ms.saturating_sub(request.range.start_ms.min(0))));
            }
            Op::RangeOverSubquery { window, .. } => {
                reach_ms = reach_ms.saturating_add(window.range_ms).saturating_sub(window.shift.reference(0).min(0));
            }
            _ => {}
        }
        pending.extend(plan.inputs.iter().map(|input| (input, reach_ms)));
    }
    found
}

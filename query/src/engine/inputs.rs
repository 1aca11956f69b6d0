//! Finds what an expression reads, without running it.

use pharos_model::regex::{self, REQUEST_BYTES_MAX};
use pharos_model::{Matcher, TenantId};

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

impl Engine {
    /// Analyzes an expression that returns a scalar or an instant vector. It compiles patterns on the caller's thread.
    pub fn inputs(&self, text: &str) -> Result<ExpressionInputs, QueryError> {
        // At time zero, the ranges of selectors are relative to the evaluation time.
        let settings = self.settings(Times::instant(0), &QueryOptions::default());
        let parsed = regex::with_budget(REQUEST_BYTES_MAX, || parse_and_lower(text, &self.options.parser, &settings));
        let (tree, lowered) = parsed.map_err(|error| QueryError::Parse(error.to_string()))?.0?;
        let Query::Rows(plan) = &lowered.query else {
            return Err(QueryError::Parse("the expression must return a scalar or an instant vector".to_owned()));
        };
        let depends_on_range = !is_of_each_step(&tree) || tree.to_string().contains("step()");
        Ok(ExpressionInputs { selectors: selectors(plan), depends_on_range })
    }
}

fn selectors(plan: &Plan) -> Vec<(Vec<Matcher>, i64)> {
    let (mut found, mut pending) = (Vec::new(), vec![(plan, 0_i64)]);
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

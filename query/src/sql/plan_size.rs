//! Bounds what a plan can grow to. The optimizer substitutes expressions for their aliases and repeats some operands,
//! so a short statement can have an exponentially large plan.

use std::collections::HashMap;

use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{Result, plan_err};
use datafusion::logical_expr::{Expr, LogicalPlan};

/// Maximum number of terms in the expressions of one operator, after all substitutions.
const TERMS_MAX: usize = 20_000;
const COLUMNS_MAX: usize = 1000;
/// The optimizer turns lists of up to this length into comparisons.
const SHORT_LIST_MAX: usize = 3;

/// The number of terms behind each column name. Of equal names, the largest counts.
#[derive(Default)]
pub(super) struct PlanSize(HashMap<String, usize>);

impl PlanSize {
    pub(super) fn check(&mut self, plan: &LogicalPlan) -> Result<()> {
        plan.inputs().into_iter().try_for_each(|input| self.check(input))?;
        plan.apply_subqueries(|subquery| self.check(subquery).map(|()| TreeNodeRecursion::Continue))?;
        let fields = plan.schema().fields();
        if fields.len() > COLUMNS_MAX {
            return plan_err!("the statement has more than {COLUMNS_MAX} columns");
        }
        let sizes = plan.expressions().iter().map(|expr| self.terms(expr)).collect::<Result<Vec<_>>>()?;
        within_limit(sizes.iter().sum())?;
        if matches!(plan, LogicalPlan::Projection(_) | LogicalPlan::Aggregate(_)) {
            for (field, size) in fields.iter().zip(sizes) {
                let known = self.0.entry(field.name().clone()).or_default();
                *known = size.max(*known);
            }
        }
        Ok(())
    }

    pub(super) fn terms(&self, expr: &Expr) -> Result<usize> {
        let repeats = match expr {
            Expr::Column(column) => return Ok(self.0.get(&column.name).copied().unwrap_or(1)),
            // A text counts by its length, because it may be repeated for each row of a batch.
            Expr::Literal(value, _) => return Ok(1 + value.try_as_str().flatten().map_or(0, str::len) / 2),
            Expr::InList(list) if list.list.len() <= SHORT_LIST_MAX => SHORT_LIST_MAX,
            Expr::ScalarFunction(call) if matches!(call.name(), "coalesce" | "nvl" | "nvl2") => 2,
            Expr::Between(_) | Expr::Case(_) => 2,
            Expr::AggregateFunction(call) => check_centroids(call.func.name(), &call.params.args).map(|()| 1)?,
            Expr::WindowFunction(call) => check_centroids(call.fun.name(), &call.params.args).map(|()| 1)?,
            _ => 1,
        };
        let mut below = 0;
        expr.apply_children(|child| {
            below += self.terms(child)?;
            Ok(TreeNodeRecursion::Continue)
        })?;
        within_limit(1 + repeats * below)
    }
}

/// Refuses a number of centroids, for which DataFusion would allocate any amount of memory.
fn check_centroids(function: &str, args: &[Expr]) -> Result<()> {
    match (function, args.len()) {
        ("approx_percentile_cont", 3..) | ("approx_percentile_cont_with_weight", 4..) => {
            plan_err!("{function} does not take a number of centroids")
        }
        _ => Ok(()),
    }
}

fn within_limit(terms: usize) -> Result<usize> {
    if terms > TERMS_MAX { plan_err!("the expressions expand to more than {TERMS_MAX} terms") } else { Ok(terms) }
}

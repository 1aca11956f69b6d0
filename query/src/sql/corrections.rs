//! Rewrites the parts of a statement for which DataFusion would fail or differ from DuckDB and PostgreSQL.
//!
//! Invariant: a correction changes the name of no column of a statement that DataFusion accepts.

mod comparisons;
mod conversion;
mod lists;
mod moving;
mod names;
mod nan;
mod using;
mod zeros;
mod zones;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::sql::sqlparser::ast::Statement;

pub(super) use self::moving::without_subtraction;
pub(super) use self::names::{cast_function, has_equal_names, name_casts, name_columns};
pub(super) use self::nan::in_last_columns as with_one_nan;

pub(super) fn correct_syntax(statement: &mut Statement) -> Result<()> {
    zones::check_syntax(statement)?;
    using::resolve(statement)
}

/// Must run before types are coerced, which hides the casts that the author wrote.
pub(super) fn correct_casts(plan: LogicalPlan) -> Result<LogicalPlan> {
    let correct = |term, schema: &DFSchema| zones::correct(comparisons::correct(term, schema), schema);
    Ok(plan.transform_up_with_subqueries(|operator| correct_terms(operator, correct))?.data)
}

/// Must run after types are coerced, because a `CASE` or a union has the type of its first branch until then. It must
/// run before constants are folded.
pub(super) fn correct_values(plan: LogicalPlan) -> Result<LogicalPlan> {
    let correct_operator = |mut operator: LogicalPlan| {
        if let LogicalPlan::Sort(sort) = &mut operator {
            sort.expr.iter_mut().for_each(|key| zeros::correct_key(&mut key.expr, sort.input.schema()));
        }
        correct_terms(operator, |term, schema| Ok(nan::correct(lists::correct(zeros::correct(term, schema))?, schema)))
    };
    Ok(plan.transform_up_with_subqueries(correct_operator)?.data)
}

/// Applies `correct` to each part of the operator's expressions, from the inside out.
fn correct_terms(
    operator: LogicalPlan,
    correct: impl Fn(Expr, &DFSchema) -> Result<Expr>,
) -> Result<Transformed<LogicalPlan>> {
    let schema = merge_schema(&operator.inputs());
    let names = NamePreserver::new(&operator);
    operator.map_expressions(|expr| {
        let name = names.save(&expr);
        let corrected = expr.transform_up(|term| correct(term, &schema).map(Transformed::yes))?;
        Ok(corrected.update_data(|expr| name.restore(expr)))
    })
}

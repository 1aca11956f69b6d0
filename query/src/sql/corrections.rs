//! Rewrites the parts of a statement for which DataFusion would fail or differ from DuckDB and PostgreSQL.
//!
//! Invariant: a correction changes the name of no column of a statement that DataFusion accepts.

mod comparisons;
mod conversion;
mod moving;
mod names;
mod nan;
mod using;
mod zeros;
mod zones;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::sql::sqlparser::ast::Statement;

pub(super) use self::moving::without_subtraction;
pub(super) use self::names::{has_equal_names, name_columns};
pub(super) use self::nan::in_last_columns as with_one_nan;

pub(super) fn correct_syntax(statement: &mut Statement) -> Result<()> {
    zones::check_syntax(statement)?;
    using::resolve(statement)
}

/// Must run before types are coerced, which hides the casts that the author wrote, and before constants are folded.
pub(super) fn correct_expressions(plan: LogicalPlan) -> Result<LogicalPlan> {
    let correct_operator = |mut operator: LogicalPlan| {
        let (schema, names) = (merge_schema(&operator.inputs()), NamePreserver::new(&operator));
        if let LogicalPlan::Sort(sort) = &mut operator {
            sort.expr.iter_mut().for_each(|key| zeros::correct_key(&mut key.expr, &schema));
        }
        let correct_term = |term: Expr| -> Result<Transformed<Expr>> {
            let term = zones::correct(comparisons::correct(term, &schema), &schema)?;
            Ok(Transformed::yes(nan::correct(zeros::correct(term, &schema), &schema)))
        };
        operator.map_expressions(|expr| {
            let name = names.save(&expr);
            Ok(expr.transform_up(correct_term)?.update_data(|expr| name.restore(expr)))
        })
    };
    Ok(plan.transform_up_with_subqueries(correct_operator)?.data)
}

//! Gives computed NaNs the bits of stored ones.
//!
//! DataFusion sorts, compares and groups floats by their bits, and processors set the sign of a NaN as they like. The
//! result of `0 / 0` would otherwise be less than all numbers, and unequal to other NaNs.

use std::sync::Arc;

use datafusion::common::{Column, DFSchema, Result};
use datafusion::logical_expr::{Cast, Expr, ExprSchemable, LogicalPlan, Projection, TryCast};

use super::conversion::Conversion;

pub(super) fn correct(mut term: Expr, schema: &DFSchema) -> Expr {
    let may_compute_nan = match &term {
        Expr::BinaryExpr(_) | Expr::Negative(_) => true,
        Expr::ScalarFunction(call) => call.name() != Conversion::OneZero.name(),
        Expr::Cast(Cast { expr, .. }) | Expr::TryCast(TryCast { expr, .. }) => {
            expr.get_type(schema).is_ok_and(|it| !it.is_numeric())
        }
        _ => false,
    };
    if !may_compute_nan || !term.get_type(schema).is_ok_and(|it| it.is_floating()) {
        return term;
    }

    // Arithmetic treats all NaNs alike, so only its final result needs the conversion.
    if let Expr::BinaryExpr(arithmetic) = &mut term {
        for operand in [&mut *arithmetic.left, &mut *arithmetic.right] {
            if let Expr::ScalarFunction(call) = operand
                && call.name() == Conversion::OneNan.name()
            {
                *operand = call.args.remove(0);
            }
        }
    }

    Conversion::OneNan.of(term)
}

/// Converts the last `count` columns of a plan, which are the results of its aggregate or window functions.
pub(in crate::sql) fn in_last_columns(plan: LogicalPlan, count: usize) -> Result<LogicalPlan> {
    let schema = Arc::clone(plan.schema());
    let is_computed = |at: usize| at + count >= schema.fields().len() && schema.field(at).data_type().is_floating();
    if !(0..schema.fields().len()).any(is_computed) {
        return Ok(plan);
    }
    let convert = |(at, column): (usize, Column)| {
        let expr = Expr::Column(column.clone());
        if is_computed(at) { Conversion::OneNan.of(expr).alias_qualified(column.relation, column.name) } else { expr }
    };
    let columns = schema.columns().into_iter().enumerate().map(convert).collect();
    Projection::try_new(columns, Arc::new(plan)).map(LogicalPlan::Projection)
}

//! Chooses the type of comparisons with constants, where the one that DataFusion would choose cannot hold the values.

use arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::DFSchema;
use datafusion::logical_expr::{Between, BinaryExpr, Cast, Expr, ExprSchemable, Operator, cast};

use super::conversion::nanoseconds;

pub(super) fn correct(mut term: Expr, schema: &DFSchema) -> Expr {
    match &mut term {
        // An equality of a label and an integer becomes a matcher, which needs no conversion.
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq,
            right,
        }) => {
            widen(left, right, schema);
            widen(right, left, schema);
        }
        Expr::Between(Between { expr, low, high, .. }) => {
            widen(expr, low, schema);
            widen(expr, high, schema);
        }
        _ => {}
    }
    term
}

fn widen(operand: &mut Expr, constant: &mut Expr, schema: &DFSchema) {
    match operand.get_type(schema) {
        // `le > 1` would read the label as an integer, and fail for '0.5'.
        Ok(DataType::Utf8) if is_small_integer(constant) => *operand = cast(std::mem::take(operand), DataType::Float64),
        // Times are compared in nanoseconds, which end in the year 2262.
        Ok(milliseconds @ DataType::Timestamp(TimeUnit::Millisecond, _)) => {
            if let Some(text) = distant_time(constant, &milliseconds) {
                *constant = cast(text, milliseconds);
            }
        }
        _ => {}
    }
}

/// Returns whether an expression is an integer that a float holds exactly.
fn is_small_integer(expr: &Expr) -> bool {
    use datafusion::common::ScalarValue::Int64;
    matches!(expr, Expr::Literal(Int64(Some(number)), _) if number.unsigned_abs() < 1 << f64::MANTISSA_DIGITS)
}

/// Returns the text of a constant time that fits into milliseconds, but not into nanoseconds.
fn distant_time(expr: &Expr, milliseconds: &DataType) -> Option<Expr> {
    match expr {
        Expr::Cast(Cast { expr, field }) if field.data_type().is_temporal() => distant_time(expr, milliseconds),
        Expr::Literal(text, _) if text.try_as_str().is_some() => {
            (text.cast_to(&nanoseconds(None)).is_err() && text.cast_to(milliseconds).is_ok()).then(|| expr.clone())
        }
        _ => None,
    }
}

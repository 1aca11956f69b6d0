//! Makes -0 equal to 0 where DataFusion compares floats by their bits. Its operators, joins and groups need no help.

use std::sync::Arc;

use arrow::array::{AsArray, Float64Array};
use arrow::datatypes::{DataType, Float64Type};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::{Case, ColumnarValue, Expr, ExprSchemable, Volatility, cast, create_udf};

use super::conversion::Conversion;

pub(super) fn correct(mut term: Expr, schema: &DFSchema) -> Expr {
    let correct = |key: &mut Expr| correct_key(key, schema);
    match &mut term {
        Expr::InList(membership) => membership.list.iter_mut().chain([&mut *membership.expr]).for_each(correct),
        Expr::Case(Case { expr: Some(operand), when_then_expr, .. }) => {
            when_then_expr.iter_mut().map(|(when, _)| &mut **when).chain([&mut **operand]).for_each(correct);
        }
        Expr::AggregateFunction(call) if call.params.distinct => call.params.args.iter_mut().for_each(correct),
        Expr::WindowFunction(call) => {
            let params = &mut call.params;
            params.partition_by.iter_mut().chain(params.order_by.iter_mut().map(|key| &mut key.expr)).for_each(correct);
            if params.distinct {
                params.args.iter_mut().for_each(correct);
            }
        }
        Expr::ScalarFunction(call) if call.name() == "nullif" => return correct_nullif(term, schema),
        _ => {}
    }

    term
}

/// Corrects an expression that is only compared or sorted.
pub(super) fn correct_key(key: &mut Expr, schema: &DFSchema) {
    if key.get_type(schema).is_ok_and(|it| it.is_floating()) {
        *key = Conversion::OneZero.of(std::mem::take(key));
    }
}

/// The result keeps the sign of its zero, so converting the arguments would not do.
fn correct_nullif(term: Expr, schema: &DFSchema) -> Expr {
    match (term.get_type(schema), term) {
        (Ok(float), Expr::ScalarFunction(call)) if float.is_floating() => {
            let types = vec![DataType::Float64; 2];
            let function = create_udf("nullif", types, DataType::Float64, Volatility::Immutable, Arc::new(nullif));
            cast(function.call(call.args.into_iter().map(|arg| cast(arg, DataType::Float64)).collect()), float)
        }
        (_, term) => term,
    }
}

fn nullif(args: &[ColumnarValue]) -> Result<ColumnarValue> {
    let arrays = ColumnarValue::values_to_arrays(args)?;
    let pairs = arrays[0].as_primitive::<Float64Type>().iter().zip(arrays[1].as_primitive::<Float64Type>());
    let is_equal = |a: f64, b: f64| a == b || (a.is_nan() && b.is_nan());
    let values: Float64Array = pairs.map(|(a, b)| a.filter(|a| !b.is_some_and(|b| is_equal(*a, b)))).collect();
    Ok(ColumnarValue::Array(Arc::new(values)))
}

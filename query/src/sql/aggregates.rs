//! Replaces aggregate functions with expressions over other aggregate functions.

use std::sync::Arc;

use arrow::array::AsArray;
use arrow::datatypes::{ArrowPrimitiveType, DataType, Float64Type, Int64Type};
use datafusion::common::{Column, Result};
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{
    Aggregate, ColumnarValue, Expr, ExprSchemable, LogicalPlan, Projection, Volatility, cast, create_udf,
};

use crate::table_scan::{order_key, value_of_key};

/// The functions of a new aggregation.
#[derive(Default)]
pub(super) struct Parts(Vec<Expr>);

impl Parts {
    /// Adds an aggregate function, and returns the column of its result.
    pub(super) fn add(&mut self, function: Expr) -> Expr {
        let name = format!("#{}", self.0.len());
        self.0.push(function.alias(&name));
        column(name)
    }

    /// Adds the `min` or `max` of floats, computed on integers of the same order.
    pub(super) fn add_extreme(&mut self, mut call: AggregateFunction, floats: Expr) -> Expr {
        call.params.args = vec![map::<Float64Type, Int64Type>("order_key", order_key, floats)];
        map::<Int64Type, Float64Type>("value_of_key", value_of_key, self.add(Expr::AggregateFunction(call)))
    }

    pub(super) fn functions(&self) -> &[Expr] {
        &self.0
    }

    /// Returns a plan with the columns of `old`, in which `results` take the place of its aggregate functions.
    pub(super) fn replace(
        self,
        old: &Aggregate,
        input: Arc<LogicalPlan>,
        groups: Vec<Expr>,
        results: Vec<Expr>,
    ) -> Result<LogicalPlan> {
        let new = Aggregate::try_new(input, groups, self.0)?;
        let keys = new.schema.columns().into_iter().take(old.schema.fields().len() - results.len()).map(Expr::Column);
        let named =
            keys.chain(results).zip(old.schema.columns()).map(|(it, old)| it.alias_qualified(old.relation, old.name));
        Projection::try_new(named.collect(), Arc::new(LogicalPlan::Aggregate(new))).map(LogicalPlan::Projection)
    }
}

/// Rewrites `min` and `max` of floats. DataFusion's own results depend on the order of the rows if one is NaN, and
/// are finite for a group of only infinities.
pub(super) fn with_ordered_extremes(old: &Aggregate) -> Result<Option<LogicalPlan>> {
    let type_of = |arg: &Expr| arg.get_type(&**old.input.schema()).unwrap_or(DataType::Null);
    let is_float = |arg: &Expr| type_of(arg).is_floating();
    let is_extreme = |call: &&AggregateFunction| matches!((call.func.name(), &call.params.args[..]), ("min" | "max", [arg]) if is_float(arg));
    if !old.aggr_expr.iter().filter_map(call_of).any(|call| is_extreme(&call)) {
        return Ok(None);
    }
    let mut parts = Parts::default();
    let results = old.aggr_expr.iter().map(|function| match call_of(function).filter(is_extreme) {
        Some(call) => {
            let arg = &call.params.args[0];
            cast(parts.add_extreme(call.clone(), cast(arg.clone(), DataType::Float64)), type_of(arg))
        }
        None => parts.add(function.clone().unalias_nested().data),
    });
    let results = results.collect();
    parts.replace(old, Arc::clone(&old.input), old.group_expr.clone(), results).map(Some)
}

pub(super) fn call_of(expr: &Expr) -> Option<&AggregateFunction> {
    match expr {
        Expr::Alias(alias) => call_of(&alias.expr),
        Expr::AggregateFunction(call) => Some(call),
        _ => None,
    }
}

pub(super) fn column(name: impl Into<String>) -> Expr {
    Expr::Column(Column::new_unqualified(name))
}

fn map<I: ArrowPrimitiveType, O: ArrowPrimitiveType>(name: &str, of: fn(I::Native) -> O::Native, arg: Expr) -> Expr {
    let apply = move |args: &[ColumnarValue]| -> Result<ColumnarValue> {
        let input = args[0].to_array(1)?;
        Ok(ColumnarValue::Array(Arc::new(input.as_primitive::<I>().unary::<_, O>(of))))
    };
    create_udf(name, vec![I::DATA_TYPE], O::DATA_TYPE, Volatility::Immutable, Arc::new(apply)).call(vec![arg])
}

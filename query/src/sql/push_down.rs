//! Moves partial aggregation into the scan of a metric.
//!
//! If filters and groups depend only on labels and on time buckets, they give the same result for all samples of a
//! summary. They are therefore evaluated unchanged, on the summary's labels and on the time of its first sample.

use std::sync::Arc;

use arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::functions_aggregate::expr_fn::{max, min, sum};
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, LogicalPlanBuilder, TableScan, cast, lit, when};

use super::aggregates::{Parts, call_of, column};
use super::columns::{Columns, Content, Partial, TS, UTC, VALUE};
use super::filters::{name, text};
use super::provider::Provider;
use super::table::MetricTable;
use crate::table_scan::Buckets;

const DAY_MS: i64 = 86_400_000;
const NANOS_PER_MS: i64 = 1_000_000;

/// Returns the aggregation over summaries, or `None` if it needs the samples.
pub(super) fn over_summaries(old: &Aggregate) -> Result<Option<LogicalPlan>> {
    let mut filters = Vec::new();
    let Some(scan) = scan_below(&old.input, &mut filters) else { return Ok(None) };
    let provider = source_as_provider(&scan.source)?;
    let Some(Provider(table)) = provider.downcast_ref::<Provider<MetricTable>>() else { return Ok(None) };
    let Some(buckets) = buckets_of(old.group_expr.iter().chain(&filters), &table.columns)? else { return Ok(None) };
    let mut parts = Parts::default();
    let results: Option<Vec<Expr>> = old.aggr_expr.iter().map(|function| merge(function, &mut parts)).collect();
    // The added columns have names that start with `#`.
    let has_clash = table.columns.0.iter().any(|(name, _)| name.starts_with('#'));
    let Some(results) = results.filter(|_| !has_clash) else { return Ok(None) };

    let mut table = MetricTable { buckets: Some(buckets), ..table.clone() };
    table.columns.0.extend(Partial::ALL.map(|partial| (partial.name(), Content::Partial(partial))));
    let exprs = old.group_expr.iter().chain(&filters).chain(parts.functions());
    let used: Vec<&String> = exprs.flat_map(Expr::column_refs).map(|column| &column.name).collect();
    let projection = (0..table.columns.0.len()).filter(|at| used.contains(&&table.columns.0[*at].0)).collect();
    let source = provider_as_source(Arc::new(Provider(table)));
    let mut input =
        LogicalPlanBuilder::scan_with_filters(scan.table_name.clone(), source, Some(projection), scan.filters.clone())?;
    for filter in &filters {
        input = input.filter(unqualified(filter)?)?;
    }
    let groups = old.group_expr.iter().map(unqualified).collect::<Result<_>>()?;
    parts.replace(old, Arc::new(input.build()?), groups, results).map(Some)
}

/// Finds a scan whose columns reach `plan` under their own names, and collects the filters in between.
fn scan_below<'a>(plan: &'a LogicalPlan, filters: &mut Vec<Expr>) -> Option<&'a TableScan> {
    match plan {
        LogicalPlan::TableScan(scan) if scan.fetch.is_none() => Some(scan),
        LogicalPlan::SubqueryAlias(alias) => scan_below(&alias.input, filters),
        LogicalPlan::Projection(it) if it.expr.iter().all(|expr| name(expr).is_some()) => {
            scan_below(&it.input, filters)
        }
        LogicalPlan::Filter(filter) => {
            filters.insert(0, filter.predicate.clone());
            scan_below(&filter.input, filters)
        }
        _ => None,
    }
}

/// Returns the widest buckets within which the expressions are constant for a series.
fn buckets_of<'a>(exprs: impl Iterator<Item = &'a Expr>, columns: &Columns) -> Result<Option<Buckets>> {
    let mut width_ms = 0;
    let mut is_constant = true;
    for expr in exprs {
        expr.apply(|term| {
            if let Some(own_ms) = bucket_width_ms(term) {
                width_ms = gcd(width_ms, own_ms);
                return Ok(TreeNodeRecursion::Jump);
            }
            is_constant &= match term {
                Expr::Column(column) => columns.label(&column.name).is_some(),
                Expr::GroupingSet(_) | Expr::ScalarSubquery(_) => false,
                other => !other.is_volatile_node(),
            };
            Ok(TreeNodeRecursion::Continue)
        })?;
    }
    Ok(is_constant.then_some(if width_ms == 0 { Buckets::Single } else { Buckets::Every(width_ms) }))
}

/// Returns a width of which all boundaries of `date_bin` or `date_trunc` of `ts` are multiples.
fn bucket_width_ms(expr: &Expr) -> Option<i64> {
    let Expr::ScalarFunction(call) = expr else { return None };
    match (call.name(), &call.args[..]) {
        ("date_bin", [Expr::Literal(stride, _), ts]) if is_ts(ts) => interval_ms(stride),
        ("date_trunc", [unit, ts]) if is_ts(ts) => match text(unit)?.to_lowercase().as_str() {
            "second" => Some(1000),
            "minute" => Some(60_000),
            "hour" => Some(3_600_000),
            "day" | "week" | "month" | "quarter" | "year" => Some(DAY_MS),
            _ => None,
        },
        _ => None,
    }
}

/// Returns whether an expression is `ts`, possibly converted to nanoseconds, as it is for `date_bin`.
fn is_ts(expr: &Expr) -> bool {
    match expr {
        Expr::Cast(it) => {
            *it.field.data_type() == DataType::Timestamp(TimeUnit::Nanosecond, Some(UTC.into())) && is_ts(&it.expr)
        }
        other => name(other) == Some(TS),
    }
}

/// Returns the length of an interval, if it is a fixed, positive and whole number of milliseconds.
pub(super) fn interval_ms(value: &ScalarValue) -> Option<i64> {
    let ScalarValue::IntervalMonthDayNano(Some(it)) = value else { return None };
    let ms = i64::from(it.days) * DAY_MS + it.nanoseconds / NANOS_PER_MS;
    (it.months == 0 && it.nanoseconds % NANOS_PER_MS == 0 && ms > 0).then_some(ms)
}

/// Returns the expression that computes an aggregate function from summaries.
fn merge(function: &Expr, parts: &mut Parts) -> Option<Expr> {
    let call = call_of(function)
        .filter(|it| !it.params.distinct && it.params.filter.is_none() && it.params.order_by.is_empty())?;
    let [arg] = &call.params.args[..] else { return None };
    let is_always_set = name(arg) == Some(TS) || matches!(arg, Expr::Literal(value, _) if !value.is_null());
    let mut total = |partial: Partial| parts.add(sum(column(partial.name())));
    let or_zero = |count: Expr| when(count.clone().is_not_null(), count).otherwise(lit(0_i64)).ok();
    match (call.func.name(), name(arg)) {
        ("count", _) if is_always_set => or_zero(total(Partial::Rows)),
        ("count", Some(VALUE)) => or_zero(total(Partial::Floats)),
        ("sum", Some(VALUE)) => Some(total(Partial::Sum)),
        ("avg", Some(VALUE)) => Some(total(Partial::Sum) / cast(total(Partial::Floats), DataType::Float64)),
        ("min", Some(VALUE)) => Some(parts.add_extreme(call.clone(), column(Partial::Min.name()))),
        ("max", Some(VALUE)) => Some(parts.add_extreme(call.clone(), column(Partial::Max.name()))),
        ("min", Some(TS)) => Some(parts.add(min(column(TS)))),
        ("max", Some(TS)) => Some(parts.add(max(column(Partial::LastTime.name())))),
        _ => None,
    }
}

fn unqualified(expr: &Expr) -> Result<Expr> {
    let rename = |term| match term {
        Expr::Column(old) => Ok(Transformed::yes(column(old.name))),
        other => Ok(Transformed::no(other)),
    };
    Ok(expr.clone().transform_up(rename)?.data)
}

fn gcd(a: i64, b: i64) -> i64 {
    if b == 0 { a } else { gcd(b, a % b) }
}

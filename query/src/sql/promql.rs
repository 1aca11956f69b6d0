//! The table function `promql()`. Its columns depend on its result, so it is evaluated while a statement is planned.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use datafusion::common::{Result, ScalarValue, plan_datafusion_err, plan_err};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use futures::StreamExt;
use pharos_model::{LabelSet, TimestampMs, duration};
use pharos_promql::Span;
use tokio::runtime::Handle;

use super::columns::{Columns, Content};
use super::host::{PromqlCall, SqlContext};
use super::provider::{Planning, Table, TableRead};
use super::push_down::interval_ms;
use super::stream_plan::stream_plan;
use crate::error::{QueryError, fail};
use crate::table_scan::{ChunkWriter, Row, produce};
use crate::value::{Point, QueryOutcome, Value};

/// The same limit as for a range query.
const STEPS_MAX: i64 = 11_000;
const USAGE: &str = "promql() takes constants: ('expr'), ('expr', time) or ('expr', start, end, step)";

/// Reads the arguments of a call, which have been simplified.
pub(super) fn call_of(args: &[Expr], now_ms: TimestampMs) -> Result<PromqlCall> {
    let values: Option<Vec<&ScalarValue>> = args.iter().map(Expr::as_literal).collect();
    let (text, start_ms, end_ms, step_ms) = match values.as_deref() {
        Some([text]) => (text, now_ms, now_ms, None),
        Some([text, at]) => (text, time_ms(at)?, time_ms(at)?, None),
        Some([text, start, end, step]) => (text, time_ms(start)?, time_ms(end)?, Some(step_ms(step)?)),
        _ => return plan_err!("{USAGE}"),
    };
    let Some(Some(text)) = text.try_as_str() else { return plan_err!("{USAGE}") };
    if end_ms < start_ms {
        return plan_err!("the end of promql() must not be before its start");
    }
    if step_ms.is_some_and(|step_ms| end_ms.saturating_sub(start_ms) / step_ms > STEPS_MAX) {
        return plan_err!("promql() has more than {STEPS_MAX} steps: use a longer step");
    }
    Ok(PromqlCall { text: text.to_owned(), start_ms, end_ms, step_ms })
}

fn seconds_as_ms(value: &ScalarValue) -> Option<i64> {
    match value {
        ScalarValue::Int64(Some(seconds)) => seconds.checked_mul(1000),
        ScalarValue::Float64(Some(seconds)) if seconds.is_finite() => Some((seconds * 1000.0).round() as i64),
        _ => None,
    }
}

fn time_ms(value: &ScalarValue) -> Result<TimestampMs> {
    let as_timestamp = || match value.cast_to(&Content::Time.data_type()) {
        Ok(ScalarValue::TimestampMillisecond(ms, _)) => ms,
        _ => None,
    };
    let ms = if value.data_type().is_numeric() { seconds_as_ms(value) } else { as_timestamp() };
    ms.ok_or_else(|| plan_datafusion_err!("promql() needs a timestamp or Unix seconds, not {value}"))
}

fn step_ms(value: &ScalarValue) -> Result<i64> {
    let ms =
        seconds_as_ms(value).or_else(|| interval_ms(value)).or_else(|| duration::parse_ms(value.try_as_str()??).ok());
    ms.filter(|ms| *ms > 0)
        .ok_or_else(|| plan_datafusion_err!("promql() needs a positive step such as '1m', not {value}"))
}

/// The result of one call.
#[derive(Debug)]
pub(super) struct PromqlTable {
    text: String,
    columns: Columns,
    outcome: Arc<QueryOutcome>,
}

impl PromqlTable {
    pub(super) async fn evaluate(context: &SqlContext, call: &PromqlCall) -> Result<Self> {
        context.host.check_length(call.end_ms.saturating_sub(call.start_ms)).map_err(fail)?;
        let outcome = context.host.promql(call.clone()).await.map_err(|error| match error {
            QueryError::Parse(reason) => fail(QueryError::Parse(format!("in promql(): {reason}"))),
            other => fail(other),
        })?;
        outcome.warnings.iter().for_each(|text| context.query.annotations.warn(text.as_str(), Span::default()));
        let series: Vec<&LabelSet> = match &outcome.value {
            Value::Scalar(_) => Vec::new(),
            Value::Vector(elements) => elements.iter().map(|element| &element.labels).collect(),
            Value::Matrix(all) => all.iter().map(|series| &series.labels).collect(),
            Value::String { .. } => return plan_err!("the expression of promql() must not be a string"),
        };
        let mut names = BTreeSet::new();
        names.extend(series.into_iter().flat_map(LabelSet::iter).map(|label| label.name));
        let columns = Columns::of_labels(&names.into_iter().map(str::to_owned).collect::<Vec<_>>());
        Ok(Self { text: call.text.clone(), columns, outcome: Arc::new(outcome) })
    }
}

impl Table for PromqlTable {
    const TYPE: TableType = TableType::Temporary;

    fn schema(&self) -> SchemaRef {
        self.columns.schema()
    }

    fn push_down(&self, _: &Expr) -> TableProviderFilterPushDown {
        TableProviderFilterPushDown::Unsupported
    }

    fn scan<'a>(&'a self, TableRead { projection, .. }: TableRead<'a>) -> Planning<'a> {
        Box::pin(async move {
            let (columns, outcome) = (self.columns.project(projection), Arc::clone(&self.outcome));
            Ok(stream_plan(format!("PromQL: {}", self.text), columns.schema(), 1, move |_, _| {
                let (columns, schema) = (columns.clone(), columns.schema());
                let chunks = produce(&Handle::current(), |out| write(Arc::clone(&outcome), out));
                chunks.map(move |chunk| columns.batch(&schema, &chunk?)).boxed()
            }))
        })
    }
}

async fn write(outcome: Arc<QueryOutcome>, mut out: ChunkWriter) -> Result<()> {
    match &outcome.value {
        Value::Scalar(sample) => out.write_samples(&[], [(sample.ts, Some(sample.value))].into_iter()).await?,
        Value::Vector(elements) => {
            for element in elements {
                let value = if let Point::Float(value) = element.point { Some(value) } else { None };
                out.write_samples(element.labels.as_bytes(), [(element.ts, value)].into_iter()).await?;
            }
        }
        Value::Matrix(all) => {
            for series in all {
                let mut rows: Vec<Row> = series.samples.iter().map(|it| (it.ts, Some(it.value))).collect();
                rows.extend(series.histograms.iter().map(|it| (it.ts, None)));
                out.write_samples(series.labels.as_bytes(), rows.into_iter()).await?;
            }
        }
        Value::String { .. } => unreachable!("a string is refused on evaluation"),
    }
    out.flush().await
}

//! The table function `promql()`. Its columns depend on its result, so it is evaluated while a statement is planned.

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use datafusion::common::{Result, ScalarValue, plan_datafusion_err, plan_err};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use pharos_model::{TimestampMs, duration};

use super::client::Client;
use super::columns::{Columns, Content};
use super::host::PromqlCall;
use super::message::{Call, Opened};
use super::provider::{Planning, Table, TableRead};
use super::push_down::interval_ms;
use super::table::read_plan;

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
#[derive(Clone, Debug)]
pub(super) struct PromqlTable {
    client: Arc<Client>,
    text: String,
    columns: Columns,
    source: usize,
    is_empty: bool,
}

impl PromqlTable {
    pub(super) async fn evaluate(client: &Arc<Client>, call: &PromqlCall) -> Result<Self> {
        let Opened { source, labels, .. } = client.open(Call::OpenPromql(call.clone())).await?;
        let is_empty = labels.is_none();
        let columns = Columns::of_labels(&labels.unwrap_or_default());
        Ok(Self { client: Arc::clone(client), text: call.text.clone(), columns, source, is_empty })
    }

    /// Adds a label column to an empty result, which has no series to tell its labels. Returns whether it was added.
    pub(super) fn assume_label(&mut self, name: &str) -> bool {
        let is_new = self.is_empty && self.columns.0.iter().all(|(column, _)| column != name);
        self.columns.0.extend(is_new.then(|| (name.to_owned(), Content::Label(name.to_owned()))));
        is_new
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
            let description = format!("PromQL: {}", self.text);
            let opened = Opened { source: self.source, shares: 1, description, labels: None };
            Ok(read_plan(&self.client, opened, self.columns.project(projection)))
        })
    }
}

//! A metric as a table.

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use datafusion::common::{Result, plan_datafusion_err};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use futures::StreamExt;
use pharos_model::labels::METRIC_NAME;
use pharos_model::regex::{self, REQUEST_BYTES_MAX};
use pharos_model::{Matcher, TimeRange};

use super::columns::Columns;
use super::filters::{Condition, time_range};
use super::host::SqlContext;
use super::provider::{Planning, Table, TableRead};
use super::scans::Scans;
use super::stream_plan::stream_plan;
use crate::error::{QueryError, fail};
use crate::exec::QueryContext;
use crate::table_scan::{Buckets, TableScan};

#[derive(Clone, Debug)]
pub(super) struct MetricTable {
    pub context: Arc<SqlContext>,
    pub metric: String,
    pub columns: Columns,
    /// Set if the rows are summaries instead of samples.
    pub buckets: Option<Buckets>,
}

/// Returns the labels that are columns of a metric, or `None` if the metric does not exist.
pub(super) async fn labels_of(context: &SqlContext, metric: &str) -> Result<Option<Vec<String>>> {
    let names = context.host.labels(metric.to_owned()).await.map_err(fail)?;
    let exists = names.iter().any(|name| name == METRIC_NAME);
    Ok(exists.then(|| names.iter().filter(|name| *name != METRIC_NAME).map(str::to_owned).collect()))
}

/// Compiles the filters on label columns, and charges their patterns to the query.
pub(super) fn matchers_of(filters: &[Expr], columns: &Columns, query: &QueryContext) -> Result<Vec<Matcher>> {
    let matchers = filters.iter().filter_map(Condition::of).filter_map(|it| it.matcher(columns.label(it.column)?));
    let (matchers, bytes) = regex::with_budget(REQUEST_BYTES_MAX, || matchers.collect::<Vec<_>>())
        .map_err(|error| plan_datafusion_err!("{error}"))?;
    query.hold_for_result(bytes)?;
    Ok(matchers)
}

/// Returns the time range that the filters select, if the tenant may read that much.
pub(super) fn range_of(context: &SqlContext, table: &str, filters: &[Expr]) -> Result<TimeRange> {
    let range = filters
        .iter()
        .filter_map(time_range)
        .fold(context.range, |a, b| TimeRange { start_ms: a.start_ms.max(b.start_ms), end_ms: a.end_ms.min(b.end_ms) });
    let length_ms = range.end_ms.min(context.now_ms).saturating_sub(range.start_ms.max(0));
    let explained = |error| fail(QueryError::Parse(format!("{error}: restrict ts of the table {table}")));
    context.host.check_length(length_ms).map_err(explained)?;
    Ok(range)
}

impl Table for MetricTable {
    const TYPE: TableType = TableType::Base;

    fn schema(&self) -> SchemaRef {
        self.columns.schema()
    }

    fn push_down(&self, filter: &Expr) -> TableProviderFilterPushDown {
        match (time_range(filter), Condition::of(filter)) {
            (Some(_), _) => TableProviderFilterPushDown::Exact,
            (_, Some(it)) if self.columns.label(it.column).is_some() => TableProviderFilterPushDown::Inexact,
            _ => TableProviderFilterPushDown::Unsupported,
        }
    }

    fn scan<'a>(&'a self, TableRead { projection, filters, threads }: TableRead<'a>) -> Planning<'a> {
        Box::pin(async move {
            let columns = Arc::new(self.columns.project(projection));
            let mut matchers = vec![Matcher::equal(METRIC_NAME, self.metric.as_str())];
            matchers.extend(matchers_of(filters, &self.columns, &self.context.query)?);
            let scan = TableScan {
                matchers,
                range: range_of(&self.context, &self.metric, filters)?,
                labels: columns.labels(),
                buckets: self.buckets,
            };
            let scans = Scans::plan(Arc::clone(&self.context), scan, threads)?;
            Ok(stream_plan(scans.to_string(), columns.schema(), scans.count(), move |at, task| {
                let (columns, schema) = (Arc::clone(&columns), columns.schema());
                scans
                    .open(at, QueryContext::reserve(task, "scan"))
                    .map(move |chunk| columns.batch(&schema, &chunk?))
                    .boxed()
            }))
        })
    }
}

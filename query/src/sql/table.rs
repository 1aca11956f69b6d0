//! A metric as a table.

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use datafusion::common::Result;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;
use futures::StreamExt;
use pharos_model::labels::METRIC_NAME;
use pharos_model::{Matcher, TimeRange, regex};

use super::client::Client;
use super::columns::Columns;
use super::filters::{Condition, time_range};
use super::message::{Call, Opened, SCAN_REGEX_BYTES_MAX};
use super::provider::{Planning, Table, TableRead};
use super::stream_plan::stream_plan;
use crate::table_scan::{Buckets, Chunk, TableScan};

#[derive(Clone, Debug)]
pub(super) struct MetricTable {
    pub client: Arc<Client>,
    pub metric: String,
    pub columns: Columns,
    /// Set if the rows are summaries instead of samples.
    pub buckets: Option<Buckets>,
}

/// Returns the labels that are columns of a metric, or `None` if the metric does not exist.
pub(super) async fn labels_of(client: &Arc<Client>, metric: &str) -> Result<Option<Vec<String>>> {
    let names = client.texts(Call::Labels(metric.to_owned())).await?;
    let exists = names.iter().any(|name| name == METRIC_NAME);
    Ok(exists.then(|| names.into_iter().filter(|name| name != METRIC_NAME).collect()))
}

/// Compiles the filters on label columns. Patterns that are too large for the nodes are left to DataFusion.
pub(super) fn matchers_of(filters: &[Expr], columns: &Columns) -> Vec<Matcher> {
    let mut left_bytes = SCAN_REGEX_BYTES_MAX;
    let compile = |it: Condition<'_>| {
        let label = columns.label(it.column)?;
        let (matcher, bytes) = regex::with_budget(left_bytes, || it.matcher(label)).ok()?;
        left_bytes = left_bytes.saturating_sub(bytes);
        matcher
    };
    filters.iter().filter_map(Condition::of).filter_map(compile).collect()
}

/// Returns the time range that the filters select.
pub(super) fn range_of(filters: &[Expr]) -> TimeRange {
    let all = TimeRange { start_ms: i64::MIN, end_ms: i64::MAX };
    let ranges = filters.iter().filter_map(time_range);
    ranges.fold(all, |a, b| TimeRange { start_ms: a.start_ms.max(b.start_ms), end_ms: a.end_ms.min(b.end_ms) })
}

/// Returns the operator that reads the chunks of an opened table.
pub(super) fn read_plan(client: &Arc<Client>, opened: Opened, columns: Columns) -> Arc<dyn ExecutionPlan> {
    let client = Arc::clone(client);
    let Opened { source, shares, description, .. } = opened;
    stream_plan(description, columns.schema(), shares, move |share| {
        let (columns, schema) = (columns.clone(), columns.schema());
        client.values::<Chunk>(&Call::Read(source, share)).map(move |chunk| columns.batch(&schema, &chunk?)).boxed()
    })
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

    fn scan<'a>(&'a self, TableRead { projection, filters }: TableRead<'a>) -> Planning<'a> {
        Box::pin(async move {
            let columns = self.columns.project(projection);
            let mut matchers = vec![Matcher::equal(METRIC_NAME, self.metric.as_str())];
            matchers.extend(matchers_of(filters, &self.columns));
            let scan =
                TableScan { matchers, range: range_of(filters), labels: columns.labels(), buckets: self.buckets };
            let opened = self.client.open(Call::OpenScan(self.metric.clone(), scan)).await?;
            Ok(read_plan(&self.client, opened, columns))
        })
    }
}

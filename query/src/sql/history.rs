//! The tables of the [alert history](crate::alert_history). Each hides a metric of the same name.

use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray, RecordBatch, TimestampMillisecondArray};
use arrow::datatypes::SchemaRef;
use datafusion::common::Result;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use futures::StreamExt;
use pharos_model::{LabelSet, TimeRange, TimestampMs};
use pharos_promql::Span;

use super::client::Client;
use super::columns::{Content, batch_of, texts};
use super::host::SqlContext;
use super::message::{Call, decode_batch};
use super::provider::{Planning, Table, TableRead};
use super::stream_plan::stream_plan;
use super::table::range_of;
use crate::alert_history::events::{Notification, SilenceVersion};
use crate::alert_history::{ALERTS, History, NOTIFICATIONS, SILENCES, periods};
use crate::error::fail;

const ROWS_PER_BATCH: usize = 1024;

#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Changes,
    Notifications,
    Silences,
}

#[derive(Clone, Debug)]
pub(super) struct HistoryTable {
    pub client: Arc<Client>,
    pub kind: Kind,
}

/// Builds the rows of a table in the node.
pub(super) struct HistoryReader {
    pub context: Arc<SqlContext>,
    pub kind: Kind,
}

struct Change<'a> {
    ts: TimestampMs,
    alert: &'a LabelSet,
    state: &'static str,
}

impl Kind {
    pub(super) const ALL: [Self; 3] = [Self::Changes, Self::Notifications, Self::Silences];

    pub(super) fn of(table: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.table() == table)
    }

    pub(super) fn table(self) -> &'static str {
        match self {
            Self::Changes => "alert_changes",
            Self::Notifications => "alert_notifications",
            Self::Silences => "alert_silences",
        }
    }

    pub(super) fn schema(self) -> SchemaRef {
        match self {
            Self::Changes => changes(&[]).schema(),
            Self::Notifications => notifications(&[]).schema(),
            Self::Silences => silences(&[]).schema(),
        }
    }
}

impl HistoryReader {
    pub(super) async fn batches(&self, range: TimeRange) -> Result<Vec<RecordBatch>> {
        Ok(match self.kind {
            Kind::Changes => {
                let read = periods::samples_for(range, self.context.now_ms);
                let history = self.read(ALERTS, read).await?;
                let mut rows = Vec::new();
                for (alert, periods) in history.alerts(read.end_ms) {
                    let within = periods::changes(&periods).filter(|(ts, _)| range.contains(*ts));
                    rows.extend(within.map(|(ts, state)| Change { ts, alert, state }));
                }
                rows.chunks(ROWS_PER_BATCH).map(changes).collect()
            }
            Kind::Notifications => {
                self.read(NOTIFICATIONS, range).await?.notifications.chunks(ROWS_PER_BATCH).map(notifications).collect()
            }
            Kind::Silences => self.read(SILENCES, range).await?.silences.chunks(ROWS_PER_BATCH).map(silences).collect(),
        })
    }

    async fn read(&self, metric: &'static str, range: TimeRange) -> Result<History> {
        let SqlContext { host, query, now_ms, .. } = &*self.context;
        let mut history = History::new(host.account());
        let range = TimeRange::new(range.start_ms.max(0), range.end_ms.min(*now_ms));
        if !range.is_empty() {
            let outcome = host.samples(metric, range).await.map_err(fail)?;
            outcome.warnings.iter().for_each(|warning| query.annotations.warn(warning.clone(), Span::default()));
            history.add_all(&outcome.value).map_err(fail)?;
        }
        Ok(history)
    }
}

impl Table for HistoryTable {
    const TYPE: TableType = TableType::View;

    fn schema(&self) -> SchemaRef {
        self.kind.schema()
    }

    fn push_down(&self, _: &Expr) -> TableProviderFilterPushDown {
        TableProviderFilterPushDown::Inexact
    }

    fn scan<'a>(&'a self, TableRead { projection, filters }: TableRead<'a>) -> Planning<'a> {
        Box::pin(async move {
            let kept = projection.cloned().unwrap_or_else(|| (0..self.schema().fields().len()).collect());
            let client = Arc::clone(&self.client);
            let table = self.kind.table();
            let source = client.open(Call::OpenHistory(table.to_owned(), range_of(filters))).await?.source;
            Ok(stream_plan(table.to_owned(), Arc::new(self.schema().project(&kept)?), 1, move |share| {
                let kept = kept.clone();
                let project = move |reply: bytes::Bytes| -> Result<_> { Ok(decode_batch(&reply)?.project(&kept)?) };
                client.replies(&Call::Read(source, share)).map(project).boxed()
            }))
        })
    }
}

fn changes(rows: &[Change<'_>]) -> RecordBatch {
    batch_of([
        ("ts", times(rows.iter().map(|row| row.ts))),
        ("alertname", texts(rows.iter().map(|row| row.alert.get_or_empty("alertname")))),
        ("labels", texts(rows.iter().map(|row| row.alert.to_string()))),
        ("state", texts(rows.iter().map(|row| row.state))),
    ])
}

fn notifications(rows: &[Notification]) -> RecordBatch {
    let delivered: ArrayRef = Arc::new(BooleanArray::from(Vec::from_iter(rows.iter().map(|row| row.is_delivered))));
    batch_of([
        ("ts", times(rows.iter().map(|row| row.ts))),
        ("alertname", texts(rows.iter().map(|row| row.alert.get_or_empty("alertname")))),
        ("labels", texts(rows.iter().map(|row| row.alert.to_string()))),
        ("status", texts(rows.iter().map(|row| &row.status))),
        ("receiver", texts(rows.iter().map(|row| &row.receiver))),
        ("integration", texts(rows.iter().map(|row| &row.integration))),
        ("group_key", texts(rows.iter().map(|row| &row.group_key))),
        ("node", texts(rows.iter().map(|row| &row.node))),
        ("delivered", delivered),
    ])
}

fn silences(rows: &[SilenceVersion]) -> RecordBatch {
    batch_of([
        ("ts", times(rows.iter().map(|row| row.ts))),
        ("id", texts(rows.iter().map(|row| &row.id))),
        ("matchers", texts(rows.iter().map(|row| &row.matchers))),
        ("created_by", texts(rows.iter().map(|row| &row.created_by))),
        ("comment", texts(rows.iter().map(|row| &row.comment))),
        ("starts_at", times(rows.iter().map(|row| row.starts_at))),
        ("ends_at", times(rows.iter().map(|row| row.ends_at))),
    ])
}

fn times(values: impl Iterator<Item = TimestampMs>) -> ArrayRef {
    Arc::new(TimestampMillisecondArray::from_iter_values(values).with_data_type(Content::Time.data_type()))
}

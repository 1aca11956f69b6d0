//! Serves the calls of one statement in the node, with the scope and the limits of the statement's caller.
//!
//! Invariant: a call can cause only work that a PromQL query of the same caller could cause.

mod calls;
mod promql;

use std::sync::Arc;

use arrow::array::RecordBatch;
use datafusion::common::{Result, internal_datafusion_err};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use futures::TryStreamExt;
use parking_lot::Mutex;
use pharos_model::{TimeRange, regex};
use pharos_promql::Span;

pub(super) use self::calls::Calls;
use self::calls::Replies;
use super::format::Format;
use super::history::{HistoryReader, Kind};
use super::host::SqlContext;
use super::message::{Call, Job, Opened, SCAN_REGEX_BYTES_MAX, encode_batch};
use super::scans::Scans;
use crate::error::{QueryError, fail};
use crate::functions::Severity;
use crate::table_scan::{TableScan, produce};
use crate::value::QueryOutcome;
use crate::warning::{Warning, WarningKind};
use crate::wire::WireFormat;

/// Maximum number of tables that one statement reads, because each may take a stream on the connections to other nodes.
const SOURCES_MAX: usize = 256;

pub(super) struct Server {
    context: Arc<SqlContext>,
    /// The process and the node's work for it share the memory limit of one query.
    pool: Arc<dyn MemoryPool>,
    threads: usize,
    carries_warnings: bool,
    sources: Mutex<Vec<Source>>,
}

#[derive(Clone)]
enum Source {
    Scan(Arc<Scans>),
    Promql(Arc<QueryOutcome>),
    History(Arc<[RecordBatch]>),
}

impl Server {
    pub(super) fn new(context: Arc<SqlContext>, job: &Job) -> Self {
        let pool = context.query.pool();
        let carries_warnings = job.format == Some(Format::Json);
        Self { context, pool, threads: job.threads, carries_warnings, sources: Mutex::default() }
    }

    pub(super) fn reserve(&self) -> MemoryReservation {
        MemoryConsumer::new("sql").register(&self.pool)
    }

    /// Returns the warnings so far, with those about the input first.
    pub(super) fn warnings(&self) -> Vec<String> {
        self.context.query.annotations.list().iter().map(|it| it.note.to_text()).collect()
    }

    async fn respond(&self, encoded: &[u8], replies: &Replies) -> Result<()> {
        let SqlContext { host, query, .. } = &*self.context;
        query.checkpoint().await?;
        let (call, regex_bytes) = regex::with_budget(SCAN_REGEX_BYTES_MAX, || Call::from_bytes(encoded))
            .map_err(|error| fail(QueryError::Parse(error.to_string())))?;

        let (source, opened) = match call.map_err(|error| internal_datafusion_err!("{error}"))? {
            Call::Metrics => return replies.send_texts(host.metrics().await.map_err(fail)?.iter()).await,
            Call::Labels(metric) => return replies.send_texts(host.labels(metric).await.map_err(fail)?.iter()).await,
            Call::Read(source, share) => return self.read(source, share, replies).await,
            Call::Finish(is_truncated) => return self.finish(is_truncated, replies).await,
            Call::OpenScan(table, scan) => {
                query.hold_for_result(encoded.len() + regex_bytes)?;
                let scan = TableScan { range: self.allowed_range(&table, scan.range)?, ..scan };
                let scans = Scans::plan(Arc::clone(&self.context), scan, self.threads)?;
                let opened = Opened { shares: scans.count(), description: scans.to_string(), ..Opened::default() };
                (Source::Scan(scans), opened)
            }
            Call::OpenPromql(call) => {
                let outcome = promql::evaluate(&self.context, call).await.map_err(fail)?;
                let opened = Opened { shares: 1, labels: promql::label_names(&outcome.value), ..Opened::default() };
                (Source::Promql(Arc::new(outcome)), opened)
            }
            Call::OpenHistory(table, range) => {
                let kind = Kind::of(&table).ok_or_else(|| internal_datafusion_err!("{table} is not a history"))?;
                let reader = HistoryReader { context: Arc::clone(&self.context), kind };
                let batches = reader.batches(self.allowed_range(&table, range)?).await?;
                query.hold_for_result(batches.iter().map(RecordBatch::get_array_memory_size).sum())?;
                (Source::History(batches.into()), Opened { shares: 1, ..Opened::default() })
            }
        };

        replies.send(Opened { source: self.add(source)?, ..opened }.to_bytes()).await
    }

    fn add(&self, source: Source) -> Result<usize> {
        let mut sources = self.sources.lock();
        if sources.len() == SOURCES_MAX {
            return Err(fail(QueryError::Parse(format!("the statement reads more than {SOURCES_MAX} tables"))));
        }
        sources.push(source);
        Ok(sources.len() - 1)
    }

    /// Restricts a range to that of the request, and checks that the tenant may read that much.
    fn allowed_range(&self, table: &str, wanted: TimeRange) -> Result<TimeRange> {
        let SqlContext { host, range, now_ms, .. } = &*self.context;
        let start_ms = range.start_ms.max(wanted.start_ms);
        let end_ms = range.end_ms.min(wanted.end_ms);
        let explained = |error| fail(QueryError::Parse(format!("{error}: restrict ts of the table {table}")));
        host.check_length(end_ms.min(*now_ms).saturating_sub(start_ms.max(0))).map_err(explained)?;
        Ok(TimeRange { start_ms, end_ms })
    }

    async fn read(&self, source: usize, share: usize, replies: &Replies) -> Result<()> {
        let source = self.sources.lock().get(source).cloned();
        let mut chunks = match source.ok_or_else(|| internal_datafusion_err!("the table is not open"))? {
            Source::Scan(scans) => scans.open(share, self.reserve()),
            Source::Promql(outcome) => produce(&self.context.threads, |out| promql::write(outcome, out)),
            Source::History(batches) => {
                for batch in batches.iter() {
                    replies.send(encode_batch(batch)?).await?;
                }
                return Ok(());
            }
        };
        while let Some(chunk) = chunks.try_next().await? {
            replies.send(chunk.to_bytes()).await?;
        }
        Ok(())
    }

    /// Sends the warnings. One about missing samples is an error if the format cannot carry it.
    async fn finish(&self, is_truncated: bool, replies: &Replies) -> Result<()> {
        if is_truncated {
            self.context.query.annotations.warn(Warning::truncated(), Span::default());
        }
        let mut notes = self.context.query.annotations.list().into_iter().map(|it| it.note);
        let lost = notes
            .find(|note| matches!(note.severity, Severity::Warning(WarningKind::LostFile | WarningKind::RemoteStore)));
        if let Some(lost) = lost.filter(|_| !self.carries_warnings) {
            return Err(fail(QueryError::Execution(format!(
                "{}: exclude that time, or use the format json",
                lost.text
            ))));
        }
        replies.send(self.warnings().to_bytes()).await
    }
}

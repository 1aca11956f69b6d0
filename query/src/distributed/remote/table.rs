//! Scans of SQL tables on workers.
//!
//! Each batch of the response holds one encoded [`Message`]. The last one reports the outcome, so a stream that ends
//! without it is a lost worker.

use std::pin::pin;
use std::sync::Arc;

use arrow::array::{AsArray, BinaryArray, RecordBatch};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::common::Result;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::{StreamExt, TryStreamExt, stream};
use tokio::runtime::Handle;

use super::message::{Request, ScanRequest};
use super::{ByteStream, Transport};
use crate::batch::frames::{self, Framing};
use crate::distributed::fragment::Settings;
use crate::distributed::trailer::Failure;
use crate::distributed::worker::Worker;
use crate::error::{QueryError, fail};
use crate::exec::{QueryContext, QueryReport};
use crate::fetch_limits::Fetched;
use crate::placement::WorkerUnits;
use crate::table_scan::{Chunk, ChunkWriter, TableScan, produce};
use crate::wire::{WireFormat, wire_enum};

enum Message {
    Rows(Chunk),
    Done(QueryReport, Fetched),
    Failed(Failure),
}

wire_enum!(Message { 0 = Rows(chunk), 1 = Done(report, fetched), 2 = Failed(failure) });

impl Message {
    fn schema() -> SchemaRef {
        Arc::new(Schema::new(vec![Field::new("message", DataType::Binary, false)]))
    }

    fn to_batch(&self) -> Result<RecordBatch> {
        Ok(RecordBatch::try_new(Self::schema(), vec![Arc::new(BinaryArray::from_iter_values([self.to_bytes()]))])?)
    }

    fn from_batch(batch: &RecordBatch) -> Option<Self> {
        Self::from_bytes(batch.columns().first()?.as_binary_opt::<i32>()?.iter().next()??).ok()
    }
}

/// Runs a scan on a worker, and passes its chunks on.
pub(crate) async fn scan_on_worker(
    transport: &dyn Transport,
    share: &WorkerUnits,
    scan: &TableScan,
    query: &QueryContext,
    out: &mut ChunkWriter,
) -> Result<()> {
    let lost = |reason: String| fail(QueryError::Worker { worker: share.worker.clone(), reason });

    let request = Request::Scan(ScanRequest {
        settings: Settings::of(query),
        scope: query.scope().cloned(),
        scan: scan.clone(),
        units: share.units.to_vec(),
    });
    let pieces = transport.stream(&share.worker, query.priority, request.to_bytes()).await.map_err(lost)?;

    let mut batches = pin!(frames::read(pieces, Framing::Plain));
    while let Some(batch) = batches.try_next().await.map_err(|error| lost(error.to_string()))? {
        match Message::from_batch(&batch).ok_or_else(|| lost("the response cannot be decoded".into()))? {
            Message::Rows(chunk) => out.send(chunk).await?,
            Message::Done(report, fetched) => {
                query.merge_report(report);
                return query.fetch_counter.add(fetched).map_err(fail);
            }
            Message::Failed(failure) => return Err(fail(failure.of(&share.worker))),
        }
    }

    Err(lost("the stream ended before the last row".into()))
}

impl Worker {
    pub(super) fn scan_table(&self, request: ScanRequest) -> Result<ByteStream> {
        let ScanRequest { settings, scope, scan, units } = request;
        self.check(&units).map_err(fail)?;

        let mut query = settings.context(&self.worker_context)?;
        if let Some(scope) = scope {
            query.restrict(scope);
        }
        let query = Arc::new(query);

        let reading = Arc::clone(&query);
        let chunks = produce(&Handle::current(), |mut out| async move {
            // A scope prunes partitions by this node's layouts.
            if reading.scope().is_some() {
                reading.source.refresh_layouts().await.map_err(fail)?;
            }
            scan.read(&reading, &units, &reading.reserve_result(), &mut out).await
        });

        let batches = stream::unfold(Some((chunks, query)), move |state| async move {
            let (mut chunks, query) = state?;
            let last = match chunks.next().await {
                Some(Ok(chunk)) => return Some((Message::Rows(chunk).to_batch(), Some((chunks, query)))),
                Some(Err(error)) => {
                    let error = QueryError::from_datafusion(&error, query.limits.memory_bytes_max);
                    Message::Failed(Failure::from_error(error))
                }
                None => Message::Done(query.report(), query.fetch_counter.take_unreported()),
            };
            Some((last.to_batch(), None))
        });

        Ok(frames::write(Box::pin(RecordBatchStreamAdapter::new(Message::schema(), batches)), Framing::Plain).boxed())
    }
}

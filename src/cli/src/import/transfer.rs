//! Sends what a cluster lacks of one block. It does not decide which series and times are wanted.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use pharos_maintenance::import::ImportState;
use pharos_model::{BlockSpan, Layout, Layouts};
use pharos_storage::manifest::ProgressKind;
use pharos_tsdb_block::BlockError;

use super::destination::{Destination, incompatible_server};
use super::parts::{PartSize, PartSource, Parts, Selected};
use super::plan::PlannedBlock;
use super::progress::Progress;
use super::recorded::{Piece, Recorded, Records, Variant};
use super::source::DownloadError;
use crate::client::ClientError;
use crate::spans::Spans;

/// Several partitions are sent to concurrently, because a part mostly waits for disks. Their parts together have about
/// this size, which is below the memory that a node reserves for request bodies.
const BYTES_AT_ONCE: usize = 96 << 20;

/// The reason why a block was not imported, or only in part.
#[derive(Debug, thiserror::Error)]
pub(super) enum TransferError {
    #[error(transparent)]
    Block(#[from] BlockError),
    #[error(transparent)]
    Server(#[from] ClientError),
    #[error(transparent)]
    Download(#[from] DownloadError),
}

/// The pieces that each partition of one layout lacks.
type Missing = (Layout, Vec<(u16, Vec<Piece>)>);

/// What has been sent of a block.
#[derive(Debug, Default)]
pub(super) struct Sent {
    pub bytes: AtomicU64,
    pub samples: AtomicU64,
    pub records: Mutex<Records>,
}

/// The transfer of one layer of a block.
#[derive(Debug)]
pub(super) struct Transfer<'a> {
    pub planned: &'a PlannedBlock,
    pub source: &'a Arc<PartSource>,
    pub series: &'a [Selected],
    pub variant: Variant<'a>,
    pub destination: &'a Destination,
    pub progress: &'a Progress,
    pub sent: &'a Sent,
}

impl Sent {
    pub(super) fn is_empty(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) == 0
    }

    pub(super) fn samples(&self) -> u64 {
        self.samples.load(Ordering::Relaxed)
    }
}

impl Transfer<'_> {
    /// Returns what has to be sent for `wanted` to be stored.
    fn missing(&self, state: &ImportState, kind: ProgressKind, wanted: &Spans) -> Result<Vec<Missing>, ClientError> {
        let layouts = state.layouts(&self.destination.tenant);
        let layouts = layouts.ok_or_else(|| incompatible_server("invalid partitions of the tenant"))?;
        let recorded = Recorded::new(self.planned, state);
        let mut missing = Vec::new();
        for (span, layout) in spans_by_layout(&layouts, self.planned.span()) {
            let wanted = wanted.within(&span.into());
            let pieces = layout.partitions().map(|id| (id.0, recorded.missing(self.variant, id.0, kind, &wanted)));
            let pieces: Vec<_> = pieces.filter(|(_, pieces)| !pieces.is_empty()).collect();
            if !pieces.is_empty() {
                missing.push((layout, pieces));
            }
        }
        Ok(missing)
    }

    pub(super) async fn send(
        &self,
        state: &ImportState,
        kind: ProgressKind,
        wanted: &Spans,
    ) -> Result<(), TransferError> {
        let resolution_ms = self.planned.resolution_ms();
        // The parts of a node's own import are in none of its memory budgets.
        let at_once =
            if self.destination.is_own() { 1 } else { BYTES_AT_ONCE / PartSize::at_resolution(resolution_ms).bytes };
        for (layout, pieces) in self.missing(state, kind, wanted)? {
            let mut series = self.source.by_partition(self.series, &self.destination.tenant, &layout)?;
            let sending = pieces.into_iter().map(|(partition, pieces)| {
                let series = std::mem::take(&mut series[usize::from(partition)]);
                self.send_partition(partition, series.into(), pieces)
            });
            stream::iter(sending).buffer_unordered(at_once).try_collect::<()>().await?;
        }
        Ok(())
    }

    async fn send_partition(
        &self,
        partition: u16,
        series: Arc<[Selected]>,
        pieces: Vec<Piece>,
    ) -> Result<(), TransferError> {
        for piece in pieces {
            let segments = self.planned.block.segments()?;
            let mut parts =
                Parts::new(Arc::clone(self.source), segments, partition, Arc::clone(&series), piece.clone());
            while let (rest, Some(part)) = blocking(move || parts.cut().map(|part| (parts, part))).await? {
                parts = rest;
                let bytes = part.len() as u64;
                let samples = self.destination.send(part).await?;
                self.sent.records.lock().insert((partition, piece.span));
                self.sent.samples.fetch_add(samples, Ordering::Relaxed);
                self.progress.add(samples, self.sent.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes);
            }
        }
        Ok(())
    }
}

/// Cuts a time span where the layout changes, because each layout divides the series differently.
pub(super) fn spans_by_layout(layouts: &Layouts, whole: BlockSpan) -> Vec<(BlockSpan, Layout)> {
    let mut end_ms = whole.end_ms;
    let mut spans = Vec::new();
    for (era, layout) in layouts.changes().into_iter().rev() {
        let start_ms = layouts.schedule().times_of(era).start_ms.max(whole.start_ms);
        if start_ms < end_ms {
            spans.insert(0, (BlockSpan { start_ms, end_ms }, layout));
            end_ms = start_ms;
        }
    }
    spans
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    tokio::task::spawn_blocking(work).await.expect("reading a block does not panic")
}

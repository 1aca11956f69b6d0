//! Sends blocks to a cluster.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use pharos_maintenance::import::ImportState;
use pharos_maintenance::import_part::{ResumePosition, block_name};
use pharos_model::causes::with_causes;
use pharos_model::{BlockSpan, LabelSet, Layout, Layouts, PartitionId, TenantId, TimestampMs};
use pharos_storage::manifest::ImportPosition;
use pharos_tsdb_block::{Block, BlockError};
use serde_json::Value;

use super::super::client::{Client, ClientError};
use super::parts::{PartSource, Parts, SeriesByPartition};
use super::progress::Progress;
use super::source::{BlockSource, DownloadError};
use super::{eprint_line, time};

/// Number of partitions that are sent to concurrently, because a part mostly waits for disks. Their parts together stay
/// below the memory that a node reserves for request bodies.
const PARTITIONS_AT_ONCE: usize = 12;
/// How long a request is retried while the server is unreachable.
const SILENCE_MAX: Duration = Duration::from_secs(180);
/// How long a request is retried while the server reports a temporary error, for example because a partition has no
/// leader or too many small blocks arrived at once.
const BUSY_MAX: Duration = Duration::from_secs(3600);
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(10);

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

/// The result of importing a block.
#[derive(Debug)]
pub(super) enum BlockOutcome {
    /// The block was imported. `refused` describes the samples that were rejected, and why.
    Imported {
        samples: u64,
        refused: Option<String>,
    },
    ThereAlready,
    Refused(String),
}

/// What has been sent of a block.
#[derive(Debug, Default)]
struct Totals {
    bytes: AtomicU64,
    samples: AtomicU64,
}

/// An import into one cluster.
#[derive(Debug)]
pub(super) struct Transfer {
    source: BlockSource,
    client: Client,
    tenant: TenantId,
    /// The timestamp of the newest sample in all blocks.
    newest_ms: TimestampMs,
}

impl Transfer {
    pub(super) fn new(source: BlockSource, client: Client, tenant: TenantId, newest_ms: TimestampMs) -> Self {
        Self { source, client, tenant, newest_ms }
    }

    pub(super) async fn block(&self, block: &Block, progress: &Progress) -> Result<BlockOutcome, TransferError> {
        let meta = &block.meta;
        if meta.resolution_ms() > 0 {
            return Ok(BlockOutcome::Refused("it is downsampled: import the raw blocks".to_owned()));
        }
        let external_labels = LabelSet::from_pairs(meta.external_labels());
        let name = block_name(&meta.ulid, &external_labels);
        let state = self.state(&name, block.bytes).await?;
        let keep_from_ms = state.keep_from_ms.unwrap_or(TimestampMs::MIN);
        let retention = format!("out of the cluster's retention, which is {}: raise it first", state.retention);
        if meta.max_time <= keep_from_ms {
            return Ok(BlockOutcome::Refused(format!("it is {retention}")));
        }
        let refused = (meta.min_time < keep_from_ms)
            .then(|| format!("samples before {} are not imported, they are {retention}", time(keep_from_ms)));
        let layouts = state.layouts(&self.tenant).ok_or_else(|| older_release("invalid partitions of the tenant"))?;
        let span = BlockSpan { start_ms: meta.min_time.max(keep_from_ms), end_ms: meta.max_time };
        let (mut download, totals, mut state) = (None, Totals::default(), Some(state));
        for (era, span, layout) in spans_by_layout(&layouts, span) {
            // Each layout divides the series differently, so its progress is recorded under a name of its own.
            let name = if era == 0 { name.clone() } else { format!("{name}E{era}") };
            let positions = match state.take().filter(|_| era == 0) {
                Some(state) => state.positions,
                None => self.state(&name, block.bytes).await?.positions,
            };
            let is_done = |id: PartitionId| {
                let position = positions.get(usize::from(id.0)).copied().flatten();
                position.is_some_and(|position| ImportPosition::from(position).until_ms >= span.end_ms)
            };
            if refused.is_none() && layout.partitions().all(is_done) {
                continue;
            }
            if download.is_none() {
                download = Some(self.source.fetch(block).await?);
            }
            let source = PartSource { name, files: block.files()?, external_labels: external_labels.clone(), span };
            self.send_span(block, source, layout, positions, &totals, progress).await?;
        }
        Ok(match (totals.bytes.into_inner(), totals.samples.into_inner(), refused) {
            (0, _, None) => BlockOutcome::ThereAlready,
            (_, samples, refused) => BlockOutcome::Imported { samples, refused },
        })
    }

    /// Sends the samples of a block in a time span that has one layout. `positions` is indexed by partition.
    async fn send_span(
        &self,
        block: &Block,
        source: PartSource,
        layout: Layout,
        positions: Vec<Option<ResumePosition>>,
        totals: &Totals,
        progress: &Progress,
    ) -> Result<(), TransferError> {
        let (source, tenant) = (Arc::new(source), self.tenant.clone());
        let read = Arc::clone(&source);
        let series = blocking(move || SeriesByPartition::read(&read.files, &read.external_labels, &tenant, &layout));
        let series = series.await?;
        let parts = positions.into_iter().zip(series.0).enumerate().map(|(partition, (position, series))| {
            let segments = block.segments()?;
            let position = position.map(ImportPosition::from);
            Ok::<_, BlockError>(Parts::new(Arc::clone(&source), segments, partition as u16, series, position))
        });
        let sending = parts.map(|parts| async move {
            let mut parts = parts?;
            loop {
                let (back, part) = blocking(move || parts.cut().map(|part| (parts, part))).await?;
                parts = back;
                let Some(part) = part else { return Ok::<_, TransferError>(()) };
                let bytes = part.len() as u64;
                let count = self.send(part).await?;
                totals.samples.fetch_add(count, Ordering::Relaxed);
                progress.add(count, totals.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes);
            }
        });
        stream::iter(sending).buffer_unordered(PARTITIONS_AT_ONCE).try_collect().await
    }

    async fn state(&self, name: &str, bytes: u64) -> Result<ImportState, ClientError> {
        let newest = self.newest_ms as f64 / 1000.0;
        let path = format!("import?block={name}&newest={newest}&bytes={bytes}");
        let response = retried(async || self.client.get(&path).await).await;
        let mut response = response.map_err(|error| match error {
            ClientError::NotJson { status: http::StatusCode::NOT_FOUND, .. } => {
                older_release("it has no /api/v1/import")
            }
            other => other,
        })?;
        let data = response["data"].take();
        serde_json::from_value(data).map_err(older_release)
    }

    /// Sends a part and returns the number of samples that it added. Sending a part is idempotent.
    async fn send(&self, part: Bytes) -> Result<u64, ClientError> {
        let response: Value = retried(async || self.client.post_bytes("import", part.clone()).await).await?;
        Ok(response["data"]["samples"].as_u64().unwrap_or_default())
    }
}

/// Cuts a time span where the layout changes. Returns each piece with the era in which its layout begins.
fn spans_by_layout(layouts: &Layouts, whole: BlockSpan) -> Vec<(usize, BlockSpan, Layout)> {
    let (mut end_ms, mut spans) = (whole.end_ms, Vec::new());
    for (era, layout) in layouts.changes().into_iter().rev() {
        let start_ms = layouts.schedule().times_of(era).start_ms.max(whole.start_ms);
        if start_ms < end_ms {
            spans.insert(0, (era, BlockSpan { start_ms, end_ms }, layout));
            end_ms = start_ms;
        }
    }
    spans
}

fn older_release(reason: impl std::fmt::Display) -> ClientError {
    let text = format!(
        "the server runs a different release or is not Pharos ({reason}): use `pharos import` from the server's release"
    );
    ClientError::Refused { status: http::StatusCode::NOT_FOUND, kind: "not_found".to_owned(), text }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    tokio::task::spawn_blocking(work).await.expect("reading a block does not panic")
}

async fn retried<T>(send: impl AsyncFn() -> Result<T, ClientError>) -> Result<T, ClientError> {
    let (began, mut pause) = (Instant::now(), PAUSE_MIN);
    loop {
        match send().await {
            Err(error) if error.is_transient() => {
                let is_busy = matches!(error, ClientError::Refused { .. });
                if began.elapsed() >= if is_busy { BUSY_MAX } else { SILENCE_MAX } {
                    return Err(error);
                }
                tokio::time::sleep(pause).await;
                if pause < PAUSE_MAX && pause * 2 >= PAUSE_MAX {
                    eprint_line(format_args!("waiting: {}", with_causes(&error)));
                }
                pause = (pause * 2).min(PAUSE_MAX);
            }
            done => return done,
        }
    }
}

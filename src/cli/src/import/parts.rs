//! Splits one partition's series in a block into parts, first by time and then by size.

use std::fs::File;
use std::sync::Arc;

use bytes::Bytes;
use pharos_maintenance::import_part::{PartBuilder, PartHeader};
use pharos_model::{BlockSpan, LabelSet, Layout, TenantId, TimestampMs};
use pharos_storage::manifest::{ImportPosition, ProgressKind};
use pharos_tsdb_block::{BlockError, BlockFiles, Segments, SeriesRef};

use super::recorded::Piece;

const DAY_MS: i64 = 24 * 3600 * 1000;

/// The extent of a part, which becomes one data file.
#[derive(Clone, Copy, Debug)]
pub(super) struct PartSize {
    window_ms: i64,
    /// The size at which a part is sent.
    pub bytes: usize,
}

impl PartSize {
    pub(super) fn at_resolution(resolution_ms: i64) -> Self {
        match resolution_ms {
            // The first compaction level produces files of a day too.
            0 => Self { window_ms: DAY_MS, bytes: 8 << 20 },
            // Downsampled files are never merged, so they get the length of the longest blocks of Thanos.
            _ => Self { window_ms: 14 * DAY_MS, bytes: 32 << 20 },
        }
    }
}

/// The series of a block, grouped by partition and sorted by labels.
#[derive(Debug)]
pub(super) struct SeriesByPartition(pub Vec<Vec<SeriesRef>>);

impl SeriesByPartition {
    /// Reads the whole index once. The result takes eight bytes per series.
    pub(super) fn read(
        files: &BlockFiles,
        external_labels: &LabelSet,
        tenant: &TenantId,
        layout: &Layout,
    ) -> Result<Self, BlockError> {
        let mut all = vec![Vec::new(); usize::from(layout.cluster_partitions())];
        for series in files.index.series() {
            let (position, series) = series?;
            let labels = with_external(&series.labels, external_labels);
            all[usize::from(layout.of_series(tenant, &labels).0)].push(position);
        }
        // Adding external labels can change the sort order.
        if !external_labels.is_empty() {
            for series in &mut all {
                let mut reader = files.index.series();
                let labels = |position: &SeriesRef| {
                    let series = reader.get(*position)?;
                    Ok::<_, BlockError>((with_external(&series.labels, external_labels), *position))
                };
                let mut sorted = series.iter().map(labels).collect::<Result<Vec<_>, BlockError>>()?;
                sorted.sort_unstable();
                *series = sorted.into_iter().map(|(_, position)| position).collect();
            }
        }
        Ok(Self(all))
    }
}

/// Adds the external labels. An external label overrides a series label of the same name.
pub(super) fn with_external(labels: &LabelSet, external: &LabelSet) -> LabelSet {
    if external.is_empty() {
        return labels.clone();
    }
    LabelSet::from_pairs(labels.iter().chain(external.iter()).map(|label| (label.name, label.value)))
}

/// The state that all parts of a block share.
#[derive(Debug)]
pub(super) struct PartSource {
    pub files: BlockFiles,
    pub external_labels: LabelSet,
    pub resolution_ms: i64,
}

/// Produces the parts of one piece in order.
#[derive(Debug)]
pub(super) struct Parts {
    source: Arc<PartSource>,
    segments: Segments<File>,
    partition: u16,
    series: Arc<[SeriesRef]>,
    piece: Piece,
    /// The position at which the next part starts.
    next: ImportPosition,
    /// Whether an empty part must first take the recorded position back to the start.
    rewinds: bool,
}

impl Parts {
    pub(super) fn new(
        source: Arc<PartSource>,
        segments: Segments<File>,
        partition: u16,
        series: Arc<[SeriesRef]>,
        piece: Piece,
    ) -> Self {
        let resumed = piece.position.filter(|_| piece.kind != ProgressKind::Provisional);
        let next = resumed.unwrap_or(ImportPosition { until_ms: piece.span.start_ms, series: 0 });
        let rewinds = resumed != piece.position;
        Self { source, segments, partition, series, piece, next, rewinds }
    }

    /// Returns the next part, or `None` after the last one. This blocks on CPU work and file reads.
    pub(super) fn cut(&mut self) -> Result<Option<Bytes>, BlockError> {
        if std::mem::take(&mut self.rewinds) {
            return Ok(Some(self.finish(PartBuilder::default(), self.piece.span)));
        }
        let window_ms = PartSize::at_resolution(self.source.resolution_ms).window_ms;
        let end_ms = self.piece.span.end_ms;
        while self.next.until_ms < end_ms {
            let start_ms = self.next.until_ms;
            let window = BlockSpan { start_ms, end_ms: BlockSpan::aligned(start_ms, window_ms).end_ms.min(end_ms) };
            let mut part = PartBuilder::default();
            self.next = self.fill(window, &mut part)?;
            if part.bytes() > 0 {
                return Ok(Some(self.finish(part, window)));
            }
        }
        Ok(None)
    }

    fn finish(&mut self, mut part: PartBuilder, window: BlockSpan) -> Bytes {
        let from = self.piece.position.replace(self.next);
        let header = PartHeader::new(&self.piece.name, self.partition, window, from, self.next);
        part.finish(&header.with_resolution(self.source.resolution_ms))
    }

    /// Adds series to `part` from the current position on, and returns the position at which the next part starts.
    fn fill(&mut self, window: BlockSpan, part: &mut PartBuilder) -> Result<ImportPosition, BlockError> {
        let PartSource { files, external_labels, resolution_ms } = &*self.source;
        let mut reader = files.index.series();
        let mut last = None;
        for (i, position) in self.series.iter().enumerate().skip(self.next.series as usize) {
            let series = reader.get(*position)?;
            let is_in = |min_ts: TimestampMs, max_ts: TimestampMs| min_ts < window.end_ms && window.start_ms <= max_ts;
            let mut chunks = series.chunks.iter().filter(|chunk| is_in(chunk.min_ts, chunk.max_ts)).peekable();
            if chunks.peek().is_none() {
                continue;
            }
            let labels = with_external(&series.labels, external_labels);
            // Series that differ only in a label that an external label overrides are merged.
            if last.as_ref() != Some(&labels) {
                if part.bytes() >= PartSize::at_resolution(*resolution_ms).bytes {
                    return Ok(ImportPosition { until_ms: window.start_ms, series: i as u64 });
                }
                part.begin_series(&labels, files.tombstones.of(*position));
                last = Some(labels);
            }
            for chunk in chunks {
                part.push_chunk(&self.segments.read(chunk)?);
            }
        }
        Ok(ImportPosition { until_ms: window.end_ms, series: 0 })
    }
}

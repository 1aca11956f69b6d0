//! Splits one partition's series in a block into parts, first by time and then by size.

use std::fs::File;
use std::sync::Arc;

use bytes::Bytes;
use pharos_maintenance::import_part::{PartBuilder, PartHeader};
use pharos_model::{BlockSpan, Layout, TenantId, TimeRange};
use pharos_storage::manifest::ImportPosition;
use pharos_tsdb_block::{BlockError, BlockFiles, Segments, SeriesRef};

use super::naming::Naming;
use super::recorded::Piece;
use crate::spans::Spans;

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

/// A series that is sent.
#[derive(Clone, Debug)]
pub(super) struct Selected {
    pub series: SeriesRef,
    /// The times that are taken from it, unless all are.
    pub kept: Option<Box<Spans>>,
}

/// The state that all parts of a block share.
#[derive(Debug)]
pub(super) struct PartSource {
    pub files: Arc<BlockFiles>,
    pub naming: Naming,
    pub resolution_ms: i64,
}

impl PartSource {
    /// Groups series by partition, and sorts each group by the labels that they get.
    pub(super) fn by_partition(
        &self,
        series: &[Selected],
        tenant: &TenantId,
        layout: &Layout,
    ) -> Result<Vec<Vec<Selected>>, BlockError> {
        let mut reader = self.files.index.series();
        let mut labels_of = |selected: &Selected| reader.get(selected.series).map(|it| self.naming.labels(&it.labels));
        let mut in_file_order = Vec::from_iter(series);
        in_file_order.sort_unstable_by_key(|selected| selected.series);
        let mut all = vec![Vec::new(); usize::from(layout.cluster_partitions())];
        for selected in in_file_order {
            all[usize::from(layout.of_series(tenant, &labels_of(selected)?).0)].push(selected.clone());
        }

        // Only the labels of one partition are in memory at a time.
        for series in &mut all {
            let labelled = series.drain(..).map(|selected| Ok((labels_of(&selected)?, selected)));
            let mut labelled = labelled.collect::<Result<Vec<_>, BlockError>>()?;
            labelled.sort_by(|a, b| a.0.cmp(&b.0));
            series.extend(labelled.into_iter().map(|(_, selected)| selected));
        }
        Ok(all)
    }
}

/// Produces the parts of one piece in order.
#[derive(Debug)]
pub(super) struct Parts {
    source: Arc<PartSource>,
    segments: Segments<File>,
    partition: u16,
    series: Arc<[Selected]>,
    piece: Piece,
    /// The position at which the next part starts. It names a series by its reference, because a run with other times
    /// selects other series.
    next: ImportPosition,
}

impl Parts {
    pub(super) fn new(
        source: Arc<PartSource>,
        segments: Segments<File>,
        partition: u16,
        series: Arc<[Selected]>,
        piece: Piece,
    ) -> Self {
        let next = piece.position.unwrap_or(ImportPosition { until_ms: piece.span.start_ms, series: 0 });
        Self { source, segments, partition, series, piece, next }
    }

    /// Returns the next part, or `None` after the last one. This blocks on CPU work and file reads.
    pub(super) fn cut(&mut self) -> Result<Option<Bytes>, BlockError> {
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
        let PartSource { files, naming, resolution_ms } = &*self.source;
        let mut reader = files.index.series();
        let first = self.series.iter().position(|selected| selected.series.0 == self.next.series).unwrap_or(0);
        for Selected { series: position, kept } in &self.series[first..] {
            let series = reader.get(*position)?;
            let times = kept.as_ref().map_or_else(|| window.into(), |kept| kept.within(&window.into()));
            let is_sent = |range: TimeRange| times.iter().any(|span| span.overlaps(range));
            let mut chunks = series.chunks.iter().filter(|it| is_sent(TimeRange::new(it.min_ts, it.max_ts))).peekable();
            if chunks.peek().is_none() {
                continue;
            }
            if part.bytes() >= PartSize::at_resolution(*resolution_ms).bytes {
                return Ok(ImportPosition { until_ms: window.start_ms, series: position.0 });
            }

            // The times of other replicas are sent as deleted, so that no chunk has to be rewritten.
            let others = Spans::from(window).without(&times);
            let mut deleted = files.tombstones.of(*position).to_vec();
            deleted.extend(others.iter().map(|span| TimeRange::new(span.start_ms, span.end_ms - 1)));
            part.begin_series(&naming.labels(&series.labels), &deleted);
            for chunk in chunks {
                part.push_chunk(&self.segments.read(chunk)?);
            }
        }
        Ok(ImportPosition { until_ms: window.end_ms, series: 0 })
    }
}

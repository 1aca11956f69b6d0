//! Cuts the series of one partition in a block into parts: by days, and within a day by size.

use std::fs::File;
use std::sync::Arc;

use bytes::Bytes;
use pharos_model::{BlockSpan, LabelSet, TenantId, TimestampMs, partition};
use pharos_storage::manifest::ImportPosition;
use pharos_tsdb_block::{BlockError, BlockFiles, Segments, SeriesRef};

use crate::node::import_part::{PartBuilder, PartHeader};

/// Time of a data file, as of those that the cluster joins first.
const WINDOW_MS: i64 = 24 * 3600 * 1000;
/// A part is sent once it has so much.
const PART_BYTES: usize = 8 << 20;

/// The series of each partition in a block, in the order of their labels.
#[derive(Debug)]
pub struct SeriesByPartition(pub Vec<Vec<SeriesRef>>);

impl SeriesByPartition {
    /// Reads the whole index once. Keeps eight bytes a series.
    pub fn read(
        files: &BlockFiles,
        external_labels: &LabelSet,
        tenant: &TenantId,
        partitions: u16,
    ) -> Result<Self, BlockError> {
        let mut all = vec![Vec::new(); usize::from(partitions)];
        for series in files.index.series() {
            let (position, series) = series?;
            let labels = with_external(&series.labels, external_labels);
            all[usize::from(partition::of_series(tenant, &labels, partitions).0)].push(position);
        }
        // More labels may change the order.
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

/// An external label takes the place of a series' own.
fn with_external(labels: &LabelSet, external: &LabelSet) -> LabelSet {
    if external.is_empty() {
        return labels.clone();
    }
    LabelSet::from_pairs(labels.iter().chain(external.iter()).map(|label| (label.name, label.value)))
}

/// What all parts of a block have in common.
#[derive(Debug)]
pub struct PartSource {
    pub name: String,
    pub files: BlockFiles,
    pub external_labels: LabelSet,
    /// Samples outside are left out.
    pub span: BlockSpan,
}

/// The parts of one partition, one after another.
#[derive(Debug)]
pub struct Parts {
    source: Arc<PartSource>,
    segments: Segments<File>,
    partition: u16,
    series: Vec<SeriesRef>,
    /// Up to where the cluster has them.
    imported: Option<ImportPosition>,
    /// Where the next part begins.
    next: ImportPosition,
}

impl Parts {
    pub fn new(
        source: Arc<PartSource>,
        segments: Segments<File>,
        partition: u16,
        series: Vec<SeriesRef>,
        imported: Option<ImportPosition>,
    ) -> Self {
        let start = ImportPosition { until_ms: source.span.start_ms, series: 0 };
        // What is out of retention by now is not made good.
        let next = imported.map_or(start, |position| position.max(start));
        Self { source, segments, partition, series, imported, next }
    }

    /// The next part; `None` after the last. CPU work, and reading of files.
    pub fn cut(&mut self) -> Result<Option<Bytes>, BlockError> {
        let end_ms = self.source.span.end_ms;
        while self.next.until_ms < end_ms {
            let start_ms = self.next.until_ms;
            let window = BlockSpan { start_ms, end_ms: BlockSpan::aligned(start_ms, WINDOW_MS).end_ms.min(end_ms) };
            let mut part = PartBuilder::default();
            self.next = self.fill(window, &mut part)?;
            if part.bytes() > 0 {
                let (from, to) = (self.imported, self.next);
                self.imported = Some(self.next);
                return Ok(Some(part.finish(&PartHeader::new(&self.source.name, self.partition, window, from, to))));
            }
        }
        Ok(None)
    }

    /// Puts series into a part from the current place on, and says where the next one begins.
    fn fill(&mut self, window: BlockSpan, part: &mut PartBuilder) -> Result<ImportPosition, BlockError> {
        let PartSource { files, external_labels, .. } = &*self.source;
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
            // Two series that differ in an external label only are one.
            if last.as_ref() != Some(&labels) {
                if part.bytes() >= PART_BYTES {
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

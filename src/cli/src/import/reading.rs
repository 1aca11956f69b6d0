//! Reads the series of one block within a slice. Every chunk is decoded here, so that the cluster rejects none.

use std::fs::File;
use std::sync::Arc;

use pharos_maintenance::import_part::SeriesWindows;
use pharos_model::causes::with_causes;
use pharos_model::sample::is_stale;
use pharos_model::{BlockSpan, CounterResetHint, LabelSet, Sample, TimeRange, TimestampMs};
use pharos_tsdb_block::chunk::aggregate::AggregateChunk;
use pharos_tsdb_block::chunk::{self, ChunkSample, Value};
use pharos_tsdb_block::{BlockError, BlockFiles, ChunkMeta, RawChunk, Segments, Series, SeriesReader, SeriesRef};

use super::account::Flaw;
use super::basis::Basis;
use super::choice::{Track, Window, summarize};
use super::naming::Naming;
use super::plan::PlannedBlock;
use super::replica_labels::{self, ReplicaLabel, Usage};
use crate::spans::Spans;

/// A block that is open for one slice.
#[derive(Debug)]
pub(super) struct OpenBlock<'a> {
    /// Its position in the plan.
    pub at: usize,
    pub planned: &'a PlannedBlock,
    pub files: Arc<BlockFiles>,
    pub naming: Naming,
    /// An empty basis with the cuts that the block needs.
    pub basis: Basis,
    /// The place of its replica in the order of preference.
    pub rank: usize,
    /// The times that are to be stored.
    pub wanted: Spans,
    /// The times that are read. For raw samples it is the whole slice, so that each run makes the same choice.
    pub read: Spans,
    /// The times that a release up to 0.2.0 has imported.
    pub earlier: Spans,
}

#[derive(Debug)]
pub(super) struct BlockReader<'a> {
    pub block: &'a OpenBlock<'a>,
    index: SeriesReader<'a, File>,
    segments: Segments<File>,
}

/// What one block has of one series.
#[derive(Debug, Default)]
pub(super) struct Content {
    pub track: Track,
    pub has_native_counter: bool,
    /// The remaining fields concern downsampled blocks.
    pub is_taken_for_counter: bool,
    /// Whether the windows of the track are those of native histograms.
    pub has_histogram_windows: bool,
    /// Why some native histograms are not stored.
    pub omission: Option<Flaw>,
    pub valueless_windows: usize,
}

impl OpenBlock<'_> {
    pub(super) fn reads(&self, chunk: &ChunkMeta) -> bool {
        overlaps(&self.read, chunk)
    }
}

/// Returns how the series of a block use each of the replica labels.
pub(super) fn usages(planned: &PlannedBlock, files: &BlockFiles, labels: &[ReplicaLabel]) -> Vec<Usage> {
    replica_labels::usages(labels, &planned.replica, files.index.series().flatten().map(|(_, series)| series.labels))
}

/// Decides which replica labels the series of the blocks of a slice lose.
pub(super) fn assign_roles(blocks: &mut [OpenBlock<'_>], labels: &[ReplicaLabel]) {
    let usages = Vec::from_iter(blocks.iter().map(|block| usages(block.planned, &block.files, labels)));
    for (block, roles) in blocks.iter_mut().zip(replica_labels::roles(labels, &usages)) {
        block.naming.roles = roles;
    }
}

impl<'a> BlockReader<'a> {
    pub(super) fn new(block: &'a OpenBlock<'a>) -> Result<Self, BlockError> {
        Ok(Self { block, index: block.files.index.series(), segments: block.planned.block.segments()? })
    }

    pub(super) fn series(&mut self, series: SeriesRef) -> Result<Series, BlockError> {
        self.index.get(series)
    }

    /// Returns the timestamps of those chunks of a raw series that overlap a span.
    pub(super) fn timestamps(&mut self, series: SeriesRef, span: BlockSpan) -> Result<Vec<TimestampMs>, BlockError> {
        let chunks = self.series(series)?.chunks;
        let mut times = Vec::new();
        for meta in chunks.iter().filter(|meta| span.overlaps(TimeRange::new(meta.min_ts, meta.max_ts))) {
            // Damaged chunks are reported when their content is read.
            let Ok(raw) = self.segments.read(meta) else { continue };
            let _ = chunk::decode(raw.encoding, raw.data, |sample| times.push(sample.ts));
        }
        Ok(times)
    }

    /// Reads the samples of a series. A damaged chunk is a flaw only if its time is wanted.
    pub(super) fn content(&mut self, at: SeriesRef, chunks: &[ChunkMeta], labels: &LabelSet) -> Result<Content, Flaw> {
        let block = self.block;
        let deleted = block.files.tombstones.of(at);
        let resolution_ms = block.planned.resolution_ms();
        let mut content = Content::default();
        let mut types = SeriesWindows::new(resolution_ms, block.planned.span(), deleted);
        for meta in chunks.iter().filter(|chunk| block.reads(chunk)) {
            let added = self.segments.read(meta).map_err(|error| with_causes(&error)).and_then(|chunk| {
                if resolution_ms == 0 {
                    return content.add_samples(chunk);
                }
                types.add(chunk).and_then(|()| content.add_windows(chunk)).map_err(|error| error.to_string())
            });
            if let Err(reason) = added
                && overlaps(&block.wanted, meta)
            {
                let times = Spans::from(BlockSpan { start_ms: meta.min_ts, end_ms: meta.max_ts.saturating_add(1) });
                return Err(Flaw::Damaged(format!("{reason}, in its chunk {times}")));
            }
        }

        content.is_taken_for_counter = resolution_ms > 0 && types.is_counter(labels);
        content.add_histograms(&types, block);
        content.finish(&block.read, deleted, resolution_ms);
        Ok(content)
    }
}

impl Content {
    fn add_samples(&mut self, chunk: RawChunk<'_>) -> Result<(), String> {
        let mut invalid = None;
        let take = |ChunkSample { ts, value, .. }: ChunkSample| {
            let value = match value {
                Value::Float(value) => value,
                Value::Histogram(histogram) => {
                    if let Err(error) = histogram.validate() {
                        invalid = Some(error.to_string());
                    }
                    let is_marker = is_stale(histogram.sum);
                    self.has_native_counter |= !is_marker && histogram.counter_reset_hint != CounterResetHint::Gauge;
                    if is_marker { histogram.sum } else { histogram.count }
                }
            };
            if is_stale(value) { self.track.markers.push(ts) } else { self.track.samples.push(Sample { ts, value }) }
        };
        chunk::decode(chunk.encoding, chunk.data, take).map_err(|error| error.to_string())?;
        invalid.map_or(Ok(()), Err)
    }

    /// Adds each window as the millisecond of its timestamp. A window may be divided between two chunks.
    fn add_windows(&mut self, chunk: RawChunk<'_>) -> Result<(), chunk::ChunkError> {
        let Some(chunk) = AggregateChunk::decode(chunk)? else { return Ok(()) };
        self.valueless_windows += chunk.valueless_windows;
        for (at, window) in chunk.windows.iter().enumerate() {
            let last = match chunk.windows.get(at + 1) {
                // After a reset within the window, its maximum is not its last value.
                Some(next) if window.min <= next.min => window.max.min(next.min),
                Some(_) => window.max,
                None => chunk.last_value.unwrap_or(window.max),
            };
            let span = BlockSpan { start_ms: window.ts, end_ms: window.ts.saturating_add(1) };
            self.track.windows.push(Window { span, count: window.count, min: window.min, max: window.max, last });
        }
        Ok(())
    }

    /// Adds the windows of native histograms that the cluster will store, and notes why it will not store the others.
    fn add_histograms(&mut self, windows: &SeriesWindows<'_>, block: &OpenBlock<'_>) {
        let unknown = windows.unknown_windows().iter().filter(|ts| block.wanted.contains(**ts));
        let unknown: Spans = unknown.map(|ts| BlockSpan::aligned(*ts, block.planned.resolution_ms())).collect();
        if unknown.is_empty() && !windows.histogram_windows().any(|window| block.wanted.contains(window.ts)) {
            return;
        }

        self.omission = if windows.has_floats() {
            Some(Flaw::HistogramsBesideFloats)
        } else {
            self.has_native_counter = self.is_taken_for_counter;
            self.has_histogram_windows = true;
            self.track.windows.extend(windows.histogram_windows().map(|window| {
                let span = BlockSpan { start_ms: window.ts, end_ms: window.ts.saturating_add(1) };
                Window { span, count: window.count, min: window.min, max: window.max, last: window.max }
            }));
            (!unknown.is_empty()).then_some(Flaw::HistogramsAfterReset(unknown))
        };
    }

    /// Leaves what the cluster would store of the `read` times.
    fn finish(&mut self, read: &Spans, deleted: &[TimeRange], resolution_ms: i64) {
        let track = &mut self.track;
        track.sort();

        let span = |range: &TimeRange| {
            let end_ms = range.end_ms.saturating_add(1);
            match resolution_ms {
                0 => BlockSpan { start_ms: range.start_ms, end_ms },
                _ => BlockSpan {
                    start_ms: range.start_ms,
                    end_ms: BlockSpan::aligned(range.end_ms, resolution_ms).end_ms,
                },
            }
        };
        let times = read.without(&deleted.iter().map(span).collect());
        if track.life().is_some_and(|life| !Spans::from(life).without(&times).is_empty()) {
            track.samples.retain(|sample| times.contains(sample.ts));
            track.windows.retain(|window| times.contains(window.span.start_ms));
        }
        track.markers.retain(|ts| times.contains(*ts));
        track.windows = summarize(track.windows.iter().copied(), resolution_ms);
    }
}

fn overlaps(times: &Spans, chunk: &ChunkMeta) -> bool {
    times.iter().any(|span| span.overlaps(TimeRange::new(chunk.min_ts, chunk.max_ts)))
}

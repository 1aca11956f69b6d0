//! Native histograms in a head. They are stored outside the series table because few series have any.
//!
//! Invariant: a series has at most one open chunk, either of floats or of histograms, so its chunks are ordered in
//! time. While the open chunk holds histograms, it has the newest sample of the series.

use pharos_model::TimestampMs;
use pharos_model::histogram::packed::PackedHistogram;

use super::Head;
use crate::chunk::chunk_file::{ChunkHeader, ChunkKind};
use crate::chunk::files::ChunkFiles;
use crate::chunk::histogram::OpenHistogramChunk;
use crate::index::Slot;

/// Number of buffered out-of-order histograms of a series at which they are cut into a chunk.
pub(super) const OUT_OF_ORDER_HISTOGRAMS_MAX: usize = 16;

/// Buffered histograms, in ascending time order with unique timestamps.
pub(super) type OutOfOrderHistograms = Vec<(TimestampMs, PackedHistogram)>;

impl Head {
    /// Appends a histogram that is newer than every sample of the series.
    pub(super) fn append_histogram(
        &mut self,
        slot: Slot,
        ts: TimestampMs,
        histogram: &PackedHistogram,
        files: &mut ChunkFiles,
    ) {
        let at = slot.0 as usize;
        if self.series[at].chunk.count() > 0 {
            self.cut(slot, files);
        }
        if !self.histograms.get_mut(&slot).is_some_and(|open| open.try_append(ts, histogram)) {
            self.cut_histograms(slot, files);
            self.histograms.insert(slot, Box::new(OpenHistogramChunk::new(ts, histogram)));
            self.open_chunks += 1;
        }
        self.series[at].chunk.record_newest_histogram(ts);
    }

    /// Moves the open histogram chunk of a series to the chunk files, if it has one.
    pub(super) fn cut_histograms(&mut self, slot: Slot, files: &mut ChunkFiles) {
        if let Some(chunk) = self.histograms.remove(&slot) {
            let start_timestamps = self.start_timestamps.cut(slot, chunk.count());
            self.write_histograms(slot, &chunk, false, &start_timestamps, files);
            self.open_chunks -= 1;
        }
    }

    /// Inserts an out-of-order histogram at a timestamp that the series does not have yet.
    pub(super) fn insert_out_of_order_histogram(
        &mut self,
        slot: Slot,
        ts: TimestampMs,
        histogram: &PackedHistogram,
        files: &mut ChunkFiles,
    ) {
        let buffer = self.out_of_order_histograms.entry(slot).or_default();
        let at = buffer.partition_point(|(other, _)| *other < ts);
        buffer.insert(at, (ts, histogram.clone()));
        if buffer.len() >= OUT_OF_ORDER_HISTOGRAMS_MAX {
            self.cut_out_of_order_histograms(slot, files);
        }
    }

    fn cut_out_of_order_histograms(&mut self, slot: Slot, files: &mut ChunkFiles) {
        let mut open: Option<OpenHistogramChunk> = None;
        let mut times = Vec::new();
        for (ts, histogram) in self.out_of_order_histograms.remove(&slot).unwrap_or_default() {
            if !open.as_mut().is_some_and(|chunk| chunk.try_append(ts, &histogram))
                && let Some(full) = open.replace(OpenHistogramChunk::new(ts, &histogram))
            {
                self.write_out_of_order_histograms(slot, &full, &mut times, files);
            }
            times.push(ts);
        }
        if let Some(last) = open {
            self.write_out_of_order_histograms(slot, &last, &mut times, files);
        }
    }

    /// Writes an out-of-order chunk whose samples are at `times`, and clears `times`.
    fn write_out_of_order_histograms(
        &mut self,
        slot: Slot,
        chunk: &OpenHistogramChunk,
        times: &mut Vec<TimestampMs>,
        files: &mut ChunkFiles,
    ) {
        let start_timestamps = self.start_timestamps.cut_out_of_order(slot, times);
        times.clear();
        self.write_histograms(slot, chunk, true, &start_timestamps, files);
    }

    /// Appends a histogram chunk to the chunk files, with its out-of-order flag and its start timestamps.
    fn write_histograms(
        &mut self,
        slot: Slot,
        chunk: &OpenHistogramChunk,
        out_of_order: bool,
        start_timestamps: &[u8],
        files: &mut ChunkFiles,
    ) {
        let series = &mut self.series[slot.0 as usize];
        let header = ChunkHeader {
            series: series.series,
            prev: series.last_chunk,
            max_ts: chunk.newest_ts(),
            count: chunk.count(),
            out_of_order,
            kind: ChunkKind::Histogram,
        };
        series.last_chunk = files.append(self.head_number, &header, chunk.stream(), start_timestamps);
    }
}

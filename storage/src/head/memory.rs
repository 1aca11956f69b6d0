//! The memory of a head, counted in two ways.
//!
//! The *charge* is a formula over the live series and their labels. It is the same on all replicas, so applying a
//! record may depend on it. The *allocation* is what this replica holds, and is used only for local measurements.

use super::{Head, Series};
use crate::chunk::histogram::OpenHistogramChunk;

// The charges are part of the format of append records with a ceiling: see `docs/format/append-record.md`. Changing
// one needs a new kind of record, because replicas of two releases would create different series.
/// The charge for each series: its entries in the tables, and an open chunk of typical size.
const SERIES_BYTES: usize = 192;
/// The additional charge for a series whose newest sample is a histogram.
const HISTOGRAM_BYTES: usize = 1 << 10;
/// The charge for a head that has any series, whose first series allocates a page of the chunk arena.
const HEAD_BYTES: usize = 8 << 10;

/// The typical allocation for a buffer of out-of-order floats.
const FLOAT_BUFFER_BYTES: usize = 256;
/// The typical allocation for an exemplar, or for the tombstones or start timestamps of one series.
const SMALL_ENTRY_BYTES: usize = 128;
/// Number of histogram series from which the allocation of all of them is estimated.
const SAMPLED_HISTOGRAMS_MAX: usize = 64;

impl Head {
    pub(crate) fn charged_bytes(&self) -> u64 {
        self.series_charged_bytes() + if self.index.len() == 0 { 0 } else { HEAD_BYTES as u64 }
    }

    /// Returns the part of the charge that individual series account for.
    pub(crate) fn series_charged_bytes(&self) -> u64 {
        (self.index.len() * SERIES_BYTES + self.histograms.len() * HISTOGRAM_BYTES + self.index.charged_bytes()) as u64
    }

    /// Estimates the allocated memory in constant time.
    pub(crate) fn allocated_bytes(&self) -> u64 {
        let (chunks, spare) = self.pool.bytes();
        let tables = size_of::<Self>() + self.index.allocated_bytes() + self.series.capacity() * size_of::<Series>();
        let small_entries = self.exemplars.len() + self.tombstones.len() + self.start_timestamps.open.len();
        let histograms = (self.histograms.len() + self.out_of_order_histograms.len()) * self.typical_histogram_bytes();
        let buffers = self.out_of_order.len() * FLOAT_BUFFER_BYTES + small_entries * SMALL_ENTRY_BYTES;
        let traces = size_of_val(self.releases.traces.as_slice());
        (tables + chunks + spare + histograms + buffers + traces + self.delta_ids.allocated_bytes()) as u64
    }

    fn typical_histogram_bytes(&self) -> usize {
        let sampled = self.histograms.values().take(SAMPLED_HISTOGRAMS_MAX);
        let count = sampled.len().max(1);
        let bytes = sampled.map(|open| open.stream().len() + size_of_val(open.newest().numbers.as_slice()));
        size_of::<OpenHistogramChunk>() + bytes.sum::<usize>() / count
    }
}

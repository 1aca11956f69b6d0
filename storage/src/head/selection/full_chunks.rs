//! Reads the full chunks of a selected series from the chunk files.

use std::cell::RefCell;

use pharos_model::{TimeRange, TimestampMs};

use super::super::lookup::{ChunkWalk, first_ts};
use super::decoding::StoredChunk;
use super::{HeadSelection, NeedsSort, SelectedSeries};
use crate::chunk::chunk_file::{ChunkBytes, ChunkDamage, ChunkHeader, ChunkKind, ChunkPtr};
use crate::chunk::codec::{CHUNK_SAMPLES_MAX, PRELOADED_SERIES};
use crate::chunk::files::RecoveredChunks;
use crate::read::SampleColumns;
use crate::read::histograms::HistogramRequest;

/// The number of buffers that a thread keeps between series.
const KEPT_BUFFERS_MAX: usize = 32;

thread_local! {
    /// Allocating these for each series would cost more than decoding a short one.
    static BUFFERS: RefCell<Buffers> = RefCell::default();
}

/// The chunks of one series, newest first.
#[derive(Default)]
struct Buffers {
    /// The header of each chunk, and the range of its samples that is wanted.
    wanted: Vec<(ChunkHeader, TimeRange)>,
    /// The bytes of each chunk, followed by unused buffers.
    bytes: Vec<ChunkBytes>,
}

impl Buffers {
    fn next_unused(&mut self) -> &mut ChunkBytes {
        if self.bytes.len() == self.wanted.len() {
            self.bytes.push(ChunkBytes::default());
        }
        &mut self.bytes[self.wanted.len()]
    }

    /// Returns whether a chunk is left over from before its series was relocated. A scan reaches such chunks if the
    /// first copy is corrupt, and they would repeat or reorder samples.
    fn supersedes(&self, chunk: &ChunkHeader) -> bool {
        self.wanted.iter().any(|(later, _)| match (later.out_of_order, chunk.out_of_order) {
            (false, false) => later.max_ts <= chunk.max_ts,
            (true, true) => later.max_ts == chunk.max_ts,
            _ => false,
        })
    }

    fn clear(&mut self) {
        self.wanted.clear();
        if self.bytes.len() > KEPT_BUFFERS_MAX {
            *self = Self::default();
        }
    }
}

impl HeadSelection {
    /// Returns whether series `i` has only floats, and at most `samples_max` of them in the chunks that a read visits.
    pub fn is_short(&self, i: usize, samples_max: usize) -> bool {
        if !self.copied.is_empty() {
            return false;
        }

        let series = &self.series[i];
        let mut samples = usize::from(series.open_count) + usize::from(series.out_of_order_len);
        let header_at = |at: ChunkPtr| {
            let segment = self.segments.get(at.segment())?;
            BUFFERS.with_borrow_mut(|buffers| segment.unverified_header(at.offset(), buffers.next_unused()))
        };

        let mut at = series.last_chunk;
        // A header that is corrupt gives a wrong result here, but the read then stops at that chunk.
        while samples <= samples_max
            && let Some(header) = header_at(at)
            && (header.out_of_order || header.max_ts >= self.range.start_ms)
        {
            if header.kind != ChunkKind::Float {
                return false;
            }
            // Visiting a chunk has a cost even if it has few samples.
            samples += usize::from(header.count.max(CHUNK_SAMPLES_MAX / 8));
            at = header.prev;
        }

        let has_histograms = series.open_kind != ChunkKind::Float || !self.out_of_order_histograms.is_empty();
        samples <= samples_max && !has_histograms && self.late.heads.is_empty()
    }

    /// Loads the newest full chunks of the series after `i` into the CPU cache, a few at a time.
    pub(super) fn preload_after(&self, i: usize) {
        if !i.is_multiple_of(PRELOADED_SERIES) {
            return;
        }
        BUFFERS.with_borrow_mut(|buffers| {
            let scratch = buffers.next_unused();
            for SelectedSeries { last_chunk, .. } in self.series[i + 1..].iter().take(PRELOADED_SERIES) {
                if let Some(segment) = self.segments.get(last_chunk.segment()) {
                    segment.preload(last_chunk.offset(), scratch);
                }
            }
        });
    }

    /// Decodes the full chunks of a series, oldest first: those in `found` if given, and otherwise the linked list.
    /// Returns which sample types had out-of-order chunks.
    pub(super) fn read_full_chunks(
        &self,
        series: &SelectedSeries,
        range: TimeRange,
        found: Option<&RecoveredChunks>,
        out: &mut SampleColumns,
    ) -> Result<NeedsSort, ChunkDamage> {
        BUFFERS.with_borrow_mut(|buffers| {
            buffers.clear();
            self.load(series, range, found, buffers)?;

            let is_unsorted =
                |kind| buffers.wanted.iter().any(|(header, _)| header.out_of_order && header.kind == kind);
            let unsorted =
                NeedsSort { floats: is_unsorted(ChunkKind::Float), histograms: is_unsorted(ChunkKind::Histogram) };

            let form = self.form(series, unsorted);
            for (&(ChunkHeader { count, kind, .. }, range), bytes) in buffers.wanted.iter().zip(&buffers.bytes).rev() {
                let start_timestamps = if self.has_start_timestamps { bytes.start_timestamps() } else { &[] };
                StoredChunk { stream: bytes.stream(), start_timestamps, count, kind }
                    .decode(HistogramRequest { range, form }, out)
                    .map_err(|reason| ChunkDamage { at: series.last_chunk, reason })?;
            }

            buffers.clear();
            Ok(unsorted)
        })
    }

    /// Copies the chunks that overlap `range` into `buffers`.
    fn load(
        &self,
        series: &SelectedSeries,
        range: TimeRange,
        found: Option<&RecoveredChunks>,
        buffers: &mut Buffers,
    ) -> Result<(), ChunkDamage> {
        let mut walk = ChunkWalk::new(&self.segments, series.series, series.last_chunk, range.start_ms);
        let mut positions = found.map(|found| found.of(series.series, series.last_chunk));

        loop {
            let bytes = buffers.next_unused();
            let read = match &mut positions {
                Some(positions) => positions.next().and_then(|at| self.segments.read(at, bytes)),
                None => walk.next(bytes),
            };
            let Some(header) = read.transpose()? else { return Ok(()) };

            let overlaps = |first: &TimestampMs| *first <= range.end_ms && header.max_ts >= range.start_ms;
            if let Some(first) = first_ts(bytes.stream()).filter(overlaps)
                && !(found.is_some() && buffers.supersedes(&header))
            {
                let inside = range.start_ms <= first && header.max_ts <= range.end_ms;
                buffers.wanted.push((header, if inside { TimeRange::ALL } else { range }));
            }

            if header.prev == ChunkPtr::NONE {
                // Any earlier chunks are from before the series was rewritten without its deleted samples.
                return Ok(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_node::{TestNode, labels, request};

    #[test]
    fn a_series_is_short_if_the_chunks_in_the_range_have_few_samples() {
        let node = TestNode::new();
        (0..1_000).for_each(|ts| node.append(&labels(&[("__name__", "a")]), ts, 1.0));
        let is_short = |start_ms, samples_max| {
            let request = request(Vec::new(), TimeRange::new(start_ms, 1_000));
            node.partition.select(&request).is_short(0, samples_max)
        };
        // The chunks are first in memory, and then in their file.
        for _ in 0..2 {
            assert_eq!([is_short(0, 999), is_short(0, 1_000)], [false, true]);
            assert_eq!([is_short(900, 159), is_short(900, 160)], [false, true]);
            node.partition.flush().unwrap();
        }
    }
}

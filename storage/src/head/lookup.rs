//! Iterates over the full chunks of a series, newest first, and looks up a sample by timestamp.

use pharos_model::TimestampMs;
use pharos_model::histogram::packed::PackedHistogram;

use super::Head;
use crate::chunk::chunk_file::{ChunkBytes, ChunkDamage, ChunkHeader, ChunkKind, ChunkPtr};
use crate::chunk::codec::decode;
use crate::chunk::files::ChunkFileList;
use crate::chunk::histogram;
use crate::index::Slot;
use crate::record::SeriesRef;

/// An iterator over the full chunks of one series that may have samples at or after `from`, most recently cut first.
///
/// An out-of-order chunk only overlaps chunks that were cut before it. Once an in-order chunk ends before `from`, all
/// earlier chunks do too, so the iteration stops.
#[derive(Debug)]
pub(super) struct ChunkWalk<'a> {
    segments: &'a ChunkFileList,
    series: SeriesRef,
    next: ChunkPtr,
    from: TimestampMs,
}

impl<'a> ChunkWalk<'a> {
    pub(super) fn new(segments: &'a ChunkFileList, series: SeriesRef, last_chunk: ChunkPtr, from: TimestampMs) -> Self {
        Self { segments, series, next: last_chunk, from }
    }

    /// Reads the next chunk into `chunk`. Returns `None` at the end.
    pub(super) fn next(&mut self, chunk: &mut ChunkBytes) -> Option<Result<ChunkHeader, ChunkDamage>> {
        loop {
            let at = self.next;
            let header = match self.segments.read(at, chunk)? {
                Ok(header) if header.series != self.series => {
                    Err(ChunkDamage { at, reason: "chunk of another series" })
                }
                Ok(header) if header.prev >= at => Err(ChunkDamage { at, reason: "chunk pointers form a cycle" }),
                other => other,
            };
            let header = match header {
                Ok(header) => header,
                Err(damage) => {
                    self.next = ChunkPtr::NONE;
                    return Some(Err(damage));
                }
            };

            self.next = header.prev;
            if header.max_ts >= self.from {
                return Some(Ok(header));
            }
            if !header.out_of_order {
                self.next = ChunkPtr::NONE;
                return None;
            }
        }
    }
}

/// Returns the timestamp of the first sample in a chunk's stream.
pub(super) fn first_ts(stream: &[u8]) -> Option<TimestampMs> {
    stream.first_chunk::<8>().map(|bytes| i64::from_be_bytes(*bytes))
}

impl Head {
    /// Returns whether the newest sample of a series equals `value`.
    pub(super) fn newest_equals(&self, slot: Slot, value: SampleValue<'_>) -> bool {
        match self.histograms.get(&slot) {
            Some(open) => value.is_histogram(open.newest()),
            None => value.is_float(self.series[slot.0 as usize].chunk.newest_bits()),
        }
    }

    /// Returns the [bits](SampleValue::bits) of the newest sample of a series.
    pub(super) fn newest_bits(&self, slot: Slot) -> u64 {
        let float = self.series[slot.0 as usize].chunk.newest_bits();
        self.histograms.get(&slot).map_or(float, |open| open.newest().sum_bits)
    }

    /// Looks up a sample that is older than the newest sample of its series. Returns whether the stored value equals
    /// the sought one, or `None` if there is no sample at that time. An unreadable chunk is counted in `damaged` and
    /// treated as not containing the sample, because a committed record must be applied. Readers get the error instead.
    pub(super) fn find_sample(
        &self,
        slot: Slot,
        sought: SampleLookup<'_>,
        segments: &ChunkFileList,
        damaged: &mut u64,
    ) -> Option<bool> {
        if let Some(found) = self.find_out_of_order(slot, sought) {
            return Some(found);
        }

        let series = &self.series[slot.0 as usize];
        let mut stream = Vec::new();
        series.chunk.copy_to(&self.pool, &mut stream);
        let in_open = match self.histograms.get(&slot) {
            Some(open) => sought.find_in(open.stream(), open.count(), ChunkKind::Histogram, damaged),
            None => sought.find_in(&stream, series.chunk.count(), ChunkKind::Float, damaged),
        };
        if in_open.is_some() {
            return in_open;
        }

        let mut walk = ChunkWalk::new(segments, series.series, series.last_chunk, sought.ts);
        let mut chunk = ChunkBytes::default();
        while let Some(read) = walk.next(&mut chunk) {
            match read {
                Ok(header) => {
                    if let Some(found) = sought.find_in(chunk.stream(), header.count, header.kind, damaged) {
                        return Some(found);
                    }
                }
                Err(_) => *damaged += 1,
            }
        }

        None
    }

    /// Looks up a sample among the buffered out-of-order samples.
    fn find_out_of_order(&self, slot: Slot, SampleLookup { ts, value }: SampleLookup<'_>) -> Option<bool> {
        if let Some(buffer) = self.out_of_order.get(&slot)
            && let Ok(at) = buffer.binary_search_by_key(&ts, |&(other, _)| other)
        {
            return Some(value.is_float(buffer[at].1));
        }
        let buffer = self.out_of_order_histograms.get(&slot)?;
        let at = buffer.binary_search_by_key(&ts, |(other, _)| *other).ok()?;
        Some(value.is_histogram(&buffer[at].1))
    }
}

/// The value of a sample: the bits of a float, or a histogram.
#[derive(Clone, Copy, Debug)]
pub(super) enum SampleValue<'a> {
    Float(u64),
    Histogram(&'a PackedHistogram),
}

impl SampleValue<'_> {
    /// Returns the bits of a float, or of the sum of a histogram. Either can be a staleness marker.
    #[inline]
    pub(super) fn bits(self) -> u64 {
        match self {
            Self::Float(bits) => bits,
            Self::Histogram(histogram) => histogram.sum_bits,
        }
    }

    pub(super) fn is_float(self, bits: u64) -> bool {
        matches!(self, Self::Float(own) if own == bits)
    }

    pub(super) fn is_histogram(self, other: &PackedHistogram) -> bool {
        matches!(self, Self::Histogram(own) if own.has_data_of(other))
    }
}

/// A sample that may already be stored.
#[derive(Clone, Copy)]
pub(super) struct SampleLookup<'a> {
    pub(super) ts: TimestampMs,
    pub(super) value: SampleValue<'a>,
}

impl SampleLookup<'_> {
    /// Returns whether the stream has this value at this timestamp, or `None` if it has no sample there.
    fn find_in(self, stream: &[u8], count: u8, kind: ChunkKind, damaged: &mut u64) -> Option<bool> {
        if first_ts(stream).is_none_or(|first| first > self.ts) {
            return None;
        }

        let mut found = None;
        let result = match kind {
            ChunkKind::Float => decode(stream, count, |ts, value_bits| {
                if ts == self.ts {
                    found = Some(self.value.is_float(value_bits));
                }
            }),
            ChunkKind::Histogram => histogram::decode(stream, count, |ts, histogram, _| {
                if ts == self.ts {
                    found = Some(self.value.is_histogram(histogram));
                }
            }),
        };

        *damaged += u64::from(result.is_err());
        found
    }
}

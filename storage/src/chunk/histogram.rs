//! Chunks of native histograms: up to 120 samples of one series in one byte stream.
//!
//! The first sample is stored as its timestamp, as in float chunks, followed by the full histogram. Each later sample
//! stores the delta-of-delta of its timestamp and the difference from the previous histogram, or the full histogram if
//! the layout changed. A new bucket, a counter reset or a schema change therefore needs no new chunk. Layout:
//! `docs/format/chunk.md`.
//!
//! Invariant: decoding returns exactly the appended bits, except for the counter reset hint: see
//! [`PackedHistogram::hint_after`].

use pharos_model::TimestampMs;
use pharos_model::binary::{Malformed, Reader, put_signed};
use pharos_model::histogram::packed::{HISTOGRAM_BYTES_MAX, PackedHistogram};
use pharos_model::histogram::wire;

use super::codec::CHUNK_SAMPLES_MAX;

/// Stream size in bytes at which a chunk is cut, provided that it has [`SAMPLES_MIN`] samples.
const CHUNK_BYTES_FULL: usize = 1024;
/// Minimum number of samples before a chunk is cut for its size, so that most large histograms are stored as deltas.
const SAMPLES_MIN: u8 = 10;
/// Hard limit on the size of a stream, in bytes.
pub const HISTOGRAM_CHUNK_BYTES_MAX: usize = (1 << 16) - 1;
const FIRST_TS_BYTES: usize = 8;
// The first sample always fits.
const _: () = assert!(FIRST_TS_BYTES + HISTOGRAM_BYTES_MAX <= HISTOGRAM_CHUNK_BYTES_MAX);

/// The histogram chunk of a series that still accepts samples. It is never empty.
#[derive(Clone, Debug, PartialEq)]
pub struct OpenHistogramChunk {
    stream: Vec<u8>,
    count: u8,
    newest_ts: TimestampMs,
    step: i64,
    newest: PackedHistogram,
}

impl OpenHistogramChunk {
    /// Creates a chunk with one sample.
    pub fn new(ts: TimestampMs, histogram: &PackedHistogram) -> Self {
        let newest = PackedHistogram { hint: histogram.hint_alone(), ..histogram.clone() };
        let mut stream = ts.to_be_bytes().to_vec();
        wire::put(&mut stream, &newest);
        Self { stream, count: 1, newest_ts: ts, step: 0, newest }
    }

    /// Appends a sample that is newer than all previous samples. Returns `false` if it does not fit and needs a new
    /// chunk.
    pub fn try_append(&mut self, ts: TimestampMs, histogram: &PackedHistogram) -> bool {
        debug_assert!(ts > self.newest_ts, "samples of an open chunk are in order");
        let is_full = self.count >= SAMPLES_MIN && self.stream.len() >= CHUNK_BYTES_FULL;
        if is_full || self.count >= CHUNK_SAMPLES_MAX {
            return false;
        }
        let newest = PackedHistogram { hint: histogram.hint_after(&self.newest), ..histogram.clone() };
        let len = self.stream.len();
        let step = ts.wrapping_sub(self.newest_ts);
        put_signed(&mut self.stream, step.wrapping_sub(self.step));
        wire::put_after(&mut self.stream, &newest, &self.newest);
        if self.stream.len() > HISTOGRAM_CHUNK_BYTES_MAX {
            self.stream.truncate(len);
            return false;
        }
        *self = Self { stream: std::mem::take(&mut self.stream), count: self.count + 1, newest_ts: ts, step, newest };
        true
    }

    /// Returns the number of samples in the chunk.
    pub fn count(&self) -> u8 {
        self.count
    }

    /// Returns the newest sample, with the counter reset hint that readers see.
    pub fn newest(&self) -> &PackedHistogram {
        &self.newest
    }

    pub fn newest_ts(&self) -> TimestampMs {
        self.newest_ts
    }

    pub fn stream(&self) -> &[u8] {
        &self.stream
    }

    /// Rebuilds a chunk from its saved `stream`.
    pub fn restore(stream: &[u8], count: u8) -> Result<Self, Malformed> {
        let mut walk = HistogramDecoder::new(stream)?;
        if stream.len() > HISTOGRAM_CHUNK_BYTES_MAX || count > CHUNK_SAMPLES_MAX {
            return Err(MALFORMED);
        }
        (1..count).try_for_each(|_| walk.next_histogram().map(drop))?;
        let HistogramDecoder { reader, ts, step, histogram } = walk;
        if count == 0 || !reader.is_empty() {
            return Err(MALFORMED);
        }
        Ok(Self { stream: stream.to_vec(), count, newest_ts: ts, step, newest: histogram })
    }
}

const MALFORMED: Malformed = Malformed("chunk of histograms");

/// Calls `sample` with every sample of a stream and its predecessor, oldest first. Returns an error if the stream is
/// truncated or corrupt. The caller must then discard the samples that it has already received.
pub fn decode(
    stream: &[u8],
    count: u8,
    mut sample: impl FnMut(TimestampMs, &PackedHistogram, Option<&PackedHistogram>),
) -> Result<(), Malformed> {
    if count == 0 {
        return Ok(());
    }
    let mut walk = HistogramDecoder::new(stream)?;
    sample(walk.ts, &walk.histogram, None);
    for _ in 1..count {
        let before = walk.next_histogram()?;
        sample(walk.ts, &walk.histogram, Some(&before));
    }
    Ok(())
}

/// A cursor in a stream: the current sample and the remaining bytes.
struct HistogramDecoder<'a> {
    reader: Reader<'a>,
    ts: TimestampMs,
    step: i64,
    histogram: PackedHistogram,
}

impl<'a> HistogramDecoder<'a> {
    fn new(stream: &'a [u8]) -> Result<Self, Malformed> {
        let (ts, rest) = stream.split_first_chunk::<FIRST_TS_BYTES>().ok_or(MALFORMED)?;
        let (histogram, rest) = wire::take(rest, None).map_err(|_| MALFORMED)?;
        Ok(Self { reader: Reader::new(rest), ts: i64::from_be_bytes(*ts), step: 0, histogram })
    }

    /// Advances to the next sample and returns the previous histogram.
    fn next_histogram(&mut self) -> Result<PackedHistogram, Malformed> {
        self.step = self.step.wrapping_add(self.reader.signed("step of a chunk of histograms")?);
        self.ts = self.ts.wrapping_add(self.step);
        let (histogram, rest) = wire::take(self.reader.rest(), Some(&self.histogram)).map_err(|_| MALFORMED)?;
        self.reader = Reader::new(rest);
        Ok(std::mem::replace(&mut self.histogram, histogram))
    }
}

#[cfg(test)]
mod tests;

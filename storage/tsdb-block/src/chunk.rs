//! Decodes and encodes chunks. Every encoding of Prometheus 3.17 can be decoded.

mod encode;
pub use encode::{EncodedChunk, Encoding, SeriesSamples, encode};

pub mod aggregate;

mod bits;
mod floats;
mod histograms;
mod start_timestamps;
mod xor2;

use pharos_model::{FloatHistogram, TimestampMs};

use bits::{BitReader, Damaged};

/// One sample.
#[derive(Clone, Debug, PartialEq)]
pub struct ChunkSample {
    pub ts: TimestampMs,
    pub value: Value,
    /// The start timestamp of the counter, or 0 if it is unknown.
    pub start_ms: TimestampMs,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Float(f64),
    /// A histogram, which has not been validated. Only samples after the first in a chunk can have the hint
    /// `NotCounterReset`.
    Histogram(FloatHistogram),
}

/// The reason why a chunk cannot be decoded, or not completely.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChunkError {
    #[error("unknown encoding {0}")]
    Encoding(u8),
    #[error("the chunk is truncated or corrupt")]
    Damaged,
}

impl From<Damaged> for ChunkError {
    fn from(_: Damaged) -> Self {
        Self::Damaged
    }
}

/// Decodes a chunk and passes each sample to `take`, in time order.
pub fn decode(encoding: u8, data: &[u8], mut take: impl FnMut(ChunkSample)) -> Result<(), ChunkError> {
    let whole_counts = matches!(encoding, 2 | 5);
    match encoding {
        1 => floats::decode(BitReader::new(data), take)?,
        2 | 3 => histograms::decode(BitReader::new(data), false, whole_counts, &mut take)?,
        4 => xor2::decode(BitReader::new(data), take)?,
        5 | 6 => histograms::decode(BitReader::new(data), true, whole_counts, &mut take)?,
        other => return Err(ChunkError::Encoding(other)),
    }
    Ok(())
}

/// Returns whether the samples of a chunk may have start timestamps.
pub fn has_starts(encoding: u8, data: &[u8]) -> bool {
    matches!(encoding, 4..=6) && data.get(2).is_some_and(|header| *header != 0)
}

//! Samples of chunks: read in every encoding that Prometheus 3.16 has, written in those that earlier ones read too.

mod encode;
pub use encode::{EncodedChunk, Encoding, SeriesSamples, encode};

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
    /// When its counter began, 0 where that is not known.
    pub start_ms: TimestampMs,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Float(f64),
    /// Not validated. That there was no reset is said of those behind the first of a chunk only.
    Histogram(FloatHistogram),
}

/// Why there are no samples, or no more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChunkError {
    #[error("encoding {0} is not known")]
    Encoding(u8),
    #[error("it ends too early, or has numbers that no writer writes")]
    Damaged,
}

impl From<Damaged> for ChunkError {
    fn from(_: Damaged) -> Self {
        Self::Damaged
    }
}

/// Hands over all samples in the order of time.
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

/// Whether samples of a chunk may have start timestamps.
pub fn has_starts(encoding: u8, data: &[u8]) -> bool {
    matches!(encoding, 4..=6) && data.get(2).is_some_and(|header| *header != 0)
}

//! The downsampled chunks of native histograms. They have a count, a sum and a counter, but no extremes, and the counter
//! lacks the first and the last raw value.

use pharos_model::{FloatHistogram, TimestampMs};

use super::{ENCODING, is_count, next_inner};
use crate::RawChunk;
use crate::bytes::Cursor;
use crate::chunk::{ChunkError, ChunkSample, Value, decode};

/// The aggregates of the histograms in one window. Its fields mean what those of a [`Window`](super::Window) do.
#[derive(Clone, Debug, PartialEq)]
pub struct HistogramWindow {
    pub ts: TimestampMs,
    pub count: u32,
    pub sum: FloatHistogram,
    /// It has the hint `Gauge` if the series is one.
    pub counter: FloatHistogram,
}

impl HistogramWindow {
    /// Decodes a chunk for which [`AggregateChunk::decode`](super::AggregateChunk::decode) has returned `None`.
    pub fn decode_all(chunk: RawChunk<'_>) -> Result<Vec<Self>, ChunkError> {
        if chunk.encoding != ENCODING {
            let alone = |sample: ChunkSample| {
                let ts = sample.ts;
                histogram_at(ts, sample).map(|counter| Self { ts, count: 1, sum: counter.clone(), counter })
            };
            let is_live = |sample: &ChunkSample| !matches!(&sample.value, Value::Histogram(it) if it.sum.is_nan());
            return samples(chunk)?.into_iter().filter(is_live).map(alone).collect();
        }

        let mut cursor = Cursor::new(chunk.data, "an aggregate chunk");
        let mut columns: [Vec<ChunkSample>; 5] = Default::default();
        for column in &mut columns {
            if let Some(inner) = next_inner(&mut cursor).map_err(|_| ChunkError::Damaged)? {
                *column = samples(inner)?;
            }
        }

        let [counts, sums, _, _, counters] = columns;
        if sums.len() != counts.len() || counters.len() != counts.len() {
            return Err(ChunkError::Damaged);
        }
        let window = |((count, sum), counter): ((ChunkSample, ChunkSample), ChunkSample)| {
            let ts = count.ts;
            match count.value {
                Value::Float(count) if is_count(count) => {
                    let count = count as u32;
                    Ok(Self { ts, count, sum: histogram_at(ts, sum)?, counter: histogram_at(ts, counter)? })
                }
                _ => Err(ChunkError::Damaged),
            }
        };
        counts.into_iter().zip(sums).zip(counters).map(window).collect()
    }
}

fn samples(chunk: RawChunk<'_>) -> Result<Vec<ChunkSample>, ChunkError> {
    let mut samples = Vec::new();
    decode(chunk.encoding, chunk.data, |sample| samples.push(sample))?;
    Ok(samples)
}

/// Returns the value of a sample that must be a valid histogram with this timestamp.
fn histogram_at(ts: TimestampMs, sample: ChunkSample) -> Result<FloatHistogram, ChunkError> {
    match sample.value {
        Value::Histogram(histogram) if sample.ts == ts && histogram.validate().is_ok() => Ok(histogram),
        _ => Err(ChunkError::Damaged),
    }
}

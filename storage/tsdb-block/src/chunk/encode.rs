//! Encodes samples into chunks: floats, and native histograms with float counts.
//!
//! Only a chunk with start timestamps gets one of the newer encodings, because older readers do not support them.

mod bits;
mod floats;
mod histograms;
mod start_timestamps;
mod xor2;

use std::sync::Arc;

use pharos_model::{FloatHistogram, TimestampMs};

use start_timestamps::StartTimestamps;

/// The maximum number of samples in a chunk. Thanos assumes roughly this many.
const SAMPLES_MAX: usize = 120;

/// The encoding byte that precedes a chunk's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    Xor = 1,
    FloatHistogram = 3,
    Xor2 = 4,
    FloatHistogramWithStarts = 6,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodedChunk {
    /// The timestamps of the first and the last sample.
    pub min_ts: TimestampMs,
    pub max_ts: TimestampMs,
    pub encoding: Encoding,
    pub data: Vec<u8>,
}

/// The float and histogram samples of one series, each in ascending time order.
#[derive(Clone, Copy, Debug, Default)]
pub struct SeriesSamples<'a> {
    pub ts: &'a [TimestampMs],
    pub values: &'a [f64],
    pub histogram_ts: &'a [TimestampMs],
    pub histograms: &'a [Arc<FloatHistogram>],
    /// The timestamp and the start timestamp of each sample that has one, in ascending time order.
    pub start_timestamps: &'a [(TimestampMs, TimestampMs)],
}

/// Encodes a series into chunks, in time order.
pub fn encode(mut rest: SeriesSamples<'_>) -> impl Iterator<Item = EncodedChunk> + '_ {
    std::iter::from_fn(move || {
        let float = rest.ts.first().copied();
        let histogram = rest.histogram_ts.first().copied();
        let is_before = |ts: TimestampMs, other: Option<TimestampMs>| other.is_none_or(|other| ts < other);
        if float.is_some_and(|ts| is_before(ts, histogram)) {
            let run = rest.ts.iter().take(SAMPLES_MAX).take_while(|ts| is_before(**ts, histogram)).count();
            let ts = split_off(&mut rest.ts, run);
            let values = split_off(&mut rest.values, run);
            let starts = starts_of(ts, rest.start_timestamps);
            return Some(match StartTimestamps::new(ts, &starts) {
                Some(starts) => EncodedChunk::new(Encoding::Xor2, ts, xor2::encode(ts, values, &starts)),
                None => EncodedChunk::new(Encoding::Xor, ts, floats::encode(ts, values)),
            });
        }
        histogram?;
        let before = rest.histogram_ts.iter().take(SAMPLES_MAX).take_while(|ts| is_before(**ts, float)).count();
        // Take at least one histogram, because if a float has the same timestamp, neither is before the other.
        let run = histograms::run(&rest.histograms[..before.max(1)]);
        let ts = split_off(&mut rest.histogram_ts, run);
        let histograms = split_off(&mut rest.histograms, run);
        let starts = starts_of(ts, rest.start_timestamps);
        let starts = StartTimestamps::new(ts, &starts);
        let encoding = if starts.is_some() { Encoding::FloatHistogramWithStarts } else { Encoding::FloatHistogram };
        Some(EncodedChunk::new(encoding, ts, histograms::encode(ts, histograms, starts.as_ref())))
    })
}

/// Returns the start timestamp of each sample, or 0 if it has none.
fn starts_of(ts: &[TimestampMs], known: &[(TimestampMs, TimestampMs)]) -> Vec<TimestampMs> {
    ts.iter().map(|ts| known.binary_search_by_key(ts, |known| known.0).map_or(0, |at| known[at].1)).collect()
}

impl EncodedChunk {
    fn new(encoding: Encoding, ts: &[TimestampMs], data: Vec<u8>) -> Self {
        Self { min_ts: ts[0], max_ts: ts[ts.len() - 1], encoding, data }
    }
}

fn split_off<'a, T>(list: &mut &'a [T], count: usize) -> &'a [T] {
    let (first, rest) = list.split_at(count);
    *list = rest;
    first
}

#[cfg(test)]
mod tests;

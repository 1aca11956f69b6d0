//! The chunks of a block that Thanos has downsampled.
//!
//! Such a chunk has five ordinary chunks: the count, sum, minimum, maximum and counter of each window. Each is preceded
//! by its length as a varint and, unless that is 0, by its encoding.

mod histograms;

pub use histograms::HistogramWindow;

use pharos_model::binary::put_varint;
use pharos_model::{Sample, TimestampMs};

use super::{ChunkError, SeriesSamples, Value};
use crate::RawChunk;
use crate::bytes::Cursor;

pub const ENCODING: u8 = 0xff;

/// The aggregates of the samples in `[start, start + resolution)`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Window {
    /// The last millisecond of the window. The last window of a chunk has the time of its last sample instead.
    pub ts: TimestampMs,
    /// At least 1.
    pub count: u32,
    pub sum: f64,
    pub min: f64,
    pub max: f64,
    /// The last value, plus all that resets have taken away since the chunk began. It is NaN if the chunk lacks it.
    pub counter: f64,
}

/// The floats of one chunk.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AggregateChunk {
    /// The first raw sample, which not every writer records.
    pub first: Option<Sample>,
    pub windows: Vec<Window>,
    /// The value of the last raw sample.
    pub last_value: Option<f64>,
    /// The number of windows that are left out because they have only a count. The vertical compaction of Thanos before
    /// 0.36 dropped the other aggregates of the first window of a chunk.
    pub valueless_windows: usize,
}

impl AggregateChunk {
    /// Returns `None` for a chunk of native histograms.
    pub fn decode(chunk: RawChunk<'_>) -> Result<Option<Self>, ChunkError> {
        if chunk.encoding != ENCODING {
            // A bug of Thanos has left ordinary chunks in some downsampled blocks.
            return Ok(floats(chunk)?.map(|samples| Self::from_raw(&samples)));
        }
        let mut cursor = Cursor::new(chunk.data, "an aggregate chunk");
        let mut columns: [Vec<Sample>; 5] = Default::default();
        for column in &mut columns {
            let Some(inner) = next_inner(&mut cursor).map_err(|_| ChunkError::Damaged)? else { continue };
            let Some(samples) = floats(inner)? else { return Ok(None) };
            *column = samples;
        }
        Self::from_columns(columns).map(Some)
    }

    /// Encodes a chunk of at most 118 windows. Only tests write such chunks.
    pub fn encode(&self) -> Vec<u8> {
        let column = |of: fn(&Window) -> f64| Vec::from_iter(self.windows.iter().map(|window| (window.ts, of(window))));
        let mut counters = Vec::from_iter(self.first.map(|first| (first.ts, first.value)));
        counters.extend(column(|it| it.counter));
        counters.extend(self.windows.last().map(|last| last.ts).zip(self.last_value));
        let counts = column(|it| it.count.into());
        let mut out = Vec::new();
        for samples in [counts, column(|it| it.sum), column(|it| it.min), column(|it| it.max), counters] {
            let (ts, values): (Vec<_>, Vec<_>) = samples.into_iter().unzip();
            let chunks =
                Vec::from_iter(super::encode(SeriesSamples { ts: &ts, values: &values, ..Default::default() }));
            assert_eq!(chunks.len(), 1, "an aggregate fills one chunk");
            put_varint(&mut out, chunks[0].data.len() as u64);
            out.push(chunks[0].encoding as u8);
            out.extend(&chunks[0].data);
        }
        out
    }

    fn from_raw(samples: &[Sample]) -> Self {
        let window = |&Sample { ts, value }: &Sample| Window {
            ts,
            count: 1,
            sum: value,
            min: value,
            max: value,
            counter: f64::NAN,
        };
        Self { windows: samples.iter().filter(|it| !it.value.is_nan()).map(window).collect(), ..Self::default() }
    }

    fn from_columns([mut counts, sums, mins, maxs, mut counters]: [Vec<Sample>; 5]) -> Result<Self, ChunkError> {
        let counted_windows = counts.len();
        if sums.len() < counted_windows {
            counts.retain(|count| sums.binary_search_by_key(&count.ts, |sum| sum.ts).is_ok());
        }
        let valueless_windows = counted_windows - counts.len();

        let has_same_times = |column: &Vec<Sample>| column.iter().map(|it| it.ts).eq(counts.iter().map(|it| it.ts));
        if ![&sums, &mins, &maxs].into_iter().all(has_same_times) || !counts.iter().all(|it| is_count(it.value)) {
            return Err(ChunkError::Damaged);
        }

        // The raw values surround those of the windows, and the last one repeats a timestamp.
        let has_last = matches!(counters[..], [.., window, last] if window.ts == last.ts);
        let last_value = counters.pop_if(|_| has_last).map(|last| last.value);
        let first = (counters.len() > counts.len()).then(|| counters.remove(0));
        let has_counters = has_same_times(&counters);

        let window = |at: usize| Window {
            ts: counts[at].ts,
            count: counts[at].value as u32,
            sum: sums[at].value,
            min: mins[at].value,
            max: maxs[at].value,
            counter: if has_counters { counters[at].value } else { f64::NAN },
        };
        Ok(Self { first, windows: (0..counts.len()).map(window).collect(), last_value, valueless_windows })
    }
}

fn is_count(value: f64) -> bool {
    value >= 1.0 && f64::from(value as u32) == value
}

/// Returns `None` for an aggregate that the chunk does not have.
fn next_inner<'a>(cursor: &mut Cursor<'a>) -> Result<Option<RawChunk<'a>>, crate::Reason> {
    let bytes = usize::try_from(cursor.uvarint()?).unwrap_or(usize::MAX);
    Ok(if bytes == 0 { None } else { Some(RawChunk { encoding: cursor.byte()?, data: cursor.take(bytes)? }) })
}

/// Returns `None` for a chunk of native histograms.
fn floats(chunk: RawChunk<'_>) -> Result<Option<Vec<Sample>>, ChunkError> {
    let mut samples = Vec::new();
    let mut has_histograms = false;
    super::decode(chunk.encoding, chunk.data, |sample| match sample.value {
        Value::Float(value) => samples.push(Sample { ts: sample.ts, value }),
        Value::Histogram(_) => has_histograms = true,
    })?;
    Ok((!has_histograms).then_some(samples))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chunk_round_trips_and_every_truncation_is_an_error() {
        let window = |ts| Window { ts, count: 2, sum: 5.0, min: 1.0, max: 4.0, counter: ts as f64 };
        for first in [None, Some(Sample { ts: 3, value: 1.0 }), Some(Sample { ts: 9, value: 1.0 })] {
            let windows = vec![window(9), window(17)];
            let chunk = AggregateChunk { first, windows, last_value: Some(4.0), valueless_windows: 0 };
            let data = chunk.encode();
            let decode = |bytes| AggregateChunk::decode(RawChunk { encoding: ENCODING, data: &data[..bytes] });
            assert_eq!(decode(data.len()), Ok(Some(chunk)));
            assert!((0..data.len()).all(|bytes| decode(bytes).is_err()));
        }
    }

    #[test]
    fn a_window_with_only_a_count_is_left_out_and_other_misalignments_are_damage() {
        let column = |times: &[i64]| Vec::from_iter(times.iter().map(|&ts| Sample { ts, value: ts as f64 }));
        let decode = |times: [&[i64]; 5]| AggregateChunk::from_columns(times.map(column));

        let chunk = decode([&[1, 2, 3], &[2, 3], &[2, 3], &[2, 3], &[2, 3, 3]]).unwrap();
        let window =
            |ts| Window { ts, count: ts as u32, sum: ts as f64, min: ts as f64, max: ts as f64, counter: ts as f64 };
        assert_eq!((chunk.windows, chunk.valueless_windows), (vec![window(2), window(3)], 1));
        assert_eq!(decode([&[1, 2], &[2], &[1, 2], &[1, 2], &[]]), Err(ChunkError::Damaged));
    }
}

//! Decodes the chunks of a series into the storage's sample columns.

use std::sync::Arc;

use pharos_model::{BlockSpan, CounterResetHint, TimeRange};
use pharos_storage::select::SampleColumns;
use pharos_tsdb_block::RawChunk;
use pharos_tsdb_block::chunk::{ChunkError, ChunkSample, Value, decode};

/// Reads the samples in the window that are not deleted, in ascending order and with one sample per timestamp.
pub(super) fn read<'a>(
    chunks: impl Iterator<Item = RawChunk<'a>>,
    window: BlockSpan,
    deleted: &[TimeRange],
    out: &mut SampleColumns,
) -> Result<(), ChunkError> {
    // Whether the previous sample was skipped, in which case a counter reset in between cannot be ruled out.
    let mut is_behind_gap = false;
    for chunk in chunks {
        decode(chunk.encoding, chunk.data, |sample| {
            let is_taken = window.contains(sample.ts) && !deleted.iter().any(|range| range.contains(sample.ts));
            if is_taken {
                push(out, sample, is_behind_gap);
            }
            is_behind_gap = !is_taken;
        })?;
    }

    order(&mut out.ts, &mut out.values, &mut out.start_ts);
    if order(&mut out.histogram_ts, &mut out.histograms, &mut out.histogram_start_ts) {
        out.histograms.iter_mut().for_each(|histogram| forget_before(&mut Arc::make_mut(histogram).counter_reset_hint));
    }
    Ok(())
}

fn push(out: &mut SampleColumns, sample: ChunkSample, is_behind_gap: bool) {
    let put_start = |start_timestamps: &mut Vec<i64>, samples: usize| {
        if sample.start_ms != 0 {
            start_timestamps.resize(samples, 0);
            start_timestamps.push(sample.start_ms);
        }
    };

    match sample.value {
        Value::Float(value) => {
            put_start(&mut out.start_ts, out.ts.len());
            out.ts.push(sample.ts);
            out.values.push(value);
        }
        Value::Histogram(mut histogram) => {
            put_start(&mut out.histogram_start_ts, out.histogram_ts.len());
            if is_behind_gap {
                forget_before(&mut histogram.counter_reset_hint);
            }
            out.histogram_ts.push(sample.ts);
            out.histograms.push(Arc::new(histogram));
        }
    }
}

fn forget_before(hint: &mut CounterResetHint) {
    if *hint == CounterResetHint::NotCounterReset {
        *hint = CounterResetHint::Unknown;
    }
}

/// Sorts the samples of overlapping chunks, which Thanos and Mimir blocks may have. For duplicate timestamps the first
/// sample is kept. Returns whether anything had to be changed.
fn order<V: Clone>(ts: &mut Vec<i64>, values: &mut Vec<V>, start_timestamps: &mut Vec<i64>) -> bool {
    if ts.is_sorted_by(|a, b| a < b) {
        return false;
    }
    let had_starts = !start_timestamps.is_empty();
    start_timestamps.resize(ts.len(), 0);
    let mut all: Vec<_> = ts.drain(..).zip(values.drain(..)).zip(start_timestamps.drain(..)).collect();
    all.sort_by_key(|((ts, _), _)| *ts);
    all.dedup_by_key(|((ts, _), _)| *ts);
    for ((at, value), start) in all {
        ts.push(at);
        values.push(value);
        start_timestamps.extend(had_starts.then_some(start));
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_of_overlapping_chunks_are_there_once_and_in_order() {
        let mut ts = vec![1, 3, 2, 3];
        let mut values = vec!['a', 'b', 'c', 'd'];
        let mut start_timestamps = vec![0, 7];
        assert!(order(&mut ts, &mut values, &mut start_timestamps));
        assert_eq!((ts, values, start_timestamps), (vec![1, 2, 3], vec!['a', 'c', 'b'], vec![0, 0, 7]));
        assert!(!order(&mut vec![1, 2], &mut vec!['a', 'b'], &mut Vec::new()));
    }
}

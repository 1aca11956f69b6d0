//! Columns of start timestamps: the time at which the counter of each sample started, or 0 if it is unknown.
//!
//! Append records and chunks store them as a [`StartTimestampColumn`] of run-length encoded deltas. A running counter
//! keeps its start timestamp and a delta sample's start advances with its timestamp, so both take one run for a whole
//! chunk. Layout: `docs/format/append-record.md`. Decoded samples hold them in a list that is empty if no sample has
//! one.

use std::ops::Range;

use pharos_model::TimestampMs;
use pharos_model::binary::{Malformed, Reader, put_signed, put_varint};

/// How the start timestamps of a record are handled. The mode is part of the record so that all replicas agree.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StartTimestampMode {
    /// Whether start timestamps are stored with their samples.
    pub stored: bool,
    /// Whether a zero sample is inserted at each start timestamp that is newer than all samples of its series.
    pub zero_samples: bool,
}

/// An encoder of start timestamps. Samples without one need not be pushed until a later sample has one.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct StartTimestampColumn {
    /// The encoded runs that are complete.
    bytes: Vec<u8>,
    last: TimestampMs,
    /// The delta between consecutive start timestamps in the current run.
    step: i64,
    run: u32,
    len: u32,
}

impl StartTimestampColumn {
    pub(crate) fn push(&mut self, start: TimestampMs) {
        let step = start.wrapping_sub(self.last);
        if step != self.step && self.run > 0 {
            put_run(&mut self.bytes, self.run, self.step);
            self.run = 0;
        }
        (self.last, self.step) = (start, step);
        self.run += 1;
        self.len += 1;
    }

    /// Appends unknown start timestamps until the column has `len` entries.
    pub(crate) fn pad(&mut self, len: usize) {
        // From the second zero onwards the delta is 0, so the rest only extends that run.
        for _ in 0..2 {
            if len > self.len() {
                self.push(0);
            }
        }
        let missing = len.saturating_sub(self.len()) as u32;
        self.run += missing;
        self.len += missing;
    }

    pub(crate) fn len(&self) -> usize {
        self.len as usize
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the start timestamp of the last sample, or 0 if it is unknown.
    pub(crate) fn last(&self) -> TimestampMs {
        self.last
    }

    /// Returns the approximate number of bytes that [`Self::put`] appends.
    pub(crate) fn byte_len(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.bytes);
        if self.run > 0 {
            put_run(out, self.run, self.step);
        }
    }

    /// Encodes the column, padded to `len` samples. The result is empty if the column is empty.
    pub(crate) fn into_bytes(mut self, len: usize) -> Vec<u8> {
        if !self.is_empty() {
            self.pad(len);
        }
        let mut bytes = std::mem::take(&mut self.bytes);
        if self.run > 0 {
            put_run(&mut bytes, self.run, self.step);
        }
        bytes
    }

    /// Rebuilds a column of `count` samples from its encoding.
    pub(crate) fn restore(bytes: &[u8], count: usize) -> Result<Self, Malformed> {
        let mut column = Self::default();
        decode(bytes, count)?.into_iter().for_each(|start| column.push(start));
        Ok(column)
    }
}

fn put_run(out: &mut Vec<u8>, run: u32, step: i64) {
    put_varint(out, u64::from(run));
    put_signed(out, step);
}

const FIELD: &str = "start timestamps";

/// Decodes the start timestamps of `count` samples and appends them to `out`. The caller must have validated `count`.
pub(crate) fn take(reader: &mut Reader<'_>, count: usize, out: &mut Vec<TimestampMs>) -> Result<(), Malformed> {
    let mut left = count;
    let mut last = 0_i64;
    out.reserve(count);
    while left > 0 {
        let run = reader.varint32(FIELD)? as usize;
        let step = reader.signed(FIELD)?;
        if run == 0 || run > left {
            return Err(Malformed(FIELD));
        }
        left -= run;
        for _ in 0..run {
            last = last.wrapping_add(step);
            out.push(last);
        }
    }
    Ok(())
}

/// Decodes the start timestamps of `count` samples, which must consume all of `bytes`.
pub(crate) fn decode(bytes: &[u8], count: usize) -> Result<Vec<TimestampMs>, Malformed> {
    let mut reader = Reader::new(bytes);
    let mut start_timestamps = Vec::new();
    take(&mut reader, count, &mut start_timestamps)?;
    if reader.is_empty() { Ok(start_timestamps) } else { Err(Malformed(FIELD)) }
}

/// Appends the start timestamps of the samples from position `before` onwards. The list may stay shorter than the
/// samples until [`complete`] pads it, and missing entries count as unknown.
pub(crate) fn append(list: &mut Vec<TimestampMs>, before: usize, more: &[TimestampMs]) {
    if more.iter().any(|start| *start != 0) {
        list.resize(before, 0);
        list.extend_from_slice(more);
    }
}

/// Pads a non-empty list to the number of samples.
pub(crate) fn complete(list: &mut Vec<TimestampMs>, samples: usize) {
    if !list.is_empty() {
        list.resize(samples, 0);
    }
}

/// Returns the start timestamps of a range of samples, or an empty slice if all are unknown.
pub(crate) fn of(list: &[TimestampMs], samples: Range<usize>) -> &[TimestampMs] {
    match list.get(samples) {
        Some(start_timestamps) if start_timestamps.iter().any(|start| *start != 0) => start_timestamps,
        _ => &[],
    }
}

/// Applies `change` to the values paired with their start timestamps, so that both lists stay aligned.
pub(crate) fn paired<V, T>(
    values: &mut Vec<V>,
    start_timestamps: &mut Vec<TimestampMs>,
    change: impl FnOnce(&mut Vec<(V, TimestampMs)>) -> T,
) -> T {
    let mut pairs: Vec<_> = values.drain(..).zip(start_timestamps.drain(..)).collect();
    let changed = change(&mut pairs);
    (*values, *start_timestamps) = pairs.into_iter().unzip();
    changed
}

/// Sorts samples by time. Among equal timestamps the first one wins.
pub(crate) fn sort_by_time<V>(ts: &mut Vec<TimestampMs>, values: &mut Vec<V>, start_timestamps: &mut Vec<TimestampMs>) {
    if start_timestamps.is_empty() {
        sort(ts, values)
    } else {
        paired(values, start_timestamps, |pairs| sort(ts, pairs))
    }
}

fn sort<V>(ts: &mut Vec<TimestampMs>, values: &mut Vec<V>) {
    let mut samples: Vec<_> = ts.drain(..).zip(values.drain(..)).collect();
    samples.sort_by_key(|(ts, _)| *ts);
    samples.dedup_by_key(|(ts, _)| *ts);
    (*ts, *values) = samples.into_iter().unzip();
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn column(start_timestamps: &[TimestampMs]) -> StartTimestampColumn {
        let mut column = StartTimestampColumn::default();
        start_timestamps.iter().for_each(|start| column.push(*start));
        column
    }

    fn start_timestamps() -> impl Strategy<Value = Vec<TimestampMs>> {
        let start = prop_oneof![3 => Just(0), 6 => Just(1_700_000_000_000), 1 => any::<i64>()];
        prop::collection::vec((start, 1..30_usize, prop_oneof![3 => Just(0), 1 => Just(60_000_i64)]), 0..12).prop_map(
            |runs| {
                let run =
                    |(start, len, step): (i64, usize, i64)| (0..len as i64).map(move |i| start.wrapping_add(i * step));
                runs.into_iter().flat_map(run).collect()
            },
        )
    }

    proptest! {
        #[test]
        fn every_column_round_trips(start_timestamps in start_timestamps()) {
            let column = column(&start_timestamps);
            let bytes = column.clone().into_bytes(start_timestamps.len());
            prop_assert_eq!(decode(&bytes, start_timestamps.len()), Ok(start_timestamps.clone()));
            prop_assert_eq!(StartTimestampColumn::restore(&bytes, start_timestamps.len()), Ok(column));
            prop_assert!(decode(&bytes, start_timestamps.len() + 1).is_err());
            prop_assert!(start_timestamps.is_empty() || decode(&bytes, start_timestamps.len() - 1).is_err());
        }

        #[test]
        fn padding_equals_pushing_unknown_start_timestamps(start_timestamps in start_timestamps(), len in 0..400_usize) {
            let mut padded = column(&start_timestamps);
            let mut pushed = column(&start_timestamps);
            padded.pad(len);
            (start_timestamps.len()..len).for_each(|_| pushed.push(0));
            prop_assert_eq!(padded, pushed);
        }

        #[test]
        fn any_bytes_are_starts_or_an_error(bytes in prop::collection::vec(any::<u8>(), 0..60), count in 0..130_usize) {
            prop_assert!(decode(&bytes, count).is_ok_and(|start_timestamps| start_timestamps.len() == count) || decode(&bytes, count).is_err());
        }
    }

    #[test]
    fn a_counter_or_a_delta_takes_a_dozen_bytes_a_chunk() {
        let start = 1_700_000_000_000;
        assert!(column(&[start; 120]).into_bytes(120).len() <= 9);
        assert!(column(&(0..120).map(|i| start + i * 60_000).collect::<Vec<_>>()).into_bytes(120).len() <= 11);
    }
}

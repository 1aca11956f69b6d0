//! Reduces the middle of a long window to the few samples from which a range function gets the same result.
//!
//! The result has the form of downsampled data: each sample says how many samples before it were left out.
//!
//! Invariant: the first sample of the middle keeps its time and its count, the last one keeps its time, and the staleness
//! markers around them stay. Estimates for a neighbouring file therefore see no difference.

use std::sync::Arc;

use pharos_model::sample::is_stale;
use pharos_model::{TimeRange, TimestampMs};

use super::{ESTIMATE_REACH_WINDOWS, SampleColumns, SampleSlices};

/// The permission to condense the samples that are in the window of every step of a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Condensing {
    pub preserved: Preserved,
    pub middle: TimeRange,
}

/// What condensed samples have in common with the original ones, beside their count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preserved {
    /// The first sample, the last one, and both sides of each counter reset.
    Increase,
    Sum,
    Min,
    Max,
}

/// A float, and the number of floats that were left out before it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CondensedSample {
    pub ts: TimestampMs,
    pub value: f64,
    pub left_out: i64,
}

/// The condensed floats of one series in one file.
#[derive(Clone, Debug, Default)]
pub(crate) struct CondensedRow {
    pub samples: Arc<[CondensedSample]>,
    /// By how many live samples the row is shorter than what was read from the file.
    pub dropped: u64,
}

impl Condensing {
    /// Returns the part of the middle that may be condensed in a file of this resolution, which is 0 for a raw file. The
    /// estimates at the ends of a window need the downsampled samples near them.
    pub fn middle_at(self, resolution_ms: i64) -> TimeRange {
        let reach_ms = ESTIMATE_REACH_WINDOWS * resolution_ms;
        TimeRange::new(self.middle.start_ms.saturating_add(reach_ms), self.middle.end_ms.saturating_sub(reach_ms))
    }

    /// Condenses the floats of one series, and drops the staleness markers among them.
    pub(crate) fn apply(self, samples: SampleSlices<'_>) -> CondensedRow {
        let left_out = samples.left_out.iter().copied().chain(std::iter::repeat(0));
        let floats = samples.ts.iter().zip(samples.values).zip(left_out);
        let all: Vec<_> = floats.map(|((&ts, &value), left_out)| CondensedSample { ts, value, left_out }).collect();

        let is_condensed = |sample: &CondensedSample| self.middle.contains(sample.ts) && !is_stale(sample.value);
        let start = all.iter().position(is_condensed).unwrap_or(0);
        let end = all.iter().rposition(is_condensed).map_or(0, |last| last + 1);
        let middle: Vec<_> = all[start..end].iter().copied().filter(is_condensed).collect();

        let condensed = match self.preserved {
            _ if middle.len() <= 2 => middle.clone(),
            Preserved::Increase => ends_and_resets(&middle),
            Preserved::Sum => sum(&middle),
            Preserved::Min => extreme(&middle, |value, min| value < min),
            Preserved::Max => extreme(&middle, |value, max| value > max),
        };
        let dropped = (middle.len() - condensed.len()) as u64;
        CondensedRow { samples: [&all[..start], &condensed[..], &all[end..]].concat().into(), dropped }
    }
}

impl SampleColumns {
    /// Replaces the contents with those of `samples` that are in `range`.
    pub(crate) fn set_condensed(&mut self, samples: &[CondensedSample], range: TimeRange) {
        self.clear();
        for sample in samples.iter().filter(|sample| range.contains(sample.ts)) {
            self.ts.push(sample.ts);
            self.values.push(sample.value);
            self.left_out.push(sample.left_out);
        }
    }
}

fn ends_and_resets(samples: &[CondensedSample]) -> Vec<CondensedSample> {
    let mut kept = Vec::new();
    // A NaN is a run of its own. Without it, its neighbours could look like a reset.
    for run in samples.chunk_by(|before, sample| before.value <= sample.value) {
        kept.push(run[0]);
        if run.len() > 1 {
            kept.push(last_for_all(&run[1..]));
        }
    }
    kept
}

/// Returns the sum and its rounding error as two samples, so that a compensated sum of them loses no precision.
fn sum(samples: &[CondensedSample]) -> Vec<CondensedSample> {
    let mut sum = 0.0_f64;
    let mut error = 0.0;
    for &CondensedSample { value, .. } in samples {
        let total = sum + value;
        if total.is_infinite() {
            // An average survives an overflow, but needs the samples for that.
            return samples.to_vec();
        }
        error += if sum.abs() >= value.abs() { sum - total + value } else { value - total + sum };
        sum = total;
    }
    vec![CondensedSample { value: sum, ..samples[0] }, CondensedSample { value: error, ..last_for_all(&samples[1..]) }]
}

fn extreme(samples: &[CondensedSample], beats: impl Fn(f64, f64) -> bool) -> Vec<CondensedSample> {
    let values = samples.iter().map(|sample| sample.value);
    let value = values.fold(f64::NAN, |best, value| if best.is_nan() || beats(value, best) { value } else { best });
    vec![samples[0], CondensedSample { value, ..last_for_all(&samples[1..]) }]
}

/// Returns the last sample, which then represents all that `samples` do.
fn last_for_all(samples: &[CondensedSample]) -> CondensedSample {
    let count: i64 = samples.iter().map(|sample| 1 + sample.left_out).sum();
    CondensedSample { left_out: count - 1, ..samples[samples.len() - 1] }
}

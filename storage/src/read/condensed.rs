//! Reduces the middle of a long window to the few samples from which a range function gets the same result.
//!
//! The result has the form of downsampled data: each sample says how many samples before it were left out.

use pharos_model::sample::is_stale;
use pharos_model::{TimeRange, TimestampMs};

use super::{SampleColumns, SampleSlices};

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

impl Condensing {
    /// Condenses the floats of one series, and drops their staleness markers.
    pub(crate) fn apply(self, samples: SampleSlices<'_>) -> Vec<CondensedSample> {
        let floats = samples.ts.iter().zip(samples.values).filter(|(_, value)| !is_stale(**value));
        let live: Vec<_> = floats.map(|(&ts, &value)| CondensedSample { ts, value, left_out: 0 }).collect();
        let (before, rest) = live.split_at(live.partition_point(|sample| sample.ts < self.middle.start_ms));
        let (middle, after) = rest.split_at(rest.partition_point(|sample| sample.ts <= self.middle.end_ms));
        let condensed = match self.preserved {
            _ if middle.len() <= 2 => middle.to_vec(),
            Preserved::Increase => ends_and_resets(middle),
            Preserved::Sum => sum(middle),
            Preserved::Min => extreme(middle, |value, min| value < min),
            Preserved::Max => extreme(middle, |value, max| value > max),
        };
        [before, &condensed, after].concat()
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
        if let [_, between @ .., last] = run {
            kept.push(CondensedSample { left_out: between.len() as i64, ..*last });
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
    let last = CondensedSample { value: error, left_out: samples.len() as i64 - 2, ..samples[samples.len() - 1] };
    vec![CondensedSample { value: sum, ..samples[0] }, last]
}

fn extreme(samples: &[CondensedSample], beats: impl Fn(f64, f64) -> bool) -> Vec<CondensedSample> {
    let values = samples.iter().map(|sample| sample.value);
    let value = values.fold(f64::NAN, |best, value| if best.is_nan() || beats(value, best) { value } else { best });
    vec![CondensedSample { value, left_out: samples.len() as i64 - 1, ..samples[samples.len() - 1] }]
}

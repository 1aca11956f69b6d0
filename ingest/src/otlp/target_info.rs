//! The `target_info` metric: one series per resource that carries the resource attributes, for joining with the
//! resource's other series.

use std::collections::HashSet;
use std::time::Duration;

use pharos_model::TimestampMs;
use pharos_model::fixed_bound::FixedBound;
use twox_hash::XxHash3_128;

use super::message::to_ms;
use crate::wire::{EntryLimit, WireError};

pub(super) const NAME: &str = "target_info";
pub(super) const HELP: &str = "Target metadata";
/// Maximum number of samples per resource and request. The newest ones are written. This covers two days at the default
/// lookback of Prometheus.
const SAMPLES_MAX: u64 = 1_200;
const WRITTEN: EntryLimit = EntryLimit { what: "samples of target_info", max: 1_000_000 };

/// The time range of a resource's points, in nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    earliest: u64,
    latest: u64,
}

impl Default for Span {
    fn default() -> Self {
        Self { earliest: u64::MAX, latest: 0 }
    }
}

impl Span {
    pub(super) fn add(&mut self, time_ns: u64) {
        self.earliest = self.earliest.min(time_ns);
        self.latest = self.latest.max(time_ns);
    }

    /// Returns the timestamps at which `target_info` needs a sample, so that a query finds one at any time in the
    /// range.
    pub(super) fn times(self, lookback: Duration) -> Vec<TimestampMs> {
        if self.earliest == u64::MAX {
            return Vec::new();
        }
        let lookback = if lookback.is_zero() { Duration::from_secs(300) } else { lookback };
        let interval = u64::try_from(lookback.as_nanos() / 2).unwrap_or(u64::MAX).max(1);
        let steps = (self.latest - self.earliest).div_ceil(interval);
        let skipped = steps.saturating_sub(SAMPLES_MAX);
        if skipped > 0 {
            FixedBound::TargetInfoSamples.record_exceeded();
        }
        let before_last = (skipped..steps).map(|step| to_ms(self.earliest + step * interval));
        before_last.chain([to_ms(self.latest)]).collect()
    }
}

/// The `target_info` samples already written in a request. Several resources may map to the same target. Labels are
/// kept as a hash, because each sample would otherwise hold a copy of them.
#[derive(Clone, Debug, Default)]
pub(super) struct Written(HashSet<(u128, TimestampMs)>);

impl Written {
    /// Records the sample at `ts` of the series with these label fields, and returns whether it is new.
    pub(super) fn insert(&mut self, labels: &[u8], ts: TimestampMs) -> Result<bool, WireError> {
        WRITTEN.check(self.0.len())?;
        Ok(self.0.insert((XxHash3_128::oneshot(labels), ts)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    fn times(points: &[u64]) -> Vec<TimestampMs> {
        let mut span = Span::default();
        points.iter().for_each(|second| span.add(second * SECOND));
        span.times(Duration::from_secs(300))
    }

    #[test]
    fn a_sample_stands_at_each_half_lookback_and_at_the_end() {
        assert_eq!(times(&[]), [0; 0]);
        assert_eq!(times(&[100]), [100_000]);
        assert_eq!(times(&[460, 100]), [100_000, 250_000, 400_000, 460_000]);
        assert_eq!(times(&[100, 400]), [100_000, 250_000, 400_000]);
    }

    #[test]
    fn a_point_without_time_does_not_make_millions_of_samples() {
        let times = times(&[0, 1_700_000_000]);
        assert_eq!(times.len() as u64, SAMPLES_MAX + 1);
        assert!(FixedBound::TargetInfoSamples.times_exceeded() > 0);
        assert_eq!(times.last(), Some(&1_700_000_000_000));
    }
}

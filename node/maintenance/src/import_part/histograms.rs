//! Recovers the values of a native histogram from the windows of a Thanos chunk.
//!
//! The corrected value of a counter is its own until the first reset in the chunk. Unlike for floats, nothing in the chunk
//! gives the own values after that, and a guess that is too high in one bucket would look like another reset.

use pharos_model::{CounterResetHint, FloatHistogram};
use pharos_tsdb_block::chunk::aggregate::HistogramWindow;

use super::counters::ROUNDING;

/// Returns how many of the leading windows of a chunk have a known value.
pub(super) fn count_known(windows: &[HistogramWindow]) -> usize {
    // The reset may also be late in the window before the one that shows it.
    let shows_reset = |[before, window]: &[HistogramWindow; 2]| !is_gauge(window) && is_below(window, &before.counter);
    windows.array_windows().position(shows_reset).unwrap_or(windows.len())
}

/// Returns the last value of a counter, or the mean of a gauge.
pub(super) fn value_of(window: HistogramWindow) -> FloatHistogram {
    let (mut value, counter_reset_hint) = if is_gauge(&window) {
        let mut mean = window.sum;
        mean.div(window.count.into());
        (mean, CounterResetHint::Gauge)
    } else {
        (window.counter, CounterResetHint::Unknown)
    };
    value.compact();
    FloatHistogram { counter_reset_hint, ..value }
}

pub(super) fn is_gauge(window: &HistogramWindow) -> bool {
    window.counter.counter_reset_hint == CounterResetHint::Gauge
}

/// Returns whether the mean of a window's own values is lower than `corrected` in any bucket.
fn is_below(window: &HistogramWindow, corrected: &FloatHistogram) -> bool {
    let mut lowest_sum = corrected.clone();
    lowest_sum.mul(f64::from(window.count) * (1.0 - ROUNDING));
    window.sum.detect_reset(&lowest_sum)
}

#[cfg(test)]
mod tests {
    use pharos_model::histogram::Span;

    use super::*;

    fn histogram(buckets: [f64; 2], counter_reset_hint: CounterResetHint) -> FloatHistogram {
        FloatHistogram {
            counter_reset_hint,
            count: buckets.iter().sum(),
            positive_spans: vec![Span { offset: 0, length: 2 }],
            positive_buckets: buckets.to_vec(),
            ..FloatHistogram::default()
        }
    }

    /// Returns windows of two samples from their sums and their corrected values.
    fn windows(all: &[[[f64; 2]; 2]], hint: CounterResetHint) -> Vec<HistogramWindow> {
        let window = |&[sum, counter]: &[[f64; 2]; 2]| HistogramWindow {
            ts: 0,
            count: 2,
            sum: histogram(sum, CounterResetHint::Gauge),
            counter: histogram(counter, hint),
        };
        all.iter().map(window).collect()
    }

    #[test]
    fn a_counter_is_known_until_shortly_before_any_bucket_shows_a_reset() {
        let rising = [[[30.0, 2.0], [20.0, 1.0]], [[70.0, 2.0], [40.0, 1.0]], [[110.0, 2.0], [60.0, 1.0]]];
        assert_eq!(count_known(&windows(&rising, CounterResetHint::NotCounterReset)), 3);

        // The count goes on rising, and only the rare bucket has lost its observation.
        let reset = [rising[0], rising[1], [[300.0, 0.0], [240.0, 1.0]]];
        assert_eq!(count_known(&windows(&reset, CounterResetHint::NotCounterReset)), 1);
    }

    #[test]
    fn a_gauge_may_fall_and_gets_its_mean() {
        let mut falling = windows(&[[[30.0, 2.0], [20.0, 1.0]], [[6.0, 2.0], [1.0, 1.0]]], CounterResetHint::Gauge);
        assert_eq!(count_known(&falling), 2);
        assert_eq!(value_of(falling.remove(1)), histogram([3.0, 1.0], CounterResetHint::Gauge));
    }
}

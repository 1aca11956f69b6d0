//! `rate` and `increase` over anchored and smoothed windows of samples with start timestamps. The start of a counter is
//! treated as a sample of 0 at that time.

use pharos_model::TimestampMs;

use super::RangeWindow;
use super::extended::{self, Ends};
use super::start_timestamps::SamplesWithStart;
use super::windows::{IsOver, Windows};
use crate::functions::grid::{Grid, Samples, StepWriter};

pub(super) fn between_ends(
    grid: &Grid,
    window: &RangeWindow,
    is_over: IsOver<'_>,
    series: SamplesWithStart<'_>,
    ends: Ends,
    out: &mut StepWriter<'_>,
) {
    let zeroed = ZeroedSamples::new(series);
    // Discard this count, because the synthetic zeros do not count as samples read.
    let mut ignored = 0;
    let windows = Windows::new(&zeroed.ts, grid, window, &mut ignored).until(is_over).map(|mut window| {
        // A synthetic zero is known only from the sample that follows it, so drop it if that sample is outside the
        // window.
        window.end -= usize::from(!window.is_empty() && zeroed.is_beginning[window.end - 1]);
        window
    });
    extended::between_ends(windows, Samples { ts: &zeroed.ts, values: &zeroed.values }, ends, out);
}

/// Samples with a synthetic 0 inserted at each counter start.
#[derive(Default)]
struct ZeroedSamples {
    ts: Vec<TimestampMs>,
    values: Vec<f64>,
    is_beginning: Vec<bool>,
}

impl ZeroedSamples {
    fn new(series: SamplesWithStart<'_>) -> Self {
        let mut zeroed = Self::default();
        for at in 0..series.start_ts.len() {
            if let Some(start) = series.beginning(at) {
                zeroed.push(start, 0.0, true);
            }
            zeroed.push(series.samples.ts[at], series.samples.values[at], false);
        }
        zeroed
    }

    fn push(&mut self, ts: TimestampMs, value: f64, is_beginning: bool) {
        self.ts.push(ts);
        self.values.push(value);
        self.is_beginning.push(is_beginning);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn starts(samples: &[(TimestampMs, TimestampMs)]) -> Vec<TimestampMs> {
        let (start_ts, ts): (Vec<_>, Vec<_>) = samples.iter().copied().unzip();
        let values = vec![1.0; ts.len()];
        let zeroed =
            ZeroedSamples::new(SamplesWithStart { samples: Samples { ts: &ts, values: &values }, start_ts: &start_ts });
        zeroed
            .ts
            .into_iter()
            .zip(zeroed.is_beginning)
            .filter(|(_, is_beginning)| *is_beginning)
            .map(|(ts, _)| ts)
            .collect()
    }

    #[test]
    fn a_counter_begins_once() {
        assert_eq!(starts(&[(30, 60), (30, 120), (130, 180)]), [30, 130]);
        // Each delta sample starts at the timestamp of the previous sample.
        assert_eq!(starts(&[(1, 60), (60, 120), (120, 180)]), [1, 60, 120]);
        // Unknown start timestamps add no zeros.
        assert!(starts(&[(0, 60), (60, 120), (190, 180)]).is_empty());
    }
}

//! Count-dependent range functions over downsampled data, where one sample represents several raw samples.

use super::windows::{IsOver, Windows};
use super::{RangeFunction, RangeKernel, Scratch, rate};
use crate::functions::grid::{Samples, StepWriter};
use crate::functions::kahan::KahanSum;

/// Returns whether the function depends on the number of raw samples.
pub(super) fn counts(function: RangeFunction) -> bool {
    use RangeFunction as F;
    matches!(function, F::CountOverTime | F::AvgOverTime | F::Rate | F::Increase | F::Delta)
}

impl RangeKernel {
    /// Evaluates a function for which [`counts`] is true. For `avg_over_time`, the sample values are sums.
    pub(super) fn eval_left_out(
        &mut self,
        is_over: IsOver<'_>,
        samples: Samples<'_>,
        left_out: &[i64],
        out: &mut StepWriter<'_>,
    ) {
        use RangeFunction as F;
        self.samples_read = 0;
        let windows =
            Windows::new(samples.ts, &self.grid, &self.window, &mut self.samples_read).within_samples().until(is_over);

        let Scratch { rate, totals, .. } = &mut self.scratch;
        count_up(left_out, totals);
        let count = |first: usize, end: usize| (totals[end] - totals[first]) as f64;
        // Skip the raw samples that the first sample represents, because they precede it.
        let counter = (samples, |first, last| count(first + 1, last + 1));

        let range_secs = self.window.range_secs();
        match self.function {
            F::Rate => rate::with_gaps::<true, true>(windows, counter, range_secs, rate, out),
            F::Increase => rate::with_gaps::<true, false>(windows, counter, range_secs, rate, out),
            F::Delta => rate::with_gaps::<false, false>(windows, counter, range_secs, rate, out),
            function => {
                for window in windows.filter(|window| !window.is_empty()) {
                    let count = count(window.first, window.end);
                    let mean = || mean(&samples.values[window.samples()], count);
                    out.set(window.step, if function == F::CountOverTime { count } else { mean() });
                }
            }
        }
    }
}

/// Divides like [`Mean`](crate::functions::kahan::Mean), which also survives an overflow of the sum.
fn mean(sums: &[f64], count: f64) -> f64 {
    let mut total = KahanSum::default();
    sums.iter().for_each(|sum| total.add(*sum));
    if total.sum.is_finite() {
        total.sum / count + total.lost / count
    } else {
        // A mean cannot exceed its terms, although their rounding errors may add up to that.
        let largest = sums.iter().fold(0.0, |largest, sum| sum.abs().max(largest));
        sums.iter().map(|sum| sum / count).sum::<f64>().clamp(-largest, largest)
    }
}

/// Fills `totals` with the number of raw samples before each sample, followed by the overall total.
fn count_up(left_out: &[i64], totals: &mut Vec<i64>) {
    totals.clear();
    totals.push(0);
    let mut total = 0;
    totals.extend(left_out.iter().map(|left_out| {
        total += 1 + left_out;
        total
    }));
}

//! Functions that count samples, of some that stand for others.

use super::windows::{IsOver, Windows};
use super::{RangeFunction, RangeKernel, Scratch, rate, sum};
use crate::functions::grid::{Samples, StepWriter};

/// Whether the function looks at how many there were.
pub(super) fn counts(function: RangeFunction) -> bool {
    use RangeFunction as F;
    matches!(function, F::CountOverTime | F::AvgOverTime | F::Rate | F::Increase | F::Delta)
}

impl RangeKernel {
    /// Of a function that [`counts`]. The values of `avg_over_time` are sums.
    pub(super) fn eval_left_out(
        &mut self,
        is_over: IsOver<'_>,
        (samples, left_out): (Samples<'_>, &[i64]),
        out: &mut StepWriter<'_>,
    ) {
        use RangeFunction as F;
        self.samples_read = 0;
        let windows = Windows::new(samples.ts, &self.grid, &self.window, &mut self.samples_read).until(is_over);
        let Scratch { rate, totals, .. } = &mut self.scratch;
        count_up(left_out, totals);
        let count = |first: usize, end: usize| (totals[end] - totals[first]) as f64;
        // What the first one stands for was before it.
        let counter = (samples, |first, last| count(first + 1, last + 1));
        let range_secs = self.window.range_secs();
        match self.function {
            F::Rate => rate::with_gaps::<true, true>(windows, counter, range_secs, rate, out),
            F::Increase => rate::with_gaps::<true, false>(windows, counter, range_secs, rate, out),
            F::Delta => rate::with_gaps::<false, false>(windows, counter, range_secs, rate, out),
            function => {
                for window in windows.filter(|window| !window.is_empty()) {
                    let count = count(window.first, window.end);
                    let mean = || sum(&samples.values[window.samples()]) / count;
                    out.set(window.step, if function == F::CountOverTime { count } else { mean() });
                }
            }
        }
    }
}

/// Replaces `totals` by how many samples there were before each, and behind the last.
fn count_up(left_out: &[i64], totals: &mut Vec<i64>) {
    totals.clear();
    totals.push(0);
    let mut total = 0;
    totals.extend(left_out.iter().map(|left_out| {
        total += 1 + left_out;
        total
    }));
}

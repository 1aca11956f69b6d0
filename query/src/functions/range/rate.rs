//! `rate`, `increase` and `delta`: the change between the first and the last sample, extrapolated to the window.
//!
//! Steps are processed in blocks, with two loops. The first loop reads the samples. The second only computes and has no
//! branches, so it is vectorized across steps. A window takes one subtraction, plus one addition for each counter reset
//! in order. The result is bit-identical to that of a plain loop over the window.

use super::counts;
use super::windows::{Window, Windows};
use crate::functions::grid::{Samples, StepWriter};

/// Number of steps that are computed together. Their intermediate values fit in the L1 cache.
const BLOCK: usize = 256;

/// The values that are collected for a block of steps, from which the extrapolation is then computed in a vectorized
/// loop.
#[derive(Debug)]
pub(super) struct Block {
    increase: [f64; BLOCK],
    first_value: [f64; BLOCK],
    /// Seconds from the start of the window to the first sample, and from the last sample to its end.
    to_start: [f64; BLOCK],
    to_end: [f64; BLOCK],
    /// Seconds from the first sample to the last, and the number of intervals between them.
    sampled: [f64; BLOCK],
    gaps: [f64; BLOCK],
}

impl Default for Block {
    fn default() -> Self {
        let ones = [1.0; BLOCK];
        Self { increase: ones, first_value: ones, to_start: ones, to_end: ones, sampled: ones, gaps: ones }
    }
}

#[derive(Debug, Default)]
pub(super) struct Scratch {
    resets: Resets,
    block: Box<Block>,
}

/// The counter resets of one series.
#[derive(Debug, Default)]
struct Resets {
    /// The number of resets up to each sample.
    counts: Vec<u32>,
    /// The value before each reset.
    lost: Vec<f64>,
}

impl Resets {
    fn find(&mut self, values: &[f64]) {
        counts::count_resets(values, &mut self.counts);
        // This loop is branch-free. Each value overwrites its predecessor's slot, so a value survives only if a reset
        // follows it.
        self.lost.resize(self.counts.last().map_or(0, |count| *count as usize) + 1, 0.0);
        self.counts.iter().zip(values).for_each(|(count, value)| self.lost[*count as usize] = *value);
    }

    fn lost_between(&self, first: usize, last: usize) -> &[f64] {
        &self.lost[self.counts[first] as usize..self.counts[last] as usize]
    }
}

/// Evaluates all windows of a series. `COUNTER` means that the value is never negative and decreases only at a reset.
/// `RATE` divides the result by the range in seconds.
pub(super) fn extrapolated<const COUNTER: bool, const RATE: bool>(
    windows: Windows<'_>,
    samples: Samples<'_>,
    range_secs: f64,
    scratch: &mut Scratch,
    out: &mut StepWriter<'_>,
) {
    with_gaps::<COUNTER, RATE>(windows, (samples, |first, last| (last - first) as f64), range_secs, scratch, out);
}

/// Evaluates all windows of a series that may be downsampled. `gaps` returns the number of raw sample intervals between
/// two samples.
pub(super) fn with_gaps<const COUNTER: bool, const RATE: bool>(
    mut windows: Windows<'_>,
    (samples, gaps): (Samples<'_>, impl Fn(usize, usize) -> f64),
    range_secs: f64,
    scratch: &mut Scratch,
    out: &mut StepWriter<'_>,
) {
    let Scratch { resets, block } = scratch;
    if COUNTER && counts::has_reset(samples.values) {
        resets.find(samples.values);
        in_blocks::<COUNTER, RATE>(windows, (samples, Some(resets), gaps), range_secs, block, out);
    } else {
        // Skip the cancellation check. A window takes only one subtraction, and the check would add 6% to that.
        let unchecked = std::iter::from_fn(move || windows.next_unchecked());
        in_blocks::<COUNTER, RATE>(unchecked, (samples, None, gaps), range_secs, block, out);
    }
}

fn in_blocks<const COUNTER: bool, const RATE: bool>(
    mut windows: impl Iterator<Item = Window>,
    (samples, resets, gaps): (Samples<'_>, Option<&Resets>, impl Fn(usize, usize) -> f64),
    range_secs: f64,
    block: &mut Block,
    out: &mut StepWriter<'_>,
) {
    let mut done = 0;
    while done < out.values.len() {
        let steps = BLOCK.min(out.values.len() - done);
        for window in windows.by_ref().take(steps) {
            if window.len() < 2 {
                continue;
            }
            let (first, last, at) = (window.first, window.end - 1, window.step - done);
            block.increase[at] = samples.values[last] - samples.values[first];
            if let Some(resets) = resets {
                let lost = resets.lost_between(first, last);
                block.increase[at] = lost.iter().fold(block.increase[at], |increase, lost| increase + lost);
            }
            block.first_value[at] = samples.values[first];
            block.to_start[at] = (samples.ts[first] - window.start_ms) as f64 / 1000.0;
            block.to_end[at] = (window.end_ms - samples.ts[last]) as f64 / 1000.0;
            block.sampled[at] = (samples.ts[last] - samples.ts[first]) as f64 / 1000.0;
            block.gaps[at] = gaps(first, last);
            out.present[window.step / 64] |= 1 << (window.step % 64);
        }
        block.extrapolate::<COUNTER, RATE>(range_secs, &mut out.values[done..done + steps]);
        done += steps;
    }
}

impl Block {
    fn extrapolate<const COUNTER: bool, const RATE: bool>(&self, range_secs: f64, values: &mut [f64]) {
        for (at, value) in values.iter_mut().enumerate().take(BLOCK) {
            let (increase, sampled) = (self.increase[at], self.sampled[at]);
            let gap = sampled / self.gaps[at];
            // If a boundary is further away than this, the series is assumed to end after half an interval.
            let threshold = gap * 1.1;
            let mut to_start = if self.to_start[at] >= threshold { gap / 2.0 } else { self.to_start[at] };
            if COUNTER {
                // A counter is not extrapolated below zero.
                let first = self.first_value[at];
                let to_zero = if increase > 0.0 && first >= 0.0 { sampled * (first / increase) } else { to_start };
                to_start = if to_zero < to_start { to_zero } else { to_start };
            }
            let to_end = if self.to_end[at] >= threshold { gap / 2.0 } else { self.to_end[at] };
            let mut factor = (sampled + to_start + to_end) / sampled;
            if RATE {
                factor /= range_secs;
            }
            *value = increase * factor;
        }
    }
}

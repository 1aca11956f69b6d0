//! `rate`, `increase` and `delta`: the change between the first and the last sample, extrapolated to the window.
//!
//! Most of the work depends only on the timestamps, which the series of one scrape target share. Their windows are
//! therefore kept for the next series. A window then takes one subtraction, plus one addition for each counter reset in
//! order. The result is bit-identical to that of a plain loop over the window.

use pharos_model::TimestampMs;

use super::counts;
use super::windows::Windows;
use crate::functions::extrapolation::Extrapolation;
use crate::functions::grid::{Samples, StepWriter};

/// Number of steps that are computed together. Windows are kept only if all of them fit into one block.
const BLOCK_STEPS: usize = 2_048;
/// The windows of a series with more samples are not kept.
const KEPT_SAMPLES_MAX: usize = 16 << 10;
/// A window with more counter resets takes long enough to check for cancellation first.
const UNCHECKED_RESETS_MAX: usize = 256;

/// The buffers of one kernel, which evaluates one function on one grid.
#[derive(Debug, Default)]
pub(super) struct Scratch {
    resets: Resets,
    /// The windows of the current block that have at least two samples.
    spans: Vec<Span>,
    kept: Kept,
}

/// The series whose windows are all in [`Scratch::spans`]. There is none if `ts` is empty.
#[derive(Debug, Default)]
struct Kept {
    ts: Vec<TimestampMs>,
    present: Vec<u64>,
    samples_read: u64,
}

/// What the timestamps determine about one window.
#[derive(Clone, Copy, Debug)]
struct Span {
    step: usize,
    first: usize,
    last: usize,
    shape: Shape,
}

#[derive(Clone, Copy, Debug)]
struct Shape {
    extrapolation: Extrapolation,
    /// The factor of the increase, unless a counter would be extrapolated below zero.
    factor: f64,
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
    /// Returns whether the values have any reset. The fields are valid only if they do.
    fn find(&mut self, values: &[f64]) -> bool {
        if !counts::has_reset(values) {
            return false;
        }
        counts::count_resets(values, &mut self.counts);
        // This loop is branch-free. Each value overwrites its predecessor's slot, so a value survives only if a reset
        // follows it.
        self.lost.resize(self.counts.last().map_or(0, |count| *count as usize) + 1, 0.0);
        self.counts.iter().zip(values).for_each(|(count, value)| self.lost[*count as usize] = *value);
        true
    }

    fn lost_between(&self, first: usize, last: usize) -> &[f64] {
        &self.lost[self.counts[first] as usize..self.counts[last] as usize]
    }
}

/// Evaluates all windows of a series. `COUNTER` means that the value is never negative and decreases only at a reset.
/// `RATE` divides the result by the range in seconds.
pub(super) fn extrapolated<const COUNTER: bool, const RATE: bool>(
    mut windows: Windows<'_>,
    samples: Samples<'_>,
    range_secs: f64,
    scratch: &mut Scratch,
    out: &mut StepWriter<'_>,
) {
    let divisor = if RATE { range_secs } else { 1.0 };
    if !samples.ts.is_empty() && scratch.kept.ts == samples.ts {
        let has_resets = COUNTER && scratch.resets.find(samples.values);
        if scratch.evaluate::<COUNTER>(&windows, samples.values, has_resets, divisor, out.values) {
            out.present.copy_from_slice(&scratch.kept.present);
        }
        *windows.samples_read() = scratch.kept.samples_read;
        return;
    }

    let is_complete =
        scratch.in_blocks::<COUNTER>(&mut windows, samples, |first, last| (last - first) as f64, divisor, out);
    if is_complete && out.values.len() <= BLOCK_STEPS && samples.ts.len() <= KEPT_SAMPLES_MAX {
        samples.ts.clone_into(&mut scratch.kept.ts);
        (*out.present).clone_into(&mut scratch.kept.present);
        scratch.kept.samples_read = *windows.samples_read();
    }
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
    scratch.in_blocks::<COUNTER>(&mut windows, samples, gaps, if RATE { range_secs } else { 1.0 }, out);
}

impl Scratch {
    /// Returns `false`, and leaves no step present, if the query was canceled.
    fn in_blocks<const COUNTER: bool>(
        &mut self,
        windows: &mut Windows<'_>,
        samples: Samples<'_>,
        gaps: impl Fn(usize, usize) -> f64,
        divisor: f64,
        out: &mut StepWriter<'_>,
    ) -> bool {
        self.kept.ts.clear();
        let has_resets = COUNTER && self.resets.find(samples.values);
        for _ in 0..out.values.len().div_ceil(BLOCK_STEPS) {
            self.find_spans(windows, samples.ts, &gaps, divisor, out.present);
            if !self.evaluate::<COUNTER>(windows, samples.values, has_resets, divisor, out.values) {
                out.present.fill(0);
                return false;
            }
        }
        true
    }

    /// Replaces the spans with those of the next block, and marks their steps as present.
    fn find_spans(
        &mut self,
        windows: &mut Windows<'_>,
        ts: &[TimestampMs],
        gaps: impl Fn(usize, usize) -> f64,
        divisor: f64,
        present: &mut [u64],
    ) {
        self.spans.clear();
        self.spans.reserve(windows.size_hint().1.unwrap_or(0).min(BLOCK_STEPS));

        let mut previous = None;
        let block = std::iter::from_fn(|| windows.next_unchecked()).take(BLOCK_STEPS);
        for window in block.filter(|window| window.len() >= 2) {
            let step = window.step;
            let first = window.first;
            let last = window.end - 1;
            let times_ms = [ts[first] - window.start_ms, window.end_ms - ts[last], ts[last] - ts[first]];
            let key = (times_ms[0], times_ms[1], times_ms[2], gaps(first, last));

            // With regular scrapes, consecutive windows have the same shape, which takes six divisions to compute.
            let shape = match previous {
                Some((known, shape)) if known == key => shape,
                _ => Shape::new(times_ms, key.3, divisor),
            };
            previous = Some((key, shape));

            self.spans.push(Span { step, first, last, shape });
            present[step / 64] |= 1 << (step % 64);
        }
    }

    /// Computes the values of the spans. Returns `false` if the query was canceled.
    fn evaluate<const COUNTER: bool>(
        &self,
        windows: &Windows<'_>,
        values: &[f64],
        has_resets: bool,
        divisor: f64,
        out: &mut [f64],
    ) -> bool {
        for Span { step, first, last, shape } in &self.spans {
            let first_value = values[*first];
            let mut increase = values[*last] - first_value;
            if has_resets {
                let lost = self.resets.lost_between(*first, *last);
                if lost.len() > UNCHECKED_RESETS_MAX && windows.is_over() {
                    return false;
                }
                increase = lost.iter().fold(increase, |increase, lost| increase + lost);
            }

            // A counter is not extrapolated below zero. No extrapolation exceeds 1.1 times the sampled time, so that
            // cannot happen to one that starts above twice its increase.
            let may_reach_zero = COUNTER && first_value <= 2.0 * increase && increase > 0.0 && first_value >= 0.0;
            let factor = if may_reach_zero {
                shape.extrapolation.factor(Some(shape.extrapolation.sampled * (first_value / increase))) / divisor
            } else {
                shape.factor
            };
            out[*step] = increase * factor;
        }

        true
    }
}

impl Shape {
    fn new(times_ms: [i64; 3], gaps: f64, divisor: f64) -> Self {
        let [to_start, to_end, sampled] = times_ms.map(|ms| ms as f64 / 1000.0);
        let extrapolation = Extrapolation { to_start, to_end, sampled, gaps };
        Self { extrapolation, factor: extrapolation.factor(None) / divisor }
    }
}

//! Estimates the raw samples that a downsampled file omits, where a query needs them. `docs/adr/0069-estimates.md` has
//! the reasons.
//!
//! The omitted samples are taken to be evenly spaced ([`stretch`]), and get their values from the kept ones ([`values`]).
//! Only those next to the ends of a range are put back. Each range then consists of whole groups of samples, as if it
//! were aligned with the windows, and the ordinary kernels evaluate it.
//!
//! Invariant: an estimate depends only on samples within [a few windows](pharos_storage::downsample::ESTIMATE_REACH_WINDOWS)
//! of it. A step therefore has the same result whichever node evaluates it, and whichever other steps are evaluated with it.

mod bounds;
mod imported;
mod stretch;
mod values;

use pharos_model::TimestampMs;
use pharos_storage::downsample::has_counter_name;

use self::bounds::Bounds;
use self::stretch::Stretch;
use self::values::{Piece, Quantity, Value};
use crate::functions::{Grid, RangeFunction, SeriesSamples};
use crate::plan::{Read, Scan};
use crate::source::{Condensing, DownsampledSpan, SampleColumns};

/// The size of a sample's time, value, start time and count of omitted samples.
const ESTIMATE_BYTES: usize = 32;

/// Makes the estimates for one scan.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Estimator {
    quantity: Quantity,
    bounds: Bounds,
    /// Whether the function adds up histograms, of which downsampled files have no sums.
    adds_histograms: bool,
    /// Samples that storage may have condensed need no estimates, and no longer lie within one window.
    condensing: Option<Condensing>,
}

/// What a response has to say about a series whose raw samples have expired.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Caveats {
    pub is_estimated: bool,
    /// Whether histograms were left out because the function has no estimate for them.
    pub lacks_histograms: bool,
}

/// The floats or the histograms of a series. `left_out` may be empty.
#[derive(Debug)]
struct Column<'a, V> {
    ts: &'a [TimestampMs],
    values: &'a [V],
    left_out: &'a [i64],
}

impl<V> Column<'_, V> {
    fn left_out_at(&self, at: usize) -> i64 {
        self.left_out.get(at).copied().unwrap_or(0)
    }
}

impl Estimator {
    pub(crate) fn for_scan(scan: &Scan, grid: &Grid, condensing: Option<Condensing>) -> Self {
        use RangeFunction as F;
        let (function, range_ms) = match &scan.read {
            Read::Range { call, range_ms, .. } => (Some(call.function), *range_ms),
            _ => (None, 0),
        };
        let quantity = match function {
            Some(F::Rate | F::Increase | F::Irate) => Quantity::Counter,
            Some(F::Delta) => Quantity::Gauge,
            Some(F::SumOverTime | F::AvgOverTime | F::CountOverTime) => Quantity::Sum,
            Some(F::MinOverTime) => Quantity::Min,
            Some(F::MaxOverTime) => Quantity::Max,
            _ => Quantity::Sample,
        };

        let shift = scan.selector.shift;
        let n = if shift.is_pinned() { 1 } else { grid.n };
        let ends = Grid { start_ms: shift.reference(grid.start_ms), step_ms: grid.step_ms, n };
        let adds_histograms = matches!(function, Some(F::SumOverTime | F::AvgOverTime));
        Self { quantity, bounds: Bounds { ends, range_ms }, adds_histograms, condensing }
    }

    /// Returns an upper bound on the memory of the samples that [`Self::fill`] puts back.
    pub(crate) fn added_bytes_max(&self, samples: &SeriesSamples<'_>) -> usize {
        // Each step cuts at both ends of its range, and each kept sample may begin a run of samples.
        let added = |left_out: &[i64]| {
            let omitted = left_out.iter().fold(0_usize, |sum, &count| sum.saturating_add(count.max(0) as usize));
            omitted.min(2 * self.bounds.ends.n + left_out.len())
        };
        let largest = samples.histograms.list.iter().map(|histogram| histogram.size_bytes()).max().unwrap_or(0);

        let of_histograms = added(samples.histograms.left_out).saturating_mul(ESTIMATE_BYTES + largest);
        of_histograms.saturating_add(added(samples.left_out) * ESTIMATE_BYTES)
    }

    /// Fills `out` with the samples of a series and the estimates that the steps need.
    pub(crate) fn fill(
        &self,
        samples: SeriesSamples<'_>,
        spans: &[DownsampledSpan],
        metric_name: &str,
        out: &mut SampleColumns,
    ) -> Caveats {
        let SeriesSamples { floats, float_start_ts, left_out, histograms } = samples;
        let is_counter = has_counter_name(metric_name);
        let mut caveats = Caveats::default();
        out.clear();

        let kept = Column { ts: floats.ts, values: floats.values, left_out };
        let evened = imported::evened(&kept, spans, self.quantity);
        let kept = match &evened {
            Some((values, left_out)) => Column { values, left_out, ..kept },
            None => kept,
        };
        caveats.is_estimated |= self.restore(&kept, spans, is_counter, |at, ts, value, left_out| {
            out.ts.push(ts);
            out.values.push(value);
            out.start_ts.extend(float_start_ts.get(at));
            out.left_out.push(left_out);
        });

        let kept = Column { ts: histograms.ts, values: histograms.list, left_out: histograms.left_out };
        let lacks_sums = self.adds_histograms && !kept.left_out.is_empty();
        let is_estimated = self.restore(&kept, spans, is_counter, |at, ts, histogram, left_out| {
            if lacks_sums && span_at(spans, ts).is_some() {
                caveats.lacks_histograms |= self.bounds.may_include(ts, ts);
                return;
            }
            out.histogram_ts.push(ts);
            out.histograms.push(histogram);
            out.histogram_start_ts.extend(histograms.start_ts.get(at));
            out.histogram_left_out.push(left_out);
        });
        caveats.is_estimated |= is_estimated && !lacks_sums;
        caveats
    }

    /// Passes the kept and the estimated samples to `push` in time order. It gets the position of the kept sample that
    /// represents a sample, its time, its value, and the number of samples before it that are still omitted.
    ///
    /// Returns whether anything was estimated in place of expired samples.
    fn restore<V: Value>(
        &self,
        kept: &Column<'_, V>,
        spans: &[DownsampledSpan],
        has_counter_name: bool,
        mut push: impl FnMut(usize, TimestampMs, V, i64),
    ) -> bool {
        let mut is_estimated = false;
        let mut span: Option<&DownsampledSpan> = None;
        let mut cuts = Vec::new();
        let are_disjoint = spans.is_sorted_by(|a, b| a.times.end_ms < b.times.start_ms);
        let cuts_only_at_bounds = self.bounds.cuts_only_at_bounds(self.quantity);
        let mut next_bound_ms = TimestampMs::MIN;

        for (at, (&ts, own)) in kept.ts.iter().zip(kept.values).enumerate() {
            // Most windows of a long step contain no bound, and estimating their times would dominate the query.
            let previous_ms = kept.ts[..at].last().copied();
            if let Some(previous_ms) = previous_ms.filter(|ms| cuts_only_at_bounds && *ms >= next_bound_ms) {
                next_bound_ms = self.bounds.next_after(previous_ms);
            }

            let omitted = kept.left_out_at(at);
            if omitted <= 0 || ts <= next_bound_ms {
                push(at, ts, own.clone(), omitted);
                continue;
            }
            if !(are_disjoint && span.is_some_and(|span| span.times.contains(ts))) {
                span = span_at(spans, ts);
            }

            let mut done = 0;
            let mut own = own.clone();
            if let Some(span) = span
                && !self.condensing.is_some_and(|condensing| condensing.middle_at(span.resolution_ms).contains(ts))
                && let Some(stretch) = Stretch::before(at, kept, span, V::is_marker)
            {
                self.bounds.find_cuts(&stretch, self.quantity, &mut cuts);
                let piece = |after, until| Piece { kept, at, stretch: &stretch, after, until, has_counter_name };
                for &cut in &cuts {
                    let Some(value) = V::estimate(self.quantity, &piece(done, cut)) else { break };
                    push(at, stretch.time_of(cut), value, cut - done - 1);
                    done = cut;
                }
                if done > 0 && self.quantity == Quantity::Sum {
                    own = V::estimate(self.quantity, &piece(done, omitted + 1)).unwrap_or(own);
                }
                is_estimated |= done > 0 && span.is_past_raw;
            }
            push(at, ts, own, omitted - done);
        }
        is_estimated
    }
}

/// Returns the coarsest span that contains a time.
pub(crate) fn span_at(spans: &[DownsampledSpan], ts: TimestampMs) -> Option<&DownsampledSpan> {
    spans.iter().filter(|span| span.times.contains(ts)).max_by_key(|span| span.resolution_ms)
}

#[cfg(test)]
mod tests;

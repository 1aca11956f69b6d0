//! Accumulates delta samples into cumulative totals.

use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::sample::is_stale;
use pharos_model::{CounterResetHint, FloatHistogram};

use super::Head;
use super::lookup::SampleValue;
use crate::index::Slot;

/// Maximum number of buckets that one side of an accumulated exponential histogram may span. Beyond it the resolution
/// is reduced, as in OpenTelemetry's `deltatocumulative` processor.
const SPANNED_BUCKETS_MAX: i64 = 160;
/// The coarsest schema of exponential histograms.
const SCHEMA_MIN: i32 = -4;
/// Maximum number of consecutive empty buckets that are cheaper to keep than starting a new span.
const EMPTY_BUCKETS_MAX: u32 = 2;

/// The cumulative value of a series.
#[derive(Debug)]
pub(super) enum Total {
    Float(f64),
    Histogram(PackedHistogram),
}

impl Total {
    pub(super) fn as_value(&self) -> SampleValue<'_> {
        match self {
            Self::Float(value) => SampleValue::Float(value.to_bits()),
            Self::Histogram(histogram) => SampleValue::Histogram(histogram),
        }
    }

    /// Returns the total plus `more`, or `None` if `more` would restart it.
    pub(super) fn plus(&self, more: SampleValue<'_>) -> Option<Self> {
        match (self, more) {
            (Self::Float(total), SampleValue::Float(bits)) => {
                let more = f64::from_bits(bits);
                (!is_stale(*total) && !is_stale(more)).then(|| Self::Float(total + more))
            }
            (Self::Histogram(total), SampleValue::Histogram(more)) => sum(total, more).map(Self::Histogram),
            _ => None,
        }
    }
}

impl Head {
    /// Returns the newest value of a series plus `more`. The total restarts after a staleness marker, and when the
    /// sample type changes.
    pub(super) fn total_with(&self, slot: Slot, more: SampleValue<'_>) -> Total {
        match more {
            SampleValue::Float(bits) => {
                let newest = f64::from_bits(self.series[slot.0 as usize].chunk.newest_bits());
                let more = f64::from_bits(bits);
                Total::Float(if is_stale(newest) || is_stale(more) { more } else { newest + more })
            }
            SampleValue::Histogram(more) => {
                let total = self.histograms.get(&slot).and_then(|open| sum(open.newest(), more));
                Total::Histogram(total.unwrap_or_else(|| more.clone()))
            }
        }
    }
}

/// Adds two histograms, or returns `None` if they cannot be added.
fn sum(newest: &PackedHistogram, more: &PackedHistogram) -> Option<PackedHistogram> {
    let is_marker = |histogram: &PackedHistogram| is_stale(f64::from_bits(histogram.sum_bits));
    if is_marker(newest) || is_marker(more) || newest.layout.custom_bound_bits != more.layout.custom_bound_bits {
        return None;
    }
    let mut total = newest.to_float();
    total.counter_reset_hint = CounterResetHint::Unknown;
    total.add(&more.to_float()).ok()?;
    total.compact_keeping(EMPTY_BUCKETS_MAX);
    while !total.uses_custom_buckets() && spanned_buckets(&total) > SPANNED_BUCKETS_MAX && total.schema > SCHEMA_MIN {
        total.reduce_resolution(total.schema - 1).ok()?;
    }
    PackedHistogram::try_from(&total).ok()
}

/// Returns the number of buckets from the first to the last bucket of the wider side.
fn spanned_buckets(histogram: &FloatHistogram) -> i64 {
    let sides = [&histogram.positive_spans, &histogram.negative_spans];
    let spanned: [i64; 2] = sides.map(|spans| {
        let gaps = spans.iter().skip(1).map(|span| i64::from(span.offset));
        gaps.chain(spans.iter().map(|span| i64::from(span.length))).sum()
    });
    spanned[0].max(spanned[1])
}

//! Encodes chunks of native histograms with float counts. All histograms in a chunk have the same bucket layout, and
//! there is no counter reset between them.

use std::sync::Arc;

use pharos_model::histogram::{CUSTOM_BUCKETS_SCHEMA, Span};
use pharos_model::sample::is_stale;
use pharos_model::{CounterResetHint, FloatHistogram, TimestampMs};

use super::bits::{BitWriter, XorFloat};
use super::start_timestamps::StartTimestamps;

/// The exponents of the zero thresholds that are encoded in one byte.
const EXPONENTS: std::ops::RangeInclusive<i32> = -242..=11;
/// The largest bound, in thousandths, that has a short encoding. Only whole multiples of 0.001 qualify.
const SHORT_BOUND_MAX: f64 = 33_554_430.0;

/// Returns how many histograms from the start of the slice can share one chunk.
pub(super) fn run(histograms: &[Arc<FloatHistogram>]) -> usize {
    let follows = histograms.windows(2).take_while(|pair| can_share_chunk(&pair[0], &pair[1])).count();
    histograms.len().min(follows + 1)
}

fn can_share_chunk(before: &FloatHistogram, next: &FloatHistogram) -> bool {
    let is_gauge = |histogram: &FloatHistogram| histogram.counter_reset_hint == CounterResetHint::Gauge;
    let counts_on = match next.counter_reset_hint {
        CounterResetHint::Gauge => is_gauge(before),
        CounterResetHint::NotCounterReset => !is_gauge(before),
        CounterResetHint::Unknown | CounterResetHint::CounterReset => false,
    };
    let layout = |histogram: &FloatHistogram| (histogram.schema, histogram.zero_threshold.to_bits());
    counts_on
        && !is_stale(before.sum)
        && !is_stale(next.sum)
        && layout(before) == layout(next)
        && before.positive_spans == next.positive_spans
        && before.negative_spans == next.negative_spans
        && before.custom_values == next.custom_values
}

/// Encodes a chunk. There must be at least one histogram, and all must belong to one `run`.
pub(super) fn encode(
    ts: &[TimestampMs],
    histograms: &[Arc<FloatHistogram>],
    starts: Option<&StartTimestamps<'_>>,
) -> Vec<u8> {
    let first = &*histograms[0];
    let marker = is_stale(first.sum).then(|| FloatHistogram { sum: first.sum, ..FloatHistogram::default() });
    let layout = marker.as_ref().unwrap_or(first);
    let count = (ts.len() as u16).to_be_bytes();
    let reset = header(layout.counter_reset_hint);
    let mut out = BitWriter::behind(&match starts {
        Some(starts) => [reset | count[0], count[1], starts.header()],
        None => [count[0], count[1], reset],
    });
    let put_start = |out: &mut BitWriter, i: usize| starts.iter().for_each(|starts| starts.put(out, i));

    put_layout(&mut out, layout);
    out.put_varbit(ts[0]);
    numbers(layout).for_each(|number| out.put_float(number));
    put_start(&mut out, 0);

    let mut written: Vec<XorFloat> = numbers(layout).map(XorFloat::after).collect();
    let mut before = ts[0];
    let mut step = 0;
    for (i, (ts, histogram)) in ts.iter().zip(histograms).enumerate().skip(1) {
        let next = ts.wrapping_sub(before);
        out.put_varbit(next.wrapping_sub(step));
        written.iter_mut().zip(numbers(histogram)).for_each(|(written, number)| written.put(&mut out, number));
        put_start(&mut out, i);
        (before, step) = (*ts, next);
    }
    out.finish()
}

/// Returns the header byte, which records whether a counter reset preceded the chunk.
fn header(hint: CounterResetHint) -> u8 {
    match hint {
        CounterResetHint::Unknown => 0,
        CounterResetHint::NotCounterReset => 0b0100_0000,
        CounterResetHint::CounterReset => 0b1000_0000,
        CounterResetHint::Gauge => 0b1100_0000,
    }
}

/// Returns the counts and the sum, in the order in which they are written.
fn numbers(histogram: &FloatHistogram) -> impl Iterator<Item = f64> + '_ {
    let totals = [histogram.count, histogram.zero_count, histogram.sum];
    totals.into_iter().chain(histogram.positive_buckets.iter().chain(&histogram.negative_buckets).copied())
}

fn put_layout(out: &mut BitWriter, histogram: &FloatHistogram) {
    put_zero_threshold(out, histogram.zero_threshold);
    out.put_varbit(histogram.schema.into());
    put_spans(out, &histogram.positive_spans);
    put_spans(out, &histogram.negative_spans);
    if histogram.schema == CUSTOM_BUCKETS_SCHEMA {
        out.put_uvarbit(histogram.custom_values.len() as u64);
        histogram.custom_values.iter().for_each(|bound| put_bound(out, *bound));
    }
}

fn put_spans(out: &mut BitWriter, spans: &[Span]) {
    out.put_uvarbit(spans.len() as u64);
    for span in spans {
        out.put_uvarbit(span.length.into());
        out.put_varbit(span.offset.into());
    }
}

/// Writes a zero threshold. Powers of two take one byte, and other values take nine.
fn put_zero_threshold(out: &mut BitWriter, threshold: f64) {
    const MANTISSA_BITS: u32 = f64::MANTISSA_DIGITS - 1;
    if threshold == 0.0 {
        return out.put(0, 8);
    }
    // This is the exponent for a mantissa between 0.5 and 1, as C's `frexp` returns it.
    let exponent = (threshold.to_bits() >> MANTISSA_BITS) as i32 - 1022;
    let is_power = threshold.to_bits() << (64 - MANTISSA_BITS) == 0;
    if is_power && EXPONENTS.contains(&exponent) {
        out.put((exponent + 243) as u64, 8);
    } else {
        out.put(255, 8);
        out.put_float(threshold);
    }
}

fn put_bound(out: &mut BitWriter, bound: f64) {
    let thousandths = bound * 1000.0;
    let is_short = (0.0..=SHORT_BOUND_MAX).contains(&thousandths) && thousandths.round() / 1000.0 == bound;
    if is_short {
        out.put_uvarbit(thousandths.round() as u64 + 1);
    } else {
        out.put(0, 1);
        out.put_float(bound);
    }
}

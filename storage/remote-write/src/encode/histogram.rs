//! Encodes native histograms. The encoding is the same in both protocol versions, except for start timestamps.

use pharos_model::binary::{put_varint, zigzag};
use pharos_model::histogram::Span;
use pharos_model::{CounterResetHint, FloatHistogram};

use super::protobuf::{put_bytes, put_double, put_doubles, put_integer, put_integers, put_signed, put_tag};
use crate::batch::HistogramSample;

/// Above this value, a float cannot distinguish adjacent integers.
const WHOLE_MAX: f64 = (1_u64 << 53) as f64;

/// Appends the fields of a histogram. If all counts are integers, it is encoded as an integer histogram, as targets
/// expose it. Otherwise it is encoded with float counts.
pub(super) fn put(out: &mut Vec<u8>, sample: &HistogramSample) {
    let histogram = &*sample.histogram;
    let is_whole = is_whole(histogram);

    // The count field identifies the kind of histogram, so it is written even if it is 0.
    if is_whole {
        put_tag(out, 1, 0);
        put_varint(out, histogram.count as u64);
    } else {
        put_tag(out, 2, 1);
        out.extend_from_slice(&histogram.count.to_bits().to_le_bytes());
    }

    put_double(out, 3, histogram.sum);
    put_signed(out, 4, i64::from(histogram.schema));
    put_double(out, 5, histogram.zero_threshold);
    if is_whole {
        put_tag(out, 6, 0);
        put_varint(out, histogram.zero_count as u64);
    } else {
        put_tag(out, 7, 1);
        out.extend_from_slice(&histogram.zero_count.to_bits().to_le_bytes());
    }

    put_side(out, 8, &histogram.negative_spans, &histogram.negative_buckets, is_whole);
    put_side(out, 11, &histogram.positive_spans, &histogram.positive_buckets, is_whole);
    put_integer(
        out,
        14,
        match histogram.counter_reset_hint {
            CounterResetHint::Unknown => 0,
            CounterResetHint::CounterReset => 1,
            CounterResetHint::NotCounterReset => 2,
            CounterResetHint::Gauge => 3,
        },
    );
    put_integer(out, 15, sample.ts as u64);
    put_doubles(out, 16, &histogram.custom_values);
}

/// Appends one side of a histogram, using three consecutive field numbers: the spans, the integer deltas and the float
/// counts.
fn put_side(out: &mut Vec<u8>, field: u32, spans: &[Span], buckets: &[f64], is_whole: bool) {
    let mut bytes = Vec::new();
    for span in spans {
        bytes.clear();
        put_signed(&mut bytes, 1, i64::from(span.offset));
        put_integer(&mut bytes, 2, u64::from(span.length));
        put_bytes(out, field, &bytes);
    }
    if is_whole {
        let before = std::iter::once(&0.0).chain(buckets);
        put_integers(
            out,
            field + 1,
            buckets.iter().zip(before).map(|(count, before)| zigzag(*count as i64 - *before as i64)),
        );
    } else {
        put_doubles(out, field + 2, buckets);
    }
}

fn is_whole(histogram: &FloatHistogram) -> bool {
    let buckets = histogram.positive_buckets.iter().chain(&histogram.negative_buckets);
    let mut counts = buckets.chain([&histogram.count, &histogram.zero_count]);
    counts.all(|count| (0.0..=WHOLE_MAX).contains(count) && count.fract() == 0.0)
}

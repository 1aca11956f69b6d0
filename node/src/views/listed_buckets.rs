//! Reconstructs a native histogram from the usual JSON form, which lists only the buckets that are not empty.
//!
//! That works if the buckets show an exponential schema. The bounds of empty custom buckets are lost, and bounds that are
//! all powers of two may be custom ones. The threshold of an empty zero bucket is taken as zero, and a histogram without
//! buckets gets the finest schema, so that neither makes a sum coarser.

use pharos_model::FloatHistogram;
use pharos_model::histogram::Span;

use super::histogram::Float;

const SCHEMA_MIN: i32 = -4;
const SCHEMA_MAX: i32 = 8;
/// The rules of bounds that exponential buckets have.
const POSITIVE: u8 = 0;
const NEGATIVE: u8 = 1;
const ZERO: u8 = 3;
/// The share by which rounding may put the buckets above the count.
const ROUNDING: f64 = 1e-9;

/// The rule of the bounds, the lower bound, the upper bound and the count.
pub(super) type ListedBucket = (u8, Float, Float, Float);

/// A bucket of one side, with the magnitudes of its bounds.
struct Cell {
    inner: f64,
    outer: f64,
    count: f64,
}

/// Returns the histogram that has exactly these buckets, or `None` if they do not determine one.
pub(super) fn reconstruct(count: f64, sum: f64, listed: &[ListedBucket]) -> Option<FloatHistogram> {
    let mut positive = Vec::<Cell>::new();
    let mut negative = Vec::<Cell>::new();
    let mut histogram = FloatHistogram { count, sum, schema: SCHEMA_MAX, ..FloatHistogram::default() };
    for &(rule, Float(lower), Float(upper), Float(count)) in listed {
        match rule {
            POSITIVE => positive.push(Cell { inner: lower, outer: upper, count }),
            NEGATIVE => negative.push(Cell { inner: -upper, outer: -lower, count }),
            ZERO if upper.is_finite() => (histogram.zero_threshold, histogram.zero_count) = (upper, count),
            _ => return None,
        }
    }
    negative.reverse();

    // The zero bucket may cut off a part of its neighbours, so the widest bucket shows the schema.
    let widest = positive.iter().chain(&negative).map(|cell| cell.outer / cell.inner).reduce(f64::max);
    if let Some(ratio) = widest {
        histogram.schema = -ratio.log2().log2().round().clamp(-100.0, 100.0) as i32;
    }

    let may_be_custom = histogram.schema <= 0 && listed.iter().all(|bucket| bucket.0 == POSITIVE);
    // A difference of histograms may have a negative zero bucket, which is not listed.
    let excess = listed.iter().map(|(_, _, _, count)| count.0).sum::<f64>() - count;
    let magnitude: f64 = listed.iter().map(|(_, _, _, count)| count.0.abs()).sum();
    if may_be_custom || excess > ROUNDING * magnitude || !(SCHEMA_MIN..=SCHEMA_MAX).contains(&histogram.schema) {
        return None;
    }

    (histogram.positive_spans, histogram.positive_buckets) = side(&positive, histogram.schema)?;
    (histogram.negative_spans, histogram.negative_buckets) = side(&negative, histogram.schema)?;

    let given = listed.iter().map(|&(rule, Float(lower), Float(upper), _)| (rule, lower, upper));
    let is_same = histogram.disjoint_buckets().map(|it| (it.boundary_rule(), it.lower, it.upper)).eq(given);
    is_same.then_some(histogram)
}

/// Returns the spans and the counts of cells, which must be in the order of their distance from zero.
fn side(cells: &[Cell], schema: i32) -> Option<(Vec<Span>, Vec<f64>)> {
    let mut spans = Vec::<Span>::new();
    let mut end = 0_i32;
    for cell in cells {
        let index = (cell.outer.log2() * f64::from(schema).exp2()).round();
        if !index.is_finite() {
            return None;
        }
        let offset = index as i32 - end;
        match spans.last_mut() {
            Some(_) if offset < 0 => return None,
            Some(span) if offset == 0 => span.length += 1,
            _ => spans.push(Span { offset, length: 1 }),
        }
        end += offset + 1;
    }
    Some((spans, cells.iter().map(|cell| cell.count).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_exponential_schema_is_reconstructed() {
        for schema in SCHEMA_MIN..=SCHEMA_MAX {
            let histogram = FloatHistogram {
                schema,
                count: 15.0,
                sum: 2.5,
                zero_threshold: 1e-100,
                zero_count: 1.0,
                positive_spans: vec![Span { offset: -3, length: 2 }, Span { offset: 5, length: 1 }],
                positive_buckets: vec![2.0, 3.0, 4.0],
                negative_spans: vec![Span { offset: 1, length: 2 }],
                negative_buckets: vec![1.0, 4.0],
                ..FloatHistogram::default()
            };
            let buckets = histogram.disjoint_buckets();
            let listed: Vec<ListedBucket> =
                buckets.map(|it| (it.boundary_rule(), Float(it.lower), Float(it.upper), Float(it.count))).collect();
            assert_eq!(reconstruct(15.0, 2.5, &listed), Some(histogram.clone()));
            assert_eq!(reconstruct(14.0, 2.5, &listed), None);
        }
    }

    #[test]
    fn buckets_that_may_be_custom_are_refused() {
        for (rule, lower, upper) in [
            (POSITIVE, 1.0, 2.0),
            (POSITIVE, 1.0, 1.5),
            (POSITIVE, 0.0, 1.0),
            (POSITIVE, -2.0, -1.0),
            (POSITIVE, 1.0, f64::INFINITY),
            (ZERO, f64::NEG_INFINITY, 1.0),
        ] {
            assert_eq!(reconstruct(1.0, 1.0, &[(rule, Float(lower), Float(upper), Float(1.0))]), None, "{lower}");
        }
    }
}

//! Converts OTLP histogram points to native histograms, encoded as [`crate::remote_write`] expects them.

use pharos_model::TimestampMs;
use pharos_model::binary::zigzag;
use pharos_model::sample::stale_nan;

use super::message::{Buckets, Point, to_ms};
use super::series::put_double;
use crate::wire::{put_bytes, put_varint};

/// The coarsest and finest resolutions of native histograms.
const SCALE_MIN: i32 = -4;
const SCALE_MAX: i32 = 8;
/// The schema of native histograms with custom buckets.
const CUSTOM_BOUNDS: i64 = -53;
/// The zero threshold of points that have none. Their stored series have this one, and queries take a threshold that
/// falls for a counter reset.
const ZERO_THRESHOLD_DEFAULT: f64 = 1e-128;
/// Maximum number of consecutive empty buckets within a span. A longer run starts a new span.
const EMPTY_BUCKETS_MAX: i64 = 2;
/// The `ResetHint` of gauge histograms.
const GAUGE: u64 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot convert exponential to native histogram. Scale must be >= {min}, was {0}", min = SCALE_MIN)]
pub(super) struct ScaleError(i32);

/// The sparse layout of buckets: the non-empty ones, and short runs of empty ones between them.
#[derive(Debug, Default, PartialEq, Eq)]
struct Layout {
    /// The offset and length of each span.
    spans: Vec<(i64, u64)>,
    deltas: Vec<i64>,
}

/// Appends an exponential histogram as a native histogram field. Bucket indexes are shifted by one, because OTLP
/// indexes a bucket by its lower bound and Prometheus by its upper bound.
pub(super) fn put_exponential(out: &mut Vec<u8>, point: &Point<'_>, is_delta: bool) -> Result<(), ScaleError> {
    if point.scale < SCALE_MIN {
        return Err(ScaleError(point.scale));
    }
    let merged = (point.scale - SCALE_MAX).clamp(0, 63);
    let side = |buckets: &Buckets| {
        let index = |at: usize| ((i64::from(buckets.offset) + at as i64) >> merged) + 1;
        Layout::new(buckets.counts.iter().enumerate().map(|(at, count)| (index(at), *count)))
    };
    let mut fields = common_fields(point, i64::from(point.scale.min(SCALE_MAX)), is_delta);
    let zero_threshold = if point.zero_threshold > 0.0 { point.zero_threshold } else { ZERO_THRESHOLD_DEFAULT };
    put_double(&mut fields, 5, zero_threshold);
    put_varint(&mut fields, 6, point.zero_count);
    side(&point.negative).put(&mut fields, 8, 9);
    side(&point.positive).put(&mut fields, 11, 12);
    put_bytes(out, 4, &fields);
    Ok(())
}

/// Appends a histogram with explicit bounds as a native histogram field with custom buckets.
pub(super) fn put_explicit(out: &mut Vec<u8>, point: &Point<'_>, is_delta: bool) {
    let mut fields = common_fields(point, CUSTOM_BOUNDS, is_delta);
    let buckets = point.counts.iter().enumerate().map(|(at, count)| (at as i64, *count));
    Layout::new(buckets).put(&mut fields, 11, 12);
    let bounds: Vec<u8> = point.bounds.iter().flat_map(|bound| bound.to_le_bytes()).collect();
    put_bytes(&mut fields, 16, &bounds);
    put_bytes(out, 4, &fields);
}

fn common_fields(point: &Point<'_>, schema: i64, is_delta: bool) -> Vec<u8> {
    let mut fields = Vec::with_capacity(128);
    let sum = if point.is_marker() { stale_nan() } else { point.sum.unwrap_or_default() };
    put_varint(&mut fields, 1, point.count);
    put_double(&mut fields, 3, sum);
    put_varint(&mut fields, 4, zigzag(schema));
    if is_delta {
        put_varint(&mut fields, 14, GAUGE);
    }
    let ts: TimestampMs = to_ms(point.time_ns);
    let start: TimestampMs = to_ms(point.start_ns);
    put_varint(&mut fields, 15, ts as u64);
    if start != 0 {
        put_varint(&mut fields, 17, start as u64);
    }
    fields
}

impl Layout {
    /// Builds the layout from pairs of index and count, in ascending index order. Counts with the same index are merged
    /// into one bucket.
    fn new(buckets: impl Iterator<Item = (i64, u64)>) -> Self {
        let mut layout = Self::default();
        let mut next = 0;
        let mut last = 0i64;
        let mut buckets = buckets.peekable();
        while let Some((index, mut count)) = buckets.next() {
            while let Some((_, more)) = buckets.next_if(|(other, _)| *other == index) {
                count = count.wrapping_add(more);
            }
            if count == 0 {
                continue;
            }

            let gap = index - next;
            match layout.spans.last_mut() {
                Some((_, length)) if gap <= EMPTY_BUCKETS_MAX => {
                    *length += gap as u64 + 1;
                    for _ in 0..gap {
                        layout.deltas.push(std::mem::take(&mut last).wrapping_neg());
                    }
                }
                _ => layout.spans.push((gap, 1)),
            }

            let count = count as i64;
            layout.deltas.push(count.wrapping_sub(std::mem::replace(&mut last, count)));
            next = index + 1;
        }

        layout
    }

    fn put(&self, out: &mut Vec<u8>, spans: u32, deltas: u32) {
        let mut fields = Vec::new();
        for (offset, length) in &self.spans {
            fields.clear();
            put_varint(&mut fields, 1, zigzag(*offset));
            put_varint(&mut fields, 2, *length);
            put_bytes(out, spans, &fields);
        }
        for delta in &self.deltas {
            put_varint(out, deltas, zigzag(*delta));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout(buckets: &[(i64, u64)]) -> (Vec<(i64, u64)>, Vec<i64>) {
        let Layout { spans, deltas } = Layout::new(buckets.iter().copied());
        (spans, deltas)
    }

    #[test]
    fn small_gaps_are_written_out_and_large_ones_are_not() {
        assert_eq!(layout(&[]), (vec![], vec![]));
        assert_eq!(layout(&[(0, 0), (1, 0)]), (vec![], vec![]));
        assert_eq!(layout(&[(-2, 3), (-1, 5)]), (vec![(-2, 2)], vec![3, 2]));
        assert_eq!(layout(&[(1, 3), (2, 0), (3, 0), (4, 1)]), (vec![(1, 4)], vec![3, -3, 0, 1]));
        assert_eq!(layout(&[(1, 3), (5, 4)]), (vec![(1, 1), (3, 1)], vec![3, 1]));
        // Two buckets of a finer resolution are merged.
        assert_eq!(layout(&[(1, 3), (1, 4), (2, 1)]), (vec![(1, 2)], vec![7, -6]));
    }
}

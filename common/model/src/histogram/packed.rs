//! The stored form of a histogram. The layout is separate from the counts, because between samples of a series the
//! layout rarely changes and few counts do. [`super::wire`] defines the byte encoding.
//!
//! Invariants: a packed histogram is valid and fits in [`HISTOGRAM_BYTES_MAX`]. Bitwise equal histograms have equal
//! packed forms, and unpacking restores the same bits.

use std::sync::Arc;

use super::{CounterResetHint, FloatHistogram, HistogramError, Span};
use crate::binary::{varint_len, zigzag};

const VARINT_BYTES_MAX: usize = 10;
pub(super) const FLOAT_BYTES: usize = 8;

/// The maximum encoded size of one histogram, which allows about 4,000 buckets with float counts.
pub const HISTOGRAM_BYTES_MAX: usize = 32 << 10;
/// The limit up to which a float represents every integer exactly.
const WHOLE_MAX: i64 = 1 << 53;

/// All fields of a histogram except the counts, the sum and the hint.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Layout {
    pub counts: CountKind,
    pub schema: i32,
    pub zero_threshold_bits: u64,
    pub positive_spans: Vec<Span>,
    pub negative_spans: Vec<Span>,
    pub custom_bound_bits: Vec<u64>,
}

/// The representation of a packed histogram's counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CountKind {
    /// Integers. Each bucket is the difference from the previous one, and the first bucket of each side is absolute.
    #[default]
    Whole,
    /// The bit patterns of floats.
    Float,
}

/// A histogram stored as a layout and its counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PackedHistogram {
    pub hint: CounterResetHint,
    pub layout: Arc<Layout>,
    pub sum_bits: u64,
    /// The total count, the zero count, the positive buckets and the negative buckets, in the representation that the
    /// layout specifies.
    pub numbers: Vec<u64>,
}

/// The reason why a histogram cannot be stored.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum PackError {
    #[error(transparent)]
    Invalid(#[from] HistogramError),
    #[error("histogram of {bytes} bytes is over the limit of {HISTOGRAM_BYTES_MAX}")]
    TooLarge { bytes: usize },
}

impl Layout {
    fn of(histogram: &FloatHistogram, counts: CountKind) -> Self {
        Self {
            counts,
            schema: histogram.schema,
            zero_threshold_bits: histogram.zero_threshold.to_bits(),
            positive_spans: histogram.positive_spans.clone(),
            negative_spans: histogram.negative_spans.clone(),
            custom_bound_bits: histogram.custom_values.iter().map(|bound| bound.to_bits()).collect(),
        }
    }

    /// Returns the length of `numbers` for a histogram with this layout.
    pub fn number_count(&self) -> u64 {
        FIRST_BUCKET as u64 + buckets_of(&self.positive_spans) + buckets_of(&self.negative_spans)
    }

    /// Returns whether both layouts have the same bucket bounds, so that their counts are comparable. They may differ
    /// in which buckets are present.
    fn has_bounds_of(&self, other: &Self) -> bool {
        self.schema == other.schema
            && self.zero_threshold_bits == other.zero_threshold_bits
            && self.custom_bound_bits == other.custom_bound_bits
    }
}

/// The index of the first positive bucket in `numbers`.
const FIRST_BUCKET: usize = 2;

fn buckets_of(spans: &[Span]) -> u64 {
    spans.iter().map(|span| u64::from(span.length)).sum()
}

impl TryFrom<&FloatHistogram> for PackedHistogram {
    type Error = PackError;

    fn try_from(histogram: &FloatHistogram) -> Result<Self, PackError> {
        histogram.validate()?;
        let whole = whole_numbers(histogram);
        let counts = if whole.is_some() { CountKind::Whole } else { CountKind::Float };
        let packed = Self {
            hint: histogram.counter_reset_hint,
            layout: Arc::new(Layout::of(histogram, counts)),
            sum_bits: histogram.sum.to_bits(),
            numbers: whole.unwrap_or_else(|| counts_of(histogram).map(f64::to_bits).collect()),
        };
        match encoded_len_max(&packed) {
            bytes if bytes > HISTOGRAM_BYTES_MAX => Err(PackError::TooLarge { bytes }),
            _ => Ok(packed),
        }
    }
}

/// Returns an upper bound on the size of the histogram's full encoding, without encoding it.
pub(super) fn encoded_len_max(histogram: &PackedHistogram) -> usize {
    let Layout { positive_spans, negative_spans, custom_bound_bits, .. } = &*histogram.layout;
    let spans = positive_spans.len() + negative_spans.len();
    let numbers = match histogram.layout.counts {
        CountKind::Whole => histogram.numbers.iter().map(|number| varint_len(zigzag(*number as i64))).sum(),
        CountKind::Float => histogram.numbers.len() * FLOAT_BYTES,
    };
    // The fixed part consists of the flags, the schema, the zero threshold, three lengths and the sum.
    let fixed = 1 + 4 * VARINT_BYTES_MAX + 2 * FLOAT_BYTES;
    fixed + spans * VARINT_BYTES_MAX + custom_bound_bits.len() * FLOAT_BYTES + numbers
}

fn counts_of(histogram: &FloatHistogram) -> impl Iterator<Item = f64> {
    let buckets = histogram.positive_buckets.iter().chain(&histogram.negative_buckets);
    [histogram.count, histogram.zero_count].into_iter().chain(buckets.copied())
}

/// Returns the counts as integers with delta-encoded buckets, or `None` if any count is not an integer.
fn whole_numbers(histogram: &FloatHistogram) -> Option<Vec<u64>> {
    let mut numbers = counts_of(histogram).map(whole).collect::<Option<Vec<u64>>>()?;
    let (positive, negative) = numbers[FIRST_BUCKET..].split_at_mut(histogram.positive_buckets.len());
    for side in [positive, negative] {
        let mut before = 0;
        for number in side {
            let count = std::mem::replace(&mut before, *number);
            *number = number.wrapping_sub(count);
        }
    }
    Some(numbers)
}

fn whole(count: f64) -> Option<u64> {
    let rounded = count as i64;
    // Compare the bits, because -0 must not become 0.
    let exact = (rounded as f64).to_bits() == count.to_bits() && (0..=WHOLE_MAX).contains(&rounded);
    exact.then_some(rounded as u64)
}

impl PackedHistogram {
    /// Unpacks the histogram.
    pub fn to_float(&self) -> FloatHistogram {
        let layout = &*self.layout;
        let mut counts = self.counts();
        let count = counts.next().unwrap_or_default();
        let zero_count = counts.next().unwrap_or_default();
        let positive = buckets_of(&layout.positive_spans) as usize;
        FloatHistogram {
            counter_reset_hint: self.hint,
            schema: layout.schema,
            zero_threshold: f64::from_bits(layout.zero_threshold_bits),
            zero_count,
            count,
            sum: f64::from_bits(self.sum_bits),
            positive_spans: layout.positive_spans.clone(),
            negative_spans: layout.negative_spans.clone(),
            positive_buckets: counts.by_ref().take(positive).collect(),
            negative_buckets: counts.collect(),
            custom_values: layout.custom_bound_bits.iter().map(|bits| f64::from_bits(*bits)).collect(),
        }
    }

    /// Returns a histogram with only the count, sum, schema and hint, and no buckets.
    pub fn totals(&self) -> FloatHistogram {
        FloatHistogram {
            counter_reset_hint: self.hint,
            schema: self.layout.schema,
            count: self.counts().next().unwrap_or_default(),
            sum: f64::from_bits(self.sum_bits),
            ..FloatHistogram::default()
        }
    }

    /// Returns an empty histogram with the same bucket bounds. It represents the state before any observation, so it is
    /// marked as a counter reset.
    pub fn emptied(&self) -> Self {
        let layout = Layout {
            counts: CountKind::Whole,
            positive_spans: Vec::new(),
            negative_spans: Vec::new(),
            ..Layout::clone(&self.layout)
        };
        let numbers = vec![0; layout.number_count() as usize];
        let hint = CounterResetHint::CounterReset;
        let sum_bits = 0.0_f64.to_bits();
        Self { hint, layout: Arc::new(layout), sum_bits, numbers }
    }

    /// Returns the counts as absolute floats.
    fn counts(&self) -> impl Iterator<Item = f64> {
        let whole = self.layout.counts == CountKind::Whole;
        let first_negative = FIRST_BUCKET + buckets_of(&self.layout.positive_spans) as usize;
        let mut before = 0_u64;
        self.numbers.iter().enumerate().map(move |(at, &number)| {
            if !whole {
                return f64::from_bits(number);
            }
            let is_difference = at > FIRST_BUCKET && at != first_negative;
            before = if is_difference { before.wrapping_add(number) } else { number };
            before as i64 as f64
        })
    }

    /// Returns whether both histograms have the same data, ignoring the hint.
    pub fn has_data_of(&self, other: &Self) -> bool {
        self.sum_bits == other.sum_bits && self.numbers == other.numbers && self.layout == other.layout
    }

    /// Returns the hint that readers see if this sample follows `before` in the same chunk. As in Prometheus, a
    /// possible reset is reported as unknown, because samples between the two may have been deleted or may arrive
    /// later.
    pub fn hint_after(&self, before: &Self) -> CounterResetHint {
        if self.hint == CounterResetHint::Gauge {
            return CounterResetHint::Gauge;
        }
        let continues = before.hint != CounterResetHint::Gauge
            && self.hint != CounterResetHint::CounterReset
            && self.layout.has_bounds_of(&before.layout)
            && !self.has_less_than(before);
        if continues { CounterResetHint::NotCounterReset } else { CounterResetHint::Unknown }
    }

    /// Returns the hint that readers see for the first sample in a chunk.
    pub fn hint_alone(&self) -> CounterResetHint {
        if self.hint == CounterResetHint::Gauge { CounterResetHint::Gauge } else { CounterResetHint::Unknown }
    }

    fn has_less_than(&self, before: &Self) -> bool {
        if self.layout == before.layout {
            return self.counts().zip(before.counts()).any(|(now, before)| now < before);
        }
        FloatHistogram { counter_reset_hint: CounterResetHint::Unknown, ..self.to_float() }
            .detect_reset(&before.to_float())
    }
}

#[cfg(test)]
mod tests;

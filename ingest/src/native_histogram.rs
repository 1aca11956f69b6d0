//! Assembles native histograms from their fields, for the protobuf exposition format, remote write and OpenMetrics 2.0.
//!
//! The two protobuf messages have the same fields under different numbers. Each parser passes the fields to
//! [`NativeParts`], which builds the histogram at the end.

use pharos_model::binary::unzigzag;
use pharos_model::histogram::integer::IntegerHistogram;
use pharos_model::histogram::packed::PackError;
use pharos_model::histogram::{HistogramError, Span};
use pharos_model::sample::is_stale;
use pharos_model::{CounterResetHint, FloatHistogram};

use crate::wire::{BYTES, EntryLimit, FIXED64, Reader, Tag, VARINT, WireError};

type Result<T> = std::result::Result<T, WireError>;

/// The limit on the counts, spans and bounds of all histograms in a request, and so also on each list of one histogram.
pub(crate) const COUNTS: EntryLimit = EntryLimit { what: "counts in histograms", max: 4_000_000 };

/// The fields of one message that have been read so far. Repeated fields accumulate, and for other fields the last
/// value wins.
#[derive(Clone, Debug, Default)]
pub(crate) struct NativeParts {
    pub(crate) hint: CounterResetHint,
    pub(crate) schema: i32,
    pub(crate) zero_threshold: f64,
    pub(crate) count: Number,
    pub(crate) zero_count: Number,
    pub(crate) sum: f64,
    pub(crate) positive: Side,
    pub(crate) negative: Side,
    pub(crate) custom_values: Vec<f64>,
}

/// A count as an integer and as a float. The unused form is 0.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Number {
    pub(crate) integer: u64,
    pub(crate) float: f64,
}

/// The positive or negative buckets: deltas for an integer histogram, absolute counts for a float histogram.
#[derive(Clone, Debug, Default)]
pub(crate) struct Side {
    spans: Vec<Span>,
    deltas: Vec<i64>,
    counts: Vec<f64>,
}

impl Side {
    pub(crate) fn with_counts(spans: Vec<Span>, counts: Vec<f64>) -> Self {
        Self { spans, deltas: Vec::new(), counts }
    }

    pub(crate) fn with_whole_counts(spans: Vec<Span>, counts: Vec<i64>) -> Self {
        let mut before = 0;
        let deltas = counts.into_iter().map(|count| count.wrapping_sub(std::mem::replace(&mut before, count)));
        Self { spans, deltas: deltas.collect(), counts: Vec::new() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    /// Checks that the indexes of all buckets and of their neighbours fit into 32 bits.
    fn check_indexes(&self) -> std::result::Result<(), NativeError> {
        let mut end = 0;
        for span in &self.spans {
            let start = end + i64::from(span.offset);
            end = start + i64::from(span.length);
            if start <= i64::from(i32::MIN) || end > i64::from(i32::MAX) {
                return Err(NativeError::Index { start, length: span.length });
            }
        }
        Ok(())
    }

    /// Reads a `BucketSpan`.
    pub(crate) fn read_span(&mut self, fields: &mut Reader<'_>, tag: Tag) -> Result<()> {
        tag.expect(BYTES)?;
        let mut span = Span { offset: 0, length: 0 };
        let mut fields = fields.message(tag.field)?;
        while let Some(tag) = fields.tag()? {
            match tag.field {
                // A translated OTLP offset can exceed 32 bits, and must not wrap around to a valid index.
                1 => span.offset = signed(&mut fields, tag)?.clamp(i32::MIN.into(), i32::MAX.into()) as i32,
                2 => {
                    tag.expect(VARINT)?;
                    span.length = fields.varint()? as u32;
                }
                _ => fields.skip(tag)?,
            }
        }
        COUNTS.push(&mut self.spans, span)
    }

    pub(crate) fn read_deltas(&mut self, fields: &mut Reader<'_>, tag: Tag) -> Result<()> {
        if tag.wire_type != BYTES {
            return COUNTS.push(&mut self.deltas, signed(fields, tag)?);
        }
        let mut packed = fields.message(tag.field)?;
        while !packed.is_at_end() {
            COUNTS.push(&mut self.deltas, unzigzag(packed.varint()?))?;
        }
        Ok(())
    }

    pub(crate) fn read_counts(&mut self, fields: &mut Reader<'_>, tag: Tag) -> Result<()> {
        read_floats(&mut self.counts, fields, tag)
    }
}

/// Reads a repeated double, packed or unpacked.
pub(crate) fn read_floats(out: &mut Vec<f64>, fields: &mut Reader<'_>, tag: Tag) -> Result<()> {
    if tag.wire_type != BYTES {
        tag.expect(FIXED64)?;
        out.push(f64::from_bits(fields.fixed64()?));
        return Ok(());
    }
    let mut packed = fields.message(tag.field)?;
    while !packed.is_at_end() {
        out.push(f64::from_bits(packed.fixed64()?));
    }
    Ok(())
}

/// Reads a zigzag-encoded integer of any width.
pub(crate) fn signed(fields: &mut Reader<'_>, tag: Tag) -> Result<i64> {
    tag.expect(VARINT)?;
    fields.varint().map(unzigzag)
}

/// The decoded content of a histogram message.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Native {
    Histogram(FloatHistogram),
    /// The sum is a staleness marker, so the series has ended.
    StalenessMarker,
}

/// The reason why a histogram cannot be stored.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NativeError {
    #[error("span of {length} buckets from index {start} is out of range")]
    Index { start: i64, length: u32 },
    #[error(transparent)]
    Invalid(#[from] HistogramError),
    #[error(transparent)]
    Pack(#[from] PackError),
}

impl NativeParts {
    /// Returns whether any native field is set, as opposed to the empty native fields of a classic histogram.
    pub(crate) fn is_any(&self) -> bool {
        let has_zero = self.zero_threshold > 0.0 || self.zero_count.integer > 0 || self.zero_count.float > 0.0;
        has_zero || !self.positive.is_empty() || !self.negative.is_empty()
    }

    /// Returns whether an exposed histogram has float counts. Only its buckets show that if all counts are zero.
    pub(crate) fn has_float_counts(&self) -> bool {
        let has_buckets = !self.positive.counts.is_empty() || !self.negative.counts.is_empty();
        has_buckets || self.count.float > 0.0 || self.zero_count.float > 0.0
    }

    /// Returns the number of counts, spans and bounds.
    pub(crate) fn entries(&self) -> usize {
        let of_side = |side: &Side| side.spans.len() + side.deltas.len() + side.counts.len();
        of_side(&self.positive) + of_side(&self.negative) + self.custom_values.len()
    }

    /// Builds the histogram and validates it as Prometheus does. `is_float` selects the float or the integer counts.
    pub(crate) fn finish(self, is_float: bool) -> std::result::Result<Native, NativeError> {
        if is_stale(self.sum) {
            return Ok(Native::StalenessMarker);
        }
        self.positive.check_indexes()?;
        self.negative.check_indexes()?;

        let (mut histogram, total) = if is_float {
            (self.into_float(), Ok(()))
        } else {
            let whole = self.into_whole();
            (whole.to_float(), whole.validate_total())
        };
        // Senders may use a finer resolution than queries support. Merging buckets loses no observations.
        histogram.reduce_reserved_resolution();
        histogram.validate()?;
        total?;
        Ok(Native::Histogram(histogram))
    }

    fn into_float(self) -> FloatHistogram {
        FloatHistogram {
            counter_reset_hint: self.hint,
            schema: self.schema,
            zero_threshold: self.zero_threshold,
            zero_count: self.zero_count.float,
            count: self.count.float,
            sum: self.sum,
            positive_spans: self.positive.spans,
            negative_spans: self.negative.spans,
            positive_buckets: self.positive.counts,
            negative_buckets: self.negative.counts,
            custom_values: self.custom_values,
        }
    }

    fn into_whole(self) -> IntegerHistogram {
        IntegerHistogram {
            counter_reset_hint: self.hint,
            schema: self.schema,
            zero_threshold: self.zero_threshold,
            zero_count: self.zero_count.integer,
            count: self.count.integer,
            sum: self.sum,
            positive_spans: self.positive.spans,
            negative_spans: self.negative.spans,
            positive_deltas: self.positive.deltas,
            negative_deltas: self.negative.deltas,
            custom_values: self.custom_values,
        }
    }
}

//! Zero-copy readers for the OTLP messages of a metric and its points.

use std::borrow::Cow;

use pharos_model::{MetricType, TimestampMs};

use super::attributes::{self, Attribute};
use crate::native_histogram::{COUNTS, read_floats, signed};
use crate::wire::{BYTES, EntryLimit, FIXED64, Reader, Tag, VARINT, WireError};

const EXEMPLARS: EntryLimit = EntryLimit { what: "exemplars", max: 100_000 };
const QUANTILES: EntryLimit = EntryLimit { what: "quantiles in one point", max: 100_000 };

/// The OTLP metric types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Gauge,
    Sum,
    Histogram,
    ExponentialHistogram,
    Summary,
}

/// The aggregation temporality of a metric.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Temporality {
    #[default]
    Unspecified,
    /// Each point counts since the previous point.
    Delta,
    Cumulative,
}

/// A metric whose points have not been read yet.
#[derive(Debug, Default)]
pub(super) struct Metric<'a> {
    pub(super) name: Cow<'a, str>,
    pub(super) description: &'a [u8],
    pub(super) unit: Cow<'a, str>,
    pub(super) data: Option<Data<'a>>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Data<'a> {
    pub(super) kind: Kind,
    pub(super) temporality: Temporality,
    pub(super) is_monotonic: bool,
    /// The message that holds the points in field 1.
    pub(super) points: Reader<'a>,
}

impl<'a> Metric<'a> {
    pub(super) fn read(mut fields: Reader<'a>) -> Result<Self, WireError> {
        let mut metric = Self::default();
        while let Some(tag) = fields.tag()? {
            let kind = match tag.field {
                1..=3 => {
                    tag.expect(BYTES)?;
                    let bytes = fields.bytes(tag.field)?;
                    match tag.field {
                        1 => metric.name = String::from_utf8_lossy(bytes),
                        2 => metric.description = bytes,
                        _ => metric.unit = String::from_utf8_lossy(bytes),
                    }
                    continue;
                }
                5 => Kind::Gauge,
                7 => Kind::Sum,
                9 => Kind::Histogram,
                10 => Kind::ExponentialHistogram,
                11 => Kind::Summary,
                _ => {
                    fields.skip(tag)?;
                    continue;
                }
            };
            tag.expect(BYTES)?;
            metric.data = Some(Data::read(kind, fields.message(tag.field)?)?);
        }

        Ok(metric)
    }
}

impl<'a> Data<'a> {
    fn read(kind: Kind, points: Reader<'a>) -> Result<Self, WireError> {
        let mut data = Self { kind, temporality: Temporality::Unspecified, is_monotonic: false, points };
        let mut fields = points;
        fields.skip_run(1)?;
        while let Some(tag) = fields.tag()? {
            match (kind, tag.field) {
                (Kind::Sum | Kind::Histogram | Kind::ExponentialHistogram, 2) => {
                    tag.expect(VARINT)?;
                    data.temporality = match fields.varint()? {
                        1 => Temporality::Delta,
                        2 => Temporality::Cumulative,
                        _ => Temporality::Unspecified,
                    };
                }
                (Kind::Sum, 3) => {
                    tag.expect(VARINT)?;
                    data.is_monotonic = fields.varint()? != 0;
                }
                _ => fields.skip(tag)?,
            }
        }

        Ok(data)
    }

    /// Returns the Prometheus metric type. Prometheus has no type for delta metrics, so they are `Unknown`.
    pub(super) fn metric_type(&self) -> MetricType {
        let has_temporality = !matches!(self.kind, Kind::Gauge | Kind::Summary);
        match self.kind {
            _ if has_temporality && self.temporality == Temporality::Delta => MetricType::Unknown,
            Kind::Sum if self.is_monotonic => MetricType::Counter,
            Kind::Gauge | Kind::Sum => MetricType::Gauge,
            Kind::Histogram | Kind::ExponentialHistogram => MetricType::Histogram,
            Kind::Summary => MetricType::Summary,
        }
    }
}

/// A data point of any metric type. Fields that its type does not have are empty.
#[derive(Debug, Default)]
pub(super) struct Point<'a> {
    pub(super) start_ns: u64,
    pub(super) time_ns: u64,
    flags: u64,
    pub(super) attributes: Vec<Attribute<'a>>,
    pub(super) exemplars: Vec<Reader<'a>>,
    /// The value of a gauge or sum.
    pub(super) value: f64,
    pub(super) count: u64,
    pub(super) sum: Option<f64>,
    /// The bucket counts of a histogram. There is one more count than there are bounds.
    pub(super) counts: Vec<u64>,
    pub(super) bounds: Vec<f64>,
    /// The quantiles of a summary, as pairs of quantile and value.
    pub(super) quantiles: Vec<(f64, f64)>,
    /// The scale of an exponential histogram. The fields below also belong to exponential histograms.
    pub(super) scale: i32,
    pub(super) zero_count: u64,
    pub(super) zero_threshold: f64,
    pub(super) positive: Buckets,
    pub(super) negative: Buckets,
}

/// The positive or negative buckets of an exponential histogram.
#[derive(Debug, Default)]
pub(super) struct Buckets {
    pub(super) offset: i32,
    pub(super) counts: Vec<u64>,
}

/// The fields of a point. Their numbers differ between metric types.
enum Part {
    Attribute,
    Start,
    Time,
    Flags,
    Exemplar,
    Double,
    Integer,
    Count,
    Sum,
    BucketCounts,
    Bounds,
    Quantile,
    Scale,
    ZeroCount,
    ZeroThreshold,
    Positive,
    Negative,
    Other,
}

fn part(kind: Kind, field: u32) -> Part {
    use Kind::{ExponentialHistogram, Gauge, Histogram, Sum, Summary};
    match (kind, field) {
        (_, 2) => Part::Start,
        (_, 3) => Part::Time,
        (Gauge | Sum | Summary, 7) | (Histogram, 9) | (ExponentialHistogram, 1) => Part::Attribute,
        (Gauge | Sum, 4) => Part::Double,
        (Gauge | Sum, 6) => Part::Integer,
        (Gauge | Sum | Summary, 8) | (Histogram | ExponentialHistogram, 10) => Part::Flags,
        (Gauge | Sum, 5) | (Histogram, 8) | (ExponentialHistogram, 11) => Part::Exemplar,
        (Histogram | ExponentialHistogram | Summary, 4) => Part::Count,
        (Histogram | ExponentialHistogram | Summary, 5) => Part::Sum,
        (Histogram, 6) => Part::BucketCounts,
        (Histogram, 7) => Part::Bounds,
        (ExponentialHistogram, 6) => Part::Scale,
        (ExponentialHistogram, 7) => Part::ZeroCount,
        (ExponentialHistogram, 8) => Part::Positive,
        (ExponentialHistogram, 9) => Part::Negative,
        (ExponentialHistogram, 14) => Part::ZeroThreshold,
        (Summary, 6) => Part::Quantile,
        _ => Part::Other,
    }
}

impl<'a> Point<'a> {
    /// Reads a point, overwriting the previous one.
    pub(super) fn read(&mut self, kind: Kind, mut fields: Reader<'a>) -> Result<(), WireError> {
        self.clear();
        let mut attribute_bytes = 0;
        while let Some(tag) = fields.tag()? {
            match part(kind, tag.field) {
                Part::Attribute => {
                    tag.expect(BYTES)?;
                    attributes::push(fields.message(tag.field)?, &mut self.attributes, &mut attribute_bytes)?;
                }
                Part::Start => self.start_ns = fixed(&mut fields, tag)?,
                Part::Time => self.time_ns = fixed(&mut fields, tag)?,
                Part::Double => self.value = f64::from_bits(fixed(&mut fields, tag)?),
                Part::Integer => self.value = fixed(&mut fields, tag)? as i64 as f64,
                Part::Count => self.count = fixed(&mut fields, tag)?,
                Part::Sum => self.sum = Some(f64::from_bits(fixed(&mut fields, tag)?)),
                Part::ZeroCount => self.zero_count = fixed(&mut fields, tag)?,
                Part::ZeroThreshold => self.zero_threshold = f64::from_bits(fixed(&mut fields, tag)?),
                Part::Flags => {
                    tag.expect(VARINT)?;
                    self.flags = fields.varint()?;
                }
                Part::Exemplar => {
                    tag.expect(BYTES)?;
                    EXEMPLARS.push(&mut self.exemplars, fields.message(tag.field)?)?;
                }
                Part::BucketCounts => read_counts(&mut self.counts, &mut fields, tag)?,
                Part::Bounds => read_floats(&mut self.bounds, &mut fields, tag)?,
                Part::Quantile => {
                    tag.expect(BYTES)?;
                    QUANTILES.push(&mut self.quantiles, read_quantile(fields.message(tag.field)?)?)?;
                }
                Part::Scale => self.scale = signed(&mut fields, tag)? as i32,
                Part::Positive | Part::Negative => {
                    tag.expect(BYTES)?;
                    let side = if tag.field == 8 { &mut self.positive } else { &mut self.negative };
                    side.read(fields.message(tag.field)?)?;
                }
                Part::Other => fields.skip(tag)?,
            }
        }

        Ok(())
    }

    fn clear(&mut self) {
        (self.start_ns, self.time_ns, self.flags) = (0, 0, 0);
        (self.value, self.count, self.sum, self.scale, self.zero_count) = (0.0, 0, None, 0, 0);
        self.zero_threshold = 0.0;
        self.attributes.clear();
        self.exemplars.clear();
        self.counts.clear();
        self.bounds.clear();
        self.quantiles.clear();
        self.positive.clear();
        self.negative.clear();
    }

    /// Returns whether the point is flagged as having no recorded value, which marks its series as stale.
    pub(super) fn is_marker(&self) -> bool {
        self.flags & 1 != 0
    }
}

impl Buckets {
    fn clear(&mut self) {
        self.offset = 0;
        self.counts.clear();
    }

    fn read(&mut self, mut fields: Reader<'_>) -> Result<(), WireError> {
        while let Some(tag) = fields.tag()? {
            match tag.field {
                1 => self.offset = signed(&mut fields, tag)? as i32,
                2 if tag.wire_type == BYTES => {
                    let mut packed = fields.message(2)?;
                    while !packed.is_at_end() {
                        COUNTS.push(&mut self.counts, packed.varint()?)?;
                    }
                }
                2 => {
                    tag.expect(VARINT)?;
                    COUNTS.push(&mut self.counts, fields.varint()?)?;
                }
                _ => fields.skip(tag)?,
            }
        }
        Ok(())
    }
}

pub(super) fn fixed(fields: &mut Reader<'_>, tag: Tag) -> Result<u64, WireError> {
    tag.expect(FIXED64)?;
    fields.fixed64()
}

fn read_counts(out: &mut Vec<u64>, fields: &mut Reader<'_>, tag: Tag) -> Result<(), WireError> {
    if tag.wire_type != BYTES {
        out.push(fixed(fields, tag)?);
        return Ok(());
    }
    let mut packed = fields.message(tag.field)?;
    while !packed.is_at_end() {
        out.push(packed.fixed64()?);
    }
    Ok(())
}

fn read_quantile(mut fields: Reader<'_>) -> Result<(f64, f64), WireError> {
    let mut quantile = 0.0;
    let mut value = 0.0;
    while let Some(tag) = fields.tag()? {
        match tag.field {
            1 => quantile = f64::from_bits(fixed(&mut fields, tag)?),
            2 => value = f64::from_bits(fixed(&mut fields, tag)?),
            _ => fields.skip(tag)?,
        }
    }
    Ok((quantile, value))
}

/// Converts nanoseconds to milliseconds, truncating as Prometheus does.
pub(super) fn to_ms(ns: u64) -> TimestampMs {
    ns as i64 / 1_000_000
}

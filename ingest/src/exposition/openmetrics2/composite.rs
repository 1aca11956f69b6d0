//! Parses the composite values of OpenMetrics 2.0 histograms and summaries, such as
//! `{count:3,sum:6.0,bucket:[0.1:1,+Inf:3]}`.
//!
//! A value becomes the samples that it would have in other formats, or one native histogram.

use pharos_model::histogram::Span;
use pharos_model::histogram::classic::ClassicHistogram;
use pharos_model::labels::BUCKET_LABEL;
use pharos_model::{CounterResetHint, FloatHistogram};

use super::super::error::{CompositeError, ParseErrorKind};
use super::super::series::QUANTILE_LABEL;
use super::super::value;
use super::super::{HistogramConversion, POINTS_MAX};
use crate::native_histogram::{Native, NativeParts, Side};

/// One of the samples that a composite value expands to.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Point {
    /// The suffix that the sample's name adds to the family name.
    pub suffix: &'static str,
    /// The `le` or `quantile` label that distinguishes this sample.
    pub bound: Option<(&'static str, f64)>,
    pub value: f64,
}

/// The native histogram and classic samples that a composite value expands to.
#[derive(Debug, Default, PartialEq)]
pub(super) struct HistogramSeries {
    pub native: Option<FloatHistogram>,
    pub points: Vec<Point>,
}

type Result<T, E = CompositeError> = std::result::Result<T, E>;

/// The fields of a composite value, as names and unparsed text.
struct Fields<'t>(Vec<(&'static str, &'t str)>);

impl<'t> Fields<'t> {
    /// The fields must be in the order of `known`.
    fn read(text: &'t str, known: &[&'static str]) -> Result<Self> {
        let inner = text.strip_prefix('{').and_then(|text| text.strip_suffix('}')).ok_or(CompositeError::Malformed)?;
        let mut fields = Vec::new();
        let mut rest = Some(inner).filter(|inner| !inner.is_empty());
        while let Some(text) = rest {
            let (name, text) = text.split_once(':').ok_or(CompositeError::Malformed)?;
            let at = known.iter().position(|known| *known == name);
            let at = at.ok_or_else(|| CompositeError::UnknownField(name.to_owned()))?;
            let name = known[at];
            if fields.iter().any(|(other, _)| *other == name) {
                return Err(CompositeError::RepeatedField(name));
            }
            if fields.iter().any(|(earlier, _)| known[at..].contains(earlier)) {
                return Err(CompositeError::FieldOrder(name));
            }

            let end = if text.starts_with('[') {
                text.find(']').ok_or(CompositeError::Malformed)? + 1
            } else {
                text.find(',').unwrap_or(text.len())
            };
            let (value, tail) = text.split_at(end);
            fields.push((name, value));

            rest = match tail.strip_prefix(',') {
                None if tail.is_empty() => None,
                next => Some(next.ok_or(CompositeError::Malformed)?),
            };
        }

        Ok(Self(fields))
    }

    fn find(&self, name: &str) -> Option<&'t str> {
        self.0.iter().find(|(known, _)| *known == name).map(|(_, text)| *text)
    }

    fn number(&self, field: &'static str) -> Result<f64> {
        number(field, self.find(field).ok_or(CompositeError::MissingField(field))?)
    }

    /// Parses a field as a count, which must not be negative.
    fn count(&self, field: &'static str) -> Result<f64> {
        let count = self.number(field)?;
        if count < 0.0 { Err(invalid(field, &count.to_string())) } else { Ok(count) }
    }

    /// Returns the items of a list field. A missing field is an empty list.
    fn list(&self, field: &'static str) -> Result<impl Iterator<Item = &'t str>> {
        let text = self.find(field).unwrap_or("[]");
        let inner = text.strip_prefix('[').and_then(|text| text.strip_suffix(']'));
        let inner = inner.ok_or_else(|| invalid(field, text))?;
        Ok(inner.split(',').filter(|part| !part.is_empty()))
    }

    /// Parses a list of `bound:value` pairs, whose bounds must be strictly ascending.
    fn bounds(&self, field: &'static str) -> Result<Vec<(f64, f64)>, ParseErrorKind> {
        self.find(field).ok_or(CompositeError::MissingField(field))?;
        let mut bounds: Vec<(f64, f64)> = Vec::new();
        for part in self.list(field)? {
            let (bound, value) = part.rsplit_once(':').ok_or_else(|| invalid(field, part))?;
            let bound = number(field, bound)?;
            let value = number(field, value)?;
            if bound.is_nan() || bounds.last().is_some_and(|(last, _)| bound <= *last) {
                return Err(invalid(field, part).into());
            }
            if bounds.len() == POINTS_MAX {
                return Err(ParseErrorKind::Points { limit: POINTS_MAX });
            }
            bounds.push((bound, value));
        }
        Ok(bounds)
    }

    fn buckets(&self) -> Result<Vec<(f64, f64)>, ParseErrorKind> {
        let buckets = self.bounds("bucket")?;
        match buckets.last() {
            Some((f64::INFINITY, _)) => Ok(buckets),
            _ => Err(CompositeError::NoInfiniteBucket.into()),
        }
    }
}

/// Reads the value of a summary.
pub(super) fn summary(text: &str) -> Result<Vec<Point>, ParseErrorKind> {
    let fields = Fields::read(text, &["count", "sum", "quantile"])?;
    let quantiles = fields.bounds("quantile")?;
    if let Some((quantile, _)) = quantiles.iter().find(|(quantile, _)| !(0.0..=1.0).contains(quantile)) {
        return Err(invalid("quantile", &quantile.to_string()).into());
    }
    let mut points = vec![plain("_count", fields.number("count")?), plain("_sum", fields.number("sum")?)];
    let of_quantile = |(quantile, value)| Point { suffix: "", bound: Some((QUANTILE_LABEL, quantile)), value };
    points.extend(quantiles.into_iter().map(of_quantile));
    Ok(points)
}

/// The field names and series suffixes of a counter or gauge histogram.
#[derive(Clone, Copy)]
struct Names {
    count: &'static str,
    sum: &'static str,
    count_suffix: &'static str,
    sum_suffix: &'static str,
}

const COUNTER: Names = Names { count: "count", sum: "sum", count_suffix: "_count", sum_suffix: "_sum" };
const GAUGE: Names = Names { count: "gcount", sum: "gsum", count_suffix: "_gcount", sum_suffix: "_gsum" };

/// Parses the value of a histogram. It is a native histogram if it has a schema.
pub(super) fn histogram(
    text: &str,
    hint: CounterResetHint,
    forms: HistogramConversion,
) -> Result<HistogramSeries, ParseErrorKind> {
    let names = if hint == CounterResetHint::Gauge { GAUGE } else { COUNTER };
    let known = [
        names.count,
        names.sum,
        "schema",
        "zero_threshold",
        "zero_count",
        "negative_spans",
        "negative_buckets",
        "positive_spans",
        "positive_buckets",
        "bucket",
    ];
    let fields = Fields::read(text, &known)?;

    let has_native = fields.find("schema").is_some();
    let has_classic = fields.find("bucket").is_some();
    let required = if has_native { &["zero_threshold", "zero_count"][..] } else { &["bucket"][..] };
    if let Some(field) = required.iter().copied().find(|field| fields.find(field).is_none()) {
        return Err(CompositeError::MissingField(field).into());
    }

    let classic = || classic(&fields, names, has_native);
    if has_native && forms.native {
        let points = if has_classic && forms.always_classic { classic()? } else { Vec::new() };
        return Ok(HistogramSeries { native: Some(native(&fields, names, hint)?), points });
    }
    if forms.classic_as_native {
        let points = if forms.always_classic { classic()? } else { Vec::new() };
        return Ok(HistogramSeries { native: Some(with_custom_buckets(&fields, names, hint)?), points });
    }
    Ok(HistogramSeries { native: None, points: classic()? })
}

/// Returns the samples of a classic histogram. A native histogram without classic buckets gets only the `+Inf` bucket.
fn classic(fields: &Fields<'_>, names: Names, has_native: bool) -> Result<Vec<Point>, ParseErrorKind> {
    let count = fields.number(names.count)?;
    let buckets = match fields.find("bucket") {
        None if has_native => vec![(f64::INFINITY, count)],
        _ => fields.buckets()?,
    };
    if let Some((_, negative)) = buckets.iter().find(|(_, count)| *count < 0.0 && names.count == COUNTER.count) {
        return Err(invalid("bucket", &negative.to_string()).into());
    }
    let mut points = vec![plain(names.count_suffix, count), plain(names.sum_suffix, fields.number(names.sum)?)];
    let of_bucket = |(le, value)| Point { suffix: "_bucket", bound: Some((BUCKET_LABEL, le)), value };
    points.extend(buckets.into_iter().map(of_bucket));
    Ok(points)
}

/// Converts a classic histogram to a native one with custom buckets.
fn with_custom_buckets(
    fields: &Fields<'_>,
    names: Names,
    hint: CounterResetHint,
) -> Result<FloatHistogram, ParseErrorKind> {
    let mut classic = ClassicHistogram::default();
    let buckets = if fields.find("bucket").is_some() { fields.buckets()? } else { Vec::new() };
    let count = fields.number(names.count)?;
    let sum = fields.number(names.sum)?;
    // The histogram remembers its first error, and `to_native` returns it.
    let _ = classic.set_count(count);
    let _ = classic.set_sum(sum);
    for (le, count) in buckets {
        let _ = classic.set_bucket(le, count);
    }
    let histogram = classic.to_native().map_err(|error| ParseErrorKind::Histogram(error.to_string()))?;
    Ok(FloatHistogram { counter_reset_hint: hint, ..histogram })
}

fn native(fields: &Fields<'_>, names: Names, hint: CounterResetHint) -> Result<FloatHistogram, ParseErrorKind> {
    let schema = fields.find("schema").unwrap_or_default();
    let schema = schema.parse::<i32>().ok().filter(|schema| (-4..=8).contains(schema));
    let count = fields.count(names.count)?;
    let zero_count = fields.count("zero_count")?;
    let zero_threshold = fields.count("zero_threshold")?;
    if !zero_threshold.is_finite() {
        return Err(invalid("zero_threshold", &zero_threshold.to_string()).into());
    }

    let buckets = ["positive_buckets", "negative_buckets"];
    let has_fraction = |field| fields.find(field).is_some_and(|text: &str| text.contains(['.', 'e', 'E']));
    // Counts that do not fit an integer also make it a float histogram.
    let is_whole = |count: f64| count.fract() == 0.0 && count < u64::MAX as f64;
    let is_float = !is_whole(count) || !is_whole(zero_count) || buckets.into_iter().any(has_fraction);

    let side = |spans_field, buckets_field| -> Result<Side> {
        let spans = fields.list(spans_field)?.map(|part| span(part).ok_or_else(|| invalid(spans_field, part)));
        let spans = spans.collect::<Result<_>>()?;
        let counts = fields.list(buckets_field)?;
        if is_float {
            let counts = counts.map(|part| number(buckets_field, part));
            return Ok(Side::with_counts(spans, counts.collect::<Result<_>>()?));
        }
        let counts = counts.map(|part| part.parse().map_err(|_| invalid(buckets_field, part)));
        Ok(Side::with_whole_counts(spans, counts.collect::<Result<_>>()?))
    };

    let mut parts = NativeParts {
        hint,
        schema: schema.ok_or_else(|| invalid("schema", fields.find("schema").unwrap_or_default()))?,
        zero_threshold,
        sum: fields.number(names.sum)?,
        positive: side("positive_spans", "positive_buckets")?,
        negative: side("negative_spans", "negative_buckets")?,
        ..NativeParts::default()
    };
    for (number, count) in [(&mut parts.count, count), (&mut parts.zero_count, zero_count)] {
        (number.integer, number.float) = if is_float { (0, count) } else { (count as u64, 0.0) };
    }

    match parts.finish(is_float) {
        Ok(Native::Histogram(histogram)) => Ok(histogram),
        Ok(Native::StalenessMarker) => unreachable!("no text is read as a staleness marker"),
        Err(error) => Err(ParseErrorKind::Histogram(error.to_string())),
    }
}

/// Parses a span of the form `offset:length`.
fn span(text: &str) -> Option<Span> {
    let (offset, length) = text.split_once(':')?;
    Some(Span { offset: offset.parse().ok()?, length: length.parse().ok()? })
}

fn plain(suffix: &'static str, value: f64) -> Point {
    Point { suffix, bound: None, value }
}

fn number(field: &'static str, text: &str) -> Result<f64> {
    value::parse(text.as_bytes()).map_err(|reason| CompositeError::Number { field, reason })
}

fn invalid(field: &'static str, text: &str) -> CompositeError {
    CompositeError::Field { field, text: text.chars().take(TEXT_SHOWN_MAX).collect() }
}

/// Maximum number of characters of an invalid field that an error quotes.
const TEXT_SHOWN_MAX: usize = 50;

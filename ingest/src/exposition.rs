//! Zero-copy parsers for the exposition formats: Prometheus text 0.0.4 and 1.0.0, OpenMetrics 1.0 and 2.0, and
//! delimited protobuf.
//!
//! [`Parser`] yields one [`Event`] at a time. A sample's labels are parsed only on demand ([`Sample::labels`]), because
//! the hash of [`Sample::series`] is enough to identify the series of a steady target (see [`cache::LineCache`]). A
//! malformed label is therefore reported by `labels`, not by `next`. Callers must not append a sample for a series text
//! whose labels were never parsed.
//!
//! Series names, labels and error texts match those of Prometheus 3. Target labels, relabelling, sample limits and the
//! scrape timestamp are left to the scrape loop. [`HistogramConversion`] selects the forms in which histograms are
//! emitted.

pub(crate) mod baseline;
pub mod cache;
pub mod negotiation;

mod classic_to_native;
mod created;
mod error;
mod fast_path;
mod lexer;
mod line;
mod openmetrics2;
mod protobuf;
mod series;
mod text;
mod token;
mod value;

use std::borrow::Cow;

use pharos_config::label_limits::LabelLimits;
use pharos_model::labels::{TYPE_LABEL, UNIT_LABEL};
use pharos_model::{FloatHistogram, LabelSet, LabelSetBuilder, MetricType, TimestampMs};

pub use classic_to_native::Unconverted;
pub use error::{CompositeError, FloatError, ParseError, ParseErrorKind, Position};
pub use negotiation::Format;
pub use series::ExposedLabels;
pub use token::Token;

use classic_to_native::NhcbConverter;

/// Maximum number of buckets, quantiles or exemplars in one line or metric. An empty one takes only a few bytes in the
/// body, but 64 bytes in memory.
const POINTS_MAX: usize = 100_000;

/// A parser for one scraped body.
#[derive(Debug)]
pub struct Parser<'a> {
    inner: Inner<'a>,
    /// Converts classic histograms to native ones, if that is enabled. Boxed because it rarely is.
    gatherer: Option<Box<NhcbConverter>>,
}

/// The forms in which histograms are emitted. By default only classic histograms are emitted, whatever the target
/// exposes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HistogramConversion {
    /// Emit native histograms instead of classic ones if the target exposes them.
    pub native: bool,
    /// Convert classic histograms to native ones with custom buckets if the target exposes no native histogram.
    pub classic_as_native: bool,
    /// Emit classic histograms even if a native histogram is emitted for them.
    pub always_classic: bool,
}

#[derive(Debug)]
enum Inner<'a> {
    Text(Box<text::Parser<'a>>),
    OpenMetrics2(Box<openmetrics2::Parser<'a>>),
    Protobuf(Box<protobuf::Parser<'a>>),
}

/// One entry of an exposition. Metric family names are as exposed, with quotes and escapes removed.
#[derive(Debug)]
pub enum Event<'p> {
    Sample(Sample<'p>),
    Histogram(Box<Histogram<'p>>),
    /// A series of a classic histogram that is being converted to a native one.
    HistogramPart,
    Type {
        family: Cow<'p, str>,
        metric_type: MetricType,
    },
    Help {
        family: Cow<'p, str>,
        text: Cow<'p, str>,
    },
    Unit {
        family: Cow<'p, str>,
        unit: Cow<'p, str>,
    },
    Comment(&'p [u8]),
}

/// A float sample of one series.
#[derive(Debug)]
pub struct Sample<'p> {
    /// Identifies the series within one target and format. This is the text of the name and labels, or for protobuf a
    /// byte string built from them. Two different values may denote the same series.
    pub series: &'p [u8],
    /// The exposed timestamp, if any.
    pub ts: Option<TimestampMs>,
    /// The sample value. Every NaN except a staleness marker is canonicalized. The text formats cannot express a
    /// staleness marker.
    pub value: f64,
    /// The counter's start timestamp, if exposed. In protobuf and OpenMetrics 2.0 it is part of the sample. In
    /// OpenMetrics 1.0 it comes from a later `_created` line, and requires [`Parser::reading_starts`].
    pub start: Option<TimestampMs>,
    pub exemplars: Box<[Exemplar<'p>]>,
    /// Whether the sample belongs to a classic histogram that is also emitted as a native one.
    has_native_twin: bool,
    labels: LabelSource<'p>,
}

/// A native histogram of one series. The float value in `sample` is unused.
#[derive(Debug)]
pub struct Histogram<'p> {
    pub sample: Sample<'p>,
    /// The histogram, which has been validated.
    pub histogram: FloatHistogram,
}

/// An exemplar that came with a sample.
#[derive(Debug)]
pub struct Exemplar<'p> {
    pub value: f64,
    pub ts: Option<TimestampMs>,
    labels: ExemplarSource<'p>,
}

#[derive(Debug)]
enum LabelSource<'p> {
    Text(text::SeriesText<'p>),
    OpenMetrics2(openmetrics2::SeriesLabels<'p>),
    Protobuf(protobuf::MetricLabels<'p>),
    Gathered(&'p ExposedLabels),
}

#[derive(Debug)]
enum ExemplarSource<'p> {
    Text(text::ExemplarText<'p>),
    Protobuf(protobuf::ExemplarLabels<'p>),
    Gathered(&'p LabelSet),
}

impl<'a> Parser<'a> {
    pub fn new(body: &'a [u8], format: Format) -> Self {
        Self::with_histograms(body, format, HistogramConversion::default())
    }

    pub fn with_histograms(body: &'a [u8], format: Format, forms: HistogramConversion) -> Self {
        let inner = match format {
            Format::Text => Inner::Text(Box::new(text::Parser::new(body, lexer::Dialect::Text))),
            Format::OpenMetrics => Inner::Text(Box::new(text::Parser::new(body, lexer::Dialect::OpenMetrics))),
            Format::OpenMetrics2 => Inner::OpenMetrics2(Box::new(openmetrics2::Parser::new(body, forms))),
            Format::Protobuf => Inner::Protobuf(Box::new(protobuf::Parser::new(body, forms))),
        };
        // OpenMetrics 2.0 has each histogram on a single line, so there are no series to gather.
        let gathers = forms.classic_as_native && format != Format::OpenMetrics2;
        Self { inner, gatherer: gathers.then(|| Box::new(NhcbConverter::new(format, forms.always_classic))) }
    }

    /// Makes the parser interpret OpenMetrics `_created` lines as the start timestamps of other series instead of
    /// emitting them as samples. Finding them takes a second pass over every counter, histogram and summary series.
    pub fn reading_starts(mut self) -> Self {
        if let Inner::Text(parser) = &mut self.inner {
            parser.read_starts();
        }
        self
    }

    /// Makes the parser add the currently declared type and unit to each series as labels, replacing exposed labels of
    /// the same names. [`Sample::series`] does not change, so the same text may then denote different series.
    pub fn with_metadata_labels(mut self) -> Self {
        match &mut self.inner {
            Inner::Text(parser) => parser.label_metadata(),
            Inner::OpenMetrics2(parser) => parser.label_metadata(),
            Inner::Protobuf(parser) => parser.label_metadata(),
        }
        self
    }

    /// Returns the next entry, or `None` at the end of a complete body. After an error, the parser is exhausted.
    #[expect(
        clippy::should_implement_trait,
        reason = "an entry borrows the parser's buffers, which Iterator cannot say"
    )]
    pub fn next(&mut self) -> Result<Option<Event<'_>>, ParseError> {
        if self.gatherer.as_ref().is_some_and(|gatherer| gatherer.has_pending()) {
            return Ok(self.gatherer.as_mut().and_then(|gatherer| gatherer.take_pending()));
        }
        let event = match &mut self.inner {
            Inner::Text(parser) => parser.next(),
            Inner::OpenMetrics2(parser) => parser.next(),
            Inner::Protobuf(parser) => parser.next(),
        };
        match &mut self.gatherer {
            None => event,
            Some(gatherer) => gatherer.process(event?),
        }
    }

    /// Returns the classic histograms so far that could not be converted to native ones.
    pub fn unconverted(&self) -> Unconverted {
        self.gatherer.as_ref().map(|gatherer| gatherer.unconverted.clone()).unwrap_or_default()
    }

    /// Returns the number of histograms so far that had native buckets but no classic ones. Only their `_count`, `_sum`
    /// and `+Inf` bucket are emitted.
    pub fn native_only_histograms(&self) -> usize {
        match &self.inner {
            Inner::Text(_) | Inner::OpenMetrics2(_) => 0,
            Inner::Protobuf(parser) => parser.native_only_histograms(),
        }
    }
}

impl Sample<'_> {
    /// Parses and validates the labels, including the metric name.
    pub fn labels(&self, limits: &LabelLimits) -> Result<ExposedLabels, ParseError> {
        match &self.labels {
            LabelSource::Text(text) => text.labels(limits),
            LabelSource::OpenMetrics2(labels) => labels.labels(limits),
            LabelSource::Protobuf(labels) => labels.labels(limits),
            LabelSource::Gathered(labels) => Ok((*labels).clone()),
        }
    }
}

impl Exemplar<'_> {
    /// Parses and validates the exemplar's own labels.
    pub fn labels(&self) -> Result<LabelSet, ParseError> {
        match &self.labels {
            ExemplarSource::Text(text) => text.labels(),
            ExemplarSource::Protobuf(labels) => labels.labels(),
            ExemplarSource::Gathered(labels) => Ok((*labels).clone()),
        }
    }
}

/// Sets the type and unit labels of a series, if they are known.
pub(crate) fn set_metadata_labels(labels: &mut LabelSetBuilder, metric_type: MetricType, unit: &str) {
    if metric_type != MetricType::Unknown {
        labels.set(TYPE_LABEL, metric_type.as_str());
    }
    if !unit.is_empty() {
        labels.set(UNIT_LABEL, unit);
    }
}

#[cfg(test)]
mod tests;

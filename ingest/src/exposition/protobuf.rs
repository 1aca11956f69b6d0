//! Parses delimited `io.prometheus.client.MetricFamily` messages into the samples that a text format would have.
//!
//! The fields of a single metric are left to [`metric`]. A sample's series key consists of the series name, the byte
//! 0xff (which no name contains), the label fields as they were sent, and the bits of the bucket bound or quantile.

use std::borrow::Cow;

use pharos_config::label_limits::LabelLimits;
use pharos_model::labels::{BUCKET_LABEL, METRIC_NAME};
use pharos_model::number::format_openmetrics;
use pharos_model::sample::stale_nan;
use pharos_model::{LabelSet, MetricType};

use super::error::{ParseError, ParseErrorKind, Position, lossy, quote_bytes};
use super::series::{self, ExposedLabels, Pair, QUANTILE_LABEL};
use super::{
    Event, Exemplar, ExemplarSource, Histogram, HistogramConversion, LabelSource, Sample, set_metadata_labels,
};
use crate::native_histogram::Native;
use crate::wire::{BYTES, Reader, VARINT, label_pair};

mod metric;

use metric::{ExemplarPosition, Kind, Metric, PointValue, SeriesKind};

/// Terminates the name in a series key.
const KEY_SEPARATOR: u8 = 0xff;

/// The stages of a family, in the order in which their events are emitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Help,
    Unit,
    Type,
    Samples,
}

/// The family that is being read.
#[derive(Debug)]
struct Family<'a> {
    name: &'a str,
    help: &'a str,
    unit: Cow<'a, str>,
    kind: Kind,
    /// The unread remainder of the family's message, which contains its metrics.
    rest: Reader<'a>,
    stage: Stage,
}

#[derive(Debug)]
pub(super) struct Parser<'a> {
    body: &'a [u8],
    /// The families that are still to be read.
    families: Reader<'a>,
    family: Option<Family<'a>>,
    metric: Metric<'a>,
    /// The index of the metric's next point.
    next_point: usize,
    key: Vec<u8>,
    native_only: usize,
    /// The native histogram of the current point, if it has one.
    native: Option<Native>,
    /// Whether the type and unit are added to series as labels.
    labels_metadata: bool,
}

impl<'a> Parser<'a> {
    pub(super) fn new(body: &'a [u8], forms: HistogramConversion) -> Self {
        Self {
            body,
            families: Reader::new(body),
            family: None,
            metric: Metric::new(forms),
            next_point: 0,
            key: Vec::new(),
            native_only: 0,
            native: None,
            labels_metadata: false,
        }
    }

    pub(super) fn label_metadata(&mut self) {
        self.labels_metadata = true;
    }

    pub(super) fn native_only_histograms(&self) -> usize {
        self.native_only
    }

    pub(super) fn next(&mut self) -> Result<Option<Event<'_>>, ParseError> {
        match self.advance() {
            Ok(Some(Stage::Samples)) => Ok(Some(self.sample_event())),
            Ok(Some(stage)) => Ok(self.family.as_ref().map(|family| family.metadata(stage))),
            Ok(None) => Ok(None),
            Err(kind) => {
                let at = Position::Byte(self.families.position());
                self.families = Reader::within(self.body, self.body.len(), self.body.len());
                self.family = None;
                Err(ParseError { kind, at })
            }
        }
    }

    /// Advances to the next event. For a sample, `metric` and `next_point` then identify it.
    fn advance(&mut self) -> Result<Option<Stage>, ParseErrorKind> {
        loop {
            let Some(family) = &mut self.family else {
                if self.families.is_at_end() {
                    return Ok(None);
                }
                let message = self.families.message(0)?;
                self.family = Family::read(message)?;
                continue;
            };

            if let Some(stage) = family.next_metadata() {
                return Ok(Some(stage));
            }
            if self.next_point < self.metric.points().len() {
                self.next_point += 1;
                let is_native = self.metric.points()[self.next_point - 1].kind == SeriesKind::Native;
                self.native = if is_native { Some(self.metric.take_native()?) } else { None };
                return Ok(Some(Stage::Samples));
            }

            self.next_point = 0;
            if self.metric.read_next(&mut family.rest, family.kind)? {
                self.native_only += usize::from(self.metric.is_native_only());
            } else {
                self.family = None;
            }
        }
    }

    fn sample_event(&mut self) -> Event<'_> {
        match self.native.take() {
            None => Event::Sample(self.sample()),
            Some(Native::StalenessMarker) => Event::Sample(Sample { value: stale_nan(), ..self.sample() }),
            Some(Native::Histogram(histogram)) => {
                self.set_key();
                let this = &*self;
                let exemplars = this.metric.native_exemplars().map(|exemplar| exemplar.open(this)).collect();
                let sample = Sample { exemplars, ..this.at_key() };
                Event::Histogram(Box::new(Histogram { sample, histogram }))
            }
        }
    }

    /// Returns the sample that [`Self::advance`] stopped at.
    fn sample(&mut self) -> Sample<'_> {
        self.set_key();
        self.at_key()
    }

    fn set_key(&mut self) {
        let mut key = std::mem::take(&mut self.key);
        let (family, point) = self.current();
        key.clear();
        key.extend_from_slice(family.name.as_bytes());
        key.extend_from_slice(point.kind.suffix().as_bytes());
        key.push(KEY_SEPARATOR);
        key.extend_from_slice(&self.metric.labels);
        if let Some(bound) = point.kind.bound() {
            key.extend_from_slice(&bound.to_bits().to_le_bytes());
        }
        self.key = key;
    }

    /// Returns the current sample. `set_key` must have been called for it.
    fn at_key(&self) -> Sample<'_> {
        let (_, point) = self.current();
        Sample {
            series: &self.key,
            ts: self.metric.ts,
            value: point.value,
            start: self.metric.start,
            exemplars: point.exemplar.iter().map(|exemplar| exemplar.open(self)).collect(),
            has_native_twin: self.metric.has_native(),
            labels: LabelSource::Protobuf(MetricLabels { parser: self }),
        }
    }

    /// Returns the family and point of the sample that [`Self::advance`] stopped at.
    fn current(&self) -> (&Family<'a>, &PointValue<'a>) {
        let family = self.family.as_ref().expect("a sample has a family");
        (family, &self.metric.points()[self.next_point - 1])
    }

    /// Returns the end position of the most recently read metric.
    fn position(&self) -> Position {
        let rest = self.family.as_ref().map_or(self.families, |family| family.rest);
        Position::Byte(rest.position())
    }
}

impl<'a> Family<'a> {
    /// Reads all fields except the metrics. Returns `None` for a family without metrics.
    fn read(message: Reader<'a>) -> Result<Option<Self>, ParseErrorKind> {
        let mut name = &b""[..];
        let mut help = &b""[..];
        let mut unit = &b""[..];
        let mut number = 0;
        let mut has_metrics = false;
        let mut fields = message;
        while let Some(tag) = fields.tag()? {
            match tag.field {
                1 | 2 | 4 | 5 => {
                    tag.expect(BYTES)?;
                    let bytes = fields.bytes(tag.field)?;
                    match tag.field {
                        1 => name = bytes,
                        2 => help = bytes,
                        5 => unit = bytes,
                        _ => has_metrics = true,
                    }
                }
                3 => {
                    tag.expect(VARINT)?;
                    number = fields.varint()?;
                }
                _ => fields.skip(tag)?,
            }
        }

        if !has_metrics {
            return Ok(None);
        }

        let name = match std::str::from_utf8(name) {
            Ok(text) if !text.is_empty() => text,
            _ => return Err(ParseErrorKind::MetricName(lossy(name))),
        };
        let help = std::str::from_utf8(help)
            .map_err(|_| ParseErrorKind::Help { metric: quote_bytes(name.as_bytes()), help: lossy(help) })?;
        let kind = Kind::from_number(number)
            .ok_or_else(|| ParseErrorKind::MetricTypeNumber { metric: quote_bytes(name.as_bytes()), number })?;
        // As in Prometheus, any unit is accepted here. Only OpenMetrics text requires the name to end with the unit.
        let unit = String::from_utf8_lossy(unit);

        Ok(Some(Self { name, help, unit, kind, rest: message, stage: Stage::Help }))
    }

    /// Returns the next metadata stage (help, unit or type), or `None` once all have been emitted.
    fn next_metadata(&mut self) -> Option<Stage> {
        let stage = self.stage;
        self.stage = match stage {
            Stage::Help if !self.unit.is_empty() => Stage::Unit,
            Stage::Help | Stage::Unit => Stage::Type,
            Stage::Type | Stage::Samples => Stage::Samples,
        };
        (stage != Stage::Samples).then_some(stage)
    }

    fn metadata(&self, stage: Stage) -> Event<'a> {
        let family = Cow::Borrowed(self.name);
        match stage {
            Stage::Help => Event::Help { family, text: Cow::Borrowed(self.help) },
            Stage::Unit => Event::Unit { family, unit: self.unit.clone() },
            Stage::Type | Stage::Samples => Event::Type { family, metric_type: self.kind.metric_type() },
        }
    }
}

/// The labels of the current sample. The borrow keeps the parser from advancing.
#[derive(Debug)]
pub(super) struct MetricLabels<'p> {
    parser: &'p Parser<'p>,
}

impl MetricLabels<'_> {
    pub(super) fn labels(&self, limits: &LabelLimits) -> Result<ExposedLabels, ParseError> {
        self.build(limits).map_err(|kind| ParseError { kind, at: self.parser.position() })
    }

    fn build(&self, limits: &LabelLimits) -> Result<ExposedLabels, ParseErrorKind> {
        let (family, point) = self.parser.current();
        let name = format!("{}{}", family.name, point.kind.suffix());
        let mut pairs = pairs(&self.parser.metric.labels, limits, &name)?;
        match point.kind {
            SeriesKind::Bucket(bound) => {
                pairs.push((Cow::Borrowed(BUCKET_LABEL), Cow::Owned(format_openmetrics(bound))))
            }
            SeriesKind::Quantile(quantile) => {
                pairs.push((Cow::Borrowed(QUANTILE_LABEL), Cow::Owned(format_openmetrics(quantile))));
            }
            SeriesKind::Plain | SeriesKind::Count | SeriesKind::Sum | SeriesKind::Native => {}
        }
        pairs.push((Cow::Borrowed(METRIC_NAME), Cow::Owned(name.clone())));
        let mut labels = series::build(pairs, limits, name.as_bytes())?;

        if self.parser.labels_metadata {
            set_metadata_labels(&mut labels.labels, family.kind.metric_type(), &family.unit);
        }
        Ok(labels)
    }
}

/// The label fields of an exemplar.
#[derive(Debug)]
pub(super) struct ExemplarLabels<'p> {
    parser: &'p Parser<'p>,
    message: &'p [u8],
}

impl ExemplarLabels<'_> {
    pub(super) fn labels(&self) -> Result<LabelSet, ParseError> {
        let limits = &LabelLimits::EXEMPLAR;
        pairs(self.message, limits, "")
            .and_then(|mut pairs| series::build_without_name(&mut pairs, limits))
            .map(|builder| builder.build())
            .map_err(|kind| ParseError { kind, at: self.parser.position() })
    }
}

impl<'p> ExemplarPosition<'p> {
    fn open(self, parser: &'p Parser<'p>) -> Exemplar<'p> {
        let labels = ExemplarSource::Protobuf(ExemplarLabels { parser, message: self.message });
        Exemplar { value: self.value, ts: self.ts, labels }
    }
}

/// Reads the `LabelPair`s of a metric or an exemplar, which are field 1 in both. Labels beyond the limit are counted
/// but not stored.
fn pairs<'m>(message: &'m [u8], limits: &LabelLimits, metric: &str) -> Result<Vec<Pair<'m>>, ParseErrorKind> {
    let mut pairs = Vec::new();
    let mut count = 0;
    let mut fields = Reader::new(message);
    while let Some(tag) = fields.tag()? {
        if tag.field == 1 {
            tag.expect(BYTES)?;
            let pair = pair(fields.message(1)?)?;
            count += 1;
            if limits.allows_labels(count) {
                pairs.push(pair);
            }
        } else {
            fields.skip(tag)?;
        }
    }
    limits.check_count(count, || metric)?;
    Ok(pairs)
}

fn pair(fields: Reader<'_>) -> Result<Pair<'_>, ParseErrorKind> {
    let (name, value) = label_pair(fields)?;
    let name = match std::str::from_utf8(name) {
        Ok(text) if !text.is_empty() => text,
        _ => return Err(ParseErrorKind::LabelName(lossy(name))),
    };
    let value = std::str::from_utf8(value).map_err(|_| ParseErrorKind::LabelValue(lossy(value)))?;
    Ok((Cow::Borrowed(name), Cow::Borrowed(value)))
}

impl Kind {
    fn metric_type(self) -> MetricType {
        match self {
            Self::Counter => MetricType::Counter,
            Self::Gauge => MetricType::Gauge,
            Self::Summary => MetricType::Summary,
            Self::Untyped => MetricType::Unknown,
            Self::Histogram => MetricType::Histogram,
            Self::GaugeHistogram => MetricType::GaugeHistogram,
        }
    }
}

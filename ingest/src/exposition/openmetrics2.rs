//! The OpenMetrics 2.0 parser. It follows Prometheus 3.16, where the format is experimental.
//!
//! Names, labels and metadata are written as in 1.0. The differences come after the series: a histogram or summary has
//! all of its values on one line ([`composite`]), the start timestamp is on the sample's line, and a sample may have
//! several exemplars.

use std::borrow::Cow;
use std::collections::BTreeSet;

use pharos_config::label_limits::LabelLimits;
use pharos_model::labels::{BUCKET_LABEL, METRIC_NAME};
use pharos_model::number::format_openmetrics;
use pharos_model::{CounterResetHint, FloatHistogram, MetricType, TimestampMs};

use super::error::{CompositeError, ParseError, ParseErrorKind, Position, lossy, quote_bytes};
use super::lexer::{Dialect, Lexer};
use super::line::{LabelSpans, Line, milliseconds};
use super::series::{self, ExposedLabels, unescape};
use super::text::{ExemplarText, at_line, pairs, plain, utf8};
use super::token::Token;
use super::{
    Event, Exemplar, ExemplarSource, Histogram, HistogramConversion, LabelSource, POINTS_MAX, Sample,
    set_metadata_labels,
};

mod composite;

use composite::{HistogramSeries, Point};

/// Separates the parts of a series key. It cannot occur in valid UTF-8.
const KEY_SEPARATOR: u8 = 0xff;
/// The point that stands for the whole line, with no name suffix and no bound.
const WHOLE: Point = Point { suffix: "", bound: None, value: 0.0 };

#[derive(Debug)]
pub(super) struct Parser<'a> {
    body: &'a [u8],
    pos: usize,
    /// Whether the parser has reached the end of the body or an error.
    is_done: bool,
    forms: HistogramConversion,
    /// Whether the type and unit are added to series as labels.
    labels_metadata: bool,
    /// The family that `metric_type` and `unit` belong to. Any other family has neither until it declares them.
    family: &'a [u8],
    metric_type: MetricType,
    unit: &'a [u8],
    /// The positions of the parts of the last line.
    line: Line,
    ts: Option<TimestampMs>,
    start: Option<TimestampMs>,
    exemplars: Vec<ExemplarSpans>,
    /// Pairs of a bucket's index among the points and the index of an exemplar that falls into that bucket.
    in_buckets: BTreeSet<(usize, usize)>,
    /// The samples of the last line that have not been emitted yet: the native histogram first, then the points from
    /// `next_point` on.
    pending: HistogramSeries,
    next_point: usize,
    key: Vec<u8>,
}

#[derive(Debug)]
struct ExemplarSpans {
    labels: LabelSpans,
    value: f64,
    ts: TimestampMs,
}

type Result<T> = std::result::Result<T, ParseErrorKind>;

impl<'a> Parser<'a> {
    pub(super) fn new(body: &'a [u8], forms: HistogramConversion) -> Self {
        Self {
            body,
            pos: 0,
            is_done: false,
            forms,
            labels_metadata: false,
            family: &[],
            metric_type: MetricType::Unknown,
            unit: &[],
            line: Line::default(),
            ts: None,
            start: None,
            exemplars: Vec::new(),
            in_buckets: BTreeSet::new(),
            pending: HistogramSeries::default(),
            next_point: 0,
            key: Vec::new(),
        }
    }

    pub(super) fn label_metadata(&mut self) {
        self.labels_metadata = true;
    }

    pub(super) fn next(&mut self) -> std::result::Result<Option<Event<'_>>, ParseError> {
        while !self.is_done && self.pending.native.is_none() && self.next_point == self.pending.points.len() {
            let mut lexer = Lexer::new(self.body, Dialect::OpenMetrics, self.pos);
            let entry = self.read_entry(&mut lexer);
            self.pos = lexer.pos;
            match entry {
                Ok(Some(Token::Value)) => {}
                Ok(Some(keyword)) => return Ok(Some(self.metadata_event(keyword))),
                Ok(None) => self.is_done = true,
                Err(kind) => {
                    self.is_done = true;
                    self.pending = HistogramSeries::default();
                    self.next_point = 0;
                    return Err(at_line(self.body, lexer.pos, kind));
                }
            }
        }

        if let Some(histogram) = self.pending.native.take() {
            return Ok(Some(self.histogram_event(histogram)));
        }
        if self.next_point == self.pending.points.len() {
            return Ok(None);
        }
        self.next_point += 1;
        Ok(Some(Event::Sample(self.sample())))
    }

    /// Reads one line. Returns the keyword of a metadata line, [`Token::Value`] for a series whose samples are then in
    /// [`Self::pending`], or `None` at the regular end of the body.
    fn read_entry(&mut self, lexer: &mut Lexer<'a>) -> Result<Option<Token>> {
        let entry = lexer.pos;
        match lexer.next() {
            Token::Eof => Err(ParseErrorKind::NoEof),
            Token::EofWord if lexer.next() == Token::Eof => Ok(None),
            Token::EofWord => Err(ParseErrorKind::DataAfterEof),
            keyword @ (Token::Help | Token::Type | Token::Unit) => {
                self.read_metadata(lexer, keyword, entry)?;
                Ok(Some(keyword))
            }
            first @ (Token::BraceOpen | Token::MetricName) => {
                self.read_series(lexer, first, entry)?;
                Ok(Some(Token::Value))
            }
            token => Err(lexer.unexpected("expected a valid start token", token, entry)),
        }
    }

    fn read_metadata(&mut self, lexer: &mut Lexer<'a>, keyword: Token, entry: usize) -> Result<()> {
        self.line.read_metadata(lexer, keyword, entry)?;
        let family = &self.body[self.line.family.clone()];
        let text = &self.body[self.line.text.clone()];
        if family.is_empty() || std::str::from_utf8(family).is_err() {
            return Err(ParseErrorKind::MetricName(lossy(family)));
        }
        if text.ends_with(b"\r") {
            return Err(ParseErrorKind::CarriageReturn(quote_bytes(text)));
        }

        self.enter(family);
        self.line.read_text(lexer, keyword)?;
        match keyword {
            Token::Type => {
                self.metric_type = self.line.metric_type;
                if self.metric_type == MetricType::Info && !family.ends_with(b"_info") {
                    return Err(ParseErrorKind::InfoName(quote_bytes(family)));
                }
            }
            Token::Help => {}
            _ => self.unit = text,
        }

        if matches!(self.metric_type, MetricType::Info | MetricType::StateSet) && !self.unit.is_empty() {
            let metric = quote_bytes(family);
            let unit = quote_bytes(self.unit);
            return Err(ParseErrorKind::UnitOfType { metric_type: self.metric_type, metric, unit });
        }
        Ok(())
    }

    /// Resets the type and unit if `family` differs from the current one.
    fn enter(&mut self, family: &'a [u8]) {
        if family != self.family {
            (self.family, self.metric_type, self.unit) = (family, MetricType::Unknown, &[]);
        }
    }

    fn read_series(&mut self, lexer: &mut Lexer<'a>, first: Token, entry: usize) -> Result<()> {
        let token = self.line.read_series_after(lexer, first, entry)?;
        let name = self.line.name.clone().expect("a series without a name is refused when it is read");
        let text = &self.body[self.line.series.clone()];
        // A metric name inside the braces must come first.
        if text.starts_with(b"{") && name.start != self.line.series.start + 2 {
            return Err(ParseErrorKind::Names(lossy(text)));
        }

        self.enter(&self.body[name]);
        if token != Token::Value {
            return Err(lexer.unexpected("expected value after metric", token, entry));
        }

        let value = &lexer.token()[1..];
        if value.starts_with(b"{") {
            self.pending = self.composite(value)?;
        } else {
            let value = self.line.float(lexer)?;
            if !self.fits(value) {
                return Err(self.value_type_error());
            }
            self.pending.points.clear();
            self.pending.points.push(Point { value, ..WHOLE });
        }

        self.next_point = 0;
        self.read_rest(lexer, entry)?;
        self.find_buckets();
        Ok(())
    }

    fn composite(&self, value: &[u8]) -> Result<HistogramSeries> {
        let text = std::str::from_utf8(value).map_err(|_| CompositeError::Malformed)?;
        match self.metric_type {
            MetricType::Histogram => composite::histogram(text, CounterResetHint::Unknown, self.forms),
            MetricType::GaugeHistogram => composite::histogram(text, CounterResetHint::Gauge, self.forms),
            MetricType::Summary => Ok(HistogramSeries { native: None, points: composite::summary(text)? }),
            _ => Err(self.value_type_error()),
        }
    }

    /// Returns whether `value` is valid for the current metric type.
    fn fits(&self, value: f64) -> bool {
        match self.metric_type {
            MetricType::Histogram | MetricType::GaugeHistogram | MetricType::Summary => false,
            MetricType::Counter => !value.is_nan(),
            MetricType::Info => value == 1.0,
            // The label that is named after the family identifies the state.
            MetricType::StateSet => {
                let mut names = self.line.labels.spans.iter().map(|span| &self.body[span.name.clone()]);
                (value == 0.0 || value == 1.0) && names.any(|name| name == self.family)
            }
            MetricType::Gauge | MetricType::Unknown => true,
        }
    }

    fn value_type_error(&self) -> ParseErrorKind {
        let series = quote_bytes(&self.body[self.line.series.clone()]);
        ParseErrorKind::ValueOfType { metric_type: self.metric_type, series }
    }

    /// Parses the timestamp, the start timestamp and the exemplars, all of which are optional.
    fn read_rest(&mut self, lexer: &mut Lexer<'a>, entry: usize) -> Result<()> {
        (self.ts, self.start) = (None, None);
        self.exemplars.clear();

        loop {
            match lexer.next() {
                Token::Eof => return Err(ParseErrorKind::NoEof),
                Token::Linebreak => return Ok(()),
                Token::Comment => {
                    let exemplar = self.read_exemplar(lexer, entry)?;
                    self.exemplars.push(exemplar);
                }
                Token::Timestamp if self.exemplars.is_empty() && self.start.is_none() => {
                    let word = &lexer.token()[1..];
                    match word.strip_prefix(b"st@") {
                        Some(start) => self.start = Some(self.time(start, lexer)?),
                        None if self.ts.is_none() => self.ts = Some(self.time(word, lexer)?),
                        None => return Err(lexer.unexpected("duplicate timestamp", Token::Timestamp, entry)),
                    }
                }
                token => return Err(lexer.unexpected("unexpected token after value", token, entry)),
            }
        }
    }

    fn read_exemplar(&mut self, lexer: &mut Lexer<'a>, entry: usize) -> Result<ExemplarSpans> {
        if self.exemplars.len() == POINTS_MAX {
            return Err(ParseErrorKind::Points { limit: POINTS_MAX });
        }

        self.line.exemplar_labels(lexer)?;
        if self.line.exemplar_labels.spans.iter().any(|span| span.name.is_empty()) {
            return Err(ParseErrorKind::LabelName(String::new()));
        }

        let token = lexer.next();
        if token != Token::Value {
            return Err(lexer.unexpected("expected exemplar value", token, entry));
        }
        let value = self.line.float(lexer)?;

        let token = lexer.next();
        if token != Token::Timestamp {
            return Err(lexer.unexpected("expected exemplar timestamp", token, entry));
        }
        let ts = self.time(&lexer.token()[1..], lexer)?;

        lexer.expect_exemplar();
        Ok(ExemplarSpans { labels: std::mem::take(&mut self.line.exemplar_labels), value, ts })
    }

    /// Assigns each exemplar to the first bucket whose upper bound is not below its value. A NaN exemplar goes to the
    /// last bucket.
    fn find_buckets(&mut self) {
        let points = &self.pending.points;
        let place_of = |value: f64| {
            let is_below = |point: &Point| point.bound.is_none_or(|(_, upper)| value.is_nan() || upper < value);
            points.partition_point(is_below).min(points.len().saturating_sub(1))
        };
        let positions = self.exemplars.iter().enumerate().map(|(at, exemplar)| (place_of(exemplar.value), at));
        self.in_buckets = positions.collect();
    }

    fn time(&self, word: &[u8], lexer: &Lexer<'_>) -> Result<TimestampMs> {
        milliseconds(self.line.float_of(word, lexer)?).map_err(ParseErrorKind::Timestamp)
    }

    fn metadata_event(&self, keyword: Token) -> Event<'_> {
        let family = plain(self.family, unescape);
        let text = &self.body[self.line.text.clone()];
        match keyword {
            Token::Help => Event::Help { family, text: plain(text, unescape) },
            Token::Type => Event::Type { family, metric_type: self.metric_type },
            _ => Event::Unit { family, unit: String::from_utf8_lossy(text) },
        }
    }

    fn histogram_event(&mut self, histogram: FloatHistogram) -> Event<'_> {
        Event::Histogram(Box::new(Histogram { sample: self.sample(), histogram }))
    }

    /// Returns the most recently emitted point. Before the first point, this is the native histogram.
    fn point(&self) -> Point {
        let last = self.next_point.checked_sub(1);
        last.map_or(WHOLE, |last| self.pending.points[last])
    }

    /// Builds the sample for [`Self::point`].
    fn sample(&mut self) -> Sample<'_> {
        let point = self.point();
        let has_key = self.labels_metadata || !point.suffix.is_empty() || point.bound.is_some();
        if has_key {
            self.set_key(point);
        }
        let this = &*self;
        Sample {
            series: if has_key { &this.key[..] } else { &this.body[this.line.series.clone()] },
            ts: this.ts,
            value: point.value,
            start: this.start.filter(|start| *start != 0),
            exemplars: this.exemplars_of(point),
            has_native_twin: false,
            labels: LabelSource::OpenMetrics2(SeriesLabels { parser: this }),
        }
    }

    /// Builds the series key from the series text and the parts that distinguish the line's samples.
    fn set_key(&mut self, point: Point) {
        self.key.clear();
        self.key.extend_from_slice(&self.body[self.line.series.clone()]);
        self.key.push(KEY_SEPARATOR);
        self.key.extend_from_slice(point.suffix.as_bytes());
        if let Some((_, bound)) = point.bound {
            self.key.extend_from_slice(&bound.to_bits().to_le_bytes());
        }
        if self.labels_metadata {
            for text in [self.metric_type.as_str().as_bytes(), self.unit] {
                self.key.push(KEY_SEPARATOR);
                self.key.extend_from_slice(text);
            }
        }
    }

    /// Returns the exemplars of a point. The exemplars of a classic histogram belong to its buckets.
    fn exemplars_of(&self, point: Point) -> Box<[Exemplar<'_>]> {
        let open = |at: usize| {
            let place = &self.exemplars[at];
            let labels = ExemplarText { body: self.body, labels: &place.labels, at: self.line.series.end };
            Exemplar { value: place.value, ts: Some(place.ts), labels: ExemplarSource::Text(labels) }
        };
        match point.bound {
            None if point.suffix.is_empty() => (0..self.exemplars.len()).map(open).collect(),
            Some((BUCKET_LABEL, _)) => {
                let own = self.in_buckets.range((self.next_point - 1, 0)..(self.next_point, 0));
                own.map(|(_, at)| open(*at)).collect()
            }
            _ => Box::default(),
        }
    }
}

/// The labels of the most recently emitted sample. The borrow keeps the parser from advancing.
#[derive(Debug)]
pub(super) struct SeriesLabels<'p> {
    parser: &'p Parser<'p>,
}

impl SeriesLabels<'_> {
    pub(super) fn labels(&self, limits: &LabelLimits) -> std::result::Result<ExposedLabels, ParseError> {
        let at = Position::Byte(self.parser.line.series.start);
        self.build(limits).map_err(|kind| ParseError { kind, at })
    }

    fn build(&self, limits: &LabelLimits) -> Result<ExposedLabels> {
        let parser = self.parser;
        let point = self.parser.point();
        let text = &parser.body[parser.line.series.clone()];
        let name = utf8(parser.family, text)?;
        let name = if point.suffix.is_empty() { name } else { Cow::Owned(format!("{name}{}", point.suffix)) };
        limits.check_count(parser.line.labels.count + 1, || &name)?;
        let mut pairs = pairs(parser.body, &parser.line.labels, text)?;
        pairs.extend(point.bound.map(|(label, bound)| (Cow::Borrowed(label), Cow::Owned(format_openmetrics(bound)))));
        pairs.push((Cow::Borrowed(METRIC_NAME), name));
        let mut labels = series::build(pairs, limits, text)?;
        if parser.labels_metadata {
            set_metadata_labels(&mut labels.labels, parser.metric_type, &String::from_utf8_lossy(parser.unit));
        }
        Ok(labels)
    }
}

//! Converts the series of classic histograms to native histograms with custom buckets (NHCB).
//!
//! The series of one histogram are contiguous. The histogram is emitted when the first series of another one arrives,
//! or before the metadata of the next family.
//!
//! Series with inconsistent counts form no histogram. As in Prometheus, that fails a protobuf body. In text, where some
//! clients do not read their counts atomically, only that histogram is dropped, and [`Unconverted`] reports it.

use std::borrow::Cow;

use pharos_config::label_limits::LabelLimits;
use pharos_model::histogram::classic::{ClassicError, ClassicHistogram, ClassicPart};
use pharos_model::labels::{BUCKET_LABEL, METRIC_NAME};
use pharos_model::number::parse_float_checked;
use pharos_model::{CounterResetHint, FloatHistogram, LabelSet, MetricType, TimestampMs};

use super::error::{ParseError, ParseErrorKind, Position};
use super::{Event, Exemplar, ExemplarSource, ExposedLabels, Format, Histogram, LabelSource, Sample};

/// The first byte of the key of a converted series. No series text starts with it.
const KEY_PREFIX: u8 = 0xfe;

/// The histograms of a body that were dropped because their counts are inconsistent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unconverted {
    pub count: usize,
    /// The problem of the first one.
    pub first: Option<String>,
}

#[derive(Debug)]
pub(super) struct NhcbConverter {
    format: Format,
    /// Whether the classic series are emitted as well.
    keep_parts: bool,
    /// The most recently declared family, if its histograms are converted.
    family: Option<String>,
    /// The hint of that family's histograms.
    hint: CounterResetHint,
    open: Option<Open>,
    /// The histogram that the last series completed, waiting to be emitted.
    done: Option<Done>,
    /// The most recently emitted histogram, which its event borrows from.
    emitted: Option<EmittedSeries>,
    /// The metadata that completed that histogram, and is emitted after it.
    deferred: Option<Event<'static>>,
    pub(super) unconverted: Unconverted,
}

/// A histogram whose series are still being collected.
#[derive(Debug)]
struct Open {
    emitted: EmittedSeries,
    histogram: ClassicHistogram,
}

#[derive(Debug)]
struct Done {
    emitted: EmittedSeries,
    histogram: FloatHistogram,
}

#[derive(Debug)]
struct EmittedSeries {
    /// [`KEY_PREFIX`] followed by the bytes of the label set.
    key: Vec<u8>,
    labels: ExposedLabels,
    ts: Option<TimestampMs>,
    start: Option<TimestampMs>,
    exemplars: Vec<OwnExemplar>,
}

#[derive(Debug)]
struct OwnExemplar {
    labels: LabelSet,
    value: f64,
    ts: Option<TimestampMs>,
}

/// The role of a series within its histogram.
struct SeriesRole {
    kind: ClassicPart,
    /// The labels of the histogram.
    labels: ExposedLabels,
    /// The upper bound, if the series is a bucket.
    le: f64,
}

impl NhcbConverter {
    pub(super) fn new(format: Format, keep_parts: bool) -> Self {
        Self {
            format,
            keep_parts,
            family: None,
            hint: CounterResetHint::Unknown,
            open: None,
            done: None,
            emitted: None,
            deferred: None,
            unconverted: Unconverted::default(),
        }
    }

    /// Returns whether an event must be emitted before the next one is parsed.
    pub(super) fn has_pending(&self) -> bool {
        self.done.is_some() || self.deferred.is_some()
    }

    pub(super) fn take_pending(&mut self) -> Option<Event<'_>> {
        match self.done.take() {
            Some(done) => Some(self.emit(done)),
            None => self.deferred.take(),
        }
    }

    fn emit(&mut self, Done { emitted, histogram }: Done) -> Event<'_> {
        let emitted = &*self.emitted.insert(emitted);
        let exemplars = emitted.exemplars.iter().map(|exemplar| Exemplar {
            value: exemplar.value,
            ts: exemplar.ts,
            labels: ExemplarSource::Gathered(&exemplar.labels),
        });
        let sample = Sample {
            series: &emitted.key,
            ts: emitted.ts,
            value: 0.0,
            start: emitted.start,
            exemplars: exemplars.collect(),
            has_native_twin: false,
            labels: LabelSource::Gathered(&emitted.labels),
        };
        Event::Histogram(Box::new(Histogram { sample, histogram }))
    }

    /// Collects the event if it is part of a histogram, and returns the event to emit in its place.
    pub(super) fn process<'p>(&'p mut self, event: Option<Event<'p>>) -> Result<Option<Event<'p>>, ParseError> {
        match event {
            Some(Event::Sample(sample)) => Ok(Some(if !self.take(&sample)? || self.keep_parts {
                Event::Sample(sample)
            } else {
                Event::HistogramPart
            })),
            Some(Event::Type { family, metric_type }) => {
                self.close()?;
                // In OpenMetrics text, a gauge histogram has other suffixes, and Prometheus does not convert it.
                let is_gauge = metric_type == MetricType::GaugeHistogram && self.format == Format::Protobuf;
                self.family = (is_gauge || metric_type == MetricType::Histogram).then(|| family.to_string());
                self.hint = if is_gauge { CounterResetHint::Gauge } else { CounterResetHint::Unknown };
                Ok(self.defer(Event::Type { family: owned(family), metric_type }))
            }
            Some(Event::Help { family, text }) if self.is_ended_by(&family) => {
                self.close()?;
                Ok(self.defer(Event::Help { family: owned(family), text: owned(text) }))
            }
            Some(Event::Unit { family, unit }) if self.is_ended_by(&family) => {
                self.close()?;
                Ok(self.defer(Event::Unit { family: owned(family), unit: owned(unit) }))
            }
            None => {
                self.close()?;
                Ok(self.take_pending())
            }
            other => Ok(other),
        }
    }

    /// Returns whether metadata of `family` completes the open histogram.
    fn is_ended_by(&self, family: &str) -> bool {
        self.open.is_some() && self.family.as_deref() != Some(family)
    }

    /// Returns the completed histogram if there is one, so that it stays within its family, and otherwise `metadata`.
    fn defer(&mut self, metadata: Event<'static>) -> Option<Event<'_>> {
        self.deferred = Some(metadata);
        self.take_pending()
    }

    /// Collects the sample if it is a series of a classic histogram, and returns whether it was.
    fn take(&mut self, sample: &Sample<'_>) -> Result<bool, ParseError> {
        let Some(family) = self.family.as_deref().filter(|_| !sample.has_native_twin) else { return Ok(false) };
        let Some(part) = part_of(sample, family)? else { return Ok(false) };

        let set = part.labels.build();
        if self.open.as_ref().is_none_or(|open| open.emitted.key[1..] != *set.as_bytes()) {
            self.close()?;
            let key = [&[KEY_PREFIX], set.as_bytes()].concat();
            let emitted =
                EmittedSeries { key, labels: part.labels, ts: sample.ts, start: sample.start, exemplars: Vec::new() };
            self.open = Some(Open { emitted, histogram: ClassicHistogram::default() });
        }

        let open = self.open.as_mut().expect("it was opened");
        // The histogram remembers its first error and reports it when it is completed.
        let _ = match part.kind {
            ClassicPart::Bucket => open.histogram.set_bucket(part.le, sample.value),
            ClassicPart::Sum => open.histogram.set_sum(sample.value),
            ClassicPart::Count => open.histogram.set_count(sample.value),
        };

        for exemplar in &sample.exemplars {
            match exemplar.labels() {
                Ok(labels) => {
                    open.emitted.exemplars.push(OwnExemplar { labels, value: exemplar.value, ts: exemplar.ts });
                }
                // Skip the exemplar, as would happen if its series were emitted on its own.
                Err(error) if error.kind.is_about_labels() => {}
                Err(error) => return Err(error),
            }
        }

        Ok(true)
    }

    /// Completes the open histogram, if there is one.
    fn close(&mut self) -> Result<(), ParseError> {
        let Some(Open { emitted, histogram }) = self.open.take() else { return Ok(()) };
        let family = self.family.as_deref().unwrap_or_default();
        match histogram.to_native() {
            Ok(histogram) => {
                let histogram = FloatHistogram { counter_reset_hint: self.hint, ..histogram };
                self.done = Some(Done { emitted, histogram });
            }
            Err(error) if self.format == Format::Protobuf => {
                return Err(ParseError {
                    kind: ParseErrorKind::Histogram(problem(family, error)),
                    at: Position::Byte(0),
                });
            }
            Err(error) => {
                self.unconverted.count += 1;
                self.unconverted.first.get_or_insert_with(|| problem(family, error));
            }
        }
        Ok(())
    }
}

fn problem(family: &str, error: ClassicError) -> String {
    // Users know these words from Prometheus.
    let kind = if matches!(error, ClassicError::CountMismatch { .. }) { "count mismatch: " } else { "" };
    format!("cannot convert histogram {family}: {kind}{error}")
}

fn owned(text: Cow<'_, str>) -> Cow<'static, str> {
    Cow::Owned(text.into_owned())
}

fn part_of(sample: &Sample<'_>, family: &str) -> Result<Option<SeriesRole>, ParseError> {
    let mut exposed = match sample.labels(&LabelLimits::EXPOSED) {
        // Leave a label limit violation to the consumer of the series.
        Err(ParseError { kind: ParseErrorKind::Limit(_), .. }) => return Ok(None),
        exposed => exposed?,
    };

    let labels = &mut exposed.labels;
    let found = labels.get(METRIC_NAME).and_then(ClassicPart::of_name);
    let Some((kind, _)) = found.filter(|(_, base)| *base == family) else { return Ok(None) };
    let le = match kind {
        ClassicPart::Bucket => labels.get(BUCKET_LABEL).and_then(|le| parse_float_checked(le).ok()),
        ClassicPart::Sum | ClassicPart::Count => Some(0.0),
    };
    let Some(le) = le.filter(|le| !le.is_nan()) else { return Ok(None) };

    labels.set(METRIC_NAME, family);
    if kind == ClassicPart::Bucket {
        labels.remove(BUCKET_LABEL);
    }
    Ok(Some(SeriesRole { kind, labels: exposed, le }))
}

//! Converts the series of classic histograms to native histograms with custom buckets (NHCB).
//!
//! The series of one histogram are contiguous. The histogram is emitted when the first series of another one arrives.
//! As in Prometheus, series with inconsistent counts form no histogram and are dropped.

use pharos_config::label_limits::LabelLimits;
use pharos_model::histogram::classic::{ClassicHistogram, ClassicPart};
use pharos_model::labels::{BUCKET_LABEL, METRIC_NAME};
use pharos_model::number::parse_float_checked;
use pharos_model::{FloatHistogram, LabelSet, MetricType, TimestampMs};

use super::error::{ParseError, ParseErrorKind};
use super::{Event, Exemplar, ExemplarSource, ExposedLabels, Histogram, LabelSource, Sample};

/// The first byte of the key of a converted series. No series text starts with it.
const KEY_PREFIX: u8 = 0xfe;

#[derive(Debug)]
pub(super) struct NhcbConverter {
    /// Whether the classic series are emitted as well.
    keep_parts: bool,
    /// The most recently declared family, if its type is histogram.
    family: Option<String>,
    open: Option<Open>,
    /// The histogram that the last series completed, waiting to be emitted.
    done: Option<Done>,
    /// The most recently emitted histogram, which its event borrows from.
    emitted: Option<EmittedSeries>,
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
    pub(super) fn new(keep_parts: bool) -> Self {
        Self { keep_parts, family: None, open: None, done: None, emitted: None }
    }

    /// Returns whether [`Self::histogram`] has a completed histogram to return.
    pub(super) fn has_histogram(&self) -> bool {
        self.done.is_some()
    }

    /// Returns the event for the completed histogram.
    ///
    /// # Panics
    ///
    /// Panics if there is no completed histogram.
    pub(super) fn histogram(&mut self) -> Event<'_> {
        let Done { emitted, histogram } = self.done.take().expect("a histogram is there to be told");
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
                self.close();
                self.family = (metric_type == MetricType::Histogram).then(|| family.clone().into_owned());
                Ok(Some(Event::Type { family, metric_type }))
            }
            None => {
                self.close();
                Ok(if self.has_histogram() { Some(self.histogram()) } else { None })
            }
            other => Ok(other),
        }
    }

    /// Collects the sample if it is a series of a classic histogram, and returns whether it was.
    fn take(&mut self, sample: &Sample<'_>) -> Result<bool, ParseError> {
        let Some(family) = self.family.as_deref().filter(|_| !sample.has_native_twin) else { return Ok(false) };
        let Some(part) = part_of(sample, family)? else { return Ok(false) };

        let set = part.labels.build();
        if self.open.as_ref().is_none_or(|open| open.emitted.key[1..] != *set.as_bytes()) {
            self.close();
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
    fn close(&mut self) {
        if let Some(Open { emitted, histogram }) = self.open.take()
            && let Ok(histogram) = histogram.to_native()
        {
            self.done = Some(Done { emitted, histogram });
        }
    }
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

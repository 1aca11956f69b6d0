//! Brings the series of classic histograms together and tells them as native ones with custom buckets.
//!
//! The series of one histogram come one after the other. The first that is of another one ends it, and then it is told.
//! Series that make no histogram, because their counts contradict each other, are lost, as in Prometheus.

use pharos_config::label_limits::LabelLimits;
use pharos_model::histogram::classic::{ClassicHistogram, ClassicPart};
use pharos_model::labels::{BUCKET_LABEL, METRIC_NAME};
use pharos_model::number::parse_float_checked;
use pharos_model::{FloatHistogram, LabelSet, MetricType, TimestampMs};

use super::error::{ParseError, ParseErrorKind};
use super::{Event, Exemplar, ExemplarSource, ExposedLabels, Histogram, LabelSource, Sample};

/// Begins the key of a gathered series: no text of a series does.
const KEY_PREFIX: u8 = 0xfe;

#[derive(Debug)]
pub(super) struct NhcbConverter {
    /// Whether the series are told as well.
    keep_parts: bool,
    /// The family that was declared last, if it is one of histograms.
    family: Option<String>,
    open: Option<Open>,
    /// What the last series has ended.
    done: Option<Done>,
    /// What was told last: its event borrows from here.
    emitted: Option<EmittedSeries>,
}

/// A histogram whose series are still coming.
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
    /// [`KEY_PREFIX`] and the bytes of the label set.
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

/// What a series says of its histogram.
struct SeriesRole {
    kind: ClassicPart,
    /// Of the histogram.
    labels: ExposedLabels,
    /// The bound of a bucket.
    le: f64,
}

impl NhcbConverter {
    pub(super) fn new(keep_parts: bool) -> Self {
        Self { keep_parts, family: None, open: None, done: None, emitted: None }
    }

    /// Whether [`Self::histogram`] has one to tell.
    pub(super) fn has_histogram(&self) -> bool {
        self.done.is_some()
    }

    /// # Panics Without one.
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
            beside_native: false,
            labels: LabelSource::Gathered(&emitted.labels),
        };
        Event::Histogram(Box::new(Histogram { sample, histogram }))
    }

    /// Takes what belongs to a histogram, and returns what is to be told now.
    pub(super) fn look_at<'p>(&'p mut self, event: Option<Event<'p>>) -> Result<Option<Event<'p>>, ParseError> {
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

    /// Whether the sample is a series of a classic histogram; then it is taken.
    fn take(&mut self, sample: &Sample<'_>) -> Result<bool, ParseError> {
        let Some(family) = self.family.as_deref().filter(|_| !sample.beside_native) else { return Ok(false) };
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
        // The first error stays with the histogram and shows when it ends.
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
                // Left out, as where its series is told by itself.
                Err(error) if error.kind.is_about_labels() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }

    /// Ends the histogram that is open.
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
        // Whoever reads the series decides what becomes of it.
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

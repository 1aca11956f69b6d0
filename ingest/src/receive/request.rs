//! A zero-copy reader for `prometheus.WriteRequest`. Samples may also carry the start timestamps of version 2.0.
//!
//! It reads the samples and locates the labels, but leaves parsing them to `super::labels`. The returned items borrow
//! from the body and from buffers that the next call reuses.

mod plain;

use pharos_model::{MetricType, Sample, TimestampMs};

use super::histogram::RequestHistogram;
use crate::native_histogram::COUNTS;
use crate::wire::{BYTES, EntryLimit, FIXED64, Reader, Tag, VARINT, WireError};

/// A cursor over a decompressed request.
#[derive(Debug)]
pub struct RequestReader<'a> {
    fields: Reader<'a>,
    samples: Vec<Sample>,
    /// The start timestamps of the current series. Empty if none of its samples has one.
    start_timestamps: Vec<TimestampMs>,
    /// The concatenated label fields of a series whose labels are not contiguous.
    joined_labels: Vec<u8>,
    samples_max: usize,
}

/// One entry of a request.
#[derive(Clone, Copy, Debug)]
pub enum RequestField<'w> {
    Series(Series<'w>),
    Metadata(RequestMetadata<'w>),
}

/// A `prometheus.TimeSeries`.
#[derive(Clone, Copy, Debug)]
pub struct Series<'w> {
    /// The offset of the series' field in the body, for use with [`RequestReader::series_at`].
    pub at: usize,
    /// The raw label fields, including their tags. They are not validated (see `super::labels`).
    pub labels: &'w [u8],
    /// The float samples, sorted by timestamp regardless of the order in which they were sent.
    pub samples: &'w [Sample],
    /// The start timestamp of each sample, or 0 if it has none. Empty if no sample has one.
    pub start_timestamps: &'w [TimestampMs],
    /// The number of exemplars. [`Series::exemplars`] reads them.
    pub exemplars: usize,
    /// The number of histograms. [`Series::histograms`] reads them.
    pub histograms: usize,
    /// The ID of the series' only sample, if that is a delta.
    pub delta_id: Option<u64>,
    message: Reader<'w>,
}

/// A `prometheus.Exemplar`.
#[derive(Clone, Copy, Debug)]
pub struct Exemplar<'w> {
    /// The raw label fields, as in [`Series::labels`].
    pub labels: &'w [u8],
    pub value: f64,
    pub ts: TimestampMs,
}

/// A `prometheus.MetricMetadata`. Strings are not checked to be UTF-8.
#[derive(Clone, Copy, Debug)]
pub struct RequestMetadata<'w> {
    pub metric_type: MetricType,
    pub family: &'w [u8],
    pub help: &'w [u8],
    pub unit: &'w [u8],
}

/// The field numbers of a request.
const TIMESERIES: u32 = 1;
const METADATA: u32 = 3;
/// The field number of a series' labels.
const LABELS: u32 = 1;
/// The field of a series in which the translation of OTLP passes on the ID of a delta. No sender knows it.
pub(crate) const DELTA_ID: u32 = 2_047;

/// The histograms of a series are all read before they are sorted, and each takes about 250 bytes even if it is empty.
const HISTOGRAMS: EntryLimit = EntryLimit { what: "histograms in one series", max: 100_000 };

type Result<T> = std::result::Result<T, WireError>;

impl<'a> RequestReader<'a> {
    pub fn new(body: &'a [u8]) -> Self {
        Self {
            fields: Reader::new(body),
            samples: Vec::new(),
            start_timestamps: Vec::new(),
            joined_labels: Vec::new(),
            samples_max: usize::MAX,
        }
    }

    /// Makes the reader fail as soon as one series has more than `samples_max` float samples.
    pub(super) fn with_samples_max(self, samples_max: usize) -> Self {
        Self { samples_max, ..self }
    }

    /// Returns the offset of the next entry in the body.
    pub(super) fn position(&self) -> usize {
        self.fields.position()
    }

    /// Creates a reader at a previously found series, given its [`Series::at`].
    pub fn series_at(body: &'a [u8], at: usize) -> Self {
        Self { fields: Reader::within(body, at, body.len()), ..Self::new(body) }
    }

    /// Returns the next series or metadata entry, or `None` at the end of the request.
    #[expect(
        clippy::should_implement_trait,
        reason = "an item borrows the walker's buffers, which Iterator cannot say"
    )]
    #[inline]
    pub fn next(&mut self) -> Result<Option<RequestField<'_>>> {
        while let Some(tag) = self.fields.tag()? {
            match tag.field {
                TIMESERIES => {
                    tag.expect(BYTES)?;
                    let message = self.fields.message(TIMESERIES)?;
                    return self.series(tag.at, message).map(|series| Some(RequestField::Series(series)));
                }
                METADATA => {
                    tag.expect(BYTES)?;
                    let message = self.fields.message(METADATA)?;
                    return metadata(message).map(|metadata| Some(RequestField::Metadata(metadata)));
                }
                _ => self.fields.skip(tag)?,
            }
        }
        Ok(None)
    }

    #[inline]
    fn series(&mut self, at: usize, message: Reader<'a>) -> Result<Series<'_>> {
        self.samples.clear();
        self.start_timestamps.clear();
        self.joined_labels.clear();

        let mut fields = message;
        // Nearly every series consists of its labels followed by one sample.
        fields.skip_run(LABELS)?;
        let mut labels = message.position()..fields.position();

        let mut exemplars = 0;
        let mut histograms = 0;
        let mut delta_id = None;
        while let Some(tag) = fields.tag()? {
            match tag.field {
                LABELS => {
                    tag.expect(BYTES)?;
                    fields.message(LABELS)?;
                    if tag.at != labels.end {
                        self.joined_labels.extend_from_slice(fields.slice(labels.start, labels.end));
                        labels.start = tag.at;
                    }
                    labels.end = fields.position();
                }
                2 => {
                    tag.expect(BYTES)?;
                    let (sample, start) = sample(fields.message(2)?)?;
                    if start != 0 {
                        self.start_timestamps.resize(self.samples.len(), 0);
                        self.start_timestamps.push(start);
                    }
                    EntryLimit { what: "samples", max: self.samples_max }.push(&mut self.samples, sample)?;
                }
                3 | 4 => {
                    tag.expect(BYTES)?;
                    fields.message(tag.field)?;
                    *(if tag.field == 3 { &mut exemplars } else { &mut histograms }) += 1;
                }
                DELTA_ID if tag.wire_type == FIXED64 => delta_id = Some(fields.fixed64()?),
                _ => fields.skip(tag)?,
            }
        }

        if !self.start_timestamps.is_empty() {
            self.start_timestamps.resize(self.samples.len(), 0);
        }
        if !self.samples.is_sorted_by_key(|sample| sample.ts) {
            self.sort_samples();
        }

        let mut labels = fields.slice(labels.start, labels.end);
        if !self.joined_labels.is_empty() {
            self.joined_labels.extend_from_slice(labels);
            labels = &self.joined_labels;
        }

        Ok(Series {
            at,
            labels,
            samples: &self.samples,
            start_timestamps: &self.start_timestamps,
            exemplars,
            histograms,
            delta_id,
            message,
        })
    }

    #[cold]
    fn sort_samples(&mut self) {
        if self.start_timestamps.is_empty() {
            return self.samples.sort_by_key(|sample| sample.ts);
        }
        let mut started: Vec<_> = self.samples.drain(..).zip(self.start_timestamps.drain(..)).collect();
        started.sort_by_key(|(sample, _)| sample.ts);
        (self.samples, self.start_timestamps) = started.into_iter().unzip();
    }
}

impl<'w> Series<'w> {
    /// Returns the number of float and histogram samples.
    pub fn sample_count(&self) -> usize {
        self.samples.len() + self.histograms
    }

    /// Returns the size of the series' message.
    pub(super) fn encoded_bytes(&self) -> usize {
        self.message.end() - self.message.position()
    }

    /// Reads the histograms, sorted by timestamp.
    pub fn histograms(&self) -> Result<Vec<RequestHistogram>> {
        HISTOGRAMS.check(self.histograms)?;
        let mut histograms = Vec::with_capacity(self.histograms);
        let mut fields = self.message;
        let mut entries = 0;
        while let Some(tag) = fields.tag()? {
            if tag.field == 4 {
                let histogram = RequestHistogram::read(fields.message(4)?)?;
                entries += histogram.entries();
                COUNTS.check(entries)?;
                histograms.push(histogram);
            } else {
                fields.skip(tag)?;
            }
        }
        histograms.sort_by_key(|histogram| histogram.ts);
        Ok(histograms)
    }

    /// Reads the exemplars.
    pub fn exemplars(&self) -> Result<Vec<Exemplar<'w>>> {
        let mut exemplars = Vec::with_capacity(self.exemplars);
        let mut fields = self.message;
        while let Some(tag) = fields.tag()? {
            if tag.field == 3 {
                exemplars.push(exemplar(fields.message(3)?)?);
            } else {
                fields.skip(tag)?;
            }
        }
        Ok(exemplars)
    }
}

/// Reads a sample and its start timestamp.
#[inline]
fn sample(mut fields: Reader<'_>) -> Result<(Sample, TimestampMs)> {
    let mut sample = Sample { ts: 0, value: 0.0 };
    let mut start = 0;
    while let Some(tag) = fields.tag()? {
        match tag.field {
            1 => sample.value = double(&mut fields, tag)?,
            2 => sample.ts = timestamp(&mut fields, tag)?,
            3 => start = timestamp(&mut fields, tag)?,
            _ => fields.skip(tag)?,
        }
    }
    Ok((sample, start))
}

/// Reads an exemplar. Its `labels` span the whole message, because the label reader skips the scalar fields.
fn exemplar(message: Reader<'_>) -> Result<Exemplar<'_>> {
    let mut fields = message;
    let mut exemplar = Exemplar { labels: message.slice(message.position(), message.end()), value: 0.0, ts: 0 };
    while let Some(tag) = fields.tag()? {
        match tag.field {
            2 => exemplar.value = double(&mut fields, tag)?,
            3 => exemplar.ts = timestamp(&mut fields, tag)?,
            _ => fields.skip(tag)?,
        }
    }
    Ok(exemplar)
}

fn metadata(mut fields: Reader<'_>) -> Result<RequestMetadata<'_>> {
    let mut metadata = RequestMetadata { metric_type: MetricType::Unknown, family: b"", help: b"", unit: b"" };
    while let Some(tag) = fields.tag()? {
        match tag.field {
            1 => {
                tag.expect(VARINT)?;
                metadata.metric_type = metric_type(fields.varint()?);
            }
            2 | 4 | 5 => {
                tag.expect(BYTES)?;
                let bytes = fields.bytes(tag.field)?;
                *match tag.field {
                    2 => &mut metadata.family,
                    4 => &mut metadata.help,
                    _ => &mut metadata.unit,
                } = bytes;
            }
            _ => fields.skip(tag)?,
        }
    }

    Ok(metadata)
}

#[inline]
fn double(fields: &mut Reader<'_>, tag: Tag) -> Result<f64> {
    tag.expect(FIXED64)?;
    fields.fixed64().map(f64::from_bits)
}

#[inline]
fn timestamp(fields: &mut Reader<'_>, tag: Tag) -> Result<TimestampMs> {
    tag.expect(VARINT)?;
    fields.varint().map(|bits| bits as TimestampMs)
}

/// Decodes a `prometheus.MetricMetadata.MetricType`, which is the same in version 2.0. Unrecognized values map to
/// `Unknown`.
pub(crate) fn metric_type(number: u64) -> MetricType {
    match number {
        1 => MetricType::Counter,
        2 => MetricType::Gauge,
        3 => MetricType::Histogram,
        4 => MetricType::GaugeHistogram,
        5 => MetricType::Summary,
        6 => MetricType::Info,
        7 => MetricType::StateSet,
        _ => MetricType::Unknown,
    }
}

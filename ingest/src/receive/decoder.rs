//! From a request to one batch, without waiting for anything.
//!
//! Three passes: walk the request and hash each series' label bytes; look all hashes up; build the batch, parsing the
//! labels of what was not found. A request that is broken anywhere yields nothing.

mod build_batch;

use std::sync::Arc;

use pharos_append::{AppendOutcome, FreshSample, SampleBatch, SamplePosition, SeriesHandle};
use pharos_config::label_limits::LabelLimits;
use pharos_model::{LabelSet, Metadata, Sample, TenantId, TimestampMs};

use super::histogram::Histograms;
use super::labels::{self, LabelsError, SeriesError};
use super::rejections::{HISTOGRAM, Rejections};
use super::request::{RequestField, RequestMetadata, RequestReader, Series};
use super::{Decode, DecodeOptions, WriteError};
use crate::compression::BodyLimits;
use crate::series_cache::SeriesCache;
use crate::series_hash::SeriesHasher;
use crate::wire::WireError;
use build_batch::BatchBuilder;

/// How much one request may bring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestLimits {
    pub body: BodyLimits,
    pub labels: LabelLimits,
    /// Series of a request.
    pub series_max: usize,
    /// Samples of a request.
    pub samples_max: usize,
    /// Exemplars of a request.
    pub exemplars_max: usize,
    /// Counts in all histograms of a request, which take 8 bytes each.
    pub histogram_counts_max: usize,
}

impl Default for RequestLimits {
    /// 32 MiB compressed and 64 MiB decompressed, 500,000 series, a million samples, 100,000 exemplars,
    /// four million counts in histograms, [`LabelLimits::CEILING`].
    fn default() -> Self {
        Self {
            body: BodyLimits { compressed_bytes_max: 32 << 20, decompressed_bytes_max: 64 << 20 },
            labels: LabelLimits::CEILING,
            series_max: 500_000,
            samples_max: 1_000_000,
            exemplars_max: 100_000,
            histogram_counts_max: 4_000_000,
        }
    }
}

/// Decodes requests. Cheap to share; the cache is the only state.
#[derive(Debug)]
pub struct Decoder {
    cache: Arc<SeriesCache>,
    hasher: SeriesHasher,
    limits: RequestLimits,
    metadata_labels: bool,
}

/// Buffers of one decoding, to be used again. Holds the decompressed body until the answer is known.
#[derive(Debug, Default)]
pub struct Scratch {
    body: Vec<u8>,
    series: Vec<SeriesPosition>,
    /// Floats, then histograms of each series.
    samples: Vec<Sample>,
    histograms: Histograms,
    /// When the counters of samples began, by their places, ascending; of those alone that say so.
    start_timestamps: Vec<(u32, TimestampMs)>,
    keys: Vec<u128>,
    handles: Vec<Option<SeriesHandle>>,
}

/// A series between the passes.
#[derive(Clone, Copy, Debug)]
struct SeriesPosition {
    /// Where it starts in the body.
    at: u32,
    /// Where its samples end among all samples.
    samples_end: u32,
    has_exemplars: bool,
}

/// Which series and which sample of the request a sample of a batch is.
#[derive(Clone, Copy, Debug)]
struct Origin {
    series: u32,
    sample: u32,
}

/// Where the samples of a batch come from, by their places in it.
#[derive(Debug, Default)]
pub(super) struct SampleOrigins {
    tenant: TenantId,
    known: Vec<Origin>,
    fresh: Vec<Origin>,
}

/// A request as a batch.
#[derive(Debug, Default)]
pub struct Decoded {
    /// What is to be appended.
    pub batch: SampleBatch,
    /// What the request says about metrics.
    pub metadata: Vec<(String, Metadata)>,
    /// Samples of the request, refused ones and histograms included.
    pub samples: usize,
    /// Histograms that may be stored.
    pub histograms: usize,
    /// Series whose labels had to be parsed because their bytes were not known.
    pub fresh_series: usize,
    pub(super) rejections: Rejections,
    pub(super) sent: SampleOrigins,
}

impl SampleOrigins {
    fn origin(&self, position: SamplePosition) -> Origin {
        match position {
            SamplePosition::Known(at) => self.known[at],
            SamplePosition::Fresh(at) => self.fresh[at],
        }
    }
}

impl Scratch {
    /// Heap bytes held.
    pub fn capacity_bytes(&self) -> usize {
        self.body.capacity()
            + self.series.capacity() * size_of::<SeriesPosition>()
            + self.samples.capacity() * size_of::<Sample>()
            + self.start_timestamps.capacity() * size_of::<(u32, TimestampMs)>()
            + self.keys.capacity() * size_of::<u128>()
            + self.handles.capacity() * size_of::<Option<SeriesHandle>>()
    }

    /// When the counter of a sample began, if it is said.
    #[inline]
    fn start_at(&self, sample: u32) -> Option<TimestampMs> {
        if self.start_timestamps.is_empty() {
            return None;
        }
        let found = self.start_timestamps.binary_search_by_key(&sample, |(sample, _)| *sample).ok()?;
        Some(self.start_timestamps[found].1)
    }

    fn label_fields(&self, origin: Origin) -> Result<Vec<u8>, WireError> {
        series_at(&self.body, self.series[origin.series as usize].at, |series| series.labels.to_vec())
    }
}

impl Decoder {
    /// The decompressed size is held under 4 GiB whatever the limit says.
    pub fn new(cache: Arc<SeriesCache>, hasher: SeriesHasher, mut limits: RequestLimits) -> Self {
        limits.body.decompressed_bytes_max = limits.body.decompressed_bytes_max.min(u32::MAX as usize);
        Self { cache, hasher, limits, metadata_labels: false }
    }

    /// Gives series of version 2.0 what is known of their type and unit as labels.
    pub fn with_metadata_labels(mut self, metadata_labels: bool) -> Self {
        self.metadata_labels = metadata_labels;
        self
    }

    pub(super) fn body_limits(&self) -> BodyLimits {
        self.limits.body
    }

    /// Decodes the next part of a request. Samples later than `ts_max` are refused.
    pub fn decode(
        &self,
        tenant: &TenantId,
        request: &mut dyn Decode,
        ts_max: TimestampMs,
        scratch: &mut Scratch,
    ) -> Result<Decoded, WriteError> {
        let (mut buffer, mut rejections) = (std::mem::take(&mut scratch.body), Rejections::default());
        let is_delta = request.is_delta();
        let options = DecodeOptions { body: self.limits.body, metadata_labels: self.metadata_labels };
        let body = request.decode(options, &mut buffer, &mut rejections);
        let decoded = body.and_then(|body| self.decode_body(tenant, (body, rejections), ts_max, scratch));
        scratch.body = buffer;
        let mut decoded = decoded?;
        decoded.batch.is_delta = is_delta;
        Ok(decoded)
    }

    /// Decodes a body of version 1.0, of which something may have been refused before.
    fn decode_body(
        &self,
        tenant: &TenantId,
        (body, mut rejections): (&[u8], Rejections),
        ts_max: TimestampMs,
        scratch: &mut Scratch,
    ) -> Result<Decoded, WriteError> {
        let metadata = self.scan_request(tenant, body, scratch, &mut rejections)?;
        self.cache.resolve(&scratch.keys, &mut scratch.handles);
        let kept = scratch.samples.len();
        let samples = kept + rejections.samples;
        let batch = SampleBatch { tenant: tenant.clone(), known: Vec::with_capacity(kept), ..SampleBatch::default() };
        let sent = SampleOrigins { tenant: tenant.clone(), known: Vec::with_capacity(kept), fresh: Vec::new() };
        let histograms = scratch.histograms.len();
        let decoded = Decoded { batch, metadata, samples, histograms, sent, rejections, ..Decoded::default() };
        BatchBuilder { body, limits: &self.limits.labels, ts_max, scratch, decoded }.build()
    }

    /// First pass: finds series and samples, hashes label bytes. Histograms that are refused are left out.
    fn scan_request(
        &self,
        tenant: &TenantId,
        body: &[u8],
        scratch: &mut Scratch,
        rejections: &mut Rejections,
    ) -> Result<Vec<(String, Metadata)>, WriteError> {
        let tenant_key = self.hasher.hash(tenant.as_str().as_bytes());
        let RequestLimits { series_max, samples_max, exemplars_max, .. } = self.limits;
        let too_many = |what, max| Err(WriteError::TooMany { what, max });
        let (mut metadata, mut exemplars) = (Vec::new(), 0);
        scratch.series.clear();
        scratch.samples.clear();
        scratch.histograms.clear();
        scratch.start_timestamps.clear();
        scratch.keys.clear();
        let mut walker = RequestReader::new(body);
        while let Some(item) = walker.next()? {
            match item {
                RequestField::Series(_) if scratch.series.len() == series_max => return too_many("series", series_max),
                RequestField::Series(series) if series.sample_count() > samples_max - scratch.samples.len() => {
                    return too_many("samples", samples_max);
                }
                RequestField::Series(series) if series.exemplars > exemplars_max - exemplars => {
                    return too_many("exemplars", exemplars_max);
                }
                RequestField::Series(series) => {
                    exemplars += series.exemplars;
                    let position = |at: usize| (scratch.samples.len() + at) as u32;
                    let start_timestamps = series.start_timestamps.iter().enumerate().filter(|(_, start)| **start != 0);
                    scratch.start_timestamps.extend(start_timestamps.map(|(at, start)| (position(at), *start)));
                    scratch.samples.extend_from_slice(series.samples);
                    if series.histograms > 0 {
                        self.take_histograms(&series, scratch, rejections)?;
                    }
                    scratch.keys.push(self.hasher.hash(series.labels) ^ tenant_key);
                    scratch.series.push(SeriesPosition {
                        at: series.at as u32,
                        samples_end: scratch.samples.len() as u32,
                        has_exemplars: series.exemplars > 0,
                    });
                }
                RequestField::Metadata(_) if metadata.len() == series_max => return too_many("metadata", series_max),
                RequestField::Metadata(entry) => metadata.push(to_model(entry)),
            }
        }
        Ok(metadata)
    }

    /// Reads the histograms of a series and puts them behind its floats.
    fn take_histograms(
        &self,
        series: &Series<'_>,
        scratch: &mut Scratch,
        rejections: &mut Rejections,
    ) -> Result<(), WriteError> {
        for histogram in series.histograms()? {
            let start = histogram.start;
            let (sample, histogram) = match histogram.into_stored() {
                Ok(stored) => stored,
                Err(reason) => {
                    let name = || labels::series_name(series.labels);
                    rejections.add(HISTOGRAM, 1, || format!("{reason}: series {}", name()));
                    continue;
                }
            };
            if let Some(histogram) = histogram {
                scratch.histograms.push(scratch.samples.len(), histogram);
            }
            if start != 0 {
                scratch.start_timestamps.push((scratch.samples.len() as u32, start));
            }
            scratch.samples.push(sample);
        }
        let max = self.limits.histogram_counts_max;
        if scratch.histograms.numbers() > max {
            return Err(WriteError::TooMany { what: "counts in histograms", max });
        }
        Ok(())
    }

    /// Takes in what the store said about a batch of this request: learns handles, counts refusals. Returns the samples whose
    /// handles are stale as one more batch, this time with labels; an empty one if there are none.
    pub(super) fn map_results(
        &self,
        sent: &SampleOrigins,
        outcome: &AppendOutcome,
        rejections: &mut Rejections,
        scratch: &Scratch,
    ) -> Result<(SampleBatch, SampleOrigins), WriteError> {
        let learnt = sent.fresh.iter().zip(&outcome.handles);
        let learnt = learnt.filter_map(|(origin, handle)| Some((scratch.keys[origin.series as usize], (*handle)?)));
        let learnt: Vec<_> = learnt.collect();
        self.cache.insert(&learnt);
        for (position, rejection) in &outcome.rejected {
            let origin = sent.origin(*position);
            rejections.histograms += usize::from(scratch.histograms.at(origin.sample).is_some());
            rejections.add_one(*rejection, scratch.samples[origin.sample as usize], || scratch.label_fields(origin))?;
        }
        self.send_again(sent, outcome, rejections, scratch)
    }

    /// The samples whose handles are stale, with labels. Those of one series stand together, so its labels are parsed once.
    fn send_again(
        &self,
        sent: &SampleOrigins,
        outcome: &AppendOutcome,
        rejections: &mut Rejections,
        scratch: &Scratch,
    ) -> Result<(SampleBatch, SampleOrigins), WriteError> {
        let mut batch = SampleBatch { tenant: sent.tenant.clone(), ..SampleBatch::default() };
        let mut again = SampleOrigins { tenant: sent.tenant.clone(), ..SampleOrigins::default() };
        let mut last: Option<(u32, Result<LabelSet, SeriesError>)> = None;
        for origin in outcome.unknown_handles.iter().map(|at| sent.known[*at]) {
            let labels = match last.take().filter(|(series, _)| *series == origin.series) {
                Some((_, labels)) => labels,
                None => match labels::of_series(&scratch.label_fields(origin)?, &self.limits.labels) {
                    Ok(labels) => Ok(labels),
                    Err(LabelsError::Series(error)) => Err(error),
                    Err(LabelsError::Wire(error)) => return Err(error.into()),
                },
            };
            match &labels {
                Ok(labels) => {
                    let (labels, sample) = (labels.clone(), scratch.samples[origin.sample as usize]);
                    let histogram = scratch.histograms.at(origin.sample).cloned();
                    batch.histograms.fresh.extend(histogram.map(|histogram| (batch.fresh.len(), histogram)));
                    batch
                        .start_timestamps
                        .fresh
                        .extend(scratch.start_at(origin.sample).map(|start| (batch.fresh.len(), start)));
                    batch.fresh.push(FreshSample { labels, sample });
                    again.fresh.push(origin);
                }
                Err(error) => {
                    rejections.histograms += usize::from(scratch.histograms.at(origin.sample).is_some());
                    rejections.add_series(error, 1);
                }
            }
            last = Some((origin.series, labels));
        }
        Ok((batch, again))
    }
}

/// Reads once more a series that the first pass found.
fn series_at<T>(body: &[u8], at: u32, read: impl FnOnce(Series<'_>) -> T) -> Result<T, WireError> {
    match RequestReader::series_at(body, at as usize).next()? {
        Some(RequestField::Series(series)) => Ok(read(series)),
        _ => unreachable!("the first pass found a series here"),
    }
}

fn to_model(entry: RequestMetadata<'_>) -> (String, Metadata) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let metadata = Metadata { metric_type: entry.metric_type, help: text(entry.help), unit: text(entry.unit) };
    (text(entry.family), metadata)
}

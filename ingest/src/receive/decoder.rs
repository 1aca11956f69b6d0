//! Decodes a request into one batch, synchronously.
//!
//! There are three passes. The first walks the request and hashes the label bytes of each series. The second looks up
//! all hashes. The third builds the batch, parsing the labels of the series that were not found. A request that is
//! malformed anywhere yields no batch.

mod build_batch;
mod sources;

use std::sync::Arc;

use pharos_append::{
    AppendOutcome, BatchDeltaIds, FreshSample, RejectReason, SampleBatch, SamplePosition, SeriesHandle,
};
use pharos_model::{LabelSet, Metadata, Sample, TenantId, TimestampMs};

use super::histogram::Histograms;
use super::labels::{self, LabelsError, SeriesError};
use super::rejections::{HISTOGRAM, Rejections};
use super::request::{RequestField, RequestMetadata, RequestReader, Series};
use super::{Decode, DecodeOptions, RequestLimits, RequestMemory, Skipped, TenantLabelLimits, WriteError};
use crate::compression::BodyLimits;
use crate::drop_rules::TenantDrops;
use crate::series_cache::SeriesCache;
use crate::series_hash::SeriesHasher;
use crate::wire::WireError;
use build_batch::BatchBuilder;

/// The estimated memory that each series, sample, exemplar and metadata entry takes until its batch is appended.
const ENTRY_BYTES: usize = 64;
/// The same for a histogram without its counts.
const HISTOGRAM_BYTES: usize = 128;
/// A count of a histogram may take one byte in a request, and takes eight in memory.
const HISTOGRAM_EXPANSION: usize = 8;

/// Decodes requests. It is cheap to share, because the cache is its only state.
#[derive(Debug)]
pub struct Decoder {
    cache: Arc<SeriesCache>,
    hasher: SeriesHasher,
    limits: RequestLimits,
    metadata_labels: bool,
}

/// Reusable buffers for decoding. They hold the decompressed body until the outcome of the append is known.
#[derive(Debug, Default)]
pub struct Scratch {
    body: Vec<u8>,
    series: Vec<SeriesPosition>,
    /// The samples of each series: floats first, then histograms.
    samples: Vec<Sample>,
    histograms: Histograms,
    /// Start timestamps by sample index, in ascending order. Only samples that have one are listed.
    start_timestamps: Vec<(u32, TimestampMs)>,
    /// The IDs of deltas by series index. Empty if the request has none.
    delta_ids: Vec<u64>,
    keys: Vec<u128>,
    handles: Vec<Option<SeriesHandle>>,
    /// The budget of the request that is using the buffers.
    pub(super) memory: RequestMemory,
    /// The limits of that request's tenant.
    pub(super) label_limits: TenantLabelLimits,
    pub(super) out_of_order_window_ms: Option<i64>,
    pub(super) drops: Option<Arc<TenantDrops>>,
    /// What the first pass has left out because of `drops`.
    dropped: Skipped,
}

/// The position of a series, as recorded by the first pass.
#[derive(Clone, Copy, Debug)]
struct SeriesPosition {
    /// The offset of the series in the body.
    at: u32,
    /// The end index of the series' samples in `Scratch::samples`.
    samples_end: u32,
    has_exemplars: bool,
}

/// The series and sample in the request that a sample of a batch came from.
#[derive(Clone, Copy, Debug)]
struct Origin {
    series: u32,
    sample: u32,
}

/// The origins of a batch's samples, indexed by their positions in the batch.
#[derive(Debug, Default)]
pub(super) struct SampleOrigins {
    tenant: TenantId,
    known: Vec<Origin>,
    fresh: Vec<Origin>,
}

/// A request decoded into a batch.
#[derive(Debug, Default)]
pub struct Decoded {
    /// The batch to append.
    pub batch: SampleBatch,
    /// The metric metadata in the request.
    pub metadata: Vec<(String, Metadata)>,
    /// The number of samples in the request, including histograms and rejected samples.
    pub samples: usize,
    /// The number of valid histograms.
    pub histograms: usize,
    /// The number of series whose labels had to be parsed because they were not in the cache.
    pub fresh_series: usize,
    pub(super) dropped: Skipped,
    pub(super) rejections: Rejections,
    pub(super) sent: SampleOrigins,
}

impl Decoded {
    /// Rejects all samples of the batch, and empties it.
    pub(super) fn reject_batch(&mut self, reason: &'static str, text: String) {
        let batch = std::mem::take(&mut self.batch);
        self.rejections.histograms += batch.histograms.known.len() + batch.histograms.fresh.len();
        self.rejections.add(reason, batch.known.len() + batch.fresh.len(), || text.clone(), String::new);
        self.rejections.first = Some(text);
    }
}

impl SampleOrigins {
    pub(super) fn len(&self) -> usize {
        self.known.len() + self.fresh.len()
    }

    fn origin(&self, position: SamplePosition) -> Origin {
        match position {
            SamplePosition::Known(at) => self.known[at],
            SamplePosition::Fresh(at) => self.fresh[at],
        }
    }
}

impl Scratch {
    /// Returns the heap usage of the buffers, in bytes.
    pub fn capacity_bytes(&self) -> usize {
        self.body.capacity()
            + self.series.capacity() * size_of::<SeriesPosition>()
            + self.samples.capacity() * size_of::<Sample>()
            + self.start_timestamps.capacity() * size_of::<(u32, TimestampMs)>()
            + self.delta_ids.capacity() * size_of::<u64>()
            + self.keys.capacity() * size_of::<u128>()
            + self.handles.capacity() * size_of::<Option<SeriesHandle>>()
    }

    /// Records a series whose samples have just been added.
    #[inline]
    fn push_series(&mut self, key: u128, at: usize, has_exemplars: bool) {
        self.keys.push(key);
        self.series.push(SeriesPosition { at: at as u32, samples_end: self.samples.len() as u32, has_exemplars });
    }

    /// Returns the start timestamp of a sample, if it has one.
    #[inline]
    fn start_at(&self, sample: u32) -> Option<TimestampMs> {
        if self.start_timestamps.is_empty() {
            return None;
        }
        // If all earlier samples have one, no search is needed.
        if let Some((_, start)) = self.start_timestamps.get(sample as usize).filter(|(at, _)| *at == sample) {
            return Some(*start);
        }
        let found = self.start_timestamps.binary_search_by_key(&sample, |(sample, _)| *sample).ok()?;
        Some(self.start_timestamps[found].1)
    }

    /// Marks a batch as one of deltas, and adds their IDs.
    pub(super) fn identify_deltas(&self, batch: &mut SampleBatch, sent: &SampleOrigins) {
        let id = |origin: &Origin| self.delta_ids.get(origin.series as usize).copied().unwrap_or_default();
        let known = sent.known.iter().map(id).collect();
        let fresh = sent.fresh.iter().map(id).collect();
        (batch.is_delta, batch.delta_ids) = (true, BatchDeltaIds { known, fresh });
    }

    fn label_fields(&self, origin: Origin) -> Result<Vec<u8>, WireError> {
        series_at(&self.body, self.series[origin.series as usize].at, |series| series.labels.to_vec())
    }
}

impl Decoder {
    /// Creates a decoder. The decompressed size is capped below 4 GiB regardless of `limits`.
    pub fn new(cache: Arc<SeriesCache>, hasher: SeriesHasher, mut limits: RequestLimits) -> Self {
        limits.body.decompressed_bytes_max = limits.body.decompressed_bytes_max.min(u32::MAX as usize);
        Self { cache, hasher, limits, metadata_labels: false }
    }

    /// Sets whether the known type and unit of remote write 2.0 series are added as labels.
    pub fn with_metadata_labels(mut self, metadata_labels: bool) -> Self {
        self.metadata_labels = metadata_labels;
        self
    }

    pub(super) fn body_limits(&self) -> BodyLimits {
        self.limits.body
    }

    pub(super) fn options<'a>(&'a self, memory: &'a RequestMemory) -> DecodeOptions<'a> {
        DecodeOptions { limits: &self.limits, memory, metadata_labels: self.metadata_labels }
    }

    /// Decodes the next part of a request. Samples with a timestamp after `ts_max` are rejected.
    pub fn decode(
        &self,
        tenant: &TenantId,
        request: &mut dyn Decode,
        ts_max: TimestampMs,
        scratch: &mut Scratch,
    ) -> Result<Decoded, WriteError> {
        let mut buffer = std::mem::take(&mut scratch.body);
        let mut rejections = Rejections::default();
        let is_delta = request.is_delta();
        let body = request.decode(self.options(&scratch.memory), &mut buffer, &mut rejections);
        let decoded = body.and_then(|body| self.decode_body(tenant, body, rejections, ts_max, scratch));
        scratch.body = buffer;
        let mut decoded = decoded?;
        if is_delta {
            scratch.identify_deltas(&mut decoded.batch, &decoded.sent);
        }
        Ok(decoded)
    }

    /// Decodes a body in remote write 1.0 encoding. `rejections` holds the samples that were rejected while producing
    /// it.
    fn decode_body(
        &self,
        tenant: &TenantId,
        body: &[u8],
        mut rejections: Rejections,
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
        let dropped = scratch.dropped;
        let decoded = Decoded { batch, metadata, samples, histograms, dropped, sent, rejections, ..Decoded::default() };
        BatchBuilder { body, limits: &self.limits.labels, ts_max, scratch, decoded }.build()
    }

    /// Runs the first pass: locates the series and samples and hashes the label bytes. Invalid histograms are rejected
    /// here. Dropped series are recognized by their raw labels, so the cache does not depend on the drop rules.
    fn scan_request(
        &self,
        tenant: &TenantId,
        body: &[u8],
        scratch: &mut Scratch,
        rejections: &mut Rejections,
    ) -> Result<Vec<(String, Metadata)>, WriteError> {
        let tenant_key = self.hasher.hash(tenant.as_str().as_bytes()) ^ scratch.label_limits.cache_key(&self.hasher);
        let RequestLimits { series_max, samples_max, exemplars_max, .. } = self.limits;
        let too_many = |what, max| Err(WriteError::TooMany { what, max });
        let mut metadata = Vec::new();
        let mut exemplars = 0;

        scratch.series.clear();
        scratch.samples.clear();
        scratch.histograms.clear();
        scratch.start_timestamps.clear();
        scratch.delta_ids.clear();
        scratch.keys.clear();
        scratch.dropped = Skipped::default();

        let drops = scratch.drops.take();
        let is_dropped = |fields: &[u8]| drops.as_deref().is_some_and(|drops| is_dropped_by(drops, fields));
        let mut walker = RequestReader::new(body).with_samples_max(samples_max);
        let mut meter = scratch.memory.meter();

        loop {
            // A series that exceeds a limit is left to the general path, which reports it.
            while scratch.series.len() < series_max
                && scratch.samples.len() < samples_max
                && let Some(series) = walker.next_plain()
            {
                if is_dropped(series.labels) {
                    scratch.dropped.floats += 1;
                    continue;
                }

                meter.add(2 * ENTRY_BYTES)?;
                if series.start_ts != 0 {
                    scratch.start_timestamps.push((scratch.samples.len() as u32, series.start_ts));
                }
                scratch.samples.push(series.sample);
                scratch.push_series(self.hasher.hash(series.labels) ^ tenant_key, series.at, false);
            }

            let Some(item) = walker.next()? else { return Ok(metadata) };
            match item {
                RequestField::Series(series) if is_dropped(series.labels) => {
                    let floats = series.samples.len();
                    let histograms = series.histograms;
                    scratch.dropped = scratch.dropped.plus(Skipped { floats, histograms, exemplars: series.exemplars });
                }
                RequestField::Series(_) if scratch.series.len() == series_max => return too_many("series", series_max),
                RequestField::Series(series) if series.sample_count() > samples_max - scratch.samples.len() => {
                    return too_many("samples", samples_max);
                }
                RequestField::Series(series) if series.exemplars > exemplars_max - exemplars => {
                    return too_many("exemplars", exemplars_max);
                }
                RequestField::Series(series) => {
                    meter.add(decoded_bytes(&series))?;
                    exemplars += series.exemplars;

                    let position = |at: usize| (scratch.samples.len() + at) as u32;
                    let start_timestamps = series.start_timestamps.iter().enumerate().filter(|(_, start)| **start != 0);
                    scratch.start_timestamps.extend(start_timestamps.map(|(at, start)| (position(at), *start)));
                    scratch.samples.extend_from_slice(series.samples);
                    if series.histograms > 0 {
                        self.take_histograms(&series, scratch, rejections)?;
                    }
                    if let Some(id) = series.delta_id {
                        scratch.delta_ids.resize(scratch.series.len(), 0);
                        scratch.delta_ids.push(id);
                    }

                    scratch.push_series(self.hasher.hash(series.labels) ^ tenant_key, series.at, series.exemplars > 0);
                }
                RequestField::Metadata(_) if metadata.len() == series_max => return too_many("metadata", series_max),
                RequestField::Metadata(entry) => {
                    meter.add(ENTRY_BYTES + entry.family.len() + entry.help.len() + entry.unit.len())?;
                    metadata.push(to_model(entry));
                }
            }
        }
    }

    /// Reads the histograms of a series and appends them after its float samples.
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
                    rejections.add(HISTOGRAM, 1, || format!("{reason}: series {}", name()), name);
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

    /// Processes the store's outcome for a batch of this request: caches the new handles and counts the rejections.
    /// Returns a follow-up batch, possibly empty, that resends the samples with stale handles by their labels.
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
            let sample = scratch.samples[origin.sample as usize];
            let window_ms = scratch.out_of_order_window_ms;
            rejections.add_from_store(*rejection, sample, window_ms, || scratch.label_fields(origin))?;
        }
        // This replaces any earlier reason, because it is the one that names what the sender has to fix.
        if let Some(refusal) = &outcome.limit_refusal {
            rejections.explain(RejectReason::SeriesLimit, refusal.clone());
        }
        if let Some(refusal) = &outcome.memory_refusal {
            rejections.explain(RejectReason::MemoryLimit, format!("{}: {refusal}", RejectReason::MemoryLimit));
        }
        self.send_again(sent, outcome, rejections, scratch)
    }

    /// Builds a batch with labels for the samples whose handles are stale. The samples of a series are contiguous, so
    /// its labels are parsed only once.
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
                    let labels = labels.clone();
                    let sample = scratch.samples[origin.sample as usize];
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
                    let series = || labels::series_name(&scratch.label_fields(origin).unwrap_or_default());
                    rejections.add_series(error, 1, series);
                }
            }
            last = Some((origin.series, labels));
        }

        Ok((batch, again))
    }
}

#[inline]
fn is_dropped_by(drops: &TenantDrops, label_fields: &[u8]) -> bool {
    labels::leading_metric_name(label_fields).is_none_or(|name| drops.may_drop_metric(name))
        && drops.drops(|name| labels::value_of(label_fields, name))
}

/// Estimates the memory that a series takes once it is decoded.
#[inline]
fn decoded_bytes(series: &Series<'_>) -> usize {
    let entries = ENTRY_BYTES * (1 + series.sample_count() + series.exemplars);
    match series.histograms {
        0 => entries,
        count => {
            entries + count * HISTOGRAM_BYTES + (series.encoded_bytes() - series.labels.len()) * HISTOGRAM_EXPANSION
        }
    }
}

/// Rereads a series that the first pass found.
fn series_at<T>(body: &[u8], at: u32, read: impl FnOnce(Series<'_>) -> T) -> Result<T, WireError> {
    match RequestReader::series_at(body, at as usize).next()? {
        Some(RequestField::Series(series)) => Ok(read(series)),
        _ => unreachable!("the first pass found a series here"),
    }
}

pub(super) fn to_model(entry: RequestMetadata<'_>) -> (String, Metadata) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let metadata = Metadata { metric_type: entry.metric_type, help: text(entry.help), unit: text(entry.unit) };
    (text(entry.family), metadata)
}

//! Relabels the samples that were read from storage and groups them into batches, one per request. All samples of a
//! series go to the same shard.

use std::collections::{BTreeMap, VecDeque};

use pharos_config::remote::{WriteMessage, WriteMode};
use pharos_model::{Exemplar, TimeRange, TimestampMs};

use crate::batch::{Batch, Counts, FloatSample, HistogramSample};
use crate::classic::{ClassicLayouts, ClassicSeries};
use crate::destination::Destination;
use crate::labels::Relabeller;
use crate::metrics::DropReason;
use crate::mode::SeriesDemands;
use crate::position::{Behind, DueExemplars, Position};
use crate::sharding::Sharding;
use crate::source::{SeriesBatch, SeriesSamples, SourceError};

/// The number of full batches at which reading pauses until they have been passed to the shards.
const FULL_MAX: usize = 16;

/// Samples that arrived late are read in a separate storage query if they precede the new time range by more than this.
/// A single query would have to read all series from that earlier time.
const NEAR_MS: i64 = 60_000;
/// The maximum number of metric names by which the storage query for late-arriving samples is filtered. With more
/// names, it reads all metrics.
const METRICS_MAX: usize = 64;

/// The samples that one storage query reads: those in the new time range, those that arrived too late for an earlier
/// range, or both (`Whole`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Whole,
    /// Only the samples that arrived after their time range was sent. The query is limited to `metrics`, unless that
    /// list is empty.
    Late {
        metrics: Vec<String>,
    },
    New,
}

/// Returns the storage queries that read the samples which are due at `position`, in sending order, each with its time
/// range.
pub(crate) fn parts(position: &Position) -> Vec<(Part, TimeRange)> {
    let Position { sent_ms, watermark_ms, resend, .. } = position;
    let new = TimeRange { start_ms: sent_ms.saturating_add(1), end_ms: *watermark_ms };
    match resend.range() {
        Some(late) if late.start_ms < sent_ms.saturating_sub(NEAR_MS) => {
            let metrics = resend.metrics(METRICS_MAX).unwrap_or_default();
            let new = (!new.is_empty()).then_some((Part::New, new));
            [(Part::Late { metrics }, late)].into_iter().chain(new).collect()
        }
        late => vec![(Part::Whole, late.map_or(new, |late| late.union(new)))],
    }
}

/// The filter that decides which of the samples read from storage are sent in the current round, by series and
/// timestamp.
#[derive(Clone, Debug)]
pub(crate) struct RoundSelection {
    pub position: Position,
    /// The samples that arrived after sending of their time range began, and that the read may include. They are
    /// skipped here and sent with the next time range, so that they follow all older samples.
    pub behind: Behind,
    pub part: Part,
}

impl RoundSelection {
    /// Returns the time ranges to send for a series. Samples within `but` are excluded.
    fn of_series(&self, labels: &[u8]) -> WantedTimes {
        let Position { sent_ms, watermark_ms, resend, .. } = &self.position;
        let new = TimeRange { start_ms: sent_ms.saturating_add(1), end_ms: *watermark_ms };
        WantedTimes {
            new: (!matches!(self.part, Part::Late { .. })).then_some(new),
            again: resend.of_series(labels).filter(|_| self.part != Part::New),
            but: self.behind.of_series(labels),
        }
    }
}

struct WantedTimes {
    new: Option<TimeRange>,
    again: Option<TimeRange>,
    but: Option<TimeRange>,
}

impl WantedTimes {
    fn contain(&self, ts: TimestampMs) -> bool {
        let within = |range: Option<TimeRange>| range.is_some_and(|range| range.contains(ts));
        (within(self.new) || within(self.again)) && !within(self.but)
    }
}

/// The number of samples that were not sent, by reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SkippedSamples([Counts; DropReason::ALL.len()]);

impl SkippedSamples {
    pub(crate) fn counts(&self, reason: DropReason) -> Counts {
        self.0[reason as usize]
    }

    fn counts_mut(&mut self, reason: DropReason) -> &mut Counts {
        &mut self.0[reason as usize]
    }
}

/// A builder that fills batches for each shard.
#[derive(Debug)]
pub(crate) struct Filler {
    relabeller: Relabeller,
    sharding: Sharding,
    batch_max: usize,
    histograms: bool,
    /// The cached bucket bounds of histograms with custom buckets. `None` unless those histograms are sent as classic
    /// histograms.
    classic: Option<ClassicLayouts>,
    message: WriteMessage,
    mode: Option<WriteMode>,
    /// The batch that is being filled for each shard.
    open: Vec<Batch>,
    full: VecDeque<(usize, Batch)>,
    /// The exemplars of the current round that are in no batch yet, by the labels of their series.
    exemplars: BTreeMap<Vec<u8>, Vec<Exemplar>>,
    pub left: SkippedSamples,
    /// The number of series that had samples sent.
    pub series: usize,
}

impl Filler {
    pub(crate) fn new(destination: &Destination) -> Self {
        let Destination { external_labels, config, validation, .. } = destination;
        Self {
            relabeller: Relabeller::new(external_labels.clone(), config.write_relabel_configs.clone(), *validation),
            sharding: Sharding::new(config.queue_config.shard_by_labels.clone(), destination.batch_max()),
            batch_max: destination.batch_max(),
            histograms: config.sends_native_histograms(),
            classic: config.convert_nhcb_to_classic.then(ClassicLayouts::default),
            message: config.protobuf_message,
            mode: config.mode,
            open: Vec::new(),
            full: VecDeque::new(),
            exemplars: BTreeMap::new(),
            left: SkippedSamples::default(),
            series: 0,
        }
    }

    /// Resets the builder to one empty batch per shard, discarding any unsent batches.
    pub(crate) fn begin(&mut self, shards: usize, message: WriteMessage) {
        self.open = vec![Batch::default(); shards];
        self.message = message;
        self.full.clear();
        self.sharding.begin_cycle();
        (self.left, self.series) = (SkippedSamples::default(), 0);
    }

    /// Sets the exemplars that go with the series that follow.
    pub(crate) fn begin_round(&mut self, due: DueExemplars) {
        self.left.counts_mut(DropReason::QueueFull).exemplars += due.dropped;
        self.exemplars.clear();
        for (series, exemplar) in due.exemplars {
            self.exemplars.entry(series.as_bytes().to_vec()).or_default().push(exemplar);
        }
        self.exemplars.values_mut().for_each(|exemplars| exemplars.sort_by_key(|exemplar| exemplar.ts));
    }

    pub(crate) fn has_exemplars(&self) -> bool {
        !self.exemplars.is_empty()
    }

    /// Adds the exemplars whose series had no sample to send in this round.
    pub(crate) fn add_detached_exemplars(&mut self) {
        for (series, exemplars) in std::mem::take(&mut self.exemplars) {
            let Some(labels) = self.relabeller.relabel(&series) else {
                self.left.counts_mut(DropReason::DroppedSeries).exemplars += exemplars.len();
                continue;
            };
            if self.mode.is_some() {
                self.left.counts_mut(DropReason::DetachedExemplar).exemplars += exemplars.len();
                continue;
            }

            let shard = self.sharding.shard_of(&series, labels, self.open.len());
            let batch = &mut self.open[shard];
            let mut room = SeriesBuffer { batch, full: &mut self.full, shard, labels, batch_max: self.batch_max };
            room.batch.begin_series(labels);
            exemplars.into_iter().for_each(|exemplar| room.for_one_more().push_exemplar(exemplar));
        }
    }

    /// Adds the series of `batch`, starting at index `from`. Stops early when enough full batches are waiting, and
    /// returns the index to continue from.
    pub(crate) fn fill(
        &mut self,
        batch: &mut dyn SeriesBatch,
        from: usize,
        wanted: &RoundSelection,
    ) -> Result<usize, SourceError> {
        for i in from..batch.len() {
            if self.full.len() >= FULL_MAX {
                return Ok(i);
            }
            self.take(batch.series(i)?, wanted);
        }
        Ok(batch.len())
    }

    fn take(&mut self, series: SeriesSamples<'_>, wanted: &RoundSelection) {
        let times = wanted.of_series(series.labels);
        let floats = series.ts.iter().filter(|ts| times.contain(**ts)).count();
        let histograms = series.histogram_ts.iter().filter(|ts| times.contain(**ts)).count();
        if floats + histograms == 0 {
            return;
        }

        let exemplars = self.exemplars.remove(series.labels).unwrap_or_default();
        let histograms = if self.histograms || self.classic.is_some() { histograms } else { 0 };
        let counts = Counts { floats, histograms, exemplars: exemplars.len() };
        if counts.samples() == 0 {
            return;
        }

        let Some(labels) = self.relabeller.relabel(series.labels) else {
            let dropped = self.left.counts_mut(DropReason::DroppedSeries);
            dropped.floats += counts.floats;
            dropped.histograms += counts.histograms;
            dropped.exemplars += counts.exemplars;
            return;
        };
        self.series += 1;
        let shard = self.sharding.shard_of(series.labels, labels, self.open.len());
        let demands = self.mode.map(|mode| SeriesDemands::new(mode, labels));

        let mut room = SeriesBuffer {
            batch: &mut self.open[shard],
            full: &mut self.full,
            shard,
            labels,
            batch_max: self.batch_max,
        };
        room.batch.begin_series(labels);

        let start_of = |starts: &[TimestampMs], i: usize| starts.get(i).copied().unwrap_or(0);
        for (i, (ts, value)) in
            series.ts.iter().zip(series.values).enumerate().filter(|(_, (ts, _))| times.contain(**ts))
        {
            let sample = FloatSample { ts: *ts, value: *value, start_ts: start_of(series.start_ts, i) };
            match demands.and_then(|demands| demands.float_violation(&sample)) {
                Some(reason) => self.left.counts_mut(reason).floats += 1,
                None => room.for_one_more().push_float(sample),
            }
        }

        let histograms =
            series.histogram_ts.iter().zip(series.histograms).enumerate().filter(|_| counts.histograms > 0);
        let mut converted = ClassicSeries::default();
        for (i, (ts, histogram)) in histograms.filter(|(_, (ts, _))| times.contain(**ts)) {
            if let Some(layouts) = self.classic.as_mut().filter(|layouts| layouts.takes(series.labels, histogram)) {
                let start_ts = start_of(series.histogram_start_ts, i);
                let sample = HistogramSample { ts: *ts, histogram: histogram.clone(), start_ts };
                layouts.convert(series.labels, &sample, &mut converted);
                continue;
            }

            if !self.histograms {
                continue;
            }
            if histogram.uses_custom_buckets() && self.message == WriteMessage::V1 {
                self.left.counts_mut(DropReason::CustomBuckets).histograms += 1;
                continue;
            }

            let start_ts = start_of(series.histogram_start_ts, i);
            let sample = HistogramSample { ts: *ts, histogram: histogram.clone(), start_ts };
            match demands.and_then(|demands| demands.histogram_violation(&sample)) {
                Some(reason) => self.left.counts_mut(reason).histograms += 1,
                None => room.for_one_more().push_histogram(sample),
            }
        }

        if !converted.is_empty() {
            for (labels, samples, exemplars) in converted.series(labels, exemplars) {
                let mut room = SeriesBuffer { labels: labels.as_bytes(), ..room.again() };
                room.batch.begin_series(room.labels);
                samples.into_iter().for_each(|sample| room.for_one_more().push_float(sample));
                exemplars.into_iter().for_each(|exemplar| room.batch.push_exemplar(exemplar));
            }
        } else if room.batch.is_in_series() {
            exemplars.into_iter().for_each(|exemplar| room.batch.push_exemplar(exemplar));
        } else {
            self.left.counts_mut(DropReason::DetachedExemplar).exemplars += counts.exemplars;
        }
    }

    /// Returns the next full batch and the index of its shard.
    pub(crate) fn next_full(&mut self) -> Option<(usize, Batch)> {
        self.full.pop_front()
    }

    /// Returns the partly filled batches with the indexes of their shards.
    pub(crate) fn finish(&mut self) -> impl Iterator<Item = (usize, Batch)> + use<> {
        std::mem::take(&mut self.open).into_iter().enumerate().filter(|(_, batch)| !batch.is_empty())
    }
}

/// A writer for the samples of one series, which starts a new batch when the current one is full.
struct SeriesBuffer<'a> {
    batch: &'a mut Batch,
    full: &'a mut VecDeque<(usize, Batch)>,
    shard: usize,
    labels: &'a [u8],
    batch_max: usize,
}

impl SeriesBuffer<'_> {
    /// Reborrows the buffer for use with another series.
    fn again(&mut self) -> SeriesBuffer<'_> {
        let Self { batch, full, shard, labels, batch_max } = self;
        SeriesBuffer { batch, full, shard: *shard, labels, batch_max: *batch_max }
    }

    fn for_one_more(&mut self) -> &mut Batch {
        let counts = self.batch.counts();
        if counts.samples() + counts.exemplars >= self.batch_max {
            self.full.push_back((self.shard, self.batch.take()));
            self.batch.begin_series(self.labels);
        }
        self.batch
    }
}

#[cfg(test)]
mod tests;

//! Splits a batch of samples into append records, with as many records per partition as its samples need.

use std::collections::HashSet;
use std::ops::RangeInclusive;

use bytes::Bytes;
use pharos_append::{KnownSample, SampleBatch};
use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::{LabelSet, PartitionId, TimeRange, TimestampMs};
use pharos_storage::record::{AppendLimits, AppendRecordBuilder, RecordTime, StartTimestampMode};

use super::handles::open_handle;
use super::routing::TenantRouting;

/// Fewer samples gain nothing from sorting. More may need several records, of which the first must have the oldest.
const SORTED_SAMPLES: RangeInclusive<usize> = 64..=16_384;

/// The records of a batch for one partition. The samples of each series are in batch order.
#[derive(Debug)]
pub(super) struct PartitionParts {
    pub partition: usize,
    pub parts: Vec<Part>,
}

/// One encoded record.
#[derive(Debug)]
pub(super) struct Part {
    pub command: Bytes,
    pub positions: SamplePositions,
}

/// The positions of a record's samples in the batch.
#[derive(Debug, Default)]
pub(super) struct SamplePositions {
    pub known: Vec<usize>,
    pub fresh: Vec<usize>,
}

/// The settings that every record of a batch carries.
#[derive(Clone, Copy, Debug)]
pub(super) struct RecordRules {
    pub limits: AppendLimits,
    pub time: RecordTime,
    pub start_timestamps: StartTimestampMode,
    pub has_delta_ids: bool,
}

/// The samples of a batch that are proposed, and the ceilings on the series that they create. The default is the whole
/// batch without ceilings.
#[derive(Clone, Debug, Default)]
pub(super) struct Selection {
    /// Whether each fresh sample is included.
    pub fresh: Option<Vec<bool>>,
    /// Whether the batch has been proposed before, so that only the included fresh samples remain.
    pub is_repeat: bool,
    /// The charge from which each partition creates no more series.
    pub ceilings: Vec<Option<u64>>,
    /// The timestamps that are included.
    pub times: Option<TimeRange>,
    /// Whether the included samples are accepted at any age, even if those of the batch are not.
    pub may_be_any_age: bool,
    /// Whether the included series may use the reserve of the per-partition series limit.
    pub uses_reserve: bool,
}

impl Selection {
    pub(super) fn ceiling(&self, partition: usize) -> Option<u64> {
        *self.ceilings.get(partition)?
    }

    fn includes(&self, position: usize) -> bool {
        self.fresh.as_ref().is_none_or(|fresh| fresh[position])
    }

    /// Returns the test of whether the exemplars of a series are included. They follow the samples of their series.
    fn exemplar_filter<'a>(&self, batch: &'a SampleBatch) -> impl Fn(&LabelSet) -> bool + use<'a> {
        let is_repeat = self.is_repeat;
        let fresh = if batch.exemplars.is_empty() { &[][..] } else { &batch.fresh[..] };
        let exceptions = fresh.iter().enumerate().filter(|(position, _)| self.includes(*position) == is_repeat);
        let exceptions: HashSet<&LabelSet> = exceptions.map(|(_, fresh)| &fresh.labels).collect();
        move |series| exceptions.contains(series) == is_repeat
    }
}

/// Returns the parts for each partition that the selected samples belong to.
pub(super) fn split(
    batch: &SampleBatch,
    selection: &Selection,
    rules: RecordRules,
    routing: &TenantRouting,
) -> Vec<PartitionParts> {
    let mut splitter = Splitter::new(batch, selection, rules, routing);
    let known = if selection.is_repeat || batch.creates_series_only { &[][..] } else { &batch.known[..] };
    splitter.expect_known(known);
    let times = selection.times.unwrap_or(TimeRange::ALL);

    let mut histograms = batch.histograms.known.iter().peekable();
    let mut start_timestamps = batch.start_timestamps.known.iter().peekable();
    let is_plain = histograms.peek().is_none() && start_timestamps.peek().is_none() && !batch.is_delta;
    let order = is_plain.then(|| order_by_series(known)).flatten();
    let mut without_zeros = Vec::new();
    let mut series_without_zeros = HashSet::new();
    for at in 0..known.len() {
        let position = order.as_ref().map_or(at, |order| usize::from(order[at] as u16));
        let sample = &known[position];
        let histogram = histograms.next_if(|(at, _)| *at == position).map(|(_, histogram)| histogram);
        let start = start_timestamps.next_if(|(at, _)| *at == position).map(|(_, start)| *start);
        if !times.contains(sample.ts) {
            continue;
        }

        let forbids_zero = start.is_some_and(|start| splitter.may_cause_early_zero(start, sample.ts));
        if forbids_zero && !rules.start_timestamps.stored {
            splitter.push_known(position, histogram, None);
        } else if forbids_zero || (!without_zeros.is_empty() && series_without_zeros.contains(&sample.series)) {
            series_without_zeros.insert(sample.series);
            without_zeros.push((position, histogram, start));
        } else {
            splitter.push_known(position, histogram, start);
        }
    }

    // These get records of their own. Otherwise one old counter would cost the series after it their zeros in every scrape.
    for &(position, histogram, start) in &without_zeros {
        splitter.prepare_record(open_handle(known[position].series).0, false);
        splitter.push_known(position, histogram, start);
    }
    if !without_zeros.is_empty() && !batch.fresh.is_empty() {
        splitter.close_records();
    }

    let mut histograms = batch.histograms.fresh.iter().peekable();
    let mut start_timestamps = batch.start_timestamps.fresh.iter().peekable();
    for (position, fresh) in batch.fresh.iter().enumerate() {
        let histogram = histograms.next_if(|(at, _)| *at == position);
        let start = start_timestamps.next_if(|(at, _)| *at == position);
        if !selection.includes(position) || !times.contains(fresh.sample.ts) {
            continue;
        }

        let partition = splitter.partition_of(&fresh.labels, fresh.sample.ts);
        let start = start.and_then(|(_, start)| splitter.prepare_start(partition, *start, fresh.sample.ts));
        let open = splitter.open(partition);
        match histogram {
            Some((_, histogram)) => open.record.push_fresh_histogram(&fresh.labels, fresh.sample.ts, histogram),
            None => open.record.push_fresh(&fresh.labels, fresh.sample.ts, fresh.sample.value),
        }
        if let Some(start) = start {
            open.record.start_fresh(start);
        }
        if rules.has_delta_ids {
            open.record.identify_fresh(batch.delta_ids.fresh[position]);
        }
        open.positions.fresh.push(position);
    }

    let is_included = selection.exemplar_filter(batch);
    for exemplar in batch.exemplars.iter().filter(|it| is_included(&it.series) && times.contains(it.exemplar.ts)) {
        let partition = splitter.partition_of(&exemplar.series, exemplar.exemplar.ts);
        splitter.open(partition).record.push_exemplar(&exemplar.series, &exemplar.exemplar);
    }

    splitter.finish()
}

/// Orders samples by their series reference if they are shuffled, because a record stores the differences of references
/// and of timestamps. The lowest 16 bits of each result are a position, so the samples of a series keep their order.
fn order_by_series(known: &[KnownSample]) -> Option<Vec<u64>> {
    let descents = || known.windows(2).filter(|pair| pair[0].series.0 > pair[1].series.0).count();
    (SORTED_SAMPLES.contains(&known.len()) && descents() > known.len() / 4).then(|| {
        let key = |(position, sample): (u64, &KnownSample)| u64::from(open_handle(sample.series).1.0) << 16 | position;
        let mut order: Vec<u64> = (0..).zip(known).map(key).collect();
        order.sort_unstable();
        order
    })
}

struct Splitter<'a> {
    batch: &'a SampleBatch,
    selection: &'a Selection,
    routing: &'a TenantRouting,
    rules: RecordRules,
    /// Indexed by partition: the full records, the record being filled, and the total number of known samples.
    full: Vec<Vec<Part>>,
    open: Vec<Option<OpenRecord>>,
    expected: Vec<usize>,
    /// The last series with its era and its partition, cached because the samples of a series are adjacent.
    last: Option<(&'a LabelSet, u8, usize)>,
}

struct OpenRecord {
    record: AppendRecordBuilder,
    positions: SamplePositions,
    inserts_zeros: bool,
}

impl OpenRecord {
    fn finish(self) -> Part {
        Part { command: self.record.finish(), positions: self.positions }
    }
}

impl<'a> Splitter<'a> {
    fn new(batch: &'a SampleBatch, selection: &'a Selection, rules: RecordRules, routing: &'a TenantRouting) -> Self {
        let partitions = routing.newest_layout().cluster_partitions();
        let (full, open) = (0..partitions).map(|_| (Vec::new(), None)).unzip();
        Self { batch, selection, routing, rules, full, open, expected: vec![0; usize::from(partitions)], last: None }
    }

    fn expect_known(&mut self, known: &[KnownSample]) {
        for sample in known {
            self.expected[open_handle(sample.series).0] += 1;
        }
    }

    fn partition_of(&mut self, series: &'a LabelSet, ts: TimestampMs) -> usize {
        let era = self.routing.span_at(ts).era;
        match self.last {
            Some((last, last_era, partition)) if last_era == era && last == series => partition,
            _ => {
                let partition = usize::from(self.routing.partition_of(series, ts).0);
                self.last = Some((series, era, partition));
                partition
            }
        }
    }

    #[inline(always)]
    fn push_known(&mut self, position: usize, histogram: Option<&PackedHistogram>, start: Option<TimestampMs>) {
        let sample = self.batch.known[position];
        let delta_id = self.rules.has_delta_ids.then(|| self.batch.delta_ids.known[position]);
        let (partition, series) = open_handle(sample.series);

        let open = self.open(partition);
        match histogram {
            Some(histogram) => open.record.push_known_histogram(series, sample.ts, histogram),
            None => open.record.push_known(series, sample.ts, sample.value),
        }
        if let Some(start) = start {
            open.record.start_known(start);
        }
        if let Some(id) = delta_id {
            open.record.identify_known(id);
        }
        open.positions.known.push(position);
    }

    /// Returns whether the start timestamp of a known sample at `ts` could cause a zero sample in an earlier era. That
    /// takes a series without a sample in this era. Only a scrape has handles of those, and senders never do.
    fn may_cause_early_zero(&self, start: TimestampMs, ts: TimestampMs) -> bool {
        let is_of_sender = self.batch.is_retried || self.batch.is_delta;
        self.rules.start_timestamps.zero_samples && !is_of_sender && start < self.routing.span_at(ts).from_ms
    }

    /// Returns the start timestamp to send with a fresh sample at `ts`, and makes sure that it causes no zero sample in
    /// an earlier era, where the series may belong to another partition.
    fn prepare_start(&mut self, partition: usize, start: TimestampMs, ts: TimestampMs) -> Option<TimestampMs> {
        let mode = self.rules.start_timestamps;
        let from_ms = self.routing.span_at(ts).from_ms;
        let is_in_era = start >= from_ms;
        if !mode.zero_samples {
            Some(start)
        } else if self.batch.is_delta {
            // The total starts again in a new partition, and the zero makes that reset visible.
            Some(start.max(from_ms))
        } else if !mode.stored {
            is_in_era.then_some(start)
        } else {
            self.prepare_record(partition, is_in_era);
            Some(start)
        }
    }

    /// Makes sure that the open record has room for a sample, and that it inserts no zeros unless they are allowed.
    fn prepare_record(&mut self, partition: usize, allows_zeros: bool) {
        // A record without zeros stays open, because alternating between the two kinds could take a record per sample.
        let cannot_take = |open: &OpenRecord| open.inserts_zeros && !allows_zeros || open.record.is_full();
        if self.open[partition].as_ref().is_none_or(cannot_take) {
            self.start_record(partition, allows_zeros);
        }
    }

    fn close_records(&mut self) {
        for (full, open) in self.full.iter_mut().zip(&mut self.open) {
            full.extend(open.take().map(OpenRecord::finish));
        }
    }

    /// Returns the record that takes the next sample of a partition. This runs for every sample.
    #[inline]
    fn open(&mut self, partition: usize) -> &mut OpenRecord {
        if self.open[partition].as_ref().is_none_or(|open| open.record.is_full()) {
            self.start_record(partition, self.rules.start_timestamps.zero_samples);
        }
        self.open[partition].as_mut().expect("a record has been started")
    }

    #[cold]
    fn start_record(&mut self, partition: usize, inserts_zeros: bool) {
        self.full[partition].extend(self.open[partition].take().map(OpenRecord::finish));

        let mut record = AppendRecordBuilder::new(self.batch.tenant.clone(), self.rules.limits);
        record.set_ceiling(self.selection.ceiling(partition));
        record.use_start_timestamps(StartTimestampMode { zero_samples: inserts_zeros, ..self.rules.start_timestamps });
        record.use_version_7_rules(true);
        record.limit_active_series(true);
        record.allow_decimals(true);

        let request = self.batch.request.as_ref();
        let time = self.rules.time;
        let reference_ms = request.and_then(|request| request.reference_ms(PartitionId(partition as u16)));
        let settled_ms = reference_ms.map_or(time.settled_ms, |reference_ms| reference_ms.min(time.settled_ms));
        record.set_time(RecordTime { settled_ms, ..time });
        record.create_series_only(self.batch.creates_series_only);
        record.set_delta(self.batch.is_delta);

        let expected = self.expected[partition];
        record.reserve_known(expected);
        let positions = SamplePositions { known: Vec::with_capacity(expected), fresh: Vec::new() };
        self.open[partition] = Some(OpenRecord { record, positions, inserts_zeros });
    }

    fn finish(mut self) -> Vec<PartitionParts> {
        self.close_records();
        let by_partition =
            self.full.into_iter().enumerate().map(|(partition, parts)| PartitionParts { partition, parts });
        by_partition.filter(|of| !of.parts.is_empty()).collect()
    }
}

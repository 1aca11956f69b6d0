//! Splits a batch of samples into append records, with as many records per partition as its samples need.

use bytes::Bytes;
use pharos_append::SampleBatch;
use pharos_model::{LabelSet, partition};
use pharos_storage::record::{AppendLimits, AppendRecordBuilder, RecordTime, StartTimestampMode};

use super::open_handle;

/// The records of a batch for one partition, in batch order.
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
}

/// Returns the parts for each partition that the batch has data for.
pub(super) fn split(batch: &SampleBatch, terms: RecordRules, partitions: u16) -> Vec<PartitionParts> {
    let mut splitter = Splitter::new(batch, terms, partitions);
    splitter.expect_known();
    let mut histograms = batch.histograms.known.iter().peekable();
    let mut start_timestamps = batch.start_timestamps.known.iter().peekable();
    for (position, sample) in batch.known.iter().enumerate() {
        let (partition, series) = open_handle(sample.series);
        let open = splitter.open(partition);
        match histograms.next_if(|(at, _)| *at == position) {
            Some((_, histogram)) => open.record.push_known_histogram(series, sample.ts, histogram),
            None => open.record.push_known(series, sample.ts, sample.value),
        }
        if let Some((_, start)) = start_timestamps.next_if(|(at, _)| *at == position) {
            open.record.start_known(*start);
        }
        open.positions.known.push(position);
    }
    let mut histograms = batch.histograms.fresh.iter().peekable();
    let mut start_timestamps = batch.start_timestamps.fresh.iter().peekable();
    for (position, fresh) in batch.fresh.iter().enumerate() {
        let partition = splitter.partition_of(&fresh.labels);
        let open = splitter.open(partition);
        match histograms.next_if(|(at, _)| *at == position) {
            Some((_, histogram)) => open.record.push_fresh_histogram(&fresh.labels, fresh.sample.ts, histogram),
            None => open.record.push_fresh(&fresh.labels, fresh.sample.ts, fresh.sample.value),
        }
        if let Some((_, start)) = start_timestamps.next_if(|(at, _)| *at == position) {
            open.record.start_fresh(*start);
        }
        open.positions.fresh.push(position);
    }
    for exemplar in &batch.exemplars {
        let partition = splitter.partition_of(&exemplar.series);
        splitter.open(partition).record.push_exemplar(&exemplar.series, &exemplar.exemplar);
    }
    splitter.finish()
}

struct Splitter<'a> {
    batch: &'a SampleBatch,
    terms: RecordRules,
    /// Indexed by partition: the full records, the record being filled, and the total number of known samples.
    full: Vec<Vec<Part>>,
    open: Vec<Option<OpenRecord>>,
    expected: Vec<usize>,
    /// The last series and its partition, cached because the samples of a series are adjacent.
    last: Option<(&'a LabelSet, usize)>,
}

struct OpenRecord {
    record: AppendRecordBuilder,
    positions: SamplePositions,
}

impl OpenRecord {
    fn finish(self) -> Part {
        Part { command: self.record.finish(), positions: self.positions }
    }
}

impl<'a> Splitter<'a> {
    fn new(batch: &'a SampleBatch, terms: RecordRules, partitions: u16) -> Self {
        let (full, open) = (0..partitions).map(|_| (Vec::new(), None)).unzip();
        Self { batch, terms, full, open, expected: vec![0; usize::from(partitions)], last: None }
    }

    fn expect_known(&mut self) {
        for sample in &self.batch.known {
            self.expected[open_handle(sample.series).0] += 1;
        }
    }

    fn partition_of(&mut self, series: &'a LabelSet) -> usize {
        match self.last {
            Some((last, partition)) if last == series => partition,
            _ => {
                let partition = partition::of_series(&self.batch.tenant, series, self.open.len() as u16);
                let partition = usize::from(partition.0);
                self.last = Some((series, partition));
                partition
            }
        }
    }

    fn open(&mut self, partition: usize) -> &mut OpenRecord {
        let full = self.open[partition].take_if(|open| open.record.is_full());
        self.full[partition].extend(full.map(OpenRecord::finish));
        self.open[partition].get_or_insert_with(|| {
            let mut record = AppendRecordBuilder::new(self.batch.tenant.clone(), self.terms.limits);
            record.use_start_timestamps(self.terms.start_timestamps);
            record.set_time(self.terms.time);
            record.set_delta(self.batch.is_delta);
            let expected = self.expected[partition];
            record.reserve_known(expected);
            OpenRecord { record, positions: SamplePositions { known: Vec::with_capacity(expected), fresh: Vec::new() } }
        })
    }

    fn finish(self) -> Vec<PartitionParts> {
        let parts = self.full.into_iter().zip(self.open).map(|(mut parts, open)| {
            parts.extend(open.map(OpenRecord::finish));
            parts
        });
        let by_partition = parts.enumerate().map(|(partition, parts)| PartitionParts { partition, parts });
        by_partition.filter(|of| !of.parts.is_empty()).collect()
    }
}

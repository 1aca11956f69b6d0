//! A worker's view of in-memory series. It has only the partitions that the worker holds, and each series is split in
//! two at a time boundary.

use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use pharos_model::{PartitionId, TimestampMs};

use super::random;
use crate::memory_source::MemorySource;
use crate::source::{
    ChangesSince, Estimate, Projection, ReadError, ReadUnit, Revision, SampleColumns, SelectRequest, Selection,
    SeriesBatch, SeriesSamples, SeriesSource, TrackedRange,
};

/// Maximum time, in half minutes since the epoch, of the split between the simulated data files and the head.
const BOUNDARY_HALF_MINUTES: u64 = 240;

/// Some partitions of a [`MemorySource`], split as in storage: samples before a boundary are in data files, and the
/// rest in the head. The boundary differs for each selection, as if a block had been sealed in between.
#[derive(Debug)]
pub struct SplitSource {
    memory: MemorySource,
    held: Vec<usize>,
    seed: u64,
    selections: AtomicU64,
}

impl SplitSource {
    pub fn new(memory: MemorySource, held: Vec<usize>, seed: u64) -> Self {
        Self { memory, held, seed, selections: AtomicU64::new(0) }
    }

    fn boundary(&self) -> TimestampMs {
        let drawn = random(self.seed, self.selections.fetch_add(1, Ordering::Relaxed));
        (drawn % BOUNDARY_HALF_MINUTES) as i64 * 30_000
    }
}

#[async_trait]
impl SeriesSource for SplitSource {
    fn partitions(&self) -> usize {
        self.memory.partitions()
    }

    fn partition_of(&self, era: usize, request: &SelectRequest) -> Option<PartitionId> {
        self.memory.partition_of(era, request)
    }

    async fn has_nothing(&self, units: &[ReadUnit], request: &SelectRequest) -> Result<bool, ReadError> {
        self.memory.has_nothing(units, request).await
    }

    /// Half of the sources call every read small, so that tests mix bundles with streams.
    fn series_bound(&self, _units: &[ReadUnit], _request: &SelectRequest) -> Option<usize> {
        self.seed.is_multiple_of(2).then_some(0)
    }

    async fn select(
        &self,
        units: &[ReadUnit],
        request: &SelectRequest,
        projection: Projection,
    ) -> Result<Vec<Box<dyn Selection>>, ReadError> {
        if let Some(foreign) = units.iter().find(|unit| !self.held.contains(&usize::from(unit.partition().0))) {
            return Err(ReadError::Stopped(format!("partition {foreign:?} is not held here")));
        }
        let boundary = self.boundary();
        let whole = self.memory.select(units, request, projection).await?;
        Ok(whole.into_iter().map(|whole| Box::new(SplitSelection { whole, boundary }) as Box<dyn Selection>).collect())
    }

    async fn track_changes(&self, tracked: &TrackedRange, since: Option<&Revision>) -> Result<ChangesSince, ReadError> {
        self.memory.track_changes(tracked, since).await
    }
}

#[derive(Debug)]
struct SplitSelection {
    whole: Box<dyn Selection>,
    boundary: TimestampMs,
}

#[async_trait]
impl Selection for SplitSelection {
    fn series_count(&self) -> usize {
        self.whole.series_count()
    }

    fn estimate(&self) -> Estimate {
        self.whole.estimate()
    }

    fn memory_bytes(&self) -> usize {
        self.whole.memory_bytes()
    }

    async fn next_batch(&mut self) -> Result<Option<Box<dyn SeriesBatch>>, ReadError> {
        let boundary = self.boundary;
        let batch = self.whole.next_batch().await?;
        Ok(batch.map(|whole| Box::new(SplitBatch { whole, boundary }) as Box<dyn SeriesBatch>))
    }
}

#[derive(Debug)]
struct SplitBatch {
    whole: Box<dyn SeriesBatch>,
    boundary: TimestampMs,
}

impl SeriesBatch for SplitBatch {
    fn len(&self) -> usize {
        self.whole.len()
    }

    fn label_bytes(&self, i: usize) -> &[u8] {
        self.whole.label_bytes(i)
    }

    fn memory_bytes(&self) -> usize {
        self.whole.memory_bytes()
    }

    fn samples<'a>(&'a self, i: usize, scratch: &'a mut SampleColumns) -> Result<SeriesSamples<'a>, ReadError> {
        let mut decoded = SampleColumns::default();
        let whole = self.whole.samples(i, &mut decoded)?;
        let before = |ts: &[TimestampMs]| ts.partition_point(|ts| *ts < self.boundary);
        let floats = before(whole.floats.ts);
        let histograms = before(whole.histograms.ts);
        scratch.clear();
        append(scratch, whole.slice(0..floats, 0..histograms));
        append(scratch, whole.slice(floats..whole.floats.ts.len(), histograms..whole.histograms.ts.len()));
        Ok(SeriesSamples::from(&*scratch))
    }
}

fn append(columns: &mut SampleColumns, half: SeriesSamples<'_>) {
    columns.ts.extend_from_slice(half.floats.ts);
    columns.values.extend_from_slice(half.floats.values);
    columns.start_ts.extend_from_slice(half.float_start_ts);
    columns.histogram_ts.extend_from_slice(half.histograms.ts);
    columns.histograms.extend_from_slice(half.histograms.list);
    columns.histogram_start_ts.extend_from_slice(half.histograms.start_ts);
}

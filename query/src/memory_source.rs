//! Series in memory, spread over partitions as a cluster would spread them.

mod hint;

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use hashbrown::HashMap;
use parking_lot::RwLock;
use pharos_model::matcher::all_match;
use pharos_model::{
    FloatHistogram, LabelSet, Matcher, PartitionId, Sample, TenantId, TimeRange, TimestampMs, partition,
};
use pharos_storage::change_log::{self, ChangeLog};

use self::hint::as_stored;
use crate::source::{
    ChangesSince, InMemorySelection, Projection, ReadError, ReadUnit, Revision, SampleColumns, SelectRequest,
    Selection, SeriesSource, TrackedRange,
};
use crate::value::Point;

type Partition = HashMap<LabelSet, Arc<SampleColumns>>;

/// A [`SeriesSource`] over in-memory vectors. It has a single tenant and ignores the tenant of a request. Cheap to
/// clone, and clones share their series.
#[derive(Clone)]
pub struct MemorySource {
    partitions: Arc<Vec<RwLock<Partition>>>,
    change_log: Arc<ChangeLog>,
}

/// A sample to append.
#[derive(Clone, Debug)]
pub struct MemorySample {
    pub ts: TimestampMs,
    /// The start timestamp, or 0 if it is unknown.
    pub start_ts: TimestampMs,
    /// The value. A histogram gets the counter reset hint that storage would return.
    pub point: Point,
}

impl MemorySource {
    /// Creates an empty source with the given number of partitions.
    ///
    /// # Panics
    /// Panics if `partitions` is 0.
    pub fn new(partitions: usize) -> Self {
        assert!(partitions > 0, "a source has at least one partition");
        let partitions = (0..partitions).map(|_| RwLock::default()).collect();
        Self { partitions: Arc::new(partitions), change_log: Arc::default() }
    }

    /// Adds floats to a series. A sample replaces an existing one with the same timestamp.
    pub fn append(&self, labels: &LabelSet, samples: impl IntoIterator<Item = Sample>) {
        let points =
            samples.into_iter().map(|Sample { ts, value }| MemorySample { ts, start_ts: 0, point: value.into() });
        self.append_points(labels, points);
    }

    /// Adds floats and histograms to a series. A sample replaces an existing one with the same timestamp and kind.
    pub fn append_points(&self, labels: &LabelSet, samples: impl IntoIterator<Item = MemorySample>) {
        let count = u16::try_from(self.partitions.len()).unwrap_or(u16::MAX);
        let at = partition::of_series(&TenantId::anonymous(), labels, count);
        let mut series = self.partitions[usize::from(at.0)].write();
        let columns = Arc::make_mut(series.entry(labels.clone()).or_default());
        for sample in samples {
            self.change_log.note_samples(&TenantId::anonymous(), std::iter::once(sample.ts));
            insert(columns, sample);
        }
    }

    /// Deletes the samples in a time range from all series that satisfy the matchers.
    pub fn delete(&self, matchers: &[Matcher], range: TimeRange) {
        for partition in self.partitions.iter() {
            let mut series = partition.write();
            let matching = series.iter_mut().filter(|(labels, _)| all_match(matchers, labels));
            matching.for_each(|(_, columns)| remove(Arc::make_mut(columns), range));
        }
        self.change_log.note(&TenantId::anonymous(), range);
    }

    /// Removes all series.
    pub fn clear(&self) {
        self.partitions.iter().for_each(|partition| partition.write().clear());
        self.change_log.mark_all_changed();
    }
}

fn insert(columns: &mut SampleColumns, sample: MemorySample) {
    let MemorySample { ts, start_ts, point } = sample;
    match point {
        Point::Float(value) => {
            let at = columns.ts.binary_search(&ts);
            insert_at(&mut columns.values, at, value);
            insert_start(&mut columns.start_ts, columns.ts.len(), at, start_ts);
            insert_at(&mut columns.ts, at, ts);
        }
        Point::Histogram(histogram) => {
            let at = columns.histogram_ts.binary_search(&ts);
            let (Ok(index) | Err(index)) = at;
            let float_before = columns.ts.iter().rev().find(|float| **float < ts);
            let previous = index.checked_sub(1).filter(|at| float_before < Some(&columns.histogram_ts[*at]));
            let hint = as_stored(&histogram, previous.map(|at| &*columns.histograms[at]));
            let stored = FloatHistogram { counter_reset_hint: hint, ..(*histogram).clone() };

            insert_at(&mut columns.histograms, at, Arc::new(stored));
            insert_start(&mut columns.histogram_start_ts, columns.histogram_ts.len(), at, start_ts);
            insert_at(&mut columns.histogram_ts, at, ts);
        }
    }
}

fn remove(columns: &mut SampleColumns, range: TimeRange) {
    let SampleColumns { ts, values, start_ts, histogram_ts, histograms, histogram_start_ts, .. } = columns;
    let gone = |ts: &[i64]| ts.partition_point(|ts| *ts < range.start_ms)..ts.partition_point(|ts| *ts <= range.end_ms);
    let floats = gone(ts);
    let histogram = gone(histogram_ts);
    ts.drain(floats.clone());
    values.drain(floats.clone());
    histogram_ts.drain(histogram.clone());
    histograms.drain(histogram.clone());
    // A hint refers to the previous histogram, and the deleted ones may have included a counter reset.
    if let Some(next) = histograms.get_mut(histogram.start).filter(|_| !histogram.is_empty()) {
        Arc::make_mut(next).counter_reset_hint = as_stored(next, None);
    }
    if !start_ts.is_empty() {
        start_ts.drain(floats);
    }
    if !histogram_start_ts.is_empty() {
        histogram_start_ts.drain(histogram);
    }
}

/// Inserts or replaces a value at the position that a binary search returned.
fn insert_at<T>(column: &mut Vec<T>, index: Result<usize, usize>, value: T) {
    match index {
        Ok(at) => column[at] = value,
        Err(at) => column.insert(at, value),
    }
}

/// Inserts a start timestamp. The column stays empty until the first known start timestamp.
fn insert_start(column: &mut Vec<i64>, samples: usize, index: Result<usize, usize>, start_ts: i64) {
    if column.is_empty() && start_ts == 0 {
        return;
    }
    column.resize(samples, 0);
    insert_at(column, index, start_ts);
}

impl fmt::Debug for MemorySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let series: usize = self.partitions.iter().map(|partition| partition.read().len()).sum();
        f.debug_struct("MemorySource").field("partitions", &self.partitions.len()).field("series", &series).finish()
    }
}

#[async_trait]
impl SeriesSource for MemorySource {
    fn partitions(&self) -> usize {
        self.partitions.len()
    }

    fn partition_of(&self, _era: usize, request: &SelectRequest) -> Option<PartitionId> {
        let count = u16::try_from(self.partitions.len()).ok()?;
        partition::of_matchers(&TenantId::anonymous(), &request.matchers, count)
    }

    async fn has_nothing(&self, units: &[ReadUnit], request: &SelectRequest) -> Result<bool, ReadError> {
        Ok(self.select(units, request, Projection::ALL).await?.iter().all(|selection| selection.series_count() == 0))
    }

    async fn select(
        &self,
        units: &[ReadUnit],
        request: &SelectRequest,
        projection: Projection,
    ) -> Result<Vec<Box<dyn Selection>>, ReadError> {
        let select = |unit: &ReadUnit| {
            let series = self.partitions[usize::from(unit.partition().0)].read();
            let matching = series.iter().filter(|(labels, _)| all_match(&request.matchers, labels));
            // Labels are left out as in storage, so that tests notice an operator that needs more than it asks for.
            let projected = |labels: &LabelSet| match projection {
                Projection::ALL => labels.clone(),
                _ => labels.filter(|name| projection.keeps(name)),
            };
            let found = matching.map(|(labels, columns)| (projected(labels), Arc::clone(columns))).collect();
            Box::new(InMemorySelection::new(found, request.clone())) as Box<dyn Selection>
        };
        Ok(units.iter().map(select).collect())
    }

    async fn track_changes(&self, tracked: &TrackedRange, since: Option<&Revision>) -> Result<ChangesSince, ReadError> {
        let earlier = match since {
            Some(Revision::Whole(revision)) => Some(*revision),
            _ => None,
        };
        let change_log::ChangesSince { revision, changed_ranges: mut changed } =
            self.change_log.track(&TenantId::anonymous(), tracked.until_ms, earlier);
        if since.is_some() && earlier.is_none() {
            changed.push(TimeRange::ALL);
        }
        Ok(ChangesSince { revision: Revision::Whole(revision), changed })
    }
}

//! Selections over series that are already in memory.

use std::sync::Arc;

use async_trait::async_trait;
use pharos_model::{LabelSet, Sample};

use super::{Estimate, ReadError, SampleColumns, SelectRequest, Selection, SeriesBatch, SeriesSamples};

/// Number of series that [`Selection::next_batch`] returns at a time.
const SERIES_PER_BATCH: usize = 64;

pub(crate) type InMemorySeries = Vec<(LabelSet, Arc<SampleColumns>)>;

/// Returns the size of the list alone. The labels and samples belong to the source and are not charged to the query.
fn shared_bytes(series: &InMemorySeries) -> usize {
    size_of_val(series.as_slice())
}

/// A selection of matching series, which may hold samples outside the requested range.
#[derive(Debug)]
pub(crate) struct InMemorySelection {
    series: InMemorySeries,
    next: usize,
    request: SelectRequest,
}

impl InMemorySelection {
    pub(crate) fn new(series: InMemorySeries, request: SelectRequest) -> Self {
        Self { series, next: 0, request }
    }
}

#[async_trait]
impl Selection for InMemorySelection {
    fn series_count(&self) -> usize {
        self.series.len()
    }

    fn estimate(&self) -> Estimate {
        let range = self.request.range;
        let inside = |ts: &[i64]| ts.iter().filter(|ts| range.contains(**ts)).count() as u64;
        let samples = self.series.iter().map(|(_, series)| inside(&series.ts) + inside(&series.histogram_ts)).sum();
        Estimate { series: self.series.len() as u64, samples, bytes: samples * size_of::<Sample>() as u64 }
    }

    fn memory_bytes(&self) -> usize {
        shared_bytes(&self.series)
    }

    async fn next_batch(&mut self) -> Result<Option<Box<dyn SeriesBatch>>, ReadError> {
        let end = self.series.len().min(self.next + SERIES_PER_BATCH);
        let series: InMemorySeries = self.series[self.next..end].to_vec();
        self.next = end;
        if series.is_empty() {
            return Ok(None);
        }
        Ok(Some(Box::new(InMemoryBatch { series, request: self.request.clone() })))
    }
}

#[derive(Debug)]
struct InMemoryBatch {
    series: InMemorySeries,
    request: SelectRequest,
}

impl SeriesBatch for InMemoryBatch {
    fn len(&self) -> usize {
        self.series.len()
    }

    fn label_bytes(&self, i: usize) -> &[u8] {
        self.series[i].0.as_bytes()
    }

    fn memory_bytes(&self) -> usize {
        shared_bytes(&self.series)
    }

    fn is_short(&self, i: usize, samples_max: usize) -> bool {
        let columns = &*self.series[i].1;
        columns.histograms.is_empty() && columns.ts.len() <= samples_max
    }

    fn samples<'a>(&'a self, i: usize, _scratch: &'a mut SampleColumns) -> Result<SeriesSamples<'a>, ReadError> {
        let columns = &*self.series[i].1;
        let in_range = |ts: &[i64]| {
            let first = ts.partition_point(|ts| *ts < self.request.range.start_ms);
            first..ts.partition_point(|ts| *ts <= self.request.range.end_ms).max(first)
        };
        let floats = in_range(&columns.ts);
        let histograms = in_range(&columns.histogram_ts);
        Ok(SeriesSamples::from(columns).slice(floats, histograms))
    }
}

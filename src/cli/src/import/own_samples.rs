//! Finds the times in which the cluster has scraped or received a series of a slice itself.
//!
//! Two scrapers take their samples at different times, so reads cannot merge them. A sample is the cluster's own if no
//! block of the slice has its timestamp. A run that resumes or repeats an import therefore finds the same times.

mod runs;

use std::collections::{BTreeMap, HashMap};

use pharos_model::{BlockSpan, LabelSet};
use pharos_tsdb_block::SeriesRef;

use self::runs::Runs;
use super::destination::Destination;
use super::reading::{BlockReader, OpenBlock};
use super::transfer::TransferError;
use crate::client::ClientError;
use crate::spans::Spans;

/// The number of series of a request times its range. That is about half a million samples at intervals of 15 seconds.
const REQUEST_SERIES_MS: i64 = 2000 * 3_600_000;
const REQUEST_RANGE_MIN_MS: i64 = 300_000;
const REQUEST_RANGE_MAX_MS: i64 = 24 * 3_600_000;

/// The series of one metric by the hash of their labels, each with its readers and its references in their blocks.
type Metric = HashMap<u64, Vec<(usize, SeriesRef)>>;

/// The times of the cluster's own samples, by the hash of the labels of their series.
#[derive(Debug, Default)]
pub(super) struct OwnTimes(HashMap<u64, Spans>);

impl OwnTimes {
    /// Compares the raw blocks with the cluster. Reads never add downsampled data to raw samples of the same time.
    pub(super) async fn find(cluster: &Destination, blocks: &[OpenBlock<'_>]) -> Result<Self, TransferError> {
        let mut own = Self::default();
        let raw = || blocks.iter().filter(|block| block.planned.is_raw());
        let wanted: Spans = raw().flat_map(|block| block.wanted.iter()).collect();
        let Some(span) = wanted.joined_to(1).iter().next() else { return Ok(own) };
        if !cluster.may_compare || !cluster.may_have_samples(span).await? {
            return Ok(own);
        }

        let shared = wanted.within(&from_first_sample(cluster, span).await?.into());
        let mut readers = raw().map(BlockReader::new).collect::<Result<Vec<_>, _>>()?;
        for (selector, metric) in metrics(&readers) {
            let runs = compare(cluster, &mut readers, &selector, &metric, &shared).await?;
            let times = runs.into_iter().map(|(hash, runs)| (hash, runs.times(span.start_ms)));
            own.0.extend(times.filter(|(_, times)| !times.is_empty()));
        }
        Ok(own)
    }

    pub(super) fn of_series(&self, labels: &LabelSet) -> Option<&Spans> {
        self.0.get(&labels.hash64())
    }
}

/// Leaves out the beginning of a span in which the cluster has no samples. Usually only the end of a long block overlaps.
async fn from_first_sample(cluster: &Destination, span: BlockSpan) -> Result<BlockSpan, ClientError> {
    let mut search = span;
    while search.end_ms - search.start_ms > REQUEST_RANGE_MIN_MS {
        let middle_ms = search.start_ms.midpoint(search.end_ms);
        if cluster.may_have_samples(BlockSpan::new(search.start_ms, middle_ms)).await? {
            search.end_ms = middle_ms;
        } else {
            search.start_ms = middle_ms;
        }
    }
    Ok(BlockSpan::new(search.start_ms, span.end_ms))
}

/// Returns the own samples of each series of a metric.
async fn compare(
    cluster: &Destination,
    readers: &mut [BlockReader<'_>],
    selector: &LabelSet,
    metric: &Metric,
    times: &Spans,
) -> Result<HashMap<u64, Runs>, TransferError> {
    let mut runs: HashMap<u64, Runs> = HashMap::new();
    let range_ms = (REQUEST_SERIES_MS / metric.len() as i64).clamp(REQUEST_RANGE_MIN_MS, REQUEST_RANGE_MAX_MS);
    for window in windows(times, range_ms) {
        let stored = cluster.stored_times(selector, window).await?;
        let mut common = Vec::from_iter(stored.iter().filter_map(|(hash, it)| Some((metric.get(hash)?, *hash, it))));
        // In the order of the files, most reads hit their buffers.
        common.sort_unstable_by_key(|(places, ..)| places[0]);

        for (places, hash, stored) in common {
            let mut in_blocks = Vec::new();
            for (reader, series) in places {
                in_blocks.extend(readers[*reader].timestamps(*series, window)?);
            }
            in_blocks.sort_unstable();
            in_blocks.dedup();
            runs.entry(hash).or_default().add(stored.iter().flat_map(|even| even.times()), &in_blocks);
        }
    }
    Ok(runs)
}

/// Returns the series that have chunks in the slice, by their selectors.
fn metrics(readers: &[BlockReader<'_>]) -> BTreeMap<LabelSet, Metric> {
    let mut metrics: BTreeMap<LabelSet, Metric> = BTreeMap::new();
    for (at, reader) in readers.iter().enumerate() {
        let block = reader.block;
        for (position, series) in block.files.index.series().flatten() {
            if series.labels.metric_name().is_some() && series.chunks.iter().any(|chunk| block.reads(chunk)) {
                let labels = block.naming.labels(&series.labels);
                let metric = metrics.entry(block.naming.selector(&labels)).or_default();
                metric.entry(labels.hash64()).or_default().push((at, position));
            }
        }
    }
    metrics
}

fn windows(times: &Spans, length_ms: i64) -> Vec<BlockSpan> {
    let mut windows = Vec::new();
    for span in times.iter() {
        for start_ms in (span.start_ms..span.end_ms).step_by(length_ms as usize) {
            windows.push(BlockSpan { start_ms, end_ms: span.end_ms.min(start_ms.saturating_add(length_ms)) });
        }
    }
    windows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_cover_each_time_once() {
        let times = Spans::from_iter([BlockSpan::new(0, 25), BlockSpan::new(40, 50)]);
        let starts_and_ends = Vec::from_iter(windows(&times, 10).iter().map(|it| (it.start_ms, it.end_ms)));
        assert_eq!(starts_and_ends, [(0, 10), (10, 20), (20, 25), (40, 50)]);
    }
}

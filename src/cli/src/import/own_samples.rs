//! Finds the times in which the cluster has scraped or received a series of a slice itself.
//!
//! Two scrapers take their samples at different times, so reads cannot merge them. A sample is the cluster's own if no
//! block of the slice has its timestamp. A run that resumes or repeats an import therefore finds the same times.

use std::collections::{BTreeMap, HashMap};

use pharos_model::{BlockSpan, LabelSet, TimestampMs};
use pharos_tsdb_block::SeriesRef;

use super::destination::Destination;
use super::reading::{BlockReader, OpenBlock};
use super::transfer::TransferError;
use crate::spans::Spans;

/// The longest time that one sample stands for, which is the default lookback of queries.
const INTERVAL_MAX_MS: i64 = 300_000;
/// The number of series of a query times its range. That is about half a million samples at intervals of 15 seconds.
const QUERY_SERIES_MS: i64 = 2000 * 3_600_000;
const QUERY_RANGE_MAX_MS: i64 = 24 * 3_600_000;
/// Each span costs a query for each metric, so close ones are joined.
const SPANS_MAX: usize = 16;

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
        if !cluster.may_query || !cluster.may_have_samples(span).await? {
            return Ok(own);
        }

        let mut readers = raw().map(BlockReader::new).collect::<Result<Vec<_>, _>>()?;
        let (of_targets, others): (Vec<_>, Vec<_>) =
            metrics(&readers).into_iter().partition(|(selector, _)| selector.metric_name() == Some("up"));
        for (selector, metric) in &of_targets {
            own.compare(cluster, &mut readers, selector, metric, &wanted).await?;
        }

        // Each scrape writes `up`, so a repeated import need not read the whole history back.
        let times = if of_targets.is_empty() { wanted } else { own.surroundings().within(&wanted) };
        for (selector, metric) in &others {
            own.compare(cluster, &mut readers, selector, metric, &times).await?;
        }
        Ok(own)
    }

    pub(super) fn of_series(&self, labels: &LabelSet) -> Option<&Spans> {
        self.0.get(&labels.hash64())
    }

    async fn compare(
        &mut self,
        cluster: &Destination,
        readers: &mut [BlockReader<'_>],
        selector: &LabelSet,
        metric: &Metric,
        times: &Spans,
    ) -> Result<(), TransferError> {
        let range_ms = (QUERY_SERIES_MS / metric.len() as i64).clamp(INTERVAL_MAX_MS, QUERY_RANGE_MAX_MS);
        for window in windows(times, range_ms) {
            for (labels, stored) in cluster.timestamps(selector, window).await? {
                let hash = labels.hash64();
                let Some(places) = metric.get(&hash) else { continue };
                let mut in_blocks = Vec::new();
                for (reader, series) in places {
                    in_blocks.extend(readers[*reader].timestamps(*series, window)?);
                }
                in_blocks.sort_unstable();
                in_blocks.dedup();

                let found = own_times(&stored, &in_blocks, window);
                if !found.is_empty() {
                    let known = self.0.entry(hash).or_default();
                    *known = known.with(&found);
                }
            }
        }
        Ok(())
    }

    /// Returns the times of all series, with a margin for the results of rules.
    fn surroundings(&self) -> Spans {
        let with_margin = |span: BlockSpan| BlockSpan {
            start_ms: span.start_ms.saturating_sub(INTERVAL_MAX_MS),
            end_ms: span.end_ms.saturating_add(INTERVAL_MAX_MS),
        };
        let all: Spans = self.0.values().flat_map(|times| times.iter().map(with_margin)).collect();
        all.joined_to(SPANS_MAX)
    }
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

/// Returns the times of a window from each of the cluster's own samples until the next one is due. Both lists are sorted.
fn own_times(stored: &[TimestampMs], in_blocks: &[TimestampMs], window: BlockSpan) -> Spans {
    let own = Vec::from_iter(stored.iter().copied().filter(|ts| in_blocks.binary_search(ts).is_err()));
    let Some(&first) = own.first() else { return Spans::default() };
    let interval_ms = usual_interval_ms(&own).or_else(|| usual_interval_ms(in_blocks));
    let interval_ms = interval_ms.unwrap_or(1).min(INTERVAL_MAX_MS);

    let until_next = |(at, &start_ms): (usize, &TimestampMs)| {
        let punctual = own.get(at + 1).copied().filter(|next| next - start_ms <= interval_ms * 3 / 2);
        BlockSpan { start_ms, end_ms: punctual.unwrap_or(start_ms + interval_ms) }
    };
    // The previous scrape may be just before the window.
    let start_ms = if first - interval_ms < window.start_ms { window.start_ms } else { first };
    own.iter().enumerate().map(until_next).chain([BlockSpan { start_ms, end_ms: first }]).collect()
}

fn usual_interval_ms(times: &[TimestampMs]) -> Option<i64> {
    let mut intervals = Vec::from_iter(times.windows(2).map(|pair| pair[1] - pair[0]));
    intervals.sort_unstable();
    intervals.get(intervals.len() / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The blocks have a sample every 10 ms, from 1 to 91.
    fn check(stored: &[TimestampMs]) -> Vec<(TimestampMs, TimestampMs)> {
        let in_blocks = Vec::from_iter((0..10).map(|at| 10 * at + 1));
        let times = own_times(stored, &in_blocks, BlockSpan::new(0, 100));
        Vec::from_iter(times.iter().map(|span| (span.start_ms, span.end_ms)))
    }

    #[test]
    fn a_series_ends_at_its_first_own_sample_also_after_an_import() {
        assert_eq!(check(&[75, 86, 95]), [(75, 106)]);
        assert_eq!(check(&[51, 61, 71, 75, 86, 95]), [(75, 106)]);
        assert_eq!(check(&[95]), [(95, 105)]);
        assert!(check(&[1, 11, 21]).is_empty());
    }

    #[test]
    fn the_blocks_fill_the_time_in_which_the_cluster_did_not_scrape() {
        assert_eq!(check(&[15, 25, 35, 75, 85]), [(15, 45), (75, 95)]);
    }

    #[test]
    fn scrapes_continue_across_the_start_of_a_window() {
        assert_eq!(check(&[5, 15]), [(0, 25)]);
    }

    #[test]
    fn windows_cover_each_time_once() {
        let times = Spans::from_iter([BlockSpan::new(0, 25), BlockSpan::new(40, 50)]);
        let starts_and_ends = Vec::from_iter(windows(&times, 10).iter().map(|it| (it.start_ms, it.end_ms)));
        assert_eq!(starts_and_ends, [(0, 10), (10, 20), (20, 25), (40, 50)]);
    }
}

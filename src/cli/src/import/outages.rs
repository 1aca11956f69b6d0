//! Finds the times within a block at which its Prometheus scraped nothing, from the series `up`.

use std::collections::BTreeMap;

use pharos_model::sample::is_stale;
use pharos_model::{BlockSpan, TimestampMs};
use pharos_tsdb_block::chunk::{self, ChunkSample, Value};
use pharos_tsdb_block::{Block, BlockError, BlockFiles};

use super::plan::GAP_MIN_MS;
use crate::spans::Spans;

/// Returns the outages. A block without `up`, such as that of a ruler, has none.
pub(super) fn read(block: &Block, files: &BlockFiles) -> Result<Spans, BlockError> {
    let mut segments = block.segments()?;
    let mut scrapes = Scrapes::default();
    for series in files.index.series() {
        let (_, series) = series?;
        if series.labels.metric_name() != Some("up") {
            continue;
        }
        let mut times = Vec::new();
        for meta in &series.chunks {
            let raw = segments.read(meta)?;
            let take = |sample: ChunkSample| {
                times.extend(matches!(sample.value, Value::Float(value) if !is_stale(value)).then_some(sample.ts));
            };
            if chunk::decode(raw.encoding, raw.data, take).is_err() {
                // The whole block is then sent, and the cluster names the damaged series.
                return Ok(Spans::default());
            }
        }
        times.retain(|ts| (block.meta.min_time..block.meta.max_time).contains(ts));
        scrapes.add_target(times);
    }
    Ok(scrapes.outages(BlockSpan::new(block.meta.min_time, block.meta.max_time)))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Scrape {
    ts: TimestampMs,
    /// The usual interval of its target.
    interval_ms: i64,
}

/// The first and the last scrape of each minute, so that the memory does not grow with the number of targets.
#[derive(Debug, Default)]
struct Scrapes(BTreeMap<i64, [Scrape; 2]>);

impl Scrapes {
    fn add_target(&mut self, mut times: Vec<TimestampMs>) {
        times.sort_unstable();
        let mut intervals: Vec<i64> = times.windows(2).map(|pair| pair[1] - pair[0]).collect();
        intervals.sort_unstable();
        let interval_ms = intervals.get(intervals.len() / 2).copied().unwrap_or(GAP_MIN_MS);
        for ts in times {
            let scrape = Scrape { ts, interval_ms };
            let [first, last] = self.0.entry(ts.div_euclid(GAP_MIN_MS)).or_insert([scrape; 2]);
            *first = scrape.min(*first);
            *last = scrape.max(*last);
        }
    }

    /// An outage keeps half an interval from the scrapes around it, so that the other replica repeats neither.
    fn outages(&self, block: BlockSpan) -> Spans {
        let mut outages = Vec::new();
        let mut start_ms = block.start_ms;
        let mut interval_before_ms = None;
        for [first, last] in self.0.values() {
            let interval_ms = first.interval_ms.min(interval_before_ms.unwrap_or(i64::MAX));
            outages.push((BlockSpan { start_ms, end_ms: first.ts - interval_ms / 2 }, interval_ms));
            start_ms = last.ts + last.interval_ms / 2 + 1;
            interval_before_ms = Some(last.interval_ms);
        }
        outages.extend(interval_before_ms.map(|interval_ms| (BlockSpan { start_ms, ..block }, interval_ms)));
        outages.retain(|(span, interval_ms)| span.end_ms - span.start_ms >= GAP_MIN_MS.max(*interval_ms));
        outages.into_iter().map(|(span, _)| span).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_missed_scrapes_are_an_outage() {
        let block = BlockSpan::new(0, 3_600_000);
        let mut scrapes = Scrapes::default();
        assert!(scrapes.outages(block).is_empty());
        scrapes.add_target((290_000..3_600_000).step_by(300_000).collect());
        assert!(scrapes.outages(block).is_empty());

        let mut scrapes = Scrapes::default();
        scrapes.add_target((0..3_000_000).step_by(10_000).filter(|ts| !(600_000..900_000).contains(ts)).collect());
        let expected = [BlockSpan::new(595_001, 895_000), BlockSpan::new(2_995_001, 3_600_000)];
        assert_eq!(scrapes.outages(block), Spans::from_iter(expected));
    }
}

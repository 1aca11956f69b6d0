//! Reads a downsampled block for what its metadata does not say: the types of its series, and its outages.

use std::collections::BTreeMap;

use pharos_maintenance::import_part::SeriesWindows;
use pharos_model::{BlockSpan, LabelSet, TimeRange};
use pharos_tsdb_block::{BlockError, BlockFiles, ChunkMeta, Reason};

use super::plan::{GAP_MIN_MS, PlannedBlock};
use super::targets::{has_targets, is_target};
use crate::spans::Spans;

/// A series with fewer windows may have no whole one, so its usual number of samples is unknown.
const SERIES_WINDOWS_MIN: usize = 3;

#[derive(Debug, Default)]
pub(super) struct Survey {
    counters: u64,
    gauges: u64,
    histograms: u64,
    first_histogram: Option<LabelSet>,
    /// From the series `up`, or from all series of a block without it, such as that of a ruler.
    fullness: Fullness,
}

impl Survey {
    /// Reads the chunks of the `wanted` times.
    pub(super) fn read(planned: &PlannedBlock, files: &BlockFiles, wanted: &Spans) -> Result<Self, BlockError> {
        let is_wanted =
            |chunk: &&ChunkMeta| wanted.iter().any(|span| span.overlaps(TimeRange::new(chunk.min_ts, chunk.max_ts)));
        let damaged = |_| BlockError {
            file: planned.block.path.join("chunks"),
            offset: None,
            reason: Reason::Malformed("a downsampled chunk cannot be decoded"),
        };
        let mut segments = planned.block.segments()?;
        let has_targets = has_targets(files);
        let mut survey = Self::default();
        for series in files.index.series() {
            let (position, series) = series?;
            let shows_outages = !has_targets || is_target(&series.labels);
            let mut windows =
                SeriesWindows::new(planned.resolution_ms(), planned.span(), files.tombstones.of(position));
            for chunk in series.chunks.iter().filter(|chunk| is_target(&series.labels) || is_wanted(chunk)) {
                windows.add(segments.read(chunk)?).map_err(damaged)?;
            }
            if shows_outages {
                survey.fullness.add(&windows, planned.resolution_ms());
            }
            survey.count(series.labels, &windows);
        }
        Ok(survey)
    }

    /// Returns those of the times that have no outage.
    pub(super) fn without_outages(&self, times: &Spans) -> Spans {
        times.within(&self.fullness.complete())
    }

    pub(super) fn guessed_types(&self) -> String {
        format!("{} series are taken to be counters, and {} to be gauges", self.counters, self.gauges)
    }

    /// Describes the series that cannot be imported, if there are any.
    pub(super) fn omission(&self) -> Option<String> {
        let example = self.first_histogram.as_ref()?;
        Some(format!("not imported: {} series of downsampled native histograms, such as {example}", self.histograms))
    }

    fn count(&mut self, labels: LabelSet, windows: &SeriesWindows<'_>) {
        if windows.windows().next().is_some() {
            let count = if windows.is_counter(&labels) { &mut self.counters } else { &mut self.gauges };
            *count += 1;
        }
        if windows.has_histograms() {
            self.histograms += 1;
            self.first_histogram.get_or_insert(labels);
        }
    }
}

#[derive(Debug, Default)]
struct Fullness(BTreeMap<BlockSpan, Tally>);

/// The numbers of series that begin in a window, end in it, and have all their samples in it.
#[derive(Debug, Default)]
struct Tally {
    begun: u64,
    ended: u64,
    full: u64,
}

impl Fullness {
    fn add(&mut self, series: &SeriesWindows<'_>, resolution_ms: i64) {
        // A window can be divided between two chunks.
        let mut counts = BTreeMap::<BlockSpan, i64>::new();
        for window in series.windows() {
            *counts.entry(BlockSpan::aligned(window.ts, resolution_ms)).or_default() += i64::from(window.count);
        }
        let Some(usual) = counts.values().copied().max().filter(|_| counts.len() >= SERIES_WINDOWS_MIN) else { return };
        // Unless the scrape interval divides the window, counts differ by one.
        let missing_min = (usual / (resolution_ms / GAP_MIN_MS)).max(2);
        for (at, (window, count)) in counts.iter().enumerate() {
            let tally = self.0.entry(*window).or_default();
            tally.begun += u64::from(at == 0);
            tally.ended += u64::from(at + 1 == counts.len());
            tally.full += u64::from(usual - count < missing_min);
        }
    }

    /// Returns the windows in which most series have all their samples.
    fn complete(&self) -> Spans {
        let mut complete = Vec::new();
        let mut alive = 0;
        for (window, tally) in &self.0 {
            alive += tally.begun;
            complete.extend((2 * tally.full > alive).then_some(*window));
            alive -= tally.ended;
        }
        complete.into_iter().collect()
    }
}

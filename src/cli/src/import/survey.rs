//! Reads a downsampled block for what its metadata does not say: the types of its series, and its outages.

use std::collections::{BTreeMap, BTreeSet};

use pharos_maintenance::import_part::SeriesWindows;
use pharos_model::{BlockSpan, LabelSet, TimeRange};
use pharos_tsdb_block::{BlockError, BlockFiles, ChunkMeta, Reason};

use super::plan::{GAP_MIN_MS, PlannedBlock};
use crate::spans::Spans;

/// A target with fewer windows may have no whole one, so its usual number of scrapes is unknown.
const TARGET_WINDOWS_MIN: usize = 3;

#[derive(Debug, Default)]
pub(super) struct Survey {
    counters: u64,
    gauges: u64,
    histograms: u64,
    first_histogram: Option<LabelSet>,
    /// The windows in which some target has all its scrapes. It is `None` for a block without `up`.
    scraped: Option<BTreeSet<BlockSpan>>,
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
        let mut survey = Self::default();
        for series in files.index.series() {
            let (position, series) = series?;
            let is_target = series.labels.metric_name() == Some("up");
            let mut windows =
                SeriesWindows::new(planned.resolution_ms(), planned.span(), files.tombstones.of(position));
            for chunk in series.chunks.iter().filter(|chunk| is_target || is_wanted(chunk)) {
                windows.add(segments.read(chunk)?).map_err(damaged)?;
            }
            if is_target {
                survey.scraped.get_or_insert_default().extend(fully_scraped(&windows, planned.resolution_ms()));
            }
            survey.count(series.labels, &windows);
        }
        Ok(survey)
    }

    /// Returns those of the times that have no outage.
    pub(super) fn without_outages(&self, times: &Spans) -> Spans {
        self.scraped.as_ref().map_or_else(|| times.clone(), |scraped| times.within(&scraped.iter().copied().collect()))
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

/// Returns the windows in which a series `up` has no gap.
fn fully_scraped(up: &SeriesWindows<'_>, resolution_ms: i64) -> Vec<BlockSpan> {
    // A window can be divided between two chunks.
    let mut counts = BTreeMap::<BlockSpan, i64>::new();
    for window in up.windows() {
        *counts.entry(BlockSpan::aligned(window.ts, resolution_ms)).or_default() += i64::from(window.count);
    }
    let Some(usual) = counts.values().copied().max().filter(|_| counts.len() >= TARGET_WINDOWS_MIN) else {
        return Vec::new();
    };
    // Unless the scrape interval divides the window, counts differ by one.
    counts.retain(|_, count| usual - *count <= 1 || usual - *count < usual / (resolution_ms / GAP_MIN_MS));
    counts.into_keys().collect()
}

//! The report series that each scrape writes about the target itself: `up` and `scrape_*`.

use pharos_append::{FreshSample, KnownSample, SampleBatch, SeriesHandle};
use pharos_model::labels::METRIC_NAME;
use pharos_model::{LabelSet, Sample, TimestampMs};

/// The metric names, in the order of [`Values`]. The last three are written only with `extra_scrape_metrics`.
const NAMES: [&str; 8] = [
    "up",
    "scrape_duration_seconds",
    "scrape_samples_scraped",
    "scrape_samples_post_metric_relabeling",
    "scrape_series_added",
    "scrape_timeout_seconds",
    "scrape_sample_limit",
    "scrape_body_size_bytes",
];
const PLAIN: usize = 5;

/// One value for each report series.
pub(super) type Values = [f64; NAMES.len()];

/// The labels and handles of a target's report series.
#[derive(Debug)]
pub(super) struct TargetSeries {
    labels: [LabelSet; NAMES.len()],
    handles: [Option<SeriesHandle>; NAMES.len()],
}

/// The positions of the report samples in a batch.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReportPositions {
    known_from: usize,
    fresh_from: usize,
    count: usize,
}

impl TargetSeries {
    pub(super) fn new(target: &LabelSet) -> Self {
        let labels = NAMES.map(|name| target.with(METRIC_NAME, name));
        Self { labels, handles: [None; NAMES.len()] }
    }

    /// Appends the report samples to a batch.
    pub(super) fn push(
        &self,
        batch: &mut SampleBatch,
        ts: TimestampMs,
        values: &Values,
        with_extra: bool,
    ) -> ReportPositions {
        let count = if with_extra { NAMES.len() } else { PLAIN };
        let placed = ReportPositions { known_from: batch.known.len(), fresh_from: batch.fresh.len(), count };
        for (i, value) in values.iter().copied().enumerate().take(count) {
            match self.handles[i] {
                Some(series) => batch.known.push(KnownSample { series, ts, value }),
                None => batch.fresh.push(FreshSample { labels: self.labels[i].clone(), sample: Sample { ts, value } }),
            }
        }
        placed
    }

    /// Stores the handles of fresh series and discards stale handles. Returns whether any handle was stale.
    pub(super) fn take_handles(
        &mut self,
        placed: ReportPositions,
        handles: &[Option<SeriesHandle>],
        stale: &[usize],
    ) -> bool {
        let mut known = placed.known_from;
        let mut fresh = placed.fresh_from;
        let mut went_stale = false;
        for handle in self.handles.iter_mut().take(placed.count) {
            if handle.is_none() {
                *handle = handles.get(fresh).copied().flatten();
                fresh += 1;
            } else {
                if stale.contains(&known) {
                    *handle = None;
                    went_stale = true;
                }
                known += 1;
            }
        }
        went_stale
    }

    /// Returns the handles of the report series that exist.
    pub(super) fn handles(&self) -> impl Iterator<Item = SeriesHandle> {
        self.handles.iter().copied().flatten()
    }
}

//! Samples that came too late for a round: which series, and between which times.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::labels::{METRIC_NAME, iter_canonical};
use pharos_model::{TimeRange, TimestampMs};

/// Of the labels of the series that are noted one by one. All replicas note alike: another value needs another version of the protocol
/// between nodes.
const BYTES_MAX: usize = 1 << 20;
/// What a series takes beside its labels.
const SERIES_BYTES: usize = 64;

/// A set of samples, not larger than need be: whoever sends it may repeat some, and leaves none out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Behind {
    /// By canonical labels.
    pub(super) series: BTreeMap<Box<[u8]>, TimeRange>,
    /// Beyond a number of series: between which times they are in any series.
    pub(super) any: Option<TimeRange>,
    bytes: usize,
}

impl Behind {
    pub fn is_empty(&self) -> bool {
        self.series.is_empty() && self.any.is_none()
    }

    /// Series that are noted one by one.
    pub fn series_count(&self) -> usize {
        self.series.len()
    }

    /// Whether there were more series than are noted one by one.
    pub fn has_overflown(&self) -> bool {
        self.any.is_some()
    }

    /// The times among which all of them are.
    pub fn range(&self) -> Option<TimeRange> {
        self.series.values().copied().chain(self.any).reduce(TimeRange::union)
    }

    /// Between which times a series may have some.
    pub fn of_series(&self, labels: &[u8]) -> Option<TimeRange> {
        self.any.or_else(|| self.series.get(labels).copied())
    }

    /// The metrics of all series that are noted, if there are few.
    pub fn metrics(&self, max: usize) -> Option<Vec<String>> {
        if self.any.is_some() {
            return None;
        }
        let mut names = BTreeSet::new();
        for labels in self.series.keys() {
            names.insert(iter_canonical(labels).find(|label| label.name == METRIC_NAME)?.value);
            if names.len() > max {
                return None;
            }
        }
        Some(names.into_iter().map(str::to_owned).collect())
    }

    pub(crate) fn add(&mut self, labels: &[u8], ts: TimestampMs) {
        self.add_range(labels, TimeRange { start_ms: ts, end_ms: ts });
    }

    pub(super) fn add_range(&mut self, labels: &[u8], range: TimeRange) {
        if let Some(any) = &mut self.any {
            *any = any.union(range);
        } else if let Some(known) = self.series.get_mut(labels) {
            *known = known.union(range);
        } else if self.bytes + labels.len() + SERIES_BYTES > BYTES_MAX {
            self.any = Some(self.range().map_or(range, |known| known.union(range)));
            self.series.clear();
            self.bytes = 0;
        } else {
            self.bytes += labels.len() + SERIES_BYTES;
            self.series.insert(labels.into(), range);
        }
    }
}

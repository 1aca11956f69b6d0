//! Tracks late samples, which are those that arrived after sending of their time range had begun. They are stored as
//! one time range per series, so that they can be sent afterwards.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::labels::{METRIC_NAME, iter_canonical};
use pharos_model::{TimeRange, TimestampMs};

/// The maximum total size of the series that are tracked individually, in bytes. All replicas must record late samples
/// identically, so changing this value requires a new version of the protocol between nodes.
const BYTES_MAX: usize = 1 << 20;
/// The size of a tracked series in bytes, excluding its labels.
const SERIES_BYTES: usize = 64;

/// The time ranges that contain samples which arrived too late to be sent in order. The ranges may also contain other
/// samples, so sending them may repeat some samples, but skips none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Behind {
    /// The time range of each series' late samples, keyed by canonical labels.
    pub(super) series: BTreeMap<Box<[u8]>, TimeRange>,
    /// A single time range that applies to all series. It replaces `series` once there are too many to track.
    pub(super) any: Option<TimeRange>,
    bytes: usize,
}

impl Behind {
    pub fn is_empty(&self) -> bool {
        self.series.is_empty() && self.any.is_none()
    }

    /// Returns the number of series that are tracked individually.
    pub fn series_count(&self) -> usize {
        self.series.len()
    }

    /// Returns whether there were too many series to track individually.
    pub fn has_overflown(&self) -> bool {
        self.any.is_some()
    }

    /// Returns the time range that covers all late samples.
    pub fn range(&self) -> Option<TimeRange> {
        self.ranges().reduce(TimeRange::union)
    }

    /// Returns the time range in which a series may have late samples.
    pub fn of_series(&self, labels: &[u8]) -> Option<TimeRange> {
        self.any.or_else(|| self.series.get(labels).copied())
    }

    /// Returns the metric names of all tracked series, or `None` if there are more than `max` or they are not all
    /// known.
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

    pub(super) fn ranges(&self) -> impl Iterator<Item = TimeRange> {
        self.series.values().copied().chain(self.any)
    }

    /// Returns the late samples in `range`.
    pub(super) fn within(&self, range: TimeRange) -> Self {
        let mut part = Self::default();
        part.add_within(self, range);
        part
    }

    /// Adds the late samples of `other` that are in `range`.
    pub(super) fn add_within(&mut self, other: &Self, range: TimeRange) {
        if let Some(any) = other.any.and_then(|any| common(any, range)) {
            *self = Self { any: Some(self.range().map_or(any, |own| own.union(any))), ..Self::default() };
        }
        for (labels, own) in &other.series {
            common(*own, range).into_iter().for_each(|part| self.add_range(labels, part));
        }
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

fn common(a: TimeRange, b: TimeRange) -> Option<TimeRange> {
    Some(TimeRange::new(a.start_ms.max(b.start_ms), a.end_ms.min(b.end_ms))).filter(|both| !both.is_empty())
}

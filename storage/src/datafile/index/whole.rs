//! The label names and values of a whole file, which its dictionaries list without a scan of the rows.

use pharos_model::TimeRange;

use super::Index;

impl Index {
    /// Returns whether the time range of every row overlaps `range`.
    pub(crate) fn all_rows_overlap(&self, range: TimeRange) -> bool {
        let (latest_first, earliest_last) = self.extremes.innermost_offsets_ms;
        let at = |offset: u32| self.min_ts.saturating_add(i64::from(offset));
        !range.is_empty() && at(latest_first) <= range.end_ms && range.start_ms <= at(earliest_last)
    }

    pub(crate) fn names(&self) -> impl ExactSizeIterator<Item = &str> {
        self.labels.iter().map(|column| column.name.as_str())
    }

    /// Returns the sorted values of a label.
    pub(crate) fn values(&self, name: &str) -> impl Iterator<Item = &str> {
        self.column(name).into_iter().flat_map(|column| column.values.iter())
    }

    pub(crate) fn value_count(&self, name: &str) -> usize {
        self.column(name).map_or(0, |column| column.values.len())
    }

    /// Returns whether a label has the same values in both files.
    pub(crate) fn has_same_values(&self, other: &Self, name: &str) -> bool {
        self.column(name).map(|column| &column.values) == other.column(name).map(|column| &column.values)
    }
}

//! Finds the raw files that may have samples of the same time.

use std::ops::Range;

use pharos_model::TimestampMs;

use super::FileEntry;

/// Groups files that overlap, directly or transitively, and returns the groups as ranges of positions. `files` must be
/// in manifest order. Most groups have one file.
///
/// The samples of an imported or late file begin before its span, so such a file can join several earlier groups.
pub(crate) fn overlapping_groups(files: &[FileEntry]) -> Vec<Range<usize>> {
    let mut groups: Vec<(Range<usize>, TimestampMs)> = Vec::new();
    for (at, file) in files.iter().enumerate() {
        let start_ms = file.start_ms.min(file.min_ts);
        let mut end_ms = file.end_ms.max(file.max_ts.saturating_add(1));
        let mut first = at;
        while let Some((earlier, earlier_end_ms)) = groups.pop_if(|(_, until_ms)| start_ms < *until_ms) {
            first = earlier.start;
            end_ms = end_ms.max(earlier_end_ms);
        }
        groups.push((first..at + 1, end_ms));
    }
    groups.into_iter().map(|(group, _)| group).collect()
}

//! Chooses between raw data files and their [downsampled](crate::downsample) files.

use std::collections::HashMap;

use pharos_model::TimeRange;

use crate::keys::stem;
use crate::manifest::{FileEntry, Manifest};
use crate::read::{Aggregate, Downsampling};

/// Reading both ends of a window costs as much as reading this many raw samples.
const SAMPLES_PER_ENDS_MIN: u64 = 6;

/// The resolution of the files that a selection reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ResolutionRead {
    /// The resolution of the coarsest file, or 0 if all files are raw.
    pub coarsest_ms: i64,
    /// Whether part of the range is past the retention of raw samples and has only downsampled files. Those are read if
    /// the request allows downsampling.
    pub is_past_raw: bool,
}

impl ResolutionRead {
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self {
            coarsest_ms: self.coarsest_ms.max(other.coarsest_ms),
            is_past_raw: self.is_past_raw || other.is_past_raw,
        }
    }
}

/// Returns the files to read for a time range, oldest first, and whether part of the range has only downsampled files.
///
/// A downsampled file replaces its raw file only if both give the same result. That is not the case if another file
/// overlaps in time, because a query deduplicates their samples, or if samples were deleted after it was written.
/// `is_usable` rejects downsampled files that were unreadable before.
pub(super) fn files_of(
    manifest: &Manifest,
    range: TimeRange,
    downsampling: Option<Downsampling>,
    is_usable: impl Fn(&FileEntry) -> bool,
) -> (Vec<FileEntry>, bool) {
    let in_range = |file: &&FileEntry| TimeRange::new(file.min_ts, file.max_ts).overlaps(range);
    let mut files: Vec<&FileEntry> = manifest.files_in(range).collect();
    let copies: Vec<&FileEntry> = manifest.downsampled.iter().filter(in_range).collect();
    if copies.is_empty() {
        return (files.into_iter().cloned().collect(), false);
    }
    let past_raw = past_raw(manifest, &copies, &is_usable);
    if let Some(downsampling) = downsampling {
        let stand_ins: Vec<_> =
            files.iter().map(|file| stand_in(manifest, file, &copies, downsampling, &is_usable)).collect();
        files.iter_mut().zip(stand_ins).for_each(|(file, copy)| *file = copy.unwrap_or(file));
        files.extend(&past_raw);
        files.sort_by_key(|file| (file.start_ms, file.level));
    }
    (files.into_iter().cloned().collect(), !past_raw.is_empty())
}

/// Returns the raw file of a downsampled file, unless that has expired.
pub(super) fn original_of<'a>(manifest: &'a Manifest, copy: &FileEntry) -> Option<&'a FileEntry> {
    Some(copy)
        .filter(|copy| copy.resolution_ms > 0)
        .and_then(|copy| manifest.files.iter().find(|file| copy.is_copy_of(file)))
}

/// Returns `files` with each downsampled file followed by its raw file.
pub(super) fn with_originals(manifest: &Manifest, files: &[FileEntry]) -> Vec<FileEntry> {
    files.iter().flat_map(|file| std::iter::once(file).chain(original_of(manifest, file))).cloned().collect()
}

/// Returns the coarsest downsampled file that gives the same result as `file` at a lower cost.
fn stand_in<'a>(
    manifest: &'a Manifest,
    file: &FileEntry,
    copies: &[&'a FileEntry],
    Downsampling { aggregate, resolution_ms }: Downsampling,
    is_usable: &impl Fn(&FileEntry) -> bool,
) -> Option<&'a FileEntry> {
    let is_own = |copy: &&FileEntry| copy.is_copy_of(file) && copy.rows == file.rows;
    let own = copies.iter().copied().filter(|copy| copy.resolution_ms <= resolution_ms).filter(is_own);
    let coarsest = own.filter(|copy| is_usable(copy)).max_by_key(|copy| copy.resolution_ms)?;
    let is_cheaper =
        !matches!(aggregate, Aggregate::Ends { .. }) || coarsest.samples * SAMPLES_PER_ENDS_MIN <= file.samples;
    (is_cheaper && !manifest.has_tombstone_for(coarsest) && !overlaps_others(manifest, file)).then_some(coarsest)
}

/// Returns the finest downsampled file of each expired raw file, unless another raw file overlaps it. An unusable file
/// is returned if there is no alternative, so that the query fails instead of silently omitting data.
fn past_raw<'a>(
    manifest: &Manifest,
    copies: &[&'a FileEntry],
    is_usable: &impl Fn(&FileEntry) -> bool,
) -> Vec<&'a FileEntry> {
    let is_left = |copy: &&&FileEntry| original_of(manifest, copy).is_none() && !overlaps_others(manifest, copy);
    let mut left: Vec<&FileEntry> = copies.iter().filter(is_left).copied().collect();
    // Group by key stem: downsampled files of one raw file can end at different times after a deletion, and a rebuilt
    // manifest uses those times as their spans.
    let rank = |copy: &FileEntry| (!is_usable(copy), copy.resolution_ms);
    left.sort_by_key(|copy| (copy.start_ms, copy.end_ms, rank(copy)));
    let mut best_of_file = HashMap::new();
    for copy in &left {
        let best = best_of_file.entry(stem(&copy.key)).or_insert_with(|| rank(copy));
        *best = rank(copy).min(*best);
    }
    left.retain(|copy| best_of_file[stem(&copy.key)] == rank(copy));
    left.dedup_by_key(|copy| (copy.start_ms, copy.end_ms));
    left
}

/// Returns whether another raw file overlaps `file` in time.
fn overlaps_others(manifest: &Manifest, file: &FileEntry) -> bool {
    let times = TimeRange::new(file.min_ts, file.max_ts);
    manifest.files_in(times).any(|other| other.key != file.key && !file.is_copy_of(other))
}

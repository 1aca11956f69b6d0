//! Which data files are read: those with all samples, or their [downsampled](crate::downsample) copies.

use std::collections::HashMap;

use pharos_model::TimeRange;

use crate::keys::stem;
use crate::manifest::{FileEntry, Manifest};
use crate::read::{Aggregate, Downsampling};

/// Reading the ends of a window costs as much as reading so many samples.
const SAMPLES_PER_ENDS_MIN: u64 = 6;

/// How fine the files of a selection are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ResolutionRead {
    /// Of the coarsest file; 0 where all have every sample.
    pub coarsest_ms: i64,
    /// Whether some of the range is past the retention of all samples, and has copies alone. They are read if the reader has a use for them.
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

/// The files that are read for a range of time, oldest first, and whether some of it has copies alone.
///
/// A copy stands in for its file only where the two say the same: not where another file has samples of the same time, of which a query reads each
/// once, nor where samples were deleted since. `is_usable` says no to a copy that could not be read before.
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

/// The file that a copy was made of, unless that is past retention.
pub(super) fn original_of<'a>(manifest: &'a Manifest, copy: &FileEntry) -> Option<&'a FileEntry> {
    Some(copy)
        .filter(|copy| copy.resolution_ms > 0)
        .and_then(|copy| manifest.files.iter().find(|file| copy.is_copy_of(file)))
}

/// The same files, each copy followed by its original.
pub(super) fn with_originals(manifest: &Manifest, files: &[FileEntry]) -> Vec<FileEntry> {
    files.iter().flat_map(|file| std::iter::once(file).chain(original_of(manifest, file))).cloned().collect()
}

/// The coarsest copy that says the same as a file, at less cost.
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

/// The finest copies of files that are gone, where no file has samples of their time. One that is not usable comes all the same where there is no other:
/// nothing is left out without a word.
fn past_raw<'a>(
    manifest: &Manifest,
    copies: &[&'a FileEntry],
    is_usable: &impl Fn(&FileEntry) -> bool,
) -> Vec<&'a FileEntry> {
    let is_left = |copy: &&&FileEntry| original_of(manifest, copy).is_none() && !overlaps_others(manifest, copy);
    let mut left: Vec<&FileEntry> = copies.iter().filter(is_left).copied().collect();
    // Copies of one file end at other times once samples were deleted from them, and a list that is made anew goes by those.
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

/// Whether another file has samples of the same time.
fn overlaps_others(manifest: &Manifest, file: &FileEntry) -> bool {
    let times = TimeRange::new(file.min_ts, file.max_ts);
    manifest.files_in(times).any(|other| other.key != file.key && !file.is_copy_of(other))
}

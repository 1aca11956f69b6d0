//! Chooses between raw data files and their [downsampled](crate::downsample) files.

use std::cmp::Reverse;
use std::collections::HashMap;

use pharos_model::TimeRange;

use crate::keys::{origin, stem};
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

/// A time range in which a series was read from one downsampled file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DownsampledSpan {
    /// The times of the series' first and last sample in the file.
    pub times: TimeRange,
    pub resolution_ms: i64,
    /// Set if the series is stored as a counter. No sample was omitted from this many seconds at the end of any window.
    pub tail_secs: Option<u8>,
    /// Whether another system has downsampled the series, so that the times within a window are estimates.
    pub is_imported: bool,
    /// Whether the raw file has expired.
    pub is_past_raw: bool,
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
    let mut files: Vec<&FileEntry> = manifest.files_in(range).collect();
    let copies: Vec<&FileEntry> = manifest.downsampled.iter().filter(|file| file.represents(range)).collect();
    if copies.is_empty() {
        return (files.into_iter().cloned().collect(), false);
    }

    let past_raw = past_raw(manifest, &copies, &is_usable);
    if let Some(downsampling) = downsampling {
        for file in &mut files {
            let copy = stand_in(manifest, file, &copies, downsampling, &is_usable);
            *file = copy.filter(|_| !overlaps_others(manifest, &past_raw, file)).unwrap_or(file);
        }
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

/// Returns the coarsest downsampled file that gives the same result as `file` alone at a lower cost.
fn stand_in<'a>(
    manifest: &'a Manifest,
    file: &FileEntry,
    copies: &[&'a FileEntry],
    Downsampling { aggregate, resolution_ms, .. }: Downsampling,
    is_usable: &impl Fn(&FileEntry) -> bool,
) -> Option<&'a FileEntry> {
    let is_own = |copy: &&FileEntry| copy.is_copy_of(file) && copy.rows == file.rows;
    let own = copies.iter().copied().filter(|copy| copy.resolution_ms <= resolution_ms).filter(is_own);
    let coarsest = own.filter(|copy| is_usable(copy)).max_by_key(|copy| copy.resolution_ms)?;
    let is_cheaper =
        !matches!(aggregate, Aggregate::Ends { .. }) || coarsest.samples * SAMPLES_PER_ENDS_MIN <= file.samples;
    (is_cheaper && !manifest.has_tombstone_for(coarsest)).then_some(coarsest)
}

/// Returns the finest downsampled file of each expired raw file. An unusable file is returned if there is no
/// alternative, so that the query fails instead of silently omitting data.
fn past_raw<'a>(
    manifest: &Manifest,
    copies: &[&'a FileEntry],
    is_usable: &impl Fn(&FileEntry) -> bool,
) -> Vec<&'a FileEntry> {
    let mut left: Vec<&FileEntry> =
        copies.iter().copied().filter(|copy| original_of(manifest, copy).is_none()).collect();

    // Group by key stem: downsampled files of one raw file can end at different times after a deletion, and a rebuilt
    // manifest uses those times as their spans.
    let mut of_stem: HashMap<&str, Vec<&FileEntry>> = HashMap::new();
    for &copy in &left {
        of_stem.entry(group_of(copy)).or_default().push(copy);
    }

    // Separate imports of the same time can share a stem, so prefer a resolution that all of them have.
    let best_resolution_ms = |group: &[&FileEntry]| {
        let rank = |resolution_ms: &i64| {
            let files = || group.iter().filter(|copy| copy.resolution_ms == *resolution_ms);
            (Reverse(files().count()), !files().all(|copy| is_usable(copy)), *resolution_ms)
        };
        group.iter().map(|copy| copy.resolution_ms).min_by_key(rank)
    };

    // The choice is made once per stem, because another query may mark a file as unusable at any time.
    let best: HashMap<_, _> = of_stem.into_iter().map(|(stem, group)| (stem, best_resolution_ms(&group))).collect();
    left.retain(|copy| best[group_of(copy)] == Some(copy.resolution_ms));
    left
}

/// Returns what the resolutions of the same samples have in common. Parts of the same time may have been imported at
/// different resolutions, and a shard may have lost one, so each is a group of its own.
fn group_of(copy: &FileEntry) -> &str {
    if copy.has_imported_windows() || copy.is_shard() { origin(&copy.key) } else { stem(&copy.key) }
}

/// Returns whether another raw file, or a downsampled file in `past_raw`, overlaps the raw `file` in time.
fn overlaps_others(manifest: &Manifest, past_raw: &[&FileEntry], file: &FileEntry) -> bool {
    let times = TimeRange::new(file.min_ts, file.max_ts);
    manifest.files_in(times).any(|other| other.key != file.key && !other.is_sibling_of(file))
        || past_raw.iter().any(|copy| TimeRange::new(copy.min_ts, copy.max_ts).overlaps(times))
}

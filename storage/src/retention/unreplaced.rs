//! Decides which files must outlast their retention, because the downsampled files that replace them are missing.
//!
//! Invariant: while a resolution is retained for the age of a file, that file expires by age only if the manifest lists
//! a file of that resolution with all its samples. [`crate::compact`] writes what raw files wait for.

use std::collections::HashSet;

use pharos_model::TimestampMs;

use crate::downsample::RESOLUTIONS_MS;
use crate::manifest::{Copies, FileEntry, Manifest, logical_files, overlapping_groups};

/// Returns the keys of the files that must not expire by age. `downsampled_ms` is as in [`super::Keep`].
pub(super) fn unreplaced(
    manifest: &Manifest,
    downsampled_ms: [Option<i64>; RESOLUTIONS_MS.len()],
    newest_ms: TimestampMs,
) -> HashSet<&str> {
    let copies = Copies::from_manifest(manifest);
    let needed = |file: &FileEntry| retained_resolutions(file, downsampled_ms, newest_ms);
    let lacks_copy = |file: &&FileEntry| needed(file).any(|resolution_ms| copies.get(file, resolution_ms).is_none());

    // A 5-minute file whose hourly file is lost takes its place.
    let mut kept: Vec<_> = manifest.downsampled.iter().filter(lacks_copy).collect();
    for group in overlapping_groups(&manifest.files) {
        let files = &manifest.files[group];
        let awaits_merge = logical_files(files).count() > 1;
        for file in files {
            // Only raw samples can be merged or deleted one by one, so both must happen first.
            let awaits_rewrite = awaits_merge || manifest.has_tombstone_for(file);
            if lacks_copy(&file) || (awaits_rewrite && needed(file).next().is_some()) {
                kept.push(file);
                kept.extend(RESOLUTIONS_MS.into_iter().filter_map(|resolution_ms| copies.get(file, resolution_ms)));
            }
        }
    }

    kept.into_iter().map(|file| file.key.as_str()).collect()
}

/// Returns the resolutions that are coarser than a file, and whose own retention still covers it.
pub(super) fn retained_resolutions(
    file: &FileEntry,
    downsampled_ms: [Option<i64>; RESOLUTIONS_MS.len()],
    newest_ms: TimestampMs,
) -> impl Iterator<Item = i64> + use<> {
    let own_ms = file.resolution_ms;
    let age_ms = newest_ms.saturating_sub(file.end_ms);
    let if_retained = move |(resolution_ms, keep_ms): (i64, Option<i64>)| {
        (own_ms < resolution_ms && age_ms < keep_ms?).then_some(resolution_ms)
    };
    RESOLUTIONS_MS.into_iter().zip(downsampled_ms).filter_map(if_retained)
}

//! Plans the jobs that give raw files their downsampled files where no merge by level does. Uses no clock and no I/O.
//!
//! Such a job is a merge of a group of overlapping files, usually of just one. Retention waits for it, so the limits
//! that merely keep files small do not apply.

use std::ops::Range;

use pharos_model::{BlockSpan, TimestampMs};

use super::plan::is_from_import;
use super::{Merge, MergeRule};
use crate::datafile::FILE_SPAN_MS_MAX;
use crate::manifest::{Copies, FileEntry, Manifest, logical_end, logical_files, overlapping_groups};

/// The reason why a group of files cannot be downsampled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("too little of the disk with the data files is free")]
    Space,
    #[error("overlapping files span more than the 49 days that one file can hold")]
    Span,
}

/// Returns the groups of raw files that are due for downsampling, oldest first, because those expire first.
pub(super) fn due_groups(
    manifest: &Manifest,
    resolutions_ms: &[i64],
    closed_until_ms: TimestampMs,
    rule: &MergeRule,
) -> Vec<Range<usize>> {
    if resolutions_ms.is_empty() {
        return Vec::new();
    }

    let copies = Copies::from_manifest(manifest);
    let lacks_copy = |file: &FileEntry| resolutions_ms.iter().any(|of_ms| copies.get(file, *of_ms).is_none());

    // Until its window is closed, a file waits for the merge that would write it again anyway.
    let width_ms = rule.widths_ms().first().copied().unwrap_or(rule.block_ms);
    let is_closed =
        |file: &FileEntry| BlockSpan::aligned(file.max_ts, width_ms).end_ms.max(file.end_ms) <= closed_until_ms;
    let is_due = |files: &[FileEntry]| {
        files.iter().all(is_closed)
            || files.iter().all(is_from_import)
            || files.iter().any(|file| file.end_ms <= rule.overdue_until_ms)
    };

    let mut groups = overlapping_groups(&manifest.files);
    groups.retain(|group| {
        let files = &manifest.files[group.clone()];
        (logical_files(files).count() > 1 || files.iter().any(lacks_copy)) && is_due(files)
    });
    groups
}

/// Returns the next job for a group. A large group takes several, from its first files on, so these keep precedence.
pub(super) fn next_job(files: &[FileEntry], group: &Range<usize>, rule: &MergeRule) -> Result<Merge, Obstacle> {
    let part = group.start..group.start + logical_end(&files[group.clone()], rule.limits.inputs_max);
    let inputs = &files[part.clone()];
    let min_ts = inputs.iter().map(|file| file.min_ts).min().expect("a group has files");
    if inputs.iter().any(|file| file.max_ts.saturating_sub(min_ts) > FILE_SPAN_MS_MAX) {
        return Err(Obstacle::Span);
    }
    if inputs.iter().map(|file| file.bytes).sum::<u64>() > rule.space_bytes_max {
        return Err(Obstacle::Space);
    }
    Ok(Merge::at_own_level(files, part))
}

#[cfg(test)]
mod tests;

//! Plans the merges of downsampled files whose raw files have expired. Uses no clock and no I/O.
//!
//! Invariants:
//! - Aggregates cannot be deduplicated, so only files that overlap no other file are merged.
//! - The resolutions of the same samples are merged together, because reads and retention find them by their job.

use std::ops::Range;

use pharos_model::{BlockSpan, TimeRange, TimestampMs};

use super::plan::fits;
use super::rule::LEVEL_BLOCKS;
use super::{Merge, MergeRule};
use crate::downsample::RESOLUTIONS_MS;
use crate::keys::origin;
use crate::manifest::{FileEntry, Manifest};

/// The downsampled files that one job has written.
#[derive(Debug)]
struct Resolutions<'a> {
    files: &'a [FileEntry],
    /// Their positions among the downsampled files of the manifest.
    positions: Range<usize>,
    times: TimeRange,
}

/// Returns the pending merges, lower levels first, as positions among the downsampled files. `is_usable` rejects files
/// that have made a job fail.
pub(super) fn downsampled_merges(
    manifest: &Manifest,
    closed_until_ms: TimestampMs,
    rule: &MergeRule,
    is_usable: impl Fn(&FileEntry) -> bool,
) -> Vec<Merge> {
    let all = by_job(&manifest.downsampled);
    let mut merges = Vec::new();
    for (level, blocks) in (1..).zip(LEVEL_BLOCKS) {
        let width_ms = blocks.saturating_mul(rule.block_ms);
        let window_of = |it: &Resolutions<'_>| BlockSpan::aligned(it.times.end_ms, width_ms);
        for in_window in all.chunk_by(|a, b| window_of(a) == window_of(b)).filter(|jobs| jobs.len() > 1) {
            let window = window_of(&in_window[0]);
            let is_closed = window.end_ms <= closed_until_ms || in_window.iter().all(|it| it.files[0].is_imported());
            if !is_closed || !is_due(manifest, window, in_window, rule) {
                continue;
            }

            let is_input = |it: &Resolutions<'_>| {
                let is_plain = |file: &FileEntry| {
                    !file.is_shard() && !file.has_imported_windows() && !manifest.has_tombstone_for(file)
                };
                it.files.iter().all(|file| file.level < level && is_plain(file) && is_usable(file))
                    && window.start_ms <= it.times.start_ms
                    && all.iter().all(|other| other.positions == it.positions || !other.times.overlaps(it.times))
            };

            for run in in_window.split(|it| !is_input(it)) {
                let alike = run.chunk_by(|a, b| a.files[0].is_imported() == b.files[0].is_imported());
                for run in alike {
                    merges.extend((0..run.len()).find_map(|start| first_merge(manifest, &run[start..], level, rule)));
                }
            }
        }
    }

    merges
}

/// Returns the number of resolutions among the inputs of a merge, in which they alternate.
pub(super) fn resolution_count(inputs: &[FileEntry]) -> usize {
    by_job(inputs)[0].files.len()
}

fn by_job(files: &[FileEntry]) -> Vec<Resolutions<'_>> {
    let mut jobs: Vec<Resolutions<'_>> = Vec::new();
    for files in files.chunk_by(|a, b| origin(&a.key) == origin(&b.key) && a.resolution_ms < b.resolution_ms) {
        let start = jobs.last().map_or(0, |last| last.positions.end);
        let times = files.iter().map(|file| TimeRange::new(file.min_ts, file.max_ts)).reduce(TimeRange::union);
        jobs.push(Resolutions {
            files,
            positions: start..start + files.len(),
            times: times.expect("a chunk has files"),
        });
    }
    jobs
}

/// A window waits until its raw files have expired, and so has each resolution whose retention is too short for it.
fn is_due(manifest: &Manifest, window: BlockSpan, jobs: &[Resolutions<'_>], rule: &MergeRule) -> bool {
    let resolutions_ms = |job: &Resolutions<'_>| Vec::from_iter(job.files.iter().map(|file| file.resolution_ms));
    let mut unsharded = jobs.iter().filter(|job| !job.files[0].is_shard()).map(resolutions_ms);
    let Some(common_ms) = unsharded.next() else { return false };
    let allows_window = |resolution_ms: &i64| {
        let at = RESOLUTIONS_MS.iter().position(|known_ms| known_ms == resolution_ms);
        at.is_some_and(|at| window.end_ms - window.start_ms <= rule.downsampled_span_ms_max[at])
    };
    common_ms.iter().all(allows_window)
        && unsharded.all(|own_ms| own_ms == common_ms)
        && manifest.files_in(TimeRange::new(window.start_ms, window.end_ms - 1)).next().is_none()
}

/// Returns a merge of as many leading jobs as the limits allow, if those are at least two.
fn first_merge(manifest: &Manifest, run: &[Resolutions<'_>], level: u8, rule: &MergeRule) -> Option<Merge> {
    let mut rule = *rule;
    rule.limits.inputs_max *= run[0].files.len();
    let in_order = run.windows(2).take_while(|pair| pair[0].times.end_ms < pair[1].times.start_ms);
    let parts = in_order.map(|pair| run[0].positions.start..pair[1].positions.end);
    let files = parts.take_while(|part| fits(&manifest.downsampled[part.clone()], &rule, u64::MAX)).last()?;
    Some(Merge { level, files })
}

#[cfg(test)]
mod tests;

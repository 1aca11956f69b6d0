//! Chooses the next job of a manifest, and reports the work that waits or cannot proceed.
//!
//! Invariant: a file that cannot be compacted holds up only the files that overlap it.

use std::collections::HashSet;
use std::ops::Range;

use pharos_model::{TenantId, TimestampMs};

use super::downsampled_plan::downsampled_merges;
use super::downsampling::{Obstacle, due_groups, next_job};
use super::{Compactor, Merge, MergeRule, merges};
use crate::manifest::{FileEntry, Manifest, logical_files, overlapping_groups};
use crate::metrics::PendingFiles;
use crate::stalls::{FAILURES_MIN, Work};

/// Imported files are not compacted until no import part has arrived for a block width divided by this number.
/// Otherwise every few days of an import would end up in a separate file permanently.
const IMPORT_QUIET_PARTS: i64 = 24;

/// The inputs of a job, and the level of its output.
#[derive(Clone, Copy, Debug)]
pub(super) struct Planned<'a> {
    pub files: &'a [FileEntry],
    pub level: u8,
}

impl<'a> Planned<'a> {
    /// Plans to write the file with this key again, together with its sibling shards.
    pub(super) fn rewrite(manifest: &'a Manifest, key: &str) -> Option<Self> {
        let mut all = logical_files(&manifest.files).chain(manifest.downsampled.chunks(1));
        let files = all.find(|files| files.iter().any(|file| file.key == key))?;
        Some(Self { files, level: files[0].level })
    }

    fn merge(files: &'a [FileEntry], merge: Merge) -> Self {
        Self { files: &files[merge.files], level: merge.level }
    }
}

impl Compactor {
    /// Returns, without any request, whether a run might find work in `manifest`. Reports pending and stalled work.
    pub fn has_work(&self, tenant: &TenantId, manifest: &Manifest, closed_until_ms: TimestampMs) -> bool {
        let keys = |part: Range<usize>| manifest.files[part].iter().map(|file| &file.key);
        let groups = due_groups(manifest, &self.resolutions_ms, closed_until_ms, &self.rule);
        let to_downsample: HashSet<_> = groups.iter().cloned().flat_map(keys).collect();
        let with_space = MergeRule { space_bytes_max: u64::MAX, ..self.rule };
        let due = merges(&manifest.files, closed_until_ms, &with_space);
        let of_downsampled = |rule| downsampled_merges(manifest, closed_until_ms, rule, |_| true);
        let due_downsampled = of_downsampled(&with_space);
        let lacks_space = (!due.is_empty() && merges(&manifest.files, closed_until_ms, &self.rule).is_empty())
            || (!due_downsampled.is_empty() && of_downsampled(&self.rule).is_empty());
        // A file can appear in merges of several levels, so count it only once.
        let mut to_compact: HashSet<_> = due.into_iter().flat_map(|merge| keys(merge.files)).collect();
        for merge in due_downsampled {
            to_compact.extend(manifest.downsampled[merge.files].iter().map(|file| &file.key));
        }
        let partition = self.catalog.partition();
        let pending = PendingFiles { compaction: to_compact.len() as i64, downsampling: to_downsample.len() as i64 };
        self.metrics.set_pending_files(tenant, partition, pending);

        let with_deleted = manifest.all_files().filter(|file| manifest.has_tombstone_for(file)).map(|file| &file.key);
        for key in with_deleted.chain(self.retention.iter().flat_map(|retention| &retention.rewrite)) {
            // Any of its sibling shards can make the rewrite of a file fail.
            let inputs = Planned::rewrite(manifest, key).map_or(&[][..], |planned| planned.files);
            to_compact.extend(inputs.iter().map(|file| &file.key).chain([key]));
        }
        let mut failures = self.catalog.compaction_failures(tenant, manifest);
        failures.retain(|_, failure| failure.is_of_file || failure.count >= FAILURES_MIN);
        let report = |work, keys: &HashSet<&String>, obstacle: Option<Obstacle>| {
            let failure =
                failures.iter().find(|(key, _)| keys.contains(key)).map(|(_, failure)| failure.reason.clone());
            self.metrics.stalls.set(work, partition, tenant, obstacle.map(|it| it.to_string()).or(failure));
        };
        let obstacle = groups.iter().find_map(|group| next_job(&manifest.files, group, &self.rule).err());
        report(Work::Downsampling, &to_downsample, obstacle);
        report(Work::Compaction, &to_compact, lacks_space.then_some(Obstacle::Space));
        !to_compact.is_empty() || !to_downsample.is_empty()
    }

    /// Returns the most urgent merge, or else a rewrite without expired series.
    pub(super) fn next_merge<'a>(
        &self,
        tenant: &TenantId,
        manifest: &'a Manifest,
        closed_until_ms: TimestampMs,
    ) -> Option<Planned<'a>> {
        let merges = self.usable_runs(tenant, manifest).into_iter().rev().flat_map(|files| {
            merges(files, closed_until_ms, &self.rule).into_iter().map(move |merge| Planned::merge(files, merge))
        });
        let expired = self.retention.iter().flat_map(|retention| &retention.rewrite);
        let rewrites = expired.filter_map(|key| Planned::rewrite(manifest, key));
        merges
            .chain(rewrites.filter(|planned| planned.files[0].resolution_ms == 0))
            .find(|planned| self.may_run(planned))
    }

    /// Returns the next job that downsamples raw files, or else one that merges downsampled files.
    pub(super) fn next_downsampling<'a>(
        &self,
        tenant: &TenantId,
        manifest: &'a Manifest,
        closed_until_ms: TimestampMs,
    ) -> Option<Planned<'a>> {
        let groups = due_groups(manifest, &self.resolutions_ms, closed_until_ms, &self.rule);
        let jobs = groups.into_iter().filter_map(|group| next_job(&manifest.files, &group, &self.rule).ok());
        let failures = self.failing_files(tenant, manifest);
        let is_usable = |file: &FileEntry| !failures.contains(&file.key);
        let merges = downsampled_merges(manifest, closed_until_ms, &self.rule, is_usable);
        jobs.map(|merge| Planned::merge(&manifest.files, merge))
            .chain(merges.into_iter().map(|merge| Planned::merge(&manifest.downsampled, merge)))
            .find(|planned| self.may_run(planned))
    }

    /// Returns whether no input has failed recently or belongs to an import in progress.
    pub(super) fn may_run(&self, planned: &Planned<'_>) -> bool {
        let now_ms = self.clock.now_ms();
        let is_importing =
            self.catalog.since_import_ms(now_ms) < (self.rule.block_ms / IMPORT_QUIET_PARTS).unsigned_abs();
        planned
            .files
            .iter()
            .all(|file| self.catalog.may_compact(&file.key, now_ms) && !(is_importing && file.is_imported()))
    }

    /// Returns the keys of the files that have themselves made a job fail recently.
    fn failing_files(&self, tenant: &TenantId, manifest: &Manifest) -> HashSet<String> {
        let mut failures = self.catalog.compaction_failures(tenant, manifest);
        failures.retain(|key, failure| failure.is_of_file && !self.catalog.may_compact(key, self.clock.now_ms()));
        failures.into_keys().collect()
    }

    /// Returns the runs of raw files between those that have recently made a job fail.
    fn usable_runs<'a>(&self, tenant: &TenantId, manifest: &'a Manifest) -> Vec<&'a [FileEntry]> {
        let failures = self.failing_files(tenant, manifest);
        let is_failing =
            |group: &Range<usize>| manifest.files[group.clone()].iter().any(|file| failures.contains(&file.key));
        let groups = overlapping_groups(&manifest.files);
        groups.split(is_failing).filter_map(|run| Some(&manifest.files[run.first()?.start..run.last()?.end])).collect()
    }
}

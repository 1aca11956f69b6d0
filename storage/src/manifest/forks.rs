//! Joins the histories of two clusters that have each committed the same version of a manifest.
//!
//! That happens only to clusters with one ID, in the seconds before they notice each other. Each may already have dropped
//! the samples of its new files from its heads.

use super::{FileEntry, Manifest, ManifestPointer, imported_span};
use crate::keys::{copy_key, is_copy, version_of};

impl Manifest {
    /// Returns whether the history of this manifest, which is at `own`, has another commit in place of `committed`.
    pub(super) fn has_forked_from(&self, own: &ManifestPointer, committed: &ManifestPointer) -> bool {
        let own_copy = copy_key(&own.key);
        let history = self.retired.iter().map(|retired| &retired.key).chain([&own_copy]);
        let of_version: Vec<_> =
            history.filter(|key| is_copy(key) && version_of(key) == Some(committed.version)).collect();
        !of_version.is_empty() && !of_version.contains(&&copy_key(&committed.key))
    }

    /// Returns the raw files and imported windows of `fork` that this manifest neither lists nor has retired.
    pub(super) fn unknown_files<'a>(&self, fork: &'a Self) -> Vec<&'a FileEntry> {
        let known = || self.all_files().map(|file| &file.key).chain(self.retired.iter().map(|retired| &retired.key));
        let originals = fork.all_files().filter(|file| file.resolution_ms == 0 || file.has_imported_windows());
        originals.filter(|file| known().all(|key| *key != file.key)).collect()
    }

    /// Adds these files of `fork`, and its deletions.
    pub(crate) fn join_fork(&mut self, fork: &Self, files: &[&FileEntry]) {
        for &file in files {
            // Another file may have the block, so this one is added like a file of late samples.
            let span = imported_span(file.max_ts);
            self.insert(&FileEntry { start_ms: span.start_ms, end_ms: span.end_ms, ..file.clone() });
        }
        for tombstone in &fork.tombstones {
            if !self.tombstones.contains(tombstone) {
                self.tombstones.push(tombstone.clone());
            }
        }
        self.tombstones.sort_by_key(|tombstone| tombstone.version);
        fork.expired.records.iter().for_each(|record| self.expired.add(record.clone()));
        fork.expired.deletions.iter().for_each(|deleted| self.expired.add_deletion(deleted.clone()));
    }
}

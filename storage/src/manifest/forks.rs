//! Joins the histories of two clusters that have each changed a manifest without knowing the other's changes.
//!
//! That happens only to clusters with one ID, in the seconds before they notice each other. Each may already have dropped
//! the samples of its new files from its heads.
//!
//! Invariant: a join keeps every file of both manifests, unless one of them has retired it or its object is gone.

use std::collections::HashSet;

use pharos_model::labels::METRIC_NAME;
use pharos_model::{MatchOp, TimeRange};

use super::{DeletedSamples, FileEntry, Manifest, ManifestPointer, NO_TERM, Tombstone, imported_span};
use crate::keys::{copy_key, is_copy, owner_of, version_of};

impl Manifest {
    /// Returns whether this manifest is known to have the changes of `other`. A higher version does not show that, because
    /// an adoption skips versions which the previous leader may still commit.
    pub(super) fn descends_from(&self, other: &ManifestPointer) -> bool {
        let copy = copy_key(&other.key);
        self.retired.iter().any(|retired| retired.key == copy)
    }

    /// Returns whether the history of this manifest, which is at `own`, shows that it has either committed this version or
    /// skipped it. A manifest forgets its predecessors once they are deleted.
    pub(super) fn remembers_version(&self, own: &ManifestPointer, version: u64) -> bool {
        let keys = self.retired.iter().map(|retired| &retired.key).filter(|key| is_copy(key)).chain([&own.key]);
        let history = keys.filter_map(|key| Some((version_of(key)?, owner_of(key)?.term)));
        let (earlier, later): (Vec<_>, Vec<_>) = history.partition(|(known, _)| *known < version);
        later.into_iter().min().is_some_and(|(next, term)| next == version || (term == NO_TERM && !earlier.is_empty()))
    }

    /// Returns the files of `fork` that this manifest neither lists nor has retired. The downsampled files of a raw file
    /// are left out, because compaction writes them again from all files of their time.
    pub(crate) fn unknown_files<'a>(&self, fork: &'a Self) -> Vec<&'a FileEntry> {
        let known = self.known_keys();
        fork.files.iter().chain(fork.without_raw_files()).filter(|file| !known.contains(&file.key)).collect()
    }

    /// Takes over the changes of `fork`. `files` are those of its [unknown files](Self::unknown_files) that the store has.
    pub(crate) fn join_fork(&mut self, fork: &Self, files: &[&FileEntry]) {
        // The files that the fork has replaced may have samples that it has deleted. They are needed only if one of its
        // files is gone.
        if files.len() == self.unknown_files(fork).len() {
            let retired: HashSet<&String> = fork.retired.iter().map(|retired| &retired.key).collect();
            self.files.retain(|file| !retired.contains(&file.key));
            self.downsampled.retain(|file| !retired.contains(&file.key));
        }

        let own_replacements = self.replacements_unknown_to(fork);
        let other_replacements = fork.replacements_unknown_to(self);
        for file in self.files.iter_mut().chain(&mut self.downsampled) {
            match fork.all_files().find(|other| other.key == file.key) {
                // This history may have raised the version beyond a tombstone that only the fork has.
                Some(other) if fork.has_tombstone_for(other) => {
                    file.read_at_version = file.read_at_version.min(other.read_at_version);
                }
                Some(_) => {}
                None => exempt(file, &other_replacements),
            }
        }

        for &file in files {
            let mut file = file.clone();
            exempt(&mut file, &own_replacements);
            if file.resolution_ms == 0 {
                // Another file may have the block, so this one is added like a file of late samples.
                let span = imported_span(file.max_ts);
                (file.start_ms, file.end_ms) = (span.start_ms, span.end_ms);
            }
            self.insert(&file);
        }
        self.join_records(fork);
    }

    /// Adds what `fork` knows about deleted, expired and lost samples, and the objects that it has retired.
    fn join_records(&mut self, fork: &Self) {
        for tombstone in &fork.tombstones {
            if !self.tombstones.contains(tombstone) {
                self.tombstones.push(tombstone.clone());
            }
        }
        self.tombstones.sort_by_key(|tombstone| tombstone.version);
        fork.expired.records.iter().for_each(|record| self.expired.add(record.clone()));
        fork.expired.deletions.iter().for_each(|deleted| self.expired.add_deletion(deleted.clone()));

        let lost = Vec::from_iter(fork.lost_in(TimeRange::ALL).filter(|lost| !self.lost.contains(lost)));
        self.lost.extend(lost);
        let known = self.known_keys();
        self.retired.extend(fork.retired.iter().filter(|retired| !known.contains(&retired.key)).cloned());
    }

    fn known_keys(&self) -> HashSet<String> {
        self.data_keys().chain(self.retired.iter().map(|retired| retired.key.clone())).collect()
    }

    /// Returns the tombstones of the replacements that `other` lacks. Those select a metric, and no user has deleted it.
    fn replacements_unknown_to(&self, other: &Self) -> Vec<Tombstone> {
        let is_replacement = |tombstone: &&Tombstone| {
            let Tombstone { matchers, .. } = tombstone;
            let is_its_record =
                |deleted: &DeletedSamples| deleted.matchers == *matchers && deleted.range().overlaps(tombstone.range());
            matches!(&matchers[..], [metric] if metric.name == METRIC_NAME && metric.op == MatchOp::Equal.as_str())
                && !self.expired.deletions.iter().any(is_its_record)
        };
        let unknown = self.tombstones.iter().filter(|tombstone| !other.tombstones.contains(tombstone));
        unknown.filter(is_replacement).cloned().collect()
    }
}

/// Keeps the replacements of another history from hiding samples of `file`, which they have not copied.
fn exempt(file: &mut FileEntry, replacements: &[Tombstone]) {
    let versions = replacements.iter().filter(|tombstone| tombstone.applies_to(file)).map(|it| it.version);
    file.read_at_version = versions.fold(file.read_at_version, u64::max);
}

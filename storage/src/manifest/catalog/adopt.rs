//! Makes the newest manifest in the object store current when the metadata has no pointer to it, or an outdated one.
//!
//! The Raft group that takes over may have lower terms than the group that wrote the manifest. The adopted version
//! therefore names a leader of term 0, which fences nobody, and the first real leader replaces it.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::sync::Arc;

use pharos_model::{PartitionId, TenantId, TimestampMs};
use tracing::{error, warn};

use super::{Catalog, Change, CommitError};
use crate::keys::{copy_key, folder, owner_of, version_of};
use crate::manifest::{FileEntry, Manifest, ManifestPointer, MemoryPointers, Retired, WriterTerm};
use crate::object::Bucket;

/// The number of versions that an adoption skips. A previous leader that is still running may commit a few more
/// versions before it notices, and their objects must not be mistaken for the newest.
pub(crate) const VERSION_GAP: u64 = 100;
/// The term of adopted manifests. No Raft leader has it.
pub(crate) const NO_TERM: u64 = 0;

/// The newest manifest that the store has.
pub(crate) struct Adoptable {
    pub manifest: Manifest,
    pub origin: Origin,
    /// The highest version that any object in the store has.
    version: u64,
    /// The keys of all manifests, copies and pointers.
    keys: Vec<String>,
}

/// Where an [`Adoptable`] manifest comes from.
#[derive(Debug)]
pub(crate) enum Origin {
    Stored(Candidate),
    /// It was rebuilt from the data files, because the committed manifest at this key is lost.
    Lost(String),
    /// It was rebuilt from the data files, and nothing shows that a manifest was ever committed.
    Files,
}

impl Adoptable {
    /// Returns the highest Raft term in which one of the stored manifests was written.
    pub(crate) fn newest_term(&self) -> u64 {
        self.keys.iter().filter_map(|key| owner_of(key)).map(|owner| owner.term).max().unwrap_or(NO_TERM)
    }

    /// Returns the committed manifests that this one does not descend from, newest first. `own` is the metadata's version,
    /// which is committed even if its leader was stopped before it wrote the copy.
    pub(crate) fn forks(&self, own: Option<&ManifestPointer>) -> Vec<ManifestPointer> {
        let Origin::Stored(newest) = &self.origin else { return Vec::new() };
        // A copy of a store may still have predecessors that the manifest has forgotten, with their deleted samples.
        let is_suspect = |other: &Candidate| {
            Some(&other.pointer) == own
                || (other.is_committed && self.manifest.remembers_version(&newest.pointer, other.pointer.version))
        };
        let suspects = candidates(&self.keys, None).into_iter().filter(is_suspect).map(|other| other.pointer);
        suspects.filter(|other| *other != newest.pointer && !self.manifest.descends_from(other)).collect()
    }
}

impl Change<'_> {
    /// Returns the tenant and the partition whose manifest is being changed.
    pub(crate) fn subject(&self) -> (&TenantId, PartitionId) {
        (&self.tenant, self.catalog.partition)
    }

    pub(crate) async fn find_adoptable(&self) -> Result<Option<Adoptable>, CommitError> {
        self.catalog.find_joined(&self.tenant).await
    }

    /// Commits `found` as a new version. Returns false if the current version is not `expected`.
    pub(crate) async fn commit_adopted(
        &self,
        found: Adoptable,
        node: u64,
        expected: u64,
        now_ms: TimestampMs,
    ) -> Result<bool, CommitError> {
        let Self { catalog, tenant, .. } = self;
        let Adoptable { mut manifest, version, keys, .. } = found;
        let owner = WriterTerm { node, term: NO_TERM };
        manifest.version = version.max(expected) + VERSION_GAP;
        // A backup has no leader, which tells the next commit that its last blocks are incomplete.
        manifest.leader = manifest.leader.map(|_| owner);

        let retired: HashSet<String> = manifest.retired.iter().map(|retired| retired.key.clone()).collect();
        let obsolete = keys.into_iter().filter(|key| !retired.contains(key));
        manifest.retired.extend(obsolete.map(|key| Retired { key, since_ms: now_ms }));

        if self.make_current(expected, manifest, owner, now_ms).await?.is_none() {
            return Ok(false);
        }
        catalog.publish(tenant, now_ms).await;
        Ok(true)
    }
}

impl Catalog {
    /// Returns a catalog that only reads the store, and knows no current manifests.
    pub(crate) fn of_store(partition: PartitionId, bucket: &Bucket) -> Self {
        Self::new(partition, bucket.without_repairs(), Arc::new(MemoryPointers::default()), i64::MAX)
    }

    /// Returns the manifest that an adoption would commit: the newest, with the files of its forks.
    pub(crate) async fn find_joined(&self, tenant: &TenantId) -> Result<Option<Adoptable>, CommitError> {
        let Some(mut found) = self.find_newest(tenant).await? else { return Ok(None) };
        let forks = found.forks(self.pointer(tenant).await?.as_ref());
        for (pointer, files) in Box::pin(self.join_forks(&mut found.manifest, forks)).await? {
            warn!(
                key = pointer.key,
                files = files.len(),
                "two clusters have changed this manifest, keeping the files of both: repeat the deletions and replacements of that time"
            );
        }
        Ok(Some(found))
    }

    /// Joins the last version of each history among `forks`, which are newest first. Returns those versions, with the
    /// files that each has added.
    pub(crate) async fn join_forks(
        &self,
        newest: &mut Manifest,
        forks: Vec<ManifestPointer>,
    ) -> Result<Vec<(ManifestPointer, Vec<FileEntry>)>, CommitError> {
        let mut joined: Vec<(ManifestPointer, Vec<FileEntry>)> = Vec::new();
        for pointer in forks {
            if newest.descends_from(&pointer) || joined.iter().any(|(known, _)| *known == pointer) {
                continue;
            }

            let fork = self.read(&pointer).await?;
            let mut files = Vec::new();
            for file in newest.unknown_files(&fork) {
                // A manifest forgets the files that it has replaced, once they are deleted.
                if self.bucket.exists(&file.key).await? {
                    files.push(file);
                }
            }
            newest.join_fork(&fork, &files);
            joined.push((pointer, files.into_iter().cloned().collect()));
        }
        Ok(joined)
    }

    /// Returns the newest manifest in the store.
    pub(crate) async fn find_newest(&self, tenant: &TenantId) -> Result<Option<Adoptable>, CommitError> {
        let published = self.recover_pointer(tenant).await?;
        let mut keys = Vec::new();
        for part in ["manifests", "copies", "pointers"] {
            keys.extend(self.bucket.list(&format!("{}/{part}", folder(tenant, self.partition))).await?);
        }
        let candidates = candidates(&keys, published);
        // Leave the manifests of unfinished adoptions to the orphan collector, because one of them may yet be committed.
        keys.retain(|key| {
            owner_of(key).is_none_or(|owner| owner.term != NO_TERM)
                || candidates.iter().any(|of| of.pointer.key == *key || copy_key(&of.pointer.key) == *key)
        });
        let version = keys.iter().filter_map(|key| version_of(key)).max().unwrap_or_default();

        let mut older = None;
        let mut lost = None;
        for candidate in candidates {
            match self.read(&candidate.pointer).await {
                Ok(manifest) if lost.is_none() => {
                    return Ok(Some(Adoptable { manifest, origin: Origin::Stored(candidate), version, keys }));
                }
                Ok(manifest) => {
                    older = Some(manifest);
                    break;
                }
                Err(CommitError::Lost { .. }) => {
                    lost = lost.or(candidate.is_committed.then_some(candidate.pointer.key))
                }
                Err(error) => return Err(error),
            }
        }
        let mut manifest = self.manifest_of_files(tenant, version).await?;
        if manifest.all_files().next().is_none() && keys.is_empty() {
            return Ok(None);
        }
        error!(
            %tenant,
            partition = %self.partition,
            "the newest manifest in the object store is lost, rebuilt it from the data files. Series that were deleted by request may reappear"
        );
        if let Some(older) = older {
            keep_deletions(&mut manifest, older);
        }
        Ok(Some(Adoptable { manifest, origin: lost.map_or(Origin::Files, Origin::Lost), version, keys }))
    }
}

/// A manifest in the store.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Candidate {
    pub pointer: ManifestPointer,
    /// Whether it has a copy or a pointer object, which are written only after the commit.
    pub is_committed: bool,
}

/// Returns the manifests among `keys`, best first. `published` is the content of the newest pointer object.
///
/// A manifest that is not known to be committed still comes before all lower versions. Its leader may have acknowledged
/// a deletion and failed before it wrote the pointer object. If it was not committed, it is a valid change anyway.
fn candidates(keys: &[String], published: Option<ManifestPointer>) -> Vec<Candidate> {
    let of_key = |key: &String| {
        let checksum = u32::from_str_radix(key.rsplit('/').next()?.split('-').nth(1)?, 16).ok()?;
        let (directory, name) = key.rsplit_once('/')?;
        let original = directory.strip_suffix("/copies").map(|folder| format!("{folder}/manifests/{name}"));
        let is_committed = original.is_some();
        let pointer = ManifestPointer { version: version_of(key)?, key: original.unwrap_or(key.clone()), checksum };
        Some(Candidate { pointer, is_committed })
    };
    let published = published.map(|pointer| Candidate { pointer, is_committed: true });
    let mut candidates: Vec<_> = keys.iter().filter_map(of_key).chain(published).collect();
    let leader = |of: &Candidate| owner_of(&of.pointer.key).map(|owner| (owner.term, owner.node));
    candidates.retain(|of| of.is_committed || leader(of).is_some_and(|(term, _)| term != NO_TERM));
    candidates.sort_by_key(|of| Reverse((of.pointer.version, of.is_committed, leader(of))));
    candidates
}

/// Carries the deletions, import progress and losses that an older version knows over to a manifest that was rebuilt
/// from the data files.
pub(super) fn keep_deletions(rebuilt: &mut Manifest, older: Manifest) {
    for files in [&mut rebuilt.files, &mut rebuilt.downsampled] {
        files.retain(|file| older.retired.iter().all(|retired| retired.key != file.key));
        for file in files {
            if let Some(known) = older.all_files().find(|known| known.key == file.key) {
                file.read_at_version = known.read_at_version;
            }
        }
    }
    rebuilt.tombstones = older.tombstones;
    rebuilt.retired.extend(older.retired);
    rebuilt.lost = older.lost;
    // The lost versions may have recorded more.
    rebuilt.expired.records = older.expired.records;
    rebuilt.expired.deletions = older.expired.deletions;
    rebuilt.imports = older.imports;
    // The files of a span may be among those that are missing.
    rebuilt.imports.retain(|name, _| crate::manifest::ProgressName::decode(name).is_none());
}

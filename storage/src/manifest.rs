//! The manifest: the list of a tenant's data files in one partition, stored as one immutable object per version.
//!
//! The metadata group holds the [`ManifestPointer`] to the current version, and a change is committed by a
//! compare-and-swap of that pointer. Files are never discovered by listing the store. This module has only pure
//! functions on a manifest: [`Catalog`] reads manifests and [`Change`] commits them. Layout and object names:
//! `docs/format/manifest.md`.
//!
//! Invariants:
//! - Versions increase by one, except when a manifest is [adopted](Change::adopt) or its tenant was deleted.
//! - No two files of the same level cover the same time, unless they are shards of one compaction.
//! - Every object that was ever listed is either still listed, retired with a timestamp, or deleted.

mod apply;
mod catalog;
mod copies;
mod coverage;
mod expired;
mod file_entry;
mod forks;
mod format;
mod imports;
mod lost;
mod overlap;
mod pointer;
mod shards;
mod substitutes;
mod summarized;
mod tombstone;
mod totals;

use std::collections::{BTreeMap, HashSet};

use pharos_model::regex::RegexError;
use pharos_model::{Matcher, PartitionId, TenantId, TimeRange, TimestampMs};
use serde::{Deserialize, Serialize};

pub use crate::keys::{WriterTerm, data_key, index_key};
pub(crate) use catalog::{Adoptable, NO_TERM, Origin, VERSION_GAP};
pub use catalog::{COMMIT_ATTEMPTS_MAX, Catalog, Change, CommitError, ManifestPeers, MissingManifest, newer_version};
pub(crate) use catalog::{CompactionFailure, SummaryCheck};
pub(crate) use copies::Copies;
pub use expired::{DeletedSamples, Expired, Expiry, ExpiryRules};
pub use file_entry::FileEntry;
pub use format::ManifestFormat;
pub(crate) use imports::imported_span;
pub use imports::{ImportPosition, ProgressKind, ProgressName};
pub use lost::LostSamples;
pub(crate) use overlap::overlapping_groups;
pub use pointer::{Freshness, ManifestPointer, MemoryPointers, PointerError, PointerStore, SwapOutcome};
pub(crate) use shards::{logical_end, logical_files};
pub use tombstone::{MatcherText, Tombstone};

/// One version of the list of data files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    /// The format that this version is stored in.
    format: ManifestFormat,
    pub tenant: String,
    pub partition: u16,
    /// The version number. It is 0 before the first change, and version 0 has no object.
    pub version: u64,
    /// The leader that made the last change. Other nodes that led earlier are fenced off.
    #[serde(default)]
    pub leader: Option<WriterTerm>,
    /// The raw data files, sorted by start time.
    pub files: Vec<FileEntry>,
    /// The [downsampled](crate::downsample) files, which may outlive their raw files. Sorted by start time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub downsampled: Vec<FileEntry>,
    pub tombstones: Vec<Tombstone>,
    /// Objects that are no longer in use and await deletion, oldest first.
    pub retired: Vec<Retired>,
    /// The progress of each imported block, by block name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    imports: BTreeMap<String, ImportPosition>,
    /// The samples of data files that were removed because they were unreadable.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    lost: Vec<LostSamples>,
    #[serde(default, skip_serializing_if = "Expired::is_unused")]
    expired: Expired,
}

/// An object that may be deleted once readers of older manifest versions have finished.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Retired {
    pub key: String,
    pub since_ms: TimestampMs,
}

impl Retired {
    /// A `since_ms` for entries that are never deleted: corrupt data files that may still be partly readable.
    pub(crate) const NEVER_DELETED: TimestampMs = TimestampMs::MAX;
}

/// A change to a manifest.
#[derive(Clone, Debug)]
pub enum Edit {
    AddFile(FileEntry),
    /// Like `AddFile`, for a block that was too large for one file.
    AddShards(Vec<FileEntry>),
    /// Adds the files of a late head or of ended series. They follow the existing files with the same start, which
    /// therefore keep precedence for a timestamp that both have.
    AddLateFiles(Vec<FileEntry>),
    /// Removes files by key, together with their downsampled files. Keys that are not listed are ignored.
    RemoveFiles(Vec<String>),
    /// Removes expired files by key but keeps their downsampled files, which have a longer retention.
    RemoveRaw(Vec<String>),
    /// Like `RemoveRaw`, for files that have expired by the rules for their series. Other series may be kept for longer.
    RemoveByRules {
        keys: Vec<String>,
        rules: ExpiryRules,
    },
    /// Removes unreadable files by key and records their samples as lost.
    TakeOut(Vec<String>),
    /// Replaces files with the file compacted from them, or with nothing if all their samples were deleted. Does
    /// nothing unless all `keys` are listed. Their downsampled files are replaced by those of the new file.
    Replace {
        keys: Vec<String>,
        /// The new file, or its shards.
        by: Vec<FileEntry>,
        downsampled: Vec<FileEntry>,
        /// The rules by which series were left out, if any were.
        expired_by: Option<ExpiryRules>,
    },
    /// Adds a part of a block from another store. Does nothing unless the import position of the block is `from`.
    Import {
        /// A raw file, downsampled files, or nothing if the part has no samples.
        files: Vec<FileEntry>,
        block: String,
        from: Option<ImportPosition>,
        to: ImportPosition,
    },
    Delete {
        matchers: Vec<Matcher>,
        range: TimeRange,
    },
    /// Hides the samples that some metrics have in `range`, and adds a file with their new values. Does nothing unless
    /// the manifest is still the one that the file was copied from.
    Exchange {
        read_at_version: u64,
        metrics: Vec<Matcher>,
        range: TimeRange,
        /// `None` if no sample is left.
        file: Option<FileEntry>,
    },
    /// Records that the tombstones up to `version` match nothing in these files.
    NothingDeleted {
        keys: Vec<String>,
        version: u64,
    },
    /// Changes only the leader, so that in-flight changes of earlier leaders can no longer be committed.
    Fence,
}

/// The reason why a manifest cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum ManifestError {
    #[error("manifest")]
    Json(#[from] serde_json::Error),
    #[error(
        "manifest has format {0}, this release knows {newest}: run the newer release on all nodes",
        newest = u32::from(ManifestFormat::NEWEST)
    )]
    Format(u32),
    #[error("manifest checksum is {found:08x}, not {expected:08x}")]
    Checksum { expected: u32, found: u32 },
    #[error("tombstone has matcher operator `{0}`")]
    Operator(String),
    #[error("tombstone matcher")]
    Regex(#[from] RegexError),
}

impl Manifest {
    /// Returns the manifest before the first change.
    pub fn empty(tenant: &TenantId, partition: PartitionId) -> Self {
        Self {
            format: ManifestFormat::default(),
            tenant: tenant.as_str().to_owned(),
            partition: partition.0,
            version: 0,
            leader: None,
            files: Vec::new(),
            downsampled: Vec::new(),
            tombstones: Vec::new(),
            retired: Vec::new(),
            imports: BTreeMap::new(),
            lost: Vec::new(),
            expired: Expired::default(),
        }
    }

    /// Returns the manifest of a backup, which has the files of this manifest plus `head_files`. Also returns the head
    /// files that were left out because an existing file covers them.
    pub(crate) fn copied_with(&self, head_files: Vec<FileEntry>) -> (Self, Vec<FileEntry>) {
        // Without a leader, this is itself a backup whose files have not been narrowed yet.
        let is_sealed =
            |file: &FileEntry| self.leader.is_some() && !file.is_imported() && self.covers(file.span(), file.level);
        let (left_over, kept): (Vec<_>, Vec<_>) = head_files.into_iter().partition(is_sealed);
        let mut copy = Self { version: self.version + 1, leader: None, retired: Vec::new(), ..self.clone() };
        copy.files.extend(kept.into_iter().map(|file| FileEntry { read_at_version: self.version, ..file }));
        copy.files.sort_by_key(|file| (file.start_ms, file.level));
        (copy, left_over)
    }

    /// Returns whether another node has led after `owner`. The same node is never fenced, because an earlier term then
    /// means that its Raft group was recreated.
    pub(crate) fn fences(&self, owner: WriterTerm) -> bool {
        self.leader.is_some_and(|leader| leader.node != owner.node && owner.precedes(leader))
    }

    /// Returns all files, including downsampled files.
    pub fn all_files(&self) -> impl Iterator<Item = &FileEntry> {
        self.files.iter().chain(&self.downsampled)
    }

    /// Returns the downsampled files whose raw files have expired, or that never had one.
    pub fn without_raw_files(&self) -> impl Iterator<Item = &FileEntry> {
        self.downsampled.iter().filter(|copy| !self.files.iter().any(|file| copy.is_copy_of(file)))
    }

    /// Returns the keys of all data files and their indexes.
    fn data_keys(&self) -> impl Iterator<Item = String> {
        self.all_files().flat_map(|file| [file.key.clone(), file.index_key()])
    }

    /// Returns the raw files that may have samples in `range`, oldest first.
    pub fn files_in(&self, range: TimeRange) -> impl Iterator<Item = &FileEntry> {
        self.files.iter().filter(move |file| TimeRange::new(file.min_ts, file.max_ts).overlaps(range))
    }

    /// Returns the time ranges in which reads may differ from those of the earlier version `before`.
    ///
    /// A newly sealed file changes nothing, because it has the same samples that the head had. A compacted file lacks
    /// the samples deleted before the compaction started, which `before` may not know about, and may include samples
    /// imported until then.
    pub(crate) fn changed_since(&self, before: &Self) -> Vec<TimeRange> {
        let supersedes = |joined: &FileEntry, file: &FileEntry| {
            joined.level > file.level && joined.covers(file.span()) && joined.read_at_version <= before.version
        };

        // Use sets of keys, because a large import leaves thousands of files.
        let now_there: HashSet<&str> = self.all_files().map(|file| file.key.as_str()).collect();
        let there_before: HashSet<&str> = before.all_files().map(|file| file.key.as_str()).collect();
        let is_kept = |file: &FileEntry| {
            now_there.contains(file.key.as_str()) || self.files.iter().any(|of| supersedes(of, file))
        };
        let gone = before.all_files().filter(|file| !is_kept(file));

        let is_new = |file: &&FileEntry| !there_before.contains(file.key.as_str());
        let may_have_imported =
            |file: &&FileEntry| file.is_imported() || (file.level > 0 && file.read_at_version > before.version);
        let imported_windows = self.downsampled.iter().filter(|file| file.has_imported_windows());
        let came = self.files.iter().filter(may_have_imported).chain(imported_windows).filter(is_new);

        let gone = gone.chain(came).map(|file| TimeRange::new(file.min_ts, file.max_ts));
        let deleted = self.tombstones.iter().filter(|tombstone| tombstone.version > before.version);
        gone.chain(deleted.map(Tombstone::range)).collect()
    }

    /// Returns the total size of all files and their indexes, in bytes.
    pub fn bytes(&self) -> u64 {
        self.all_files().map(|file| file.bytes + file.index_bytes).sum()
    }
}

#[cfg(test)]
mod tests;

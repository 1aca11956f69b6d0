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

mod catalog;
mod copies;
mod expired;
mod forks;
mod format;
mod imports;
mod lost;
mod overlap;
mod pointer;
mod shards;
mod substitutes;
mod summarized;
mod totals;

use std::collections::{BTreeMap, HashSet};

use pharos_model::regex::RegexError;
use pharos_model::{BlockSpan, MatchOp, Matcher, PartitionId, TenantId, TimeRange, TimestampMs};
use serde::{Deserialize, Serialize};

use crate::datafile::FileIdentity;
pub use crate::keys::{WriterTerm, data_key, index_key};
pub(crate) use catalog::{Adoptable, NO_TERM, Origin, VERSION_GAP};
pub use catalog::{COMMIT_ATTEMPTS_MAX, Catalog, Change, CommitError, ManifestPeers, MissingManifest, newer_version};
pub(crate) use catalog::{CompactionFailure, SummaryCheck};
pub(crate) use copies::Copies;
pub use expired::{Expired, Expiry, ExpiryRules};
pub use format::ManifestFormat;
pub(crate) use imports::imported_span;
pub use imports::{ImportPosition, ProgressKind, ProgressName};
pub use lost::LostSamples;
pub(crate) use overlap::overlapping_groups;
pub use pointer::{Freshness, ManifestPointer, MemoryPointers, PointerError, PointerStore, SwapOutcome};
pub(crate) use shards::{logical_end, logical_files};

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

/// One data file and its index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FileEntry {
    /// Key of the data file in the object store. The key of the index has `.idx` instead of `.parquet`.
    pub key: String,
    /// The span of the file. The start is inclusive and the end is exclusive.
    pub start_ms: TimestampMs,
    pub end_ms: TimestampMs,
    /// The timestamp of the first sample. `max_ts` is that of the last.
    pub min_ts: TimestampMs,
    pub max_ts: TimestampMs,
    /// The compaction level: 0 for a file sealed from the head, and higher for a compacted file.
    pub level: u8,
    pub rows: u64,
    pub samples: u64,
    pub bytes: u64,
    pub index_bytes: u64,
    /// CRC-32 of the data file.
    pub crc: u32,
    pub owner: WriterTerm,
    /// The manifest version at which the writer started reading the samples of this file. Only newer tombstones apply
    /// to the file.
    pub read_at_version: u64,
    /// The window width of a [downsampled](crate::downsample) file, or 0 for a raw file.
    #[serde(default, skip_serializing_if = "is_raw")]
    pub resolution_ms: i64,
}

fn is_raw(resolution_ms: &i64) -> bool {
    *resolution_ms == 0
}

/// A deletion. It hides the samples of matching series in its range from files that were started before it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tombstone {
    pub matchers: Vec<MatcherText>,
    /// The deleted time range, inclusive at both ends.
    pub start_ms: TimestampMs,
    pub end_ms: TimestampMs,
    /// The manifest version that added this tombstone.
    pub version: u64,
}

/// A matcher in serialized form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MatcherText {
    pub name: String,
    /// `=`, `!=`, `=~` or `!~`.
    pub op: String,
    pub value: String,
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

    /// Returns the next version with `edit` applied, or `None` if the edit is already applied or no longer applicable.
    pub fn apply(&self, edit: &Edit, now_ms: TimestampMs) -> Option<Self> {
        let mut next = self.clone();
        next.version += 1;
        if self.leader.is_none() {
            next.files.iter_mut().chain(&mut next.downsampled).for_each(FileEntry::narrow);
        }

        match edit {
            Edit::AddFile(file) => {
                if self.covers(file.span(), file.level) {
                    return None;
                }
                next.insert(file);
            }
            Edit::AddLateFiles(files) => {
                if files.first().is_none_or(|first| self.files.contains(first)) {
                    return None;
                }
                files.iter().for_each(|file| next.insert_late(file.clone()));
            }
            Edit::RemoveFiles(keys) => {
                if next.retire(&self.with_copies(keys), now_ms) == 0 {
                    return None;
                }
            }
            Edit::RemoveRaw(keys) | Edit::RemoveByRules { keys, .. } => {
                if next.retire(keys, now_ms) == 0 {
                    return None;
                }
            }
            Edit::TakeOut(keys) => {
                if next.take_out(keys) == 0 {
                    return None;
                }
            }
            Edit::Replace { keys, by, downsampled, .. } => {
                if !keys.iter().all(|key| self.all_files().any(|file| file.key == *key)) {
                    return None;
                }
                next.retire(&self.with_copies(keys), now_ms);
                by.iter().chain(downsampled).for_each(|file| next.insert(file));
            }
            Edit::Import { files, block, from, to } => {
                if self.import_position(block) != *from {
                    return None;
                }
                files.iter().for_each(|file| next.insert(file));
                next.imports.insert(block.clone(), *to);
            }
            Edit::Delete { matchers, range } => next.add_tombstone(matchers, *range),
            Edit::Exchange { read_at_version, metrics, range, file } => {
                if *read_at_version != self.version {
                    return None;
                }
                metrics.chunks(1).for_each(|matchers| next.add_tombstone(matchers, *range));
                if let Some(file) = file {
                    next.insert_late(FileEntry { read_at_version: next.version, ..file.clone() });
                }
            }
            Edit::NothingDeleted { keys, version } => {
                let keys = self.with_copies(keys);
                let files = next.files.iter_mut().chain(&mut next.downsampled).filter(|file| keys.contains(&file.key));
                files.for_each(|file| file.read_at_version = file.read_at_version.max(*version));
            }
            Edit::Fence => {}
        }

        next.forget_imports(self, edit);
        next.drop_idle_tombstones();
        Some(next)
    }

    fn insert(&mut self, file: &FileEntry) {
        let files = if file.resolution_ms == 0 { &mut self.files } else { &mut self.downsampled };
        let key = |file: &FileEntry| (file.start_ms, file.level, file.resolution_ms);
        let mut position = files.partition_point(|other| key(other) < key(file));
        if !file.is_imported() {
            // Ended series were stored first, and keep precedence for a timestamp that both files have.
            let is_earlier = |other: &&FileEntry| other.start_ms == file.start_ms && other.has_ended_series();
            position += files[position..].iter().take_while(is_earlier).count();
        }
        files.insert(position, file.clone());
        // The key may be retired if the same owner wrote and lost this file before its Raft group was recreated.
        self.retired.retain(|retired| retired.key != file.key && retired.key != file.index_key());
    }

    fn insert_late(&mut self, file: FileEntry) {
        let position = self.files.partition_point(|other| other.start_ms <= file.start_ms);
        self.files.insert(position, file);
    }

    fn add_tombstone(&mut self, matchers: &[Matcher], TimeRange { start_ms, end_ms }: TimeRange) {
        let matchers = matchers.iter().map(MatcherText::from).collect();
        self.tombstones.push(Tombstone { matchers, start_ms, end_ms, version: self.version });
    }

    /// Returns `keys` plus the keys of the downsampled files of those files.
    fn with_copies(&self, keys: &[String]) -> Vec<String> {
        let files: Vec<_> = self.files.iter().filter(|file| keys.contains(&file.key)).collect();
        let copies = self.downsampled.iter().filter(|copy| files.iter().any(|file| copy.is_copy_of(file)));
        keys.iter().cloned().chain(copies.map(|copy| copy.key.clone())).collect()
    }

    /// Removes the files with these keys and retires their objects. Returns the number of removed files.
    fn retire(&mut self, keys: &[String], now_ms: TimestampMs) -> usize {
        let mut gone = Vec::new();
        for files in [&mut self.files, &mut self.downsampled] {
            gone.extend(files.extract_if(.., |file| keys.contains(&file.key)));
        }
        let objects = gone.iter().flat_map(|file| [file.key.clone(), file.index_key()]);
        self.retired.extend(objects.map(|key| Retired { key, since_ms: now_ms }));
        gone.len()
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

    /// Drops the tombstones that no longer apply to any file.
    fn drop_idle_tombstones(&mut self) {
        let mut tombstones = std::mem::take(&mut self.tombstones);
        tombstones.retain(|tombstone| self.all_files().any(|file| tombstone.applies_to(file)));
        self.tombstones = tombstones;
    }

    pub fn has_tombstone_for(&self, file: &FileEntry) -> bool {
        self.tombstones.iter().any(|tombstone| tombstone.applies_to(file))
    }

    /// Returns the number of files that may still contain deleted samples.
    pub fn files_with_deleted(&self) -> usize {
        self.all_files().filter(|file| self.has_tombstone_for(file)).count()
    }

    /// Returns whether a file of at least this level covers the span.
    pub fn covers(&self, span: BlockSpan, level: u8) -> bool {
        let covers = |file: &FileEntry| file.covers(span) && (file.span() == span || !file.is_partial());
        self.files.iter().any(|file| file.level >= level && covers(file))
    }

    /// Returns whether a block cannot be added as an ordinary file, because another file has its time or its key.
    pub(crate) fn is_taken(&self, span: BlockSpan, key: &str) -> bool {
        self.covers(span, 0) || self.files.iter().any(|file| file.key == key)
    }

    /// Returns whether another node has led after `owner`. The same node is never fenced, because an earlier term then
    /// means that its Raft group was recreated.
    pub(crate) fn fences(&self, owner: WriterTerm) -> bool {
        self.leader.is_some_and(|leader| leader.node != owner.node && owner.precedes(leader))
    }

    /// Returns the time before which the head's samples have been sealed. Blocks are sealed in order, so an earlier
    /// block without a file was empty, deleted or expired. Imported files say nothing about the head.
    pub fn sealed_until_ms(&self) -> Option<TimestampMs> {
        // A backup has no leader, and its last files have only a part of their blocks.
        let end_ms = |file: &FileEntry| if self.leader.is_some() { file.end_ms } else { file.max_ts.saturating_add(1) };
        self.all_files().filter(|file| !file.is_imported()).map(end_ms).max()
    }

    /// Returns the time before which the writer of the data files had closed its head. Unlike
    /// [`Self::sealed_until_ms`], it leaves out the files of a backup, whose blocks the head may since have added to.
    pub(crate) fn complete_until_ms(&self) -> Option<TimestampMs> {
        // A compacted file needs such a span too, because a release may have narrowed it, or it may be a substitute.
        let is_complete = |file: &&FileEntry| self.leader.is_some() && !file.is_imported() && file.has_block_span();
        self.all_files().filter(is_complete).map(|file| file.end_ms).max()
    }

    /// Returns the end of the last compacted file. A sealer before protocol version 9 takes every block within such a
    /// file as stored, whatever its seal interval, so a head must be closed up to there.
    pub(crate) fn compacted_until_ms(&self) -> Option<TimestampMs> {
        // The span of a substitute is too short for any block.
        let has_blocks =
            |file: &&FileEntry| file.level > 0 && !file.is_imported() && file.span() != imported_span(file.max_ts);
        self.files.iter().filter(has_blocks).map(|file| file.end_ms).max()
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

impl FileEntry {
    pub fn span(&self) -> BlockSpan {
        BlockSpan { start_ms: self.start_ms, end_ms: self.end_ms }
    }

    fn covers(&self, span: BlockSpan) -> bool {
        self.start_ms <= span.start_ms && span.end_ms <= self.end_ms && !self.has_ended_series()
    }

    /// Records that the file may have only a part of its block, as in a backup, by narrowing its span to its samples
    /// and never leaving that of a block. The span survives a rewrite of the file, and every release reads it. A
    /// compacted file is never partial, because its blocks had left the head.
    fn narrow(&mut self) {
        if self.is_imported() || self.level > 0 {
            return;
        }
        (self.start_ms, self.end_ms) = (self.min_ts, self.max_ts.saturating_add(1));
        while self.has_block_span() {
            self.start_ms += 1;
        }
    }

    /// Returns whether the span is that of a block of any width. Blocks are aligned to their width.
    fn has_block_span(&self) -> bool {
        let width_ms = self.end_ms.saturating_sub(self.start_ms);
        width_ms > 1 && self.start_ms.rem_euclid(width_ms) == 0
    }

    /// Returns whether the head may have more samples in the span of this file.
    fn is_partial(&self) -> bool {
        self.level == 0 && !self.has_block_span()
    }

    pub fn index_key(&self) -> String {
        index_key(&self.key)
    }
}

impl From<&FileEntry> for FileIdentity {
    fn from(entry: &FileEntry) -> Self {
        let FileEntry { key, bytes, crc, rows, .. } = entry;
        Self { key: key.clone(), index_key: entry.index_key(), bytes: *bytes, crc: *crc, rows: *rows }
    }
}

impl Tombstone {
    /// Returns whether this tombstone may hide samples of the file.
    pub fn applies_to(&self, file: &FileEntry) -> bool {
        file.read_at_version < self.version && self.range().overlaps(TimeRange::new(file.min_ts, file.max_ts))
    }

    pub fn range(&self) -> TimeRange {
        TimeRange::new(self.start_ms, self.end_ms)
    }

    pub fn matchers(&self) -> Result<Vec<Matcher>, ManifestError> {
        self.matchers.iter().map(MatcherText::compile).collect()
    }
}

impl MatcherText {
    pub fn compile(&self) -> Result<Matcher, ManifestError> {
        let ops = [MatchOp::Equal, MatchOp::NotEqual, MatchOp::Regex, MatchOp::NotRegex];
        let op = ops.into_iter().find(|op| op.as_str() == self.op);
        Ok(Matcher::new(op.ok_or_else(|| ManifestError::Operator(self.op.clone()))?, &*self.name, &*self.value)?)
    }
}

impl From<&Matcher> for MatcherText {
    fn from(matcher: &Matcher) -> Self {
        Self { name: matcher.name.clone(), op: matcher.op.as_str().to_owned(), value: matcher.value.clone() }
    }
}

#[cfg(test)]
mod tests;

//! Which data files a tenant has in a partition: an immutable object for each version.
//!
//! The metadata group holds the [`ManifestPointer`] to the current version; swapping it is what makes a change happen.
//! Nothing is found by listing. Everything here is a pure function of a manifest; reading is [`Catalog`]'s, committing [`Change`]'s.
//! Layout and object names: `docs/format/manifest.md`.
//!
//! Invariants: versions count up by one; no two files of one level cover the same time; an object that was ever named is
//! either named now, or retired with the time since when, or deleted.

mod catalog;
mod imports;
mod lost;
mod pointer;
mod totals;

pub use crate::keys::{WriterTerm, data_key, index_key};
pub use catalog::{COMMIT_ATTEMPTS_MAX, Catalog, Change, CommitError};
pub use imports::ImportPosition;
pub(crate) use imports::imported_span;
pub use lost::LostSamples;
pub use pointer::{ManifestPointer, MemoryPointers, PointerError, PointerStore, SwapOutcome};

use std::collections::HashSet;

use pharos_model::regex::RegexError;
use pharos_model::{BlockSpan, MatchOp, Matcher, PartitionId, TenantId, TimeRange, TimestampMs};
use serde::{Deserialize, Serialize};

use crate::datafile::FileIdentity;

/// The format that this code writes, and the only one it reads so far.
const FORMAT: u32 = 1;

/// One version of the list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    format: u32,
    pub tenant: String,
    pub partition: u16,
    /// 0 before the first change; that version has no object.
    pub version: u64,
    /// Who changed it last: another node that led before changes nothing any more.
    #[serde(default)]
    pub leader: Option<WriterTerm>,
    /// Sorted by start.
    pub files: Vec<FileEntry>,
    /// Copies of files with [fewer samples](crate::downsample), which may outlive them. Sorted by start.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub downsampled: Vec<FileEntry>,
    pub tombstones: Vec<Tombstone>,
    /// Objects that no version names any more, oldest first.
    pub retired: Vec<Retired>,
}

/// One data file and its index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FileEntry {
    /// Key of the data file in the object store. The index has the same with `.idx` for `.parquet`.
    pub key: String,
    /// The block: start in, end out.
    pub start_ms: TimestampMs,
    pub end_ms: TimestampMs,
    /// First and last sample.
    pub min_ts: TimestampMs,
    pub max_ts: TimestampMs,
    /// 0 for a file sealed from the head, more for one that was compacted of others.
    pub level: u8,
    pub rows: u64,
    pub samples: u64,
    pub bytes: u64,
    pub index_bytes: u64,
    /// CRC-32 of the data file.
    pub crc: u32,
    pub owner: WriterTerm,
    /// The version of the manifest when the file's samples began to be read: younger tombstones apply to it.
    pub read_at_version: u64,
    /// Width of the windows of which a [downsampled](crate::downsample) file has a sample; 0 for one that has all.
    #[serde(default, skip_serializing_if = "is_raw")]
    pub resolution_ms: i64,
}

fn is_raw(resolution_ms: &i64) -> bool {
    *resolution_ms == 0
}

/// Deleted series: samples of matching series in the range are not read from files that were there before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tombstone {
    pub matchers: Vec<MatcherText>,
    /// Both ends in.
    pub start_ms: TimestampMs,
    pub end_ms: TimestampMs,
    /// The version that brought it.
    pub version: u64,
}

/// A matcher as text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MatcherText {
    pub name: String,
    /// `=`, `!=`, `=~` or `!~`.
    pub op: String,
    pub value: String,
}

/// An object that may be deleted once readers of older versions are done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Retired {
    pub key: String,
    pub since_ms: TimestampMs,
}

impl Retired {
    /// In place of a time: a damaged data file, of which somebody may still read a part, or what [`imports`] notes.
    pub(crate) const NEVER_DELETED: TimestampMs = TimestampMs::MAX;
}

/// A change.
#[derive(Clone, Debug)]
pub enum Edit {
    AddFile(FileEntry),
    /// By key, with their downsampled copies; keys that are not there are done already.
    RemoveFiles(Vec<String>),
    /// The same, but their copies stay: they are kept for longer.
    RemoveRaw(Vec<String>),
    /// Files, by key, that cannot be read any more. What was in them is noted as lost.
    TakeOut(Vec<String>),
    /// Files, by key, give way to the one that was made of them; to none where all their samples are deleted. Nothing happens unless all of
    /// them are there. Their downsampled copies go with them, and those of the new file come.
    Replace {
        keys: Vec<String>,
        by: Option<FileEntry>,
        downsampled: Vec<FileEntry>,
    },
    /// A part of a block of another store. Nothing happens unless the block was imported up to `from`.
    Import {
        /// None where the part has no sample.
        file: Option<FileEntry>,
        block: String,
        from: Option<ImportPosition>,
        to: ImportPosition,
    },
    Delete {
        matchers: Vec<Matcher>,
        range: TimeRange,
    },
    /// Files, by key, of which the tombstones up to a version hide nothing.
    NothingDeleted {
        keys: Vec<String>,
        version: u64,
    },
    /// Nothing but the leader: what those before had under way can no longer become current.
    Fence,
}

/// Why bytes are no manifest of a known format.
#[derive(Debug, thiserror::Error)]
pub enum ManifestError {
    #[error("manifest")]
    Json(#[from] serde_json::Error),
    #[error("manifest has format {0}, this release knows {FORMAT}: run the newer release on all nodes")]
    Format(u32),
    #[error("manifest checksum is {found:08x}, not {expected:08x}")]
    Checksum { expected: u32, found: u32 },
    #[error("tombstone has matcher operator `{0}`")]
    Operator(String),
    #[error("tombstone matcher")]
    Regex(#[from] RegexError),
}

impl Manifest {
    /// The state before the first change.
    pub fn empty(tenant: &TenantId, partition: PartitionId) -> Self {
        Self {
            format: FORMAT,
            tenant: tenant.as_str().to_owned(),
            partition: partition.0,
            version: 0,
            leader: None,
            files: Vec::new(),
            downsampled: Vec::new(),
            tombstones: Vec::new(),
            retired: Vec::new(),
        }
    }

    /// The next version, or `None` when the change is there already. The version becomes one more.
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
            Edit::RemoveFiles(keys) => {
                if next.retire(&self.with_copies(keys), now_ms) == 0 {
                    return None;
                }
            }
            Edit::RemoveRaw(keys) => {
                if next.retire(keys, now_ms) == 0 {
                    return None;
                }
            }
            Edit::TakeOut(keys) => {
                if next.take_out(keys) == 0 {
                    return None;
                }
            }
            Edit::Replace { keys, by, downsampled } => {
                if !keys.iter().all(|key| self.all_files().any(|file| file.key == *key)) {
                    return None;
                }
                next.retire(&self.with_copies(keys), now_ms);
                by.iter().chain(downsampled).for_each(|file| next.insert(file));
            }
            Edit::Import { file, block, from, to } => {
                if self.import_position(block) != *from {
                    return None;
                }
                file.iter().for_each(|file| next.insert(file));
                next.record_imported(block, *to);
            }
            Edit::Delete { matchers, range } => next.tombstones.push(Tombstone {
                matchers: matchers.iter().map(MatcherText::from).collect(),
                start_ms: range.start_ms,
                end_ms: range.end_ms,
                version: next.version,
            }),
            Edit::NothingDeleted { keys, version } => {
                let keys = self.with_copies(keys);
                let files = next.files.iter_mut().chain(&mut next.downsampled).filter(|file| keys.contains(&file.key));
                files.for_each(|file| file.read_at_version = file.read_at_version.max(*version));
            }
            Edit::Fence => {}
        }
        next.drop_idle_tombstones();
        Some(next)
    }

    fn insert(&mut self, file: &FileEntry) {
        let files = if file.resolution_ms == 0 { &mut self.files } else { &mut self.downsampled };
        let key = |file: &FileEntry| (file.start_ms, file.level, file.resolution_ms);
        let position = files.partition_point(|other| key(other) < key(file));
        files.insert(position, file.clone());
        // The same owner may have written and lost it before its group had to begin anew.
        self.retired.retain(|retired| retired.key != file.key && retired.key != file.index_key());
    }

    /// These keys, and those of the downsampled copies of their files.
    fn with_copies(&self, keys: &[String]) -> Vec<String> {
        let files: Vec<_> = self.files.iter().filter(|file| keys.contains(&file.key)).collect();
        let copies = self.downsampled.iter().filter(|copy| files.iter().any(|file| copy.is_copy_of(file)));
        keys.iter().cloned().chain(copies.map(|copy| copy.key.clone())).collect()
    }

    /// Leaves out the files with these keys, whose objects are then to be deleted. Says how many there were.
    fn retire(&mut self, keys: &[String], now_ms: TimestampMs) -> usize {
        let mut gone = Vec::new();
        for files in [&mut self.files, &mut self.downsampled] {
            gone.extend(files.extract_if(.., |file| keys.contains(&file.key)));
        }
        let objects = gone.iter().flat_map(|file| [file.key.clone(), file.index_key()]);
        self.retired.extend(objects.map(|key| Retired { key, since_ms: now_ms }));
        gone.len()
    }

    /// The manifest of a copy that holds these files, and besides them what was in the head. `head_files` that a file
    /// covers are returned as left over.
    pub(crate) fn copied_with(&self, head_files: Vec<FileEntry>) -> (Self, Vec<FileEntry>) {
        let (left_over, kept): (Vec<_>, Vec<_>) =
            head_files.into_iter().partition(|file| self.covers(file.span(), file.level));
        let mut copy = Self { version: self.version + 1, leader: None, retired: Vec::new(), ..self.clone() };
        copy.files.extend(kept.into_iter().map(|file| FileEntry { read_at_version: self.version, ..file }));
        copy.files.sort_by_key(|file| (file.start_ms, file.level));
        (copy, left_over)
    }

    /// Forgets tombstones that apply to no file any more.
    fn drop_idle_tombstones(&mut self) {
        let mut tombstones = std::mem::take(&mut self.tombstones);
        tombstones.retain(|tombstone| self.all_files().any(|file| tombstone.applies_to(file)));
        self.tombstones = tombstones;
    }

    pub fn has_tombstone_for(&self, file: &FileEntry) -> bool {
        self.tombstones.iter().any(|tombstone| tombstone.applies_to(file))
    }

    /// How many files may still have samples that were deleted.
    pub fn files_with_deleted(&self) -> usize {
        self.all_files().filter(|file| self.has_tombstone_for(file)).count()
    }

    /// Whether a file of this level covers the span, or one that was compacted of such files.
    pub fn covers(&self, span: BlockSpan, level: u8) -> bool {
        self.files.iter().any(|file| file.level >= level && file.covers(span))
    }

    /// Whether another node has led after this owner. The same node in an earlier term is one whose group had to begin anew.
    pub(crate) fn fences(&self, owner: WriterTerm) -> bool {
        self.leader.is_some_and(|leader| leader.node != owner.node && owner.precedes(leader))
    }

    /// Downsampled ones too.
    pub fn all_files(&self) -> impl Iterator<Item = &FileEntry> {
        self.files.iter().chain(&self.downsampled)
    }

    /// Keys of all data files and their indexes.
    fn data_keys(&self) -> impl Iterator<Item = String> {
        self.all_files().flat_map(|file| [file.key.clone(), file.index_key()])
    }

    /// Files that may have samples in the range, oldest first.
    pub fn files_in(&self, range: TimeRange) -> impl Iterator<Item = &FileEntry> {
        self.files.iter().filter(move |file| TimeRange::new(file.min_ts, file.max_ts).overlaps(range))
    }

    /// Where samples read otherwise than by an earlier version. A file that comes is sealed from the head, and says what that has said, or it is
    /// joined of others. Then it lacks what was deleted until it was begun, which the earlier version may not have known, and may have what was
    /// imported until then.
    pub(crate) fn changed_since(&self, before: &Self) -> Vec<TimeRange> {
        let supersedes = |joined: &FileEntry, file: &FileEntry| {
            joined.level > file.level && joined.covers(file.span()) && joined.read_at_version <= before.version
        };
        // By key: after a large import there are thousands.
        let now_there: HashSet<&str> = self.all_files().map(|file| file.key.as_str()).collect();
        let there_before: HashSet<&str> = before.files.iter().map(|file| file.key.as_str()).collect();
        let is_kept = |file: &FileEntry| {
            now_there.contains(file.key.as_str()) || self.files.iter().any(|of| supersedes(of, file))
        };
        let gone = before.all_files().filter(|file| !is_kept(file));
        let is_new = |file: &&FileEntry| !there_before.contains(file.key.as_str());
        let may_have_imported =
            |file: &&FileEntry| file.is_imported() || (file.level > 0 && file.read_at_version > before.version);
        let came = self.files.iter().filter(may_have_imported).filter(is_new);
        let gone = gone.chain(came).map(|file| TimeRange::new(file.min_ts, file.max_ts));
        let deleted = self.tombstones.iter().filter(|tombstone| tombstone.version > before.version);
        gone.chain(deleted.map(Tombstone::range)).collect()
    }

    /// Bytes of all files and their indexes.
    pub fn bytes(&self) -> u64 {
        self.all_files().map(|file| file.bytes + file.index_bytes).sum()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a manifest is plain data")
    }

    /// Reads a manifest that the pointer says has this checksum.
    pub(crate) fn decode(bytes: &[u8], expected: u32) -> Result<Self, ManifestError> {
        let found = crc32fast::hash(bytes);
        if found != expected {
            return Err(ManifestError::Checksum { expected, found });
        }
        let manifest: Self = serde_json::from_slice(bytes)?;
        if manifest.format != FORMAT {
            return Err(ManifestError::Format(manifest.format));
        }
        Ok(manifest)
    }
}

impl FileEntry {
    pub fn span(&self) -> BlockSpan {
        BlockSpan { start_ms: self.start_ms, end_ms: self.end_ms }
    }

    fn covers(&self, span: BlockSpan) -> bool {
        self.start_ms <= span.start_ms && span.end_ms <= self.end_ms
    }

    /// Lets the file stand for the time of its samples alone. One that came with a copy has no more of a block than there was when it was made,
    /// and the head that goes on from there has the rest.
    fn narrow(&mut self) {
        if self.is_imported() {
            return;
        }
        (self.start_ms, self.end_ms) = (self.min_ts, self.max_ts.saturating_add(1));
    }

    pub fn index_key(&self) -> String {
        index_key(&self.key)
    }

    /// Whether this is a downsampled copy of a file: both were made in one merge.
    pub fn is_copy_of(&self, file: &Self) -> bool {
        let made = |file: &Self| (file.read_at_version, file.start_ms, file.end_ms, file.level, file.owner);
        self.resolution_ms > 0 && file.resolution_ms == 0 && made(self) == made(file)
    }
}

impl From<&FileEntry> for FileIdentity {
    fn from(entry: &FileEntry) -> Self {
        let FileEntry { key, bytes, crc, rows, .. } = entry;
        Self { key: key.clone(), index_key: entry.index_key(), bytes: *bytes, crc: *crc, rows: *rows }
    }
}

impl Tombstone {
    /// Whether it hides anything of the file.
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

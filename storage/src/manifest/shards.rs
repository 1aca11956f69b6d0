//! Finds the shards into which a compaction or a seal has divided its output.
//!
//! The shards of one job overlap in time but share no series, so they need no further merge. Planning treats them as one
//! *logical file*, and every other file as a logical file of its own.

use super::FileEntry;
use crate::keys::sharded_by;

impl FileEntry {
    pub(crate) fn is_shard(&self) -> bool {
        sharded_by(&self.key).is_some()
    }

    /// Returns whether both raw files are shards of the same logical file.
    pub(crate) fn is_sibling_of(&self, other: &Self) -> bool {
        self.span() == other.span()
            && self.owner == other.owner
            && sharded_by(&self.key).is_some_and(|job| sharded_by(&other.key) == Some(job))
    }

    /// Returns an entry with the totals of a logical file. It describes no object.
    pub(crate) fn from_shards(shards: &[Self]) -> Self {
        shards[1..].iter().fold(shards[0].clone(), |total, shard| Self {
            min_ts: total.min_ts.min(shard.min_ts),
            max_ts: total.max_ts.max(shard.max_ts),
            rows: total.rows + shard.rows,
            samples: total.samples + shard.samples,
            bytes: total.bytes + shard.bytes,
            ..total
        })
    }
}

/// Returns the logical files among raw files in manifest order, in which siblings are adjacent.
pub(crate) fn logical_files(files: &[FileEntry]) -> impl Iterator<Item = &[FileEntry]> {
    files.chunk_by(FileEntry::is_sibling_of)
}

/// Returns how many of `files` make up their first `count` logical files.
pub(crate) fn logical_end(files: &[FileEntry], count: usize) -> usize {
    logical_files(files).take(count).map(<[FileEntry]>::len).sum()
}

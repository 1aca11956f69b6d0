//! The proof that samples may leave a head.
//!
//! Invariant: only the contents of files count. That a file spans the time of a block says nothing about its samples,
//! because another cluster or another copy of the disks may have written it.

use bytes::Bytes;
use pharos_model::{BlockSpan, TenantId, TimestampMs};

use super::{Flushed, SealError};
use crate::head::HeadExtent;
use crate::manifest::{FileEntry, Manifest};
use crate::record::without_proof;

/// A part of a head whose samples are all in committed data files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Copied(Flushed);

impl Copied {
    /// Checks that the committed manifest has the files that were written from `part`. An empty part has none.
    pub(super) fn from_commit(part: Flushed, written: &[FileEntry], committed: &Manifest) -> Result<Self, SealError> {
        let is_listed = |file: &FileEntry| committed.files.contains(file) || has_identical_file(committed, file);
        match written.iter().find(|file| !is_listed(file)) {
            Some(file) => Err(SealError::NotListed { key: file.key.clone() }),
            None => Ok(Self(part)),
        }
    }

    /// Returns the time before the seal floor, if the head has no sample in it and has not dropped it yet.
    pub(super) fn from_empty_range(extent: &HeadExtent) -> Option<Self> {
        let until_ms = extent.sealed_until_ms;
        let is_empty = extent.min_ts.is_none_or(|min_ts| min_ts >= until_ms);
        let span = BlockSpan { start_ms: TimestampMs::MIN, end_ms: until_ms };
        (is_empty && extent.dropped_until_ms < until_ms).then_some(Self(Flushed::Block(span)))
    }

    /// Returns the command that removes the part from the tenant's heads.
    pub(super) fn into_removal(self, tenant: &TenantId) -> Bytes {
        match self.0 {
            Flushed::Block(span) => without_proof::drop_covered(tenant, span.end_ms),
            Flushed::Late(generation) => without_proof::drop_late(tenant, generation),
            Flushed::Ended(generation) => without_proof::release_ended(tenant, generation),
        }
    }
}

/// Returns whether the manifest has a file with the same contents, of which no tombstone hides anything.
pub(super) fn has_identical_file(manifest: &Manifest, file: &FileEntry) -> bool {
    let contents = |file: &FileEntry| (file.crc, file.bytes, file.rows, file.samples, file.min_ts, file.max_ts);
    manifest.files.iter().any(|listed| contents(listed) == contents(file) && !manifest.has_tombstone_for(listed))
}

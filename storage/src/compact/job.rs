//! One compaction: which files go in, and what the file that comes out is called and stands for.

use std::sync::Arc;

use pharos_model::{BlockSpan, PartitionId, TenantId, TimestampMs};

use super::CompactError;
use crate::keys::{SEVERAL_BLOCKS, compacted_key, downsampled_key, imported_key, is_imported, rewritten_key};
use crate::manifest::{FileEntry, Manifest, WriterTerm, imported_span};

/// Files to be compacted, of one version of the manifest.
#[derive(Debug)]
pub(super) struct Job {
    pub manifest: Arc<Manifest>,
    pub files: Vec<FileEntry>,
    pub level: u8,
    /// Of the file that is made, and of its copies.
    pub keys: Vec<String>,
    span: BlockSpan,
}

impl Job {
    /// `closed_until_ms` is the time before which the head has no samples and takes none.
    pub(super) fn new(
        manifest: &Arc<Manifest>,
        (files, level): (Vec<FileEntry>, u8),
        (tenant, partition, owner): (&TenantId, PartitionId, WriterTerm),
        closed_until_ms: TimestampMs,
        resolutions_ms: &[i64],
    ) -> Self {
        let end_ms = files.iter().map(|file| file.end_ms).max().expect("a merge has files");
        let (span, made_of) = (BlockSpan::new(files[0].start_ms, end_ms), (owner, manifest.version));
        if files[0].resolution_ms > 0 {
            let keys = vec![rewritten_key(&files[0].key, made_of)];
            return Self { manifest: Arc::clone(manifest), files, level, keys, span };
        }
        // A file that stood for blocks which the head may still get would have them pass for sealed.
        let key = if files.iter().all(FileEntry::is_imported) && (level == 0 || end_ms > closed_until_ms) {
            imported_key(tenant, partition, (span, level), SEVERAL_BLOCKS, made_of)
        } else {
            compacted_key(tenant, partition, span, level, made_of)
        };
        let copies = resolutions_ms.iter().map(|resolution_ms| downsampled_key(&key, *resolution_ms));
        let keys = std::iter::once(key.clone()).chain(copies).collect();
        Self { manifest: Arc::clone(manifest), files, level, keys, span }
    }

    /// The copy that is written anew, where the job is that: one whose file is past retention.
    pub(super) fn lone_downsampled_file(&self) -> Option<&FileEntry> {
        self.files.first().filter(|file| file.resolution_ms > 0)
    }

    /// What the file stands for, which has its last sample at this time.
    pub(super) fn span(&self, max_ts: TimestampMs) -> BlockSpan {
        // Copies of one file are known by their span.
        if is_imported(&self.keys[0]) && self.lone_downsampled_file().is_none() {
            imported_span(max_ts)
        } else {
            self.span
        }
    }

    /// Refuses a file that lacks samples or has too many, where the list alone says how many there are: no time is in two files, and none of
    /// them is deleted.
    pub(super) fn check(&self, found: u64, left_out: u64) -> Result<(), CompactError> {
        let are_apart = self.files.is_sorted_by(|a, b| a.max_ts < b.min_ts);
        let expected = self.files.iter().map(|file| file.samples).sum::<u64>() - left_out;
        if found == expected || !are_apart || self.files.iter().any(|file| self.manifest.has_tombstone_for(file)) {
            Ok(())
        } else {
            Err(CompactError::Samples { found, expected })
        }
    }
}

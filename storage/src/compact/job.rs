//! One compaction job: its input files, and the keys and time span of its output.

use std::sync::Arc;

use pharos_model::{BlockSpan, TenantId, TimestampMs};

use super::CompactError;
use crate::datafile::FileSummary;
use crate::keys::{
    ENDED_HEAD, SEVERAL_BLOCKS, compacted_key, downsampled_key, imported_key, is_ended, is_imported, late_key,
    rewritten_key, shard_key,
};
use crate::manifest::{Catalog, FileEntry, Manifest, WriterTerm, imported_span, logical_files};
use crate::seal::file_entry;

/// The files to compact, all taken from one version of the manifest.
#[derive(Debug)]
pub(super) struct Job {
    pub manifest: Arc<Manifest>,
    pub files: Vec<FileEntry>,
    pub level: u8,
    /// The keys of the files that the job has begun to write.
    pub begun_keys: Vec<String>,
    /// The key of the output, from which those of its shards and downsampled files are derived.
    key: String,
    owner: WriterTerm,
    span: BlockSpan,
}

impl Job {
    /// Creates a job. The head neither holds nor accepts samples before `closed_until_ms`.
    pub(super) fn new(
        catalog: &Catalog,
        manifest: &Arc<Manifest>,
        files: Vec<FileEntry>,
        level: u8,
        tenant: &TenantId,
        owner: WriterTerm,
        closed_until_ms: TimestampMs,
    ) -> Self {
        let end_ms = files.iter().map(|file| file.end_ms).max().expect("a merge has files");
        let span = BlockSpan::new(files[0].start_ms, end_ms);
        let partition = catalog.partition();
        let version = manifest.version;

        if files[0].resolution_ms > 0 {
            let key = if level == files[0].level {
                rewritten_key(&files[0].key, files[0].resolution_ms, owner, version)
            } else if files[0].is_imported() {
                catalog.own_key(imported_key(tenant, partition, span, level, SEVERAL_BLOCKS, owner, version))
            } else {
                catalog.own_key(compacted_key(tenant, partition, span, level, owner, version))
            };
            return Self { manifest: Arc::clone(manifest), files, level, begun_keys: Vec::new(), key, owner, span };
        }

        let is_merge = logical_files(&files).count() > 1;
        let awaits_block = level == 0 && (is_merge || end_ms > closed_until_ms);
        let is_open = end_ms > closed_until_ms;
        let are_imported = files.iter().all(FileEntry::is_imported);

        // If the span of the output covered blocks that the head may still receive, those blocks would appear to be
        // sealed.
        let key = if awaits_block && files.iter().all(FileEntry::has_ended_series) {
            late_key(tenant, partition, span, ENDED_HEAD, owner, version)
        } else if (are_imported && level == 0) || (is_open && (are_imported || is_merge)) {
            imported_key(tenant, partition, span, level, SEVERAL_BLOCKS, owner, version)
        } else {
            compacted_key(tenant, partition, span, level, owner, version)
        };
        let key = catalog.own_key(key);
        Self { manifest: Arc::clone(manifest), files, level, begun_keys: Vec::new(), key, owner, span }
    }

    /// Returns the key of the output or of one of its shards, followed by the keys of its downsampled files.
    pub(super) fn begin_output(&mut self, shard: Option<usize>, resolutions_ms: &[i64]) -> Vec<String> {
        let key = shard.map_or_else(|| self.key.clone(), |shard| shard_key(&self.key, shard));
        let copies = resolutions_ms.iter().map(|resolution_ms| downsampled_key(&key, *resolution_ms));
        let keys: Vec<_> = std::iter::once(key.clone()).chain(copies).collect();
        self.begun_keys.extend_from_slice(&keys);
        keys
    }

    /// Returns the key of the output at one resolution, for a job whose inputs are downsampled.
    pub(super) fn begin_downsampled_output(&mut self, resolution_ms: i64) -> String {
        let key = if self.is_rewrite() { self.key.clone() } else { downsampled_key(&self.key, resolution_ms) };
        self.begun_keys.push(key.clone());
        key
    }

    /// Returns the entries of the files that were written to `keys`, which have these resolutions.
    pub(super) fn entries(
        &self,
        keys: Vec<String>,
        written: &[FileSummary],
        resolutions_ms: impl IntoIterator<Item = i64>,
    ) -> Vec<FileEntry> {
        let entries = written.iter().zip(keys).zip(resolutions_ms).map(|((summary, key), resolution_ms)| FileEntry {
            level: self.level,
            resolution_ms,
            ..file_entry(key, self.span, self.owner, self.manifest.version, summary)
        });
        entries.collect()
    }

    /// Returns whether a job with downsampled inputs only removes the deleted samples of one file.
    pub(super) fn is_rewrite(&self) -> bool {
        self.level == self.files[0].level
    }

    /// Returns the span to record in the manifest for a merged output whose last sample is at `max_ts`.
    pub(super) fn span(&self, max_ts: TimestampMs) -> BlockSpan {
        if is_imported(&self.key) && !is_ended(&self.key) { imported_span(max_ts) } else { self.span }
    }

    /// Rejects an output with the wrong number of samples. The check applies only if the manifest alone determines that
    /// number: the inputs do not overlap in time and no tombstone applies to them.
    pub(super) fn check(&self, found: u64, left_out: u64) -> Result<(), CompactError> {
        let logical: Vec<_> = logical_files(&self.files).map(FileEntry::from_shards).collect();
        let are_apart = self.files[0].resolution_ms > 0 || logical.is_sorted_by(|a, b| a.max_ts < b.min_ts);
        let expected = self.files.iter().map(|file| file.samples).sum::<u64>() - left_out;
        if found == expected || !are_apart || self.files.iter().any(|file| self.manifest.has_tombstone_for(file)) {
            Ok(())
        } else {
            Err(CompactError::Samples { found, expected })
        }
    }
}

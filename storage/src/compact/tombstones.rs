//! Finds the files that contain deleted samples, so that compaction can remove those bytes from the store.
//!
//! A tombstone applies to every file in its time range. Files without a matching series are not rewritten: the manifest
//! records that they were checked. A tombstone is dropped once it applies to no file.

use std::sync::Arc;

use pharos_model::TenantId;

use super::backlog::Planned;
use super::{CompactError, Compactor};
use crate::manifest::{Edit, FileEntry, Manifest, WriterTerm};
use crate::read::run_blocking;
use crate::select::open_files;

impl Compactor {
    /// Returns the key of the first data file that contains deleted samples. Reads the indexes one at a time.
    pub(super) async fn next_with_deleted(
        &self,
        tenant: &TenantId,
        manifest: &Arc<Manifest>,
        owner: WriterTerm,
    ) -> Result<Option<String>, CompactError> {
        let now_ms = self.clock.now_ms();
        let is_copy_of_one = |copy: &FileEntry| manifest.files.iter().any(|file| copy.is_copy_of(file));
        let files = manifest.all_files().filter(|file| manifest.has_tombstone_for(file) && !is_copy_of_one(file));
        let has_failed =
            |planned: Planned<'_>| planned.files.iter().any(|file| !self.catalog.may_compact(&file.key, now_ms));
        let files: Vec<_> =
            files.filter(|file| !Planned::rewrite(manifest, &file.key).is_some_and(has_failed)).cloned().collect();

        let mut found = None;
        let mut keys = Vec::new();
        for file in files {
            match self.has_deleted(manifest, &file).await {
                Some(false) => keys.push(file.key),
                // If the index is unreadable, the rewrite fails too. It reports the error and is retried later.
                Some(true) | None => _ = found.get_or_insert(file.key),
            }
        }

        if !keys.is_empty() {
            let edit = Edit::NothingDeleted { keys, version: manifest.version };
            let done = self.catalog.begin_change(tenant).await.commit(&edit, owner, now_ms).await?;
            self.metrics.observe(tenant, self.catalog.partition(), done.totals());
        }
        Ok(found)
    }

    /// Returns whether a tombstone matches a row of the file, or `None` if its index is unreadable.
    async fn has_deleted(&self, manifest: &Arc<Manifest>, file: &FileEntry) -> Option<bool> {
        let opened = open_files(self.catalog.bucket(), &self.cache, manifest, vec![file.clone()]).await.ok()?.pop()?;
        let any_row = move || {
            Ok(opened.hidden.iter().any(|(matchers, range)| !opened.file.index().select(matchers, *range).is_empty()))
        };
        run_blocking(any_row).await.ok()
    }
}

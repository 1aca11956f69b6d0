//! Finds the files that have deleted samples, so that their bytes leave the store.
//!
//! A tombstone applies to every file of its time. Those without a matching series are not written anew: the manifest notes that they were
//! looked at, and the tombstone goes once it applies to none.

use std::sync::Arc;

use pharos_model::TenantId;

use super::{CompactError, Compactor};
use crate::manifest::{Edit, FileEntry, Manifest, WriterTerm};
use crate::read::run_blocking;
use crate::select::open_files;

impl Compactor {
    /// The key of the first data file that has deleted samples. Reads indexes, one at a time.
    pub(super) async fn next_with_deleted(
        &self,
        tenant: &TenantId,
        manifest: &Arc<Manifest>,
        owner: WriterTerm,
    ) -> Result<Option<String>, CompactError> {
        let now_ms = self.clock.now_ms();
        let is_copy_of_one = |copy: &FileEntry| manifest.files.iter().any(|file| copy.is_copy_of(file));
        let files = manifest.all_files().filter(|file| !is_copy_of_one(file) && manifest.has_tombstone_for(file));
        let files: Vec<_> = files.filter(|file| self.catalog.may_compact(&file.key, now_ms)).cloned().collect();
        let (mut found, mut keys) = (None, Vec::new());
        for file in files {
            match self.has_deleted(manifest, &file).await {
                Some(false) => keys.push(file.key),
                // A copy that cannot be read and has outlived its file is for `pharos store repair`.
                None if file.resolution_ms > 0 => {}
                // What keeps an index from being read fails the rewrite too, which says so and is tried again later.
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

    /// `None` where its index cannot be read.
    async fn has_deleted(&self, manifest: &Arc<Manifest>, file: &FileEntry) -> Option<bool> {
        let opened = open_files(self.catalog.bucket(), &self.cache, manifest, vec![file.clone()]).await.ok()?.pop()?;
        let any_row = move || {
            Ok(opened.hidden.iter().any(|(matchers, range)| !opened.file.index().select(matchers, *range).is_empty()))
        };
        run_blocking(any_row).await.ok()
    }
}

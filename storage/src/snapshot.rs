//! A consistent backup of one tenant's data in one partition, as created by the admin API's `snapshot` endpoint.
//!
//! The backup is a directory with the layout of an object store: data files, indexes, a manifest and its pointer.
//! Samples that are still in the head are written as data files too. A node that starts on it with an empty WAL serves
//! the same samples. Objects are copied instead of linked, because the source may be on another device or in a remote
//! service.

use std::sync::Arc;

use pharos_model::{BlockSpan, TenantId};
use tracing::info;

use crate::keys::{compacted_key, late_key};
use crate::manifest::{Catalog, FileEntry, Manifest, MemoryPointers, WriterTerm, data_key};
use crate::object::{Bucket, ObjectError};
use crate::partition::Partition;
use crate::read::run_blocking;
use crate::seal::{Flushed, LateFiles, OnDamage, SealError, SelectedBlock, file_entry};

/// Maximum number of blocks written from one head. A head holds hours of data, or a few days during a backfill.
const HEAD_BLOCKS_MAX: usize = 1_024;

/// Maximum number of attempts. The leader, which may be another node, deletes compacted files after a grace period, so
/// a backup that takes longer has to restart.
const ATTEMPTS_MAX: usize = 5;

/// The source and the options of a backup.
#[derive(Debug)]
pub struct DataSnapshot<'a> {
    pub partition: &'a Arc<Partition>,
    pub catalog: &'a Catalog,
    /// Width of the blocks that the head's samples are written in.
    pub block_ms: i64,
    /// The writer of the backup, which is part of the keys of new files.
    pub owner: WriterTerm,
    /// Whether the samples in the head are included.
    pub with_head: bool,
}

impl DataSnapshot<'_> {
    /// Writes the backup to `target`, an empty directory opened as a bucket, and returns its manifest. The pointer is
    /// written last. An interrupted backup is unusable and can be removed.
    pub async fn write(&self, tenant: &TenantId, target: &Bucket) -> Result<Arc<Manifest>, SealError> {
        for _ in 1..ATTEMPTS_MAX {
            match self.attempt(tenant, target).await {
                Err(SealError::Object(ObjectError::NotFound { key })) => {
                    info!(%tenant, key, "a data file was replaced while a snapshot was made, copying the new one");
                }
                done => return done,
            }
        }
        self.attempt(tenant, target).await
    }

    /// Makes one attempt. Leftovers of a failed attempt in `target` are either overwritten or not listed in the
    /// manifest.
    async fn attempt(&self, tenant: &TenantId, target: &Bucket) -> Result<Arc<Manifest>, SealError> {
        // Read the head first, so that a block sealed in between is in the manifest and is covered once. Holding
        // `change` blocks deletions, whose tombstones would not apply to the files written from the head.
        let change = self.catalog.begin_change(tenant).await;
        let mut head_files = Vec::new();
        let before = self.catalog.current(tenant).await?;
        for span in self.head_blocks(tenant).await? {
            let key = data_key(tenant, self.catalog.partition(), span, 0, self.owner);
            // After a catch-up, the head can have samples that the file of their time lacks.
            if before.is_taken(span, &key) {
                head_files.extend(self.write_overlapping(tenant, target, Flushed::Block(span), before.version).await?);
            } else {
                head_files.extend(self.write_block(tenant, target, span, key, before.version).await?);
            }
        }

        if self.with_head {
            let partition = Arc::clone(self.partition);
            let of = tenant.clone();
            for generation in run_blocking(move || Ok(partition.late_generations(&of))).await? {
                let late = Flushed::Late(generation);
                head_files.extend(self.write_overlapping(tenant, target, late, before.version).await?);
            }
        }

        let manifest = self.catalog.current(tenant).await?;
        drop(change);

        let (copied, left_over) = manifest.copied_with(head_files);
        for file in left_over {
            target.delete(&file.key).await?;
            target.delete(&file.index_key()).await?;
        }

        for file in manifest.all_files() {
            self.catalog.bucket().copy_to(target, &file.key, file.bytes, None).await?;
            // A node rebuilds an index that is missing or damaged.
            if let Some(index) = self.catalog.bucket().get_optional(&file.index_key()).await? {
                target.put(&file.index_key(), index).await?;
            }
        }

        let pointers = Arc::new(MemoryPointers::default());
        let made = Catalog::new(self.catalog.partition(), target.clone(), pointers, i64::MAX);
        Ok(made.begin_change(tenant).await.install(copied, self.owner).await?)
    }

    async fn head_blocks(&self, tenant: &TenantId) -> Result<Vec<BlockSpan>, SealError> {
        if !self.with_head {
            return Ok(Vec::new());
        }
        let partition = Arc::clone(self.partition);
        let of = tenant.clone();
        let block_ms = self.block_ms;
        let blocks = run_blocking(move || Ok(partition.occupied_blocks(&of, block_ms, HEAD_BLOCKS_MAX + 1))).await?;
        if blocks.len() > HEAD_BLOCKS_MAX {
            return Err(SealError::TooManyBlocks { tenant: tenant.clone(), max: HEAD_BLOCKS_MAX });
        }
        Ok(blocks)
    }

    async fn write_overlapping(
        &self,
        tenant: &TenantId,
        target: &Bucket,
        flushed: Flushed,
        version: u64,
    ) -> Result<Vec<FileEntry>, SealError> {
        let Self { partition, owner, .. } = *self;
        let head = LateFiles { partition, tenant, flushed, owner, version, damage: OnDamage::Fail };
        // The manifest may have files of the same head, so these get other keys.
        let name = format!("{}_backup", flushed.name());
        let key_of = |span| late_key(tenant, self.catalog.partition(), span, &name, owner, version);
        head.write(&head.blocks(self.block_ms, key_of).await?, target, &mut Vec::new()).await
    }

    async fn write_block(
        &self,
        tenant: &TenantId,
        target: &Bucket,
        span: BlockSpan,
        key: String,
        version: u64,
    ) -> Result<Vec<FileEntry>, SealError> {
        let block = SelectedBlock::select(self.partition, tenant, Flushed::Block(span), span).await?;
        let key = if block.is_sharded() {
            compacted_key(tenant, self.catalog.partition(), span, 0, self.owner, version)
        } else {
            key
        };

        let written = Box::pin(block.write(target, &key, OnDamage::Fail)).await?;
        Ok(written.into_iter().map(|(key, summary)| file_entry(key, span, self.owner, 0, &summary)).collect())
    }
}

#[cfg(test)]
mod tests;

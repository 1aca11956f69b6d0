//! Flushes a late head: freezes it, writes a data file for each block in which it has samples, and drops it.
//!
//! The files overlap sealed files, as imported files do, until compaction merges them. A flush that stops between its
//! commit and the drop is repeated in full. Its samples are then in two files, which reads and compaction deduplicate.

use std::sync::Arc;

use pharos_model::{BlockSpan, TenantId, TimestampMs};
use tracing::info;

use super::copied::has_identical_file;
use super::{Copied, Flushed, HeadLog, OnDamage, SealError, SealReport, SelectedBlock, file_entry};
use crate::keys::late_key;
use crate::manifest::{Catalog, Edit, FileEntry, WriterTerm, imported_span};
use crate::metrics::StorageMetrics;
use crate::object::Bucket;
use crate::partition::Partition;
use crate::read::run_blocking;
use crate::record;

/// Flushes the late heads of one partition, and releases its ended series. Only the partition's leader runs one.
#[derive(Debug)]
pub struct LateFlusher {
    pub partition: Arc<Partition>,
    pub catalog: Arc<Catalog>,
    pub log: Arc<dyn HeadLog>,
    pub metrics: StorageMetrics,
    /// The width of a sealed block.
    pub block_ms: i64,
    pub damage: OnDamage,
}

impl LateFlusher {
    /// Flushes a head that [`Partition::due_late_heads`] has returned. After an error or a crash, another run completes
    /// the work, on any node and in any term.
    pub async fn run(
        &self,
        tenant: &TenantId,
        generation: u64,
        owner: WriterTerm,
        now_ms: TimestampMs,
    ) -> Result<SealReport, SealError> {
        let flushed = self.flush(tenant, generation, owner, now_ms).await;
        flushed.inspect_err(|_| self.metrics.late_flushes_failed.inc())
    }

    async fn flush(
        &self,
        tenant: &TenantId,
        generation: u64,
        owner: WriterTerm,
        now_ms: TimestampMs,
    ) -> Result<SealReport, SealError> {
        let id = self.catalog.partition();
        // This is proposed for a frozen head too, so that a new leader first applies the deletions of earlier ones.
        self.log.propose(id, record::freeze_late(tenant, generation)).await?;
        let partition = Arc::clone(&self.partition);
        let of = tenant.clone();
        if !run_blocking(move || Ok(partition.is_late_head_frozen(&of, generation))).await? {
            return Ok(SealReport::default());
        }

        let (files, copied) = self.write_and_commit(tenant, Flushed::Late(generation), owner, now_ms).await?;
        self.log.propose(id, copied.into_removal(tenant)).await?;

        let (files, samples) = (files.len(), files.iter().map(|file| file.samples).sum());
        self.metrics.late_files.inc_by(files as u64);
        self.metrics.samples_sealed.inc_by(samples);
        info!(%tenant, partition = %id, files, samples, "wrote late samples to data files");
        Ok(SealReport { files, samples, expired: 0 })
    }

    /// Writes a part of the heads beside the files of its time. Returns the files that the manifest has gained.
    pub(super) async fn write_and_commit(
        &self,
        tenant: &TenantId,
        flushed: Flushed,
        owner: WriterTerm,
        now_ms: TimestampMs,
    ) -> Result<(Vec<FileEntry>, Copied), SealError> {
        // This schedules the leftovers of an earlier attempt for deletion and ensures that the files get other keys.
        self.catalog.begin_compaction(tenant, owner, now_ms).await?;
        let change = self.catalog.begin_change(tenant).await;
        let id = self.catalog.partition();
        let before = self.catalog.current(tenant).await?;
        let version = before.version;

        let head = LateFiles { partition: &self.partition, tenant, flushed, owner, version, damage: self.damage };
        let name = flushed.name();
        let key_of = |span| self.catalog.own_key(late_key(tenant, id, span, &name, owner, version));
        let blocks = head.blocks(self.block_ms, key_of).await?;

        let mut begun_keys = Vec::new();
        let committed = async {
            let files = head.write(&blocks, self.catalog.bucket(), &mut begun_keys).await?;
            // A seal that was interrupted after its commit produces the same files again.
            if matches!(flushed, Flushed::Block(_))
                && !files.is_empty()
                && files.iter().all(|file| has_identical_file(&before, file))
            {
                // The new version schedules the duplicates for deletion, and gives any later attempt other keys.
                self.catalog.record_uncertain(tenant, files.iter().map(|file| file.key.clone()));
                let manifest = change.commit(&Edit::Fence, owner, now_ms).await?;
                return Ok((Vec::new(), Copied::from_commit(flushed, &files, &manifest)?));
            }

            let manifest = change.commit(&Edit::AddLateFiles(files.clone()), owner, now_ms).await?;
            self.metrics.observe(tenant, id, manifest.totals());
            let copied = Copied::from_commit(flushed, &files, &manifest)?;
            Ok::<_, SealError>((files, copied))
        };

        let committed = committed.await;
        drop(change);
        if committed.is_err() {
            // The commit may have succeeded despite the error. The next commit finds out.
            self.catalog.record_uncertain(tenant, begun_keys);
        }
        committed
    }
}

/// Writes a part of the heads as data files that may overlap others. The caller must hold the tenant's
/// [`Change`](crate::manifest::Change).
#[derive(Debug)]
pub(crate) struct LateFiles<'a> {
    pub partition: &'a Arc<Partition>,
    pub tenant: &'a TenantId,
    pub flushed: Flushed,
    pub owner: WriterTerm,
    /// The current version of the manifest.
    pub version: u64,
    pub damage: OnDamage,
}

impl LateFiles<'_> {
    /// Returns the key and the span of each block that may have samples.
    pub(crate) async fn blocks(
        &self,
        block_ms: i64,
        key_of: impl Fn(BlockSpan) -> String,
    ) -> Result<Vec<(String, BlockSpan)>, SealError> {
        let partition = Arc::clone(self.partition);
        let tenant = self.tenant.clone();
        let flushed = self.flushed;
        let list = move || match flushed {
            Flushed::Block(span) => Ok(vec![span]),
            Flushed::Late(generation) => Ok(partition.late_blocks(&tenant, generation, block_ms)),
            Flushed::Ended(_) => Ok(partition.occupied_blocks(&tenant, block_ms, usize::MAX)),
        };
        let spans = run_blocking(list).await?;
        Ok(spans.into_iter().map(|span| (key_of(span), span)).collect())
    }

    /// Writes the blocks that have samples, and returns their manifest entries. Even after an error, `begun_keys` has
    /// all objects that may have been created.
    pub(crate) async fn write(
        &self,
        blocks: &[(String, BlockSpan)],
        bucket: &Bucket,
        begun_keys: &mut Vec<String>,
    ) -> Result<Vec<FileEntry>, SealError> {
        let mut files = Vec::new();
        for (key, span) in blocks {
            let block = SelectedBlock::select(self.partition, self.tenant, self.flushed, *span).await?;
            begun_keys.extend(block.keys(key));

            for (key, summary) in Box::pin(block.write(bucket, key, self.damage)).await? {
                let span = match (self.flushed, summary.times) {
                    // The end of the block may be hours ahead, and retention must not count from there.
                    (Flushed::Ended(_), Some((_, max_ts))) => BlockSpan { end_ms: max_ts + 1, ..*span },
                    // With the last millisecond of the block as its span, the file does not make the block appear
                    // sealed, and it follows the files that were written for the block earlier.
                    _ => imported_span(span.end_ms - 1),
                };
                files.push(file_entry(key, span, self.owner, self.version, &summary));
            }
        }
        Ok(files)
    }
}

//! Executes the steps that [`next_step`] decides.

use std::sync::Arc;

use bytes::Bytes;
use pharos_model::{BlockSpan, TenantId, TimestampMs};
use tracing::info;

use super::{
    Copied, Flushed, HeadLog, HeadLogError, LateFlusher, OnDamage, SealError, SealReport, SealStep, SelectedBlock,
    file_entry, next_step,
};
use crate::datafile::FileCache;
use crate::head::sealing::{HeadExtent, SealRule};
use crate::keys::compacted_key;
use crate::manifest::{Catalog, Change, CommitError, Edit, FileEntry, Manifest, WriterTerm, data_key};
use crate::metrics::StorageMetrics;
use crate::partition::Partition;
use crate::read::run_blocking;
use crate::record;
use crate::retention::{Keep, Newest, expired};

/// Maximum number of steps in one run. The next run handles what remains.
const STEPS_MAX: usize = 256;

/// Seals the blocks of one partition. Only the partition's leader runs one, one run at a time for each tenant.
#[derive(Debug)]
pub struct Sealer {
    pub partition: Arc<Partition>,
    pub catalog: Arc<Catalog>,
    pub cache: Arc<FileCache>,
    pub log: Arc<dyn HeadLog>,
    pub metrics: StorageMetrics,
    pub rule: SealRule,
    pub retention: Keep,
    pub damage: OnDamage,
}

/// The parameters of one run.
#[derive(Debug)]
struct SealRun<'a> {
    tenant: &'a TenantId,
    owner: WriterTerm,
    now_ms: TimestampMs,
}

impl Sealer {
    /// Applies retention, then seals every block of the tenant that is ready. Retention comes first so that a full disk
    /// gains space for new files. After an error or a crash, another run completes the work, on any node and in any
    /// term.
    #[tracing::instrument(
        level = "debug",
        name = "seal",
        skip_all,
        fields(%tenant, partition = %self.catalog.partition())
    )]
    pub async fn run(
        &self,
        tenant: &TenantId,
        owner: WriterTerm,
        now_ms: TimestampMs,
    ) -> Result<SealReport, SealError> {
        let run = SealRun { tenant, owner, now_ms };
        // Ignore the error: this fails only if the manifest is unreadable, which the next call also detects.
        let _ = self.catalog.collect_garbage(tenant, now_ms).await;
        self.catalog.begin_change(tenant).await.fence_older_leaders(owner, now_ms).await?;
        self.catalog.publish(tenant, now_ms).await;

        let mut report = SealReport { expired: self.expire(&run).await?, ..SealReport::default() };
        for _ in 0..STEPS_MAX {
            self.reload(tenant).await?;
            let Some(extent) = self.extent(tenant).await? else { break };
            let command = match next_step(&extent, &self.rule, now_ms) {
                None => break,
                Some(SealStep::Close { until_ms }) => record::seal_floor(tenant, until_ms),
                Some(SealStep::Drop(empty)) => empty.into_removal(tenant),
                Some(SealStep::Move { span }) => {
                    let written = self.write(&run, span).await;
                    let (files, copied) = written.inspect_err(|_| self.metrics.compactions_failed.inc())?;
                    files.iter().for_each(|file| self.count(tenant, file, &mut report));
                    copied.into_removal(tenant)
                }
            };
            self.propose(command).await?;
        }

        let manifest = self.catalog.current(tenant).await?;
        self.metrics.observe(tenant, self.catalog.partition(), manifest.totals());
        Ok(report)
    }

    /// Returns the current manifest and counts the call as a reload, the way Prometheus counts its checks for new
    /// blocks.
    async fn reload(&self, tenant: &TenantId) -> Result<Arc<Manifest>, CommitError> {
        self.metrics.reloads.inc();
        self.catalog.current(tenant).await.inspect_err(|_| self.metrics.reloads_failed.inc())
    }

    async fn extent(&self, tenant: &TenantId) -> Result<Option<HeadExtent>, SealError> {
        let partition = Arc::clone(&self.partition);
        let tenant = tenant.clone();
        Ok(run_blocking(move || Ok(partition.extent(&tenant))).await?)
    }

    async fn propose(&self, command: Bytes) -> Result<(), HeadLogError> {
        self.log.propose(self.catalog.partition(), command).await
    }

    /// Writes and commits one block. Returns the files that the manifest has gained.
    async fn write(&self, run: &SealRun<'_>, span: BlockSpan) -> Result<(Vec<FileEntry>, Copied), SealError> {
        let part = Flushed::Block(span);
        let change = self.catalog.begin_change(run.tenant).await;
        let manifest = self.catalog.current(run.tenant).await?;
        let key = match change.version_floor {
            0 => data_key(run.tenant, self.catalog.partition(), span, 0, run.owner),
            // This leader may have sealed the same block for a deleted tenant of the same name, and caches go by key.
            floor => compacted_key(run.tenant, self.catalog.partition(), span, 0, run.owner, floor),
        };
        let key = self.catalog.own_key(key);

        if manifest.is_taken(span, &key) {
            drop(change);
            return Box::pin(self.flusher().write_and_commit(run.tenant, part, run.owner, run.now_ms)).await;
        }

        let block = SelectedBlock::select(&self.partition, run.tenant, part, span).await?;
        if block.is_sharded() {
            return Box::pin(self.write_shards(run, &change, block, span, manifest.version)).await;
        }

        let mut written = Box::pin(block.write(self.catalog.bucket(), &key, self.damage)).await?;
        let Some((_, summary)) = written.pop() else {
            return Ok((Vec::new(), Copied::from_commit(part, &[], &manifest)?));
        };

        let entry = file_entry(key.clone(), span, run.owner, manifest.version, &summary);
        let committed = change.commit(&Edit::AddFile(entry.clone()), run.owner, run.now_ms).await;
        if let Err(CommitError::Deposed { .. }) = &committed {
            self.catalog.delete_if_deposed(run.tenant, &key, run.owner).await;
        }

        let files = vec![entry];
        let copied = Copied::from_commit(part, &files, &*committed?)?;
        Ok((files, copied))
    }

    /// Writes a block that is too large for one file, and commits all its shards in one version.
    async fn write_shards(
        &self,
        run: &SealRun<'_>,
        change: &Change<'_>,
        block: SelectedBlock,
        span: BlockSpan,
        read_at_version: u64,
    ) -> Result<(Vec<FileEntry>, Copied), SealError> {
        let SealRun { tenant, owner, now_ms } = *run;
        // Each attempt needs keys of its own, because it may divide the series differently.
        let version = change.commit(&Edit::Fence, owner, now_ms).await?.version;
        let key = self.catalog.own_key(compacted_key(tenant, self.catalog.partition(), span, 0, owner, version));
        let keys = block.keys(&key);

        let committed = async {
            let mut files = Vec::new();
            for (key, summary) in block.write(self.catalog.bucket(), &key, self.damage).await? {
                files.push(file_entry(key, span, owner, read_at_version, &summary));
            }
            let manifest = change.commit(&Edit::AddShards(files.clone()), owner, now_ms).await?;
            let copied = Copied::from_commit(Flushed::Block(span), &files, &manifest)?;
            Ok::<_, SealError>((files, copied))
        };

        let committed = committed.await;
        if committed.is_err() {
            self.catalog.record_not_compacted(tenant, keys, owner).await;
        }
        committed
    }

    /// Returns the writer of files that overlap others.
    fn flusher(&self) -> LateFlusher {
        LateFlusher {
            partition: Arc::clone(&self.partition),
            catalog: Arc::clone(&self.catalog),
            log: Arc::clone(&self.log),
            metrics: self.metrics.clone(),
            block_ms: self.rule.block_ms,
            damage: self.damage,
        }
    }

    fn count(&self, tenant: &TenantId, file: &FileEntry, report: &mut SealReport) {
        let FileEntry { start_ms, samples, .. } = *file;
        report.files += 1;
        report.samples += samples;
        self.metrics.compactions.inc();
        self.metrics.samples_sealed.inc_by(samples);
        info!(%tenant, partition = %self.catalog.partition(), start_ms, samples, "wrote a data file");
    }

    /// Removes the expired data files and returns their number.
    async fn expire(&self, run: &SealRun<'_>) -> Result<usize, SealError> {
        let change = self.catalog.begin_change(run.tenant).await;
        let manifest = self.catalog.current(run.tenant).await?;
        let sample_ms = self.extent(run.tenant).await?.and_then(|extent| extent.max_ts).unwrap_or(TimestampMs::MIN);
        let keys = expired(&manifest, &self.retention, Newest { sample_ms, settled_ms: self.rule.settled_ms });
        if keys.is_empty() {
            return Ok(0);
        }
        self.cache.evict(&keys);
        let files = keys.len();
        change.commit(&Edit::RemoveRaw(keys), run.owner, run.now_ms).await?;
        self.metrics.files_expired.inc_by(files as u64);
        info!(tenant = %run.tenant, partition = %self.catalog.partition(), files, "deleted data files beyond the retention");
        Ok(files)
    }
}

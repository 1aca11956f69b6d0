//! Releases the ended series of a head: chooses them, writes them to data files, and removes them.
//!
//! The series stay in the head until the files are committed. A release that stops before the removal leaves their
//! samples in both places, which reads and compaction deduplicate.

use std::sync::Arc;

use pharos_model::{TenantId, TimestampMs};
use tracing::info;

use super::{Flushed, LateFlusher, SealError};
use crate::manifest::WriterTerm;
use crate::read::run_blocking;

impl LateFlusher {
    /// Releases the tenant's ended series. After an error or a crash, another run on any node starts again.
    pub async fn release(&self, tenant: &TenantId, owner: WriterTerm, now_ms: TimestampMs) -> Result<(), SealError> {
        self.try_release(tenant, owner, now_ms).await.inspect_err(|_| self.metrics.releases_failed.inc())
    }

    async fn try_release(&self, tenant: &TenantId, owner: WriterTerm, now_ms: TimestampMs) -> Result<(), SealError> {
        let id = self.catalog.partition();
        let partition = Arc::clone(&self.partition);
        let of = tenant.clone();
        let Some((generation, choice)) = run_blocking(move || Ok(partition.next_choice(&of))).await? else {
            return Ok(());
        };
        self.log.propose(id, choice).await?;

        // A deposed leader may not have applied the choice, and would then write the series of an earlier one. If it
        // applies a later one while it writes, the removal has no effect.
        let partition = Arc::clone(&self.partition);
        let of = tenant.clone();
        if run_blocking(move || Ok(partition.release_generation(&of))).await? != generation {
            return Ok(());
        }

        let (files, copied) = self.write_and_commit(tenant, Flushed::Ended(generation), owner, now_ms).await?;
        self.log.propose(id, copied.into_removal(tenant)).await?;

        let samples = files.iter().map(|file| file.samples).sum();
        self.metrics.samples_sealed.inc_by(samples);
        info!(%tenant, partition = %id, files = files.len(), samples, "moved ended series from the head to data files");
        Ok(())
    }
}

//! Keeps the label summary of a manifest up to date. Only the leader writes it, when it has nothing to compact.

use std::collections::BTreeSet;

use pharos_model::TenantId;
use tracing::warn;

use super::{CompactError, Compactor};
use crate::datafile::{FileIdentity, SummaryBuilder};
use crate::disk_cache::FileId;
use crate::manifest::{FileEntry, Manifest, SummaryCheck, WriterTerm};
use crate::read::{ReadError, run_blocking};

/// The pause after a failure.
const RETRY_MS: i64 = 5 * 60_000;
/// The summary of unchanged files is checked this often, because it may have been lost or damaged.
const RECHECK_MS: i64 = 24 * 3_600_000;
/// The earlier summary, the builder and the encoded bytes together take about this many times the size of a summary.
const MEMORY_FACTOR: usize = 4;

impl Compactor {
    /// Returns, without any request, whether [`Self::summarize`] may have work.
    pub fn is_summary_due(&self, tenant: &TenantId, manifest: &Manifest, owner: WriterTerm) -> bool {
        let is_current = |check: SummaryCheck| {
            check.owner == owner && self.clock.now_ms() < check.next_ms && check.digest == digest(manifest)
        };
        manifest.may_have_summary() && !self.catalog.summary_check(tenant).is_some_and(is_current)
    }

    /// Makes the summary describe exactly the current files. A failure is logged, and only makes reads slower.
    pub async fn summarize(&self, tenant: &TenantId, owner: WriterTerm) {
        let Some(manifest) = self.catalog.known(tenant).filter(|it| self.is_summary_due(tenant, it, owner)) else {
            return;
        };
        let mut pause_ms = RECHECK_MS;
        if let Err(error) = Box::pin(self.update_summary(tenant, &manifest)).await {
            pause_ms = RETRY_MS;
            self.metrics.summary_failures.inc();
            let error = &error as &dyn std::error::Error;
            warn!(error, key = manifest.summary_key(), "cannot complete a label summary, retrying. No data is lost");
        }
        let check = SummaryCheck { owner, digest: digest(&manifest), next_ms: self.clock.now_ms() + pause_ms };
        self.catalog.record_summary_check(tenant, check);
    }

    async fn update_summary(&self, tenant: &TenantId, manifest: &Manifest) -> Result<(), CompactError> {
        let bucket = self.catalog.bucket();
        let key = manifest.summary_key();
        let stored = self.cache.read_summary(bucket, &key).await?;
        let wanted: BTreeSet<FileId> = summarized_files(manifest).map(FileEntry::id).collect();

        if wanted.is_empty() && stored.is_some() {
            return Ok(bucket.delete(&key).await.map_err(ReadError::from)?);
        }
        let stored = stored.unwrap_or_default();
        if stored.file_ids().eq(wanted.iter().copied()) {
            return Ok(());
        }

        let _charge = self.memory.charge(stored.memory_bytes() * MEMORY_FACTOR);
        let builder = run_blocking(move || Ok(SummaryBuilder::from_earlier(&stored, &wanted))).await?;
        let (builder, unreadable) = self.add_new_files(builder, manifest).await?;
        let bytes = run_blocking(move || Ok(builder.finish().encode())).await?;

        // The tenant may have been deleted in the meantime.
        if self.catalog.current(tenant).await?.needs_summary() {
            bucket.put(&key, bytes).await.map_err(ReadError::from)?;
            self.cache.evict_summaries(&key);
        }
        unreadable.map_or(Ok(()), |error| Err(error.into()))
    }

    /// Reads one index at a time. An unreadable file is left out, and its error is returned beside the builder.
    async fn add_new_files(
        &self,
        mut builder: SummaryBuilder,
        manifest: &Manifest,
    ) -> Result<(SummaryBuilder, Option<ReadError>), ReadError> {
        let mut unreadable = None;
        for entry in summarized_files(manifest) {
            let id = entry.id();
            let raw = || manifest.files.iter().find(|raw| entry.is_copy_of(raw) && entry.rows == raw.rows);
            if builder.contains(id) || raw().is_some_and(|raw| builder.add_like(id, raw.id())) {
                continue;
            }
            if builder.summary_bytes() >= self.cache.summary_bytes_max() {
                self.metrics.summary_omitted_files.inc();
                continue;
            }

            match self.cache.open_uncached(self.catalog.bucket(), &FileIdentity::from(entry)).await {
                Ok(file) => {
                    let _charge = self.memory.charge(file.memory_bytes());
                    let add = move || {
                        builder.add(id, file.index());
                        Ok(builder)
                    };
                    builder = run_blocking(add).await?;
                }
                Err(error) => {
                    // This fails too if the fault is with the store, and the other files need not be tried.
                    self.catalog.bucket().exists(&entry.key).await?;
                    unreadable = Some(error);
                }
            }
        }

        Ok((builder, unreadable))
    }
}

/// Returns the files that the summary should have, raw files first.
fn summarized_files(manifest: &Manifest) -> impl Iterator<Item = &FileEntry> {
    manifest.all_files().filter(|_| manifest.needs_summary())
}

fn digest(manifest: &Manifest) -> u128 {
    summarized_files(manifest).fold(0, |digest, file| digest ^ file.id().0)
}

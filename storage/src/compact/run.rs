//! Runs the jobs of compaction: merges, downsampling, and rewrites of files that contain deleted or expired samples.

use std::sync::Arc;

use pharos_model::causes::with_causes;
use pharos_model::{TenantId, TimestampMs};
use tracing::{info, warn};

use super::backlog::Planned;
use super::inputs::Inputs;
use super::job::Job;
use super::output::Output;
use super::{CompactError, Compactor};
use crate::manifest::{CompactionFailure, Edit, FileEntry, Manifest, WriterTerm};
use crate::read::ReadError;

/// The result of one compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compacted {
    pub files: usize,
    pub level: u8,
    pub samples: u64,
}

impl Compactor {
    /// Runs the most urgent compaction, or returns `None` if there is none. The tenant's head neither holds nor accepts
    /// samples before `closed_until_ms`. Dropping the future is equivalent to a crash: a later run recovers from any
    /// point.
    #[tracing::instrument(
        level = "debug",
        name = "compact",
        skip_all,
        fields(%tenant, partition = %self.catalog.partition())
    )]
    pub async fn run(
        &self,
        tenant: &TenantId,
        owner: WriterTerm,
        closed_until_ms: TimestampMs,
    ) -> Result<Option<Compacted>, CompactError> {
        let known = self.catalog.current(tenant).await?;
        if !self.has_work(tenant, &known, closed_until_ms) {
            return Ok(None);
        }

        let mut with_deleted = None;
        if self.next_merge(tenant, &known, closed_until_ms).is_none() {
            with_deleted = self.next_with_deleted(tenant, &known, owner).await?;
            if with_deleted.is_none() && self.next_downsampling(tenant, &known, closed_until_ms).is_none() {
                return Ok(None);
            }
        }

        let plan = |manifest| self.plan(tenant, manifest, closed_until_ms, with_deleted.as_ref());
        let manifest = match self.catalog.begin_compaction(tenant, owner, self.clock.now_ms()).await {
            Ok(manifest) => manifest,
            Err(error) => {
                let error = error.into();
                plan(&known).into_iter().for_each(|planned| self.record_failure(tenant, planned, &error));
                return Err(error);
            }
        };
        let Some(planned) = plan(&manifest) else { return Ok(None) };

        let began = self.clock.monotonic();
        let mut compacted = self.run_planned(tenant, &manifest, planned, owner, closed_until_ms).await;
        if matches!(compacted, Err(CompactError::Read(ReadError::ObjectStore(_))))
            && let Some(cause) = self.find_lost_input(planned).await
        {
            compacted = Err(cause.into());
        }
        let compacted = compacted.inspect_err(|error| self.record_failure(tenant, planned, error))?;

        self.metrics.compactions.inc();
        self.metrics.compaction_seconds.observe((self.clock.monotonic() - began).as_secs_f64());
        Ok(Some(compacted))
    }

    /// Returns the most urgent job that has not failed recently. `with_deleted` is the key of a file that contains
    /// deleted samples. Downsampling comes last, because every other job includes it.
    fn plan<'a>(
        &self,
        tenant: &TenantId,
        manifest: &'a Manifest,
        closed_until_ms: TimestampMs,
        with_deleted: Option<&String>,
    ) -> Option<Planned<'a>> {
        let with_deleted = with_deleted.and_then(|key| Planned::rewrite(manifest, key));
        self.next_merge(tenant, manifest, closed_until_ms)
            .or_else(|| with_deleted.filter(|planned| self.may_run(planned)))
            .or_else(|| self.next_downsampling(tenant, manifest, closed_until_ms))
    }

    fn record_failure(&self, tenant: &TenantId, planned: Planned<'_>, error: &CompactError) {
        self.metrics.compactions_failed.inc();
        let cause = planned.files.iter().find(|file| error.file() == Some(&file.key));
        let failure = CompactionFailure { reason: with_causes(error), is_of_file: cause.is_some(), count: 1 };
        let key = &cause.unwrap_or(&planned.files[0]).key;
        if self.catalog.record_compaction_failure(tenant, key, failure, self.clock.now_ms()) {
            let partition = self.catalog.partition();
            let error = error as &dyn std::error::Error;
            warn!(error, %tenant, %partition, "cannot compact data files, retrying. No data is lost: queries read the uncompacted files");
        }
    }

    async fn run_planned(
        &self,
        tenant: &TenantId,
        manifest: &Arc<Manifest>,
        planned: Planned<'_>,
        owner: WriterTerm,
        closed_until_ms: TimestampMs,
    ) -> Result<Compacted, CompactError> {
        let Inputs { opened, level, shard_bytes, charge } = self.open_inputs(manifest, planned).await?;
        let files = planned.files[..opened.len()].to_vec();
        let mut job = Job::new(&self.catalog, manifest, files, level, tenant, owner, closed_until_ms);

        let compacted = match self.write(&mut job, opened, shard_bytes).await {
            Ok(output) => self.commit(tenant, &job, output, owner).await,
            Err(error) => Err(error),
        };
        drop(charge);

        if compacted.is_err() {
            self.catalog.record_not_compacted(tenant, job.begun_keys, owner).await;
        }
        compacted
    }

    async fn commit(
        &self,
        tenant: &TenantId,
        job: &Job,
        output: Output,
        owner: WriterTerm,
    ) -> Result<Compacted, CompactError> {
        let Job { files, level, begun_keys, .. } = job;
        let bytes = output.files.iter().map(|file| file.bytes).sum();
        let (by, downsampled): (Vec<_>, Vec<_>) =
            output.files.into_iter().partition(|file| file.resolution_ms == 0 || files[0].resolution_ms > 0);
        let samples = by.iter().map(|file| file.samples).sum();
        job.check(samples, output.expired_samples)
            .inspect_err(|_| self.catalog.discard_compacted(tenant, begun_keys))?;

        let keys: Vec<_> = files.iter().map(|file| file.key.clone()).collect();
        let retention = self.retention.as_ref().filter(|_| output.expired_samples > 0);
        let edit = Edit::Replace {
            keys: keys.clone(),
            by: by.clone(),
            downsampled,
            expired_by: retention.map(|retention| (&retention.cutoff).into()),
        };
        let done = self.catalog.begin_change(tenant).await.commit(&edit, owner, self.clock.now_ms()).await?;

        let is_there = |entry: &FileEntry| done.all_files().any(|file| file == entry);
        if done.all_files().any(|file| keys.contains(&file.key)) || !by.iter().all(is_there) {
            return Err(CompactError::Overtaken);
        }
        self.cache.evict(&keys);

        let read: u64 = files.iter().map(|file| file.bytes).sum();
        self.metrics.compactions_sharded.inc_by(u64::from(by.len() > 1 && by[0].resolution_ms == 0));
        self.metrics.compaction_read_bytes.inc_by(read);
        self.metrics.compaction_written_bytes.inc_by(bytes);
        self.metrics.observe(tenant, self.catalog.partition(), done.totals());
        let partition = self.catalog.partition();
        let start_ms = files[0].min_ts;
        let files = files.len();
        info!(%tenant, %partition, start_ms, to_level = level, files, samples, bytes, "compacted data files");
        Ok(Compacted { files, level: *level, samples })
    }
}

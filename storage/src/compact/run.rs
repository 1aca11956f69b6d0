//! Runs the jobs of compaction: merges, downsampling, and rewrites of files that contain deleted or expired samples.

use std::sync::Arc;

use pharos_model::causes::with_causes;
use pharos_model::{TenantId, TimestampMs};
use roaring::RoaringBitmap;
use tokio::runtime::Handle;
use tracing::{info, warn};

use super::backlog::Planned;
use super::encode::encode;
use super::inputs::Inputs;
use super::job::Job;
use super::{CompactError, Compactor, rewrite_downsampled};
use crate::datafile::{FileSummary, UploadWriter, write_together};
use crate::manifest::{CompactionFailure, Edit, FileEntry, Manifest, WriterTerm};
use crate::read::{CancelCheck, ReadError, run_blocking};
use crate::retention::SeriesCutoff;
use crate::seal::file_entry;
use crate::select::{SelectedFile, SeriesInOrder};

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
            if with_deleted.is_none() && self.next_downsampling(&known, closed_until_ms).is_none() {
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
        let with_deleted = with_deleted.and_then(|key| manifest.all_files().find(|file| file.key == *key));
        self.next_merge(tenant, manifest, closed_until_ms)
            .or_else(|| with_deleted.map(Planned::rewrite).filter(|planned| self.may_run(planned)))
            .or_else(|| self.next_downsampling(manifest, closed_until_ms))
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
        let Inputs { opened, level, charge } = self.open_inputs(manifest, planned).await?;
        let files = planned.files[..opened.len()].to_vec();
        let job = Job::new(manifest, files, level, tenant, owner, closed_until_ms, &self.resolutions_ms);
        let compacted = self.compact(tenant, &job, opened, owner).await;
        drop(charge);
        if compacted.is_err() {
            self.catalog.record_not_compacted(tenant, job.keys, owner).await;
        }
        compacted
    }

    async fn compact(
        &self,
        tenant: &TenantId,
        job: &Job,
        opened: Vec<SelectedFile>,
        owner: WriterTerm,
    ) -> Result<Compacted, CompactError> {
        let Job { manifest, files, level, keys: made, .. } = job;
        let (written, left_out) = self.write(job, opened).await?;
        job.check(written.first().map_or(0, |summary| summary.samples), left_out)
            .inspect_err(|_| self.catalog.discard_compacted(tenant, made))?;
        let span = job.span(written.first().and_then(|summary| summary.times).map_or(0, |(_, max_ts)| max_ts));
        let resolutions_ms = std::iter::once(files[0].resolution_ms).chain(self.resolutions_ms.iter().copied());
        let entries = written.iter().zip(made).zip(resolutions_ms).map(|((summary, key), resolution_ms)| FileEntry {
            level: *level,
            resolution_ms,
            ..file_entry(key.clone(), span, owner, manifest.version, summary)
        });
        let mut downsampled: Vec<_> = entries.collect();
        let by = (!downsampled.is_empty()).then(|| downsampled.remove(0));
        let keys: Vec<_> = files.iter().map(|file| file.key.clone()).collect();
        let edit = Edit::Replace { keys: keys.clone(), by: by.clone(), downsampled };
        let done = self.catalog.begin_change(tenant).await.commit(&edit, owner, self.clock.now_ms()).await?;
        let is_there = |entry: &FileEntry| done.all_files().any(|file| file == entry);
        if done.all_files().any(|file| keys.contains(&file.key)) || !by.iter().all(is_there) {
            return Err(CompactError::Overtaken);
        }
        self.cache.evict(&keys);
        let read: u64 = files.iter().map(|file| file.bytes).sum();
        let samples = by.map_or(0, |file| file.samples);
        let bytes = written.iter().map(|summary| summary.bytes).sum();
        self.metrics.compaction_read_bytes.inc_by(read);
        self.metrics.compaction_written_bytes.inc_by(bytes);
        self.metrics.observe(tenant, self.catalog.partition(), done.totals());
        let (partition, start_ms, files) = (self.catalog.partition(), files[0].min_ts, files.len());
        info!(%tenant, %partition, start_ms, to_level = level, files, samples, bytes, "compacted data files");
        Ok(Compacted { files, level: *level, samples })
    }

    /// Writes the output objects of a job to the store. Also returns the number of expired samples that were omitted.
    async fn write(&self, job: &Job, opened: Vec<SelectedFile>) -> Result<(Vec<FileSummary>, u64), CompactError> {
        let (bucket, runtime) = (self.catalog.bucket(), Handle::current());
        if job.lone_downsampled_file().is_some() {
            let own_bucket = bucket.clone();
            let encode = move |sinks: Vec<UploadWriter>, caller: &CancelCheck| {
                let rewrite = |(copy, sink)| rewrite_downsampled::rewrite(&own_bucket, &runtime, copy, sink, caller);
                opened.iter().zip(sinks).map(rewrite).collect()
            };
            return Ok((write_together::<CompactError>(bucket, &job.keys, encode).await?, 0));
        }
        let cutoff = self.retention.as_ref().map(|retention| &retention.cutoff);
        let cutoff_of = |file| cutoff.filter(|cutoff| !cutoff.protects(&job.manifest, file)).cloned();
        let cutoffs: Vec<_> = job.files.iter().map(cutoff_of).collect();
        let (opened, left_out) = leave_out(cutoffs, opened).await?;
        let series = SeriesInOrder::new(bucket.clone(), runtime, opened);
        let resolutions_ms = self.resolutions_ms.clone();
        let encode = move |sinks, caller: &CancelCheck| encode(series, sinks, &resolutions_ms, caller);
        Ok((write_together(bucket, &job.keys, encode).await?, left_out))
    }
}

/// Returns the expired rows of each file and the total number of samples in those rows. `cutoffs` has one entry per
/// file, which is `None` if all of its rows must stay.
async fn leave_out(
    cutoffs: Vec<Option<SeriesCutoff>>,
    files: Vec<SelectedFile>,
) -> Result<(Vec<(SelectedFile, RoaringBitmap)>, u64), ReadError> {
    run_blocking(move || {
        let mut samples = 0;
        let of_file = |(file, cutoff): (SelectedFile, Option<SeriesCutoff>)| {
            let (rows, out) = cutoff.map_or_else(Default::default, |cutoff| cutoff.expired_rows(file.file.index()));
            samples += out;
            (file, rows)
        };
        let files = files.into_iter().zip(cutoffs).map(of_file).collect();
        Ok((files, samples))
    })
    .await
}

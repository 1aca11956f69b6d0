//! Runs the compactions that [`merges`] plans, and rewrites files that contain deleted or expired samples.

use std::collections::HashSet;
use std::sync::Arc;

use pharos_model::{Clock, TenantId, TimestampMs};
use roaring::RoaringBitmap;
use tokio::runtime::Handle;
use tracing::{info, warn};

use super::encode::encode;
use super::job::Job;
use super::{CompactError, MergeRule, merges, rewrite_downsampled};
use crate::datafile::{FileCache, FileSummary, UploadWriter, write_together};
use crate::manifest::{Catalog, Edit, FileEntry, Manifest, WriterTerm};
use crate::metrics::StorageMetrics;
use crate::read::{CancelCheck, ReadError, run_blocking};
use crate::retention::SeriesCutoff;
use crate::seal::file_entry;
use crate::select::{SelectedFile, SeriesInOrder, open_files};

/// Imported files are not compacted until no import part has arrived for a block width divided by this number.
/// Otherwise every few days of an import would end up in a separate file permanently.
const IMPORT_QUIET_PARTS: i64 = 24;

/// Compacts data files of one partition. Only the partition's leader runs one, one run at a time for each tenant.
#[derive(Debug)]
pub struct Compactor {
    pub catalog: Arc<Catalog>,
    pub cache: Arc<FileCache>,
    pub metrics: StorageMetrics,
    pub clock: Arc<dyn Clock>,
    pub rule: MergeRule,
    /// The resolutions of the [downsampled](crate::downsample) files written for each output. They ascend, each a
    /// multiple of the previous one.
    pub resolutions_ms: Vec<i64>,
    pub retention: Option<LeftOut>,
}

/// The expired series that compaction omits from its output.
#[derive(Clone, Debug)]
pub struct LeftOut {
    pub cutoff: SeriesCutoff,
    /// Keys of the files that have enough expired samples to be worth rewriting.
    pub rewrite: Vec<String>,
}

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
        self.count_pending_files(tenant, &known, closed_until_ms);
        let mut with_deleted = None;
        if self.plan(&known, closed_until_ms, None).is_none() {
            with_deleted = self.next_with_deleted(tenant, &known, owner).await?;
            if with_deleted.is_none() {
                return Ok(None);
            }
        }
        let manifest = self.catalog.begin_compaction(tenant, owner, self.clock.now_ms()).await?;
        let Some((files, level)) = self.plan(&manifest, closed_until_ms, with_deleted.as_ref()) else {
            return Ok(None);
        };
        let job = Job::new(&manifest, files, level, tenant, owner, closed_until_ms, &self.resolutions_ms);
        let began = self.clock.monotonic();
        let compacted = self.compact(tenant, &job, owner).await;
        let first_key = &job.files[0].key;
        match compacted {
            Ok(compacted) => {
                self.catalog.record_compacted(first_key);
                self.metrics.compactions.inc();
                self.metrics.compaction_seconds.observe((self.clock.monotonic() - began).as_secs_f64());
                Ok(Some(compacted))
            }
            Err(error) => {
                self.metrics.compactions_failed.inc();
                let now_ms = self.clock.now_ms();
                if self.catalog.record_not_compacted(tenant, first_key, job.keys.clone(), owner, now_ms).await {
                    let partition = self.catalog.partition();
                    let error = &error as &dyn std::error::Error;
                    warn!(error, %tenant, %partition, "cannot compact data files, retrying. No data is lost: queries read the uncompacted files");
                }
                Err(error)
            }
        }
    }

    /// Returns, without any request, whether a run might find work in `manifest`. Updates the gauge of pending files.
    pub fn has_work(&self, tenant: &TenantId, manifest: &Manifest, closed_until_ms: TimestampMs) -> bool {
        self.count_pending_files(tenant, manifest, closed_until_ms) > 0
            || manifest.all_files().any(|file| manifest.has_tombstone_for(file))
            || self.retention.as_ref().is_some_and(|retention| !retention.rewrite.is_empty())
    }

    fn count_pending_files(&self, tenant: &TenantId, manifest: &Manifest, closed_until_ms: TimestampMs) -> usize {
        // A file can appear in merges of several levels, so count it only once.
        let due = merges(&manifest.files, closed_until_ms, &self.rule);
        let pending: HashSet<usize> = due.into_iter().flat_map(|merge| merge.files).collect();
        self.metrics.set_pending_files(tenant, self.catalog.partition(), pending.len());
        pending.len()
    }

    /// Returns the files and level of the most urgent merge that has not failed recently. `with_deleted` is the key of
    /// a file that contains deleted samples.
    fn plan(
        &self,
        manifest: &Manifest,
        closed_until_ms: TimestampMs,
        with_deleted: Option<&String>,
    ) -> Option<(Vec<FileEntry>, u8)> {
        let now_ms = self.clock.now_ms();
        let is_importing =
            self.catalog.since_import_ms(now_ms) < (self.rule.block_ms / IMPORT_QUIET_PARTS).unsigned_abs();
        let may_compact = |files: &[FileEntry]| {
            self.catalog.may_compact(&files[0].key, now_ms)
                && !(is_importing && files.iter().any(FileEntry::is_imported))
        };
        let expired = self.retention.iter().flat_map(|retention| &retention.rewrite);
        let expired = expired.filter_map(|key| manifest.files.iter().find(|file| file.key == *key));
        let with_deleted = with_deleted.and_then(|key| manifest.all_files().find(|file| file.key == *key));
        let rewrites = expired.chain(with_deleted).map(|file| (std::slice::from_ref(file), file.level));
        let merges = merges(&manifest.files, closed_until_ms, &self.rule);
        let mut all = merges.into_iter().map(|merge| (&manifest.files[merge.files], merge.level)).chain(rewrites);
        all.find(|(files, _)| may_compact(files)).map(|(files, level)| (files.to_vec(), level))
    }

    async fn compact(&self, tenant: &TenantId, job: &Job, owner: WriterTerm) -> Result<Compacted, CompactError> {
        let Job { manifest, files, level, keys: made, .. } = job;
        let (written, left_out) = self.write(job).await?;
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
    async fn write(&self, job: &Job) -> Result<(Vec<FileSummary>, u64), CompactError> {
        let (bucket, runtime) = (self.catalog.bucket(), Handle::current());
        let opened = open_files(bucket, &self.cache, &job.manifest, job.files.clone()).await?;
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

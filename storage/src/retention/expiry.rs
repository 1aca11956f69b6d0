//! Applies per-series retention to data files. A file is deleted when all of it has expired, and rewritten when a large
//! part has. A file is not rewritten while its downsampled files are within their own retention.
//!
//! Until then queries still return the expired samples, as they do in Prometheus before a block is deleted. Retention
//! frees space and does not hide data.

use std::collections::HashMap;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use pharos_model::{Clock, PartitionId, TenantId, TimestampMs};
use tracing::{info, warn};

use super::Keep;
use super::by_series::{SeriesCutoff, SeriesRetention};
use super::notice::{Notice, Verdict};
use crate::datafile::{FileCache, FileIdentity};
use crate::inspect::Usage;
use crate::manifest::{Catalog, CommitError, Edit, FileEntry, Manifest, WriterTerm};
use crate::metrics::StorageMetrics;
use crate::read::{ReadError, run_blocking};

/// A file is rewritten once its expired bytes reach its size divided by this number.
const REWRITE_PARTS: u64 = 4;
/// The value of [`ExpiryContext::reads_max`] for passes that are repeated soon.
pub const READS_MAX: usize = 64;
const READS_AT_ONCE: usize = 4;

/// A data file and its breakdown by retention rule.
#[derive(Clone, Debug)]
pub struct RetainedFile {
    pub file: FileEntry,
    /// The share of each rule, indexed by rule number.
    pub shares: Arc<[Usage]>,
    /// The expired part of the file.
    out: Usage,
    /// See [`SeriesCutoff::protects`].
    is_protected: bool,
}

impl RetainedFile {
    /// Returns whether the expired series of the file may be deleted now. A fully expired file always may be, because
    /// that leaves its downsampled files in place.
    pub fn may_expire(&self) -> bool {
        self.is_whole() || !self.is_protected
    }

    fn is_whole(&self) -> bool {
        self.out.series == self.file.rows
    }

    fn is_worth_rewriting(&self) -> bool {
        self.out.series > 0 && self.out.bytes >= (self.file.bytes + self.file.index_bytes) / REWRITE_PARTS
    }
}

/// The state of per-series retention: the cached breakdown of each data file, and the delay of large deletions.
#[derive(Debug, Default)]
pub struct SeriesExpiry(Mutex<HashMap<(PartitionId, TenantId), TenantExpiry>>);

#[derive(Debug, Default)]
struct TenantExpiry {
    rules: Arc<SeriesRetention>,
    files: HashMap<String, Arc<[Usage]>>,
    notice: Notice,
    /// Number of expired bytes whose deletion is delayed by `notice`.
    notice_bytes: u64,
}

/// The dependencies and settings of one retention pass.
#[derive(Clone, Debug)]
pub struct ExpiryContext {
    pub catalog: Arc<Catalog>,
    pub cache: Arc<FileCache>,
    pub metrics: StorageMetrics,
    pub clock: Arc<dyn Clock>,
    /// Maximum number of indexes read in one pass to compute breakdowns. The remaining files wait for the next pass.
    pub reads_max: usize,
}

/// The work that remains after a retention pass.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExpiryPlan {
    /// Keys of the files to rewrite without their expired series.
    pub rewrite: Vec<String>,
    /// Whether deletion is delayed because so much has expired that the rules may be a mistake.
    pub is_on_notice: bool,
}

impl SeriesExpiry {
    /// Deletes the fully expired files, unless a large amount has expired suddenly. Returns the files that are worth
    /// rewriting.
    pub async fn run(
        &self,
        context: &ExpiryContext,
        tenant: &TenantId,
        owner: WriterTerm,
        cutoff: &SeriesCutoff,
    ) -> Result<ExpiryPlan, CommitError> {
        let ExpiryContext { catalog, cache, metrics, clock, .. } = context;
        let manifest = catalog.current(tenant).await?;
        let files = self.find(context, tenant, &manifest, cutoff).await?;
        let is_due = |file: &&RetainedFile| file.may_expire() && (file.is_whole() || file.is_worth_rewriting());
        let due: Vec<_> = files.iter().filter(is_due).collect();
        if self.is_on_notice(context, tenant, &manifest, &due) {
            return Ok(ExpiryPlan { is_on_notice: true, ..ExpiryPlan::default() });
        }
        let (whole, part): (Vec<_>, Vec<_>) = due.into_iter().partition(|file| file.is_whole());
        // Downsampled files have their own retention, but are kept at least as long as the longest rule requires.
        let keep =
            Keep { time_ms: cutoff.rules.longest_ms(), downsampled_ms: cutoff.downsampled_ms, ..Keep::default() };
        let is_old = |copy: &&FileEntry| {
            keep.time_of(copy).is_some_and(|keep_ms| cutoff.newest_ms.saturating_sub(copy.end_ms) >= keep_ms)
        };
        let copies = manifest.downsampled.iter().filter(is_old).map(|copy| copy.key.clone());
        let keys: Vec<String> = whole.iter().map(|out| out.file.key.clone()).chain(copies).collect();
        if !keys.is_empty() {
            cache.evict(&keys);
            let files = keys.len();
            let change = catalog.begin_change(tenant).await;
            change.fence_older_leaders(owner, clock.now_ms()).await?;
            change.commit(&Edit::RemoveRaw(keys), owner, clock.now_ms()).await?;
            metrics.files_expired.inc_by(files as u64);
            info!(%tenant, partition = %catalog.partition(), files, "deleted data files beyond the retention");
        }
        let is_alone = |file: &FileEntry| {
            let is_like = |other: &&FileEntry| (other.start_ms, other.level) == (file.start_ms, file.level);
            // A rewrite could change the file's position in the manifest, and with it the precedence among files of the
            // same time.
            !file.is_imported() && manifest.files.iter().filter(is_like).count() == 1
        };
        let rewrite = part.into_iter().filter(|out| is_alone(&out.file)).map(|out| out.file.key.clone());
        Ok(ExpiryPlan { rewrite: rewrite.collect(), is_on_notice: false })
    }

    /// Drops the state of partitions that this node no longer leads.
    pub fn retain(&self, is_leader: impl Fn(PartitionId) -> bool, metrics: &StorageMetrics) {
        let mut all = self.0.lock();
        all.retain(|(partition, _), _| is_leader(*partition));
        metrics.rules_notice_bytes.set(all.values().map(|known| known.notice_bytes as i64).sum());
    }

    /// Returns the breakdown of each file by rule. Omits files whose indexes are left for a later pass.
    pub async fn find(
        &self,
        context: &ExpiryContext,
        tenant: &TenantId,
        manifest: &Manifest,
        cutoff: &SeriesCutoff,
    ) -> Result<Vec<RetainedFile>, ReadError> {
        let head_key = (context.catalog.partition(), tenant.clone());
        let known = {
            let mut all = self.0.lock();
            let known = all.entry(head_key.clone()).or_default();
            if known.rules != cutoff.rules {
                (known.rules, known.files) = (Arc::clone(&cutoff.rules), HashMap::new());
            }
            known.files.retain(|key, _| manifest.files.iter().any(|file| file.key == *key));
            known.files.clone()
        };
        // The entries are cloned because a closure over borrowed entries makes a future that cannot be boxed as `Send`.
        let unknown: Vec<FileEntry> = manifest
            .files
            .iter()
            .filter(|file| !known.contains_key(&file.key))
            .take(context.reads_max)
            .cloned()
            .collect();
        let reads = unknown.into_iter().map(|file| {
            let (context, rules) = (context.clone(), Arc::clone(&cutoff.rules));
            async move {
                let shares = shares(&context, &file, &rules).await?;
                Ok::<_, ReadError>((file.key, shares))
            }
        });
        let read: HashMap<_, _> = stream::iter(reads).buffered(READS_AT_ONCE).try_collect().await?;
        if let Some(known) = self.0.lock().get_mut(&head_key).filter(|known| known.rules == cutoff.rules) {
            known.files.extend(read.iter().map(|(key, shares)| (key.clone(), Arc::clone(shares))));
        }
        let of_file = |file: &FileEntry| {
            let shares = known.get(&file.key).or_else(|| read.get(&file.key))?;
            let out = cutoff.out_of(shares, file.end_ms);
            let is_protected = cutoff.protects(manifest, file);
            Some(RetainedFile { file: file.clone(), shares: Arc::clone(shares), out, is_protected })
        };
        Ok(manifest.files.iter().filter_map(of_file).collect())
    }

    fn is_on_notice(
        &self,
        ExpiryContext { catalog, metrics, clock, .. }: &ExpiryContext,
        tenant: &TenantId,
        manifest: &Manifest,
        due: &[&RetainedFile],
    ) -> bool {
        let bytes: u64 = due.iter().map(|file| file.out.bytes).sum();
        let partition = catalog.partition();
        let verdict = {
            let mut all = self.0.lock();
            let known = all.entry((partition, tenant.clone())).or_default();
            let verdict = known.notice.verdict(bytes, manifest.bytes(), clock.monotonic());
            let notice_bytes = if verdict == Verdict::Delete { 0 } else { bytes };
            if std::mem::replace(&mut known.notice_bytes, notice_bytes) != notice_bytes {
                metrics.rules_notice_bytes.set(all.values().map(|known| known.notice_bytes as i64).sum());
            }
            verdict
        };
        if verdict == (Verdict::Keep { is_new: true }) {
            let from_ms: Option<TimestampMs> = due.iter().map(|file| file.file.min_ts).min();
            let until_ms = due.iter().map(|file| file.file.max_ts).max();
            warn!(
                %tenant,
                %partition,
                bytes,
                of_bytes = manifest.bytes(),
                from_ms,
                until_ms,
                "more than half of the data is out of retention and will be deleted in a day unless retention.yml is changed"
            );
        }
        verdict != Verdict::Delete
    }
}

async fn shares(
    context: &ExpiryContext,
    file: &FileEntry,
    rules: &Arc<SeriesRetention>,
) -> Result<Arc<[Usage]>, ReadError> {
    let bytes = file.bytes + file.index_bytes;
    if rules.selectors.is_empty() {
        return Ok(Arc::from([Usage { series: file.rows, samples: file.samples, bytes }]));
    }
    let opened = context.cache.open(context.catalog.bucket(), &FileIdentity::from(file)).await?;
    let rules = Arc::clone(rules);
    run_blocking(move || Ok(Arc::from(rules.shares(opened.index(), bytes)))).await
}

#[cfg(test)]
mod tests;

//! Applies per-series retention to data files. A file is deleted when all of it has expired, and rewritten when a large
//! part has. A file is not rewritten while its downsampled files are within their own retention.
//!
//! Until then queries still return the expired samples, as they do in Prometheus before a block is deleted. Retention
//! frees space and does not hide data.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use pharos_model::{Clock, PartitionId, TenantId};
use tracing::info;

use super::Keep;
use super::by_series::{SeriesCutoff, SeriesRetention};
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

/// The state of per-series retention: the cached breakdown of each data file.
#[derive(Debug, Default)]
pub struct SeriesExpiry(Mutex<HashMap<(PartitionId, TenantId), TenantExpiry>>);

#[derive(Debug, Default)]
struct TenantExpiry {
    rules: Arc<SeriesRetention>,
    files: HashMap<String, Arc<[Usage]>>,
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

impl SeriesExpiry {
    /// Deletes the fully expired files. Returns the keys of the files that are worth rewriting without their expired
    /// series.
    pub async fn run(
        &self,
        context: &ExpiryContext,
        tenant: &TenantId,
        owner: WriterTerm,
        cutoff: &SeriesCutoff,
    ) -> Result<Vec<String>, CommitError> {
        let ExpiryContext { catalog, cache, metrics, clock, .. } = context;
        let manifest = catalog.current(tenant).await?;
        let files = self.find(context, tenant, &manifest, cutoff).await?;
        let is_due = |file: &&RetainedFile| file.may_expire() && (file.is_whole() || file.is_worth_rewriting());
        let (whole, part): (Vec<_>, Vec<_>) = files.iter().filter(is_due).partition(|file| file.is_whole());
        let copies = expired_copies(&manifest, cutoff).into_iter().map(|copy| copy.key.clone());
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
        Ok(rewrite.collect())
    }

    /// Drops the state of partitions that this node no longer leads.
    pub fn retain(&self, is_leader: impl Fn(PartitionId) -> bool) {
        self.0.lock().retain(|(partition, _), _| is_leader(*partition));
    }

    /// Returns the expired part of each file by its key, whether or not it is worth a rewrite. Downsampled files count
    /// no samples. Only the indexes of files that some rule expires are read.
    pub async fn expired(
        context: &ExpiryContext,
        tenant: &TenantId,
        manifest: &Manifest,
        cutoff: &SeriesCutoff,
    ) -> Result<BTreeMap<String, Usage>, ReadError> {
        let mut old = manifest.clone();
        old.files.retain(|file| (0..=cutoff.rules.selectors.len()).any(|rule| cutoff.is_out(rule, file.end_ms)));
        let raw = Self::default().find(context, tenant, &old, cutoff).await?;
        let of_copy = |copy: &FileEntry| {
            (copy.key.clone(), Usage { series: copy.rows, samples: 0, bytes: copy.bytes + copy.index_bytes })
        };
        let copies = expired_copies(manifest, cutoff).into_iter().map(of_copy);
        Ok(raw.into_iter().map(|it| (it.file.key, it.out)).chain(copies).collect())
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
}

/// Returns the expired downsampled files. They have their own retention, but are kept at least as long as the longest
/// rule requires.
fn expired_copies<'a>(manifest: &'a Manifest, cutoff: &SeriesCutoff) -> Vec<&'a FileEntry> {
    let keep = Keep { time_ms: cutoff.rules.longest_ms(), downsampled_ms: cutoff.downsampled_ms, ..Keep::default() };
    let is_old = |copy: &&FileEntry| {
        keep.time_of(copy).is_some_and(|keep_ms| cutoff.newest_ms.saturating_sub(copy.end_ms) >= keep_ms)
    };
    manifest.downsampled.iter().filter(is_old).collect()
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

//! Applies per-series retention to data files. A file is deleted when all of it has expired, and rewritten when a large
//! part has. A file is not rewritten while its downsampled files are within their own retention.
//!
//! Until then queries still return the expired samples, as they do in Prometheus before a block is deleted. Retention
//! frees space and does not hide data.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use futures::{StreamExt, stream};
use parking_lot::Mutex;
use pharos_model::{Clock, PartitionId, TenantId, TimeRange};
use tracing::{info, warn};

use super::Keep;
use super::by_series::{SeriesCutoff, SeriesRetention};
use super::unreplaced::unreplaced;
use crate::datafile::{FileCache, FileIdentity};
use crate::inspect::Usage;
use crate::manifest::{Catalog, CommitError, Edit, FileEntry, Manifest, WriterTerm};
use crate::metrics::StorageMetrics;
use crate::read::{ReadError, run_blocking};
use crate::stalls::Work;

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
    /// Returns whether the expired series of the file are due for deletion. A fully expired file always is, because it
    /// leaves its downsampled files in place, although it may first have to wait for them.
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
    /// How often the index of a file could not be read. Such files are read last, so that they hold up no others.
    failed_reads: HashMap<String, u32>,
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
    /// series. A file whose index is unreadable is reported as stalled work.
    pub async fn run(
        &self,
        context: &ExpiryContext,
        tenant: &TenantId,
        owner: WriterTerm,
        cutoff: &SeriesCutoff,
    ) -> Result<Vec<String>, CommitError> {
        let manifest = context.catalog.current(tenant).await?;
        let (files, unreadable) = self.find_readable(context, tenant, &manifest, cutoff).await;
        if !deletable(&manifest, &files, cutoff).is_empty() {
            delete(context, tenant, owner, &files, cutoff).await?;
        }

        let partition = context.catalog.partition();
        if let Some(error) = &unreadable {
            warn!(%error, %tenant, %partition, "cannot find the expired series of a data file, retrying");
        }
        context.metrics.stalls.record_attempt(Work::Expiry, partition, tenant, unreadable.as_ref());

        let partly = files.into_iter().filter(|it| !it.is_whole() && it.may_expire() && it.is_worth_rewriting());
        Ok(partly.filter(|it| keeps_precedence(&manifest, &it.file)).map(|it| it.file.key).collect())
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
        let (files, unreadable) = self.find_readable(context, tenant, manifest, cutoff).await;
        unreadable.map_or(Ok(files), Err)
    }

    /// Like [`Self::find`], but omits unreadable files too. Also returns the error of one of them.
    async fn find_readable(
        &self,
        context: &ExpiryContext,
        tenant: &TenantId,
        manifest: &Manifest,
        cutoff: &SeriesCutoff,
    ) -> (Vec<RetainedFile>, Option<ReadError>) {
        let head_key = (context.catalog.partition(), tenant.clone());
        let (known, unknown) = {
            let mut all = self.0.lock();
            let known = all.entry(head_key.clone()).or_default();
            if known.rules != cutoff.rules {
                (known.rules, known.files) = (Arc::clone(&cutoff.rules), HashMap::new());
            }

            let listed: HashSet<_> = manifest.files.iter().map(|file| &file.key).collect();
            known.files.retain(|key, _| listed.contains(key));
            known.failed_reads.retain(|key, _| listed.contains(key));

            // The entries are cloned because a closure over borrowed entries makes a future that is not `Send`.
            let mut unknown: Vec<_> =
                manifest.files.iter().filter(|file| !known.files.contains_key(&file.key)).cloned().collect();
            unknown.sort_by_key(|file| known.failed_reads.get(&file.key).copied());
            unknown.truncate(context.reads_max);
            (known.files.clone(), unknown)
        };

        let (read, failed) = read_shares(context, unknown, &cutoff.rules).await;
        if let Some(known) = self.0.lock().get_mut(&head_key).filter(|known| known.rules == cutoff.rules) {
            known.files.extend(read.iter().map(|(key, shares)| (key.clone(), Arc::clone(shares))));
            failed.iter().for_each(|(key, _)| *known.failed_reads.entry(key.clone()).or_default() += 1);
        }
        let unreadable = failed.into_iter().next().map(|(_, error)| error);

        let of_file = |file: &FileEntry| {
            let shares = known.get(&file.key).or_else(|| read.get(&file.key))?;
            let out = cutoff.out_of(shares, file.end_ms);
            let is_protected = cutoff.protects(manifest, file);
            Some(RetainedFile { file: file.clone(), shares: Arc::clone(shares), out, is_protected })
        };
        (manifest.files.iter().filter_map(of_file).collect(), unreadable)
    }
}

/// Returns the keys of the files that may be deleted now. `files` are the known breakdowns.
fn deletable(manifest: &Manifest, files: &[RetainedFile], cutoff: &SeriesCutoff) -> Vec<String> {
    let whole: HashSet<_> = files.iter().filter(|file| file.is_whole()).map(|it| &it.file.key).collect();
    // A file that is beyond every rule needs no breakdown, so it expires even if its index is unreadable.
    let is_expired = |file: &&FileEntry| {
        whole.contains(&file.key) || (0..=cutoff.rules.selectors.len()).all(|rule| cutoff.is_out(rule, file.end_ms))
    };
    let expired = manifest.files.iter().filter(is_expired).chain(expired_copies(manifest, cutoff));
    let mut keys: Vec<_> = expired.map(|file| file.key.clone()).collect();
    if cutoff.downsamples && !keys.is_empty() {
        let kept = unreplaced(manifest, cutoff.downsampled_ms, cutoff.newest_ms);
        keys.retain(|key| !kept.contains(key.as_str()));
    }
    keys
}

async fn delete(
    context: &ExpiryContext,
    tenant: &TenantId,
    owner: WriterTerm,
    files: &[RetainedFile],
    cutoff: &SeriesCutoff,
) -> Result<(), CommitError> {
    let ExpiryContext { catalog, cache, metrics, clock, .. } = context;
    let change = catalog.begin_change(tenant).await;
    change.fence_older_leaders(owner, clock.now_ms()).await?;
    // The decision is made within the change, because late samples may have arrived while the indexes were read.
    let keys = deletable(&*catalog.current(tenant).await?, files, cutoff);
    let files = keys.len();
    cache.evict(&keys);
    change.commit(&Edit::RemoveByRules { keys, rules: cutoff.into() }, owner, clock.now_ms()).await?;
    metrics.files_expired.inc_by(files as u64);
    info!(%tenant, partition = %catalog.partition(), files, "deleted data files beyond the retention");
    Ok(())
}

/// Returns whether a rewrite of the file leaves the precedence among files of the same time as it is. A rewrite can
/// change the file's position in the manifest.
fn keeps_precedence(manifest: &Manifest, file: &FileEntry) -> bool {
    let is_own = |other: &FileEntry| other.key == file.key || other.is_sibling_of(file);
    let is_like = |other: &&FileEntry| (other.start_ms, other.level) == (file.start_ms, file.level);
    let mut shards = manifest.files.iter().filter(|other| is_own(other));
    shards.all(|shard| manifest.files_in(TimeRange::new(shard.min_ts, shard.max_ts)).all(is_own))
        || (!file.is_imported() && manifest.files.iter().filter(is_like).all(is_own))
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

/// Returns the breakdowns of files by their keys, and the errors of the unreadable ones.
async fn read_shares(
    context: &ExpiryContext,
    files: Vec<FileEntry>,
    rules: &Arc<SeriesRetention>,
) -> (HashMap<String, Arc<[Usage]>>, Vec<(String, ReadError)>) {
    let reads = files.into_iter().map(|file| async move { (shares(context, &file, rules).await, file.key) });
    let mut reads = stream::iter(reads).buffered(READS_AT_ONCE);

    let mut read = HashMap::new();
    let mut failed = Vec::new();
    while let Some((shares, key)) = reads.next().await {
        match shares {
            Ok(shares) => _ = read.insert(key, shares),
            Err(error @ ReadError::DataFile { .. }) => failed.push((key, error)),
            // If the store is down, each further read would wait for its own retries.
            Err(error) => {
                failed.push((key, error));
                break;
            }
        }
    }
    (read, failed)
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

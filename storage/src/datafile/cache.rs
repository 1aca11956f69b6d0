//! Opens data files for all readers of a node, through the caches in memory and on disk.
//!
//! The memory cache holds the index of each file, which is all that is needed to locate and verify its pages. Queries hold
//! their files by `Arc`, so its limit bounds only the memory retained for later queries. Readers that need an index at
//! the same time share one load.

mod matching_files;
mod open_files;
mod summaries;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use futures::future::{BoxFuture, Shared, WeakShared};
use futures::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;
use pharos_model::TenantId;
use tracing::warn;

pub(crate) use self::matching_files::MatchingFiles;
use self::matching_files::MatchingFilesCache;
use self::open_files::OpenFiles;
use self::summaries::CachedSummary;
use super::identity::FileIdentity;
use super::page_cache::PageCache;
use super::reader::{DataFile, IndexOrigin};
use super::schema::SampleColumn;
use crate::disk_cache::{DiskCache, allocated};
use crate::keys::{ROOT, SUMMARY_ROOT};
use crate::lru::Lru;
use crate::metrics::StorageMetrics;
use crate::object::{Bucket, ObjectError};
use crate::read::{ReadError, run_blocking};

/// A memory limit for tools and tests, in bytes. A node derives its limit from its memory budget.
pub const FILE_CACHE_BYTES_MAX: usize = 256 << 20;
/// Maximum number of files that are copied to the disk cache at the same time.
const COPIES_AT_ONCE: usize = 4;

/// The load of an index. It makes progress as long as any of its readers waits for it.
type Load = BoxFuture<'static, Result<Arc<DataFile>, ReadError>>;

/// The open data files of all partitions of a node.
#[derive(Debug)]
pub struct FileCache {
    metrics: StorageMetrics,
    bytes_max: usize,
    state: Arc<Mutex<CacheState>>,
    summary_loads: [tokio::sync::Mutex<()>; summaries::LOADS_AT_ONCE],
    disk: Option<Arc<DiskCache>>,
    pages: Option<Arc<PageCache>>,
    /// The keys of unreadable downsampled files, each with the manifest version at which the read failed.
    unreadable: Mutex<HashMap<String, u64>>,
    matching_files: Mutex<MatchingFilesCache>,
}

#[derive(Debug)]
struct CacheState {
    files: OpenFiles,
    /// The loads in progress, by the key of the file.
    loads: HashMap<String, WeakShared<Load>>,
    summaries: Lru<Arc<str>, CachedSummary>,
}

impl CacheState {
    fn bytes(&self) -> i64 {
        self.files.bytes() as i64 + self.summaries.bytes() as i64
    }
}

impl FileCache {
    pub fn new(bytes_max: usize, metrics: StorageMetrics) -> Self {
        let state = CacheState { files: OpenFiles::new(bytes_max), loads: HashMap::new(), summaries: Lru::default() };
        Self {
            metrics,
            bytes_max,
            summary_loads: Default::default(),
            state: Arc::new(Mutex::new(state)),
            disk: None,
            pages: None,
            unreadable: Mutex::default(),
            matching_files: Mutex::default(),
        }
    }

    /// Adds a disk cache, which is checked after memory and before the bucket.
    #[must_use]
    pub fn with_disk(self, disk: Option<Arc<DiskCache>>) -> Self {
        Self { disk, ..self }
    }

    /// Also keeps up to `bytes_max` of the pages that small selections have decompressed.
    #[must_use]
    pub fn with_pages(self, bytes_max: usize) -> Self {
        Self { pages: Some(Arc::new(PageCache::new(bytes_max, &self.metrics))), ..self }
    }

    pub(crate) fn pages(&self) -> Option<&Arc<PageCache>> {
        self.pages.as_ref()
    }

    pub fn has_disk(&self) -> bool {
        self.disk.is_some()
    }

    /// Prefetches the indexes of `files` into the disk cache, in order, up to half its size. Evicts the data of all
    /// other files from it, unless they are pinned.
    pub(crate) async fn keep_on_disk(&self, bucket: &Bucket, files: &[(FileIdentity, u64)]) -> Result<(), ReadError> {
        let Some(disk) = self.disk.clone() else { return Ok(()) };
        let named: HashSet<_> = files.iter().map(|(file, _)| file.index_piece().file).collect();
        let cleaned = Arc::clone(&disk);
        run_blocking(move || {
            cleaned.retain(&named);
            Ok(())
        })
        .await?;
        let mut left = disk.bytes_max() / 2;
        for (file, index_bytes) in files {
            let Some(rest) = left.checked_sub(allocated(*index_bytes)) else { break };
            left = rest;
            copy_index(bucket, &disk, file).await?;
        }
        Ok(())
    }

    /// Pins whole files in the disk cache, in order, up to half its size, and unpins all others. Each file comes with the
    /// size of its index.
    pub(crate) async fn pin_on_disk(&self, bucket: &Bucket, files: &[(FileIdentity, u64)]) -> Result<(), ReadError> {
        let Some(disk) = &self.disk else { return Ok(()) };

        let mut left = disk.bytes_max() / 2;
        let mut pinned = HashSet::new();
        let mut copies = Vec::new();
        for (file, index_bytes) in files {
            // Each page is rounded up to a block of the disk, which matters for the one page per column of a small file.
            let bytes = allocated(*index_bytes) + file.bytes + allocated(1) * SampleColumn::ALL.len() as u64;
            let Some(rest) = left.checked_sub(bytes) else { continue };
            left = rest;
            let id = file.index_piece().file;
            pinned.insert(id);
            if !disk.is_complete(id) {
                copies.push(self.copy_file(bucket, disk, file).boxed());
            }
        }

        disk.pin(&pinned);
        let observe = || disk.observe_unsealed(files.iter().map(|(file, _)| file.index_piece().file));
        observe();
        let copied: Vec<_> = stream::iter(copies).buffer_unordered(COPIES_AT_ONCE).collect().await;
        observe();
        copied.into_iter().collect()
    }

    async fn copy_file(&self, bucket: &Bucket, disk: &Arc<DiskCache>, file: &FileIdentity) -> Result<(), ReadError> {
        copy_index(bucket, disk, file).await?;
        let mut pieces = self.open_uncached(bucket, file).await?.copy_pages(bucket, disk).await?;
        pieces.push(file.index_piece());
        disk.check_complete(file.index_piece().file, &pieces);
        if !disk.is_complete(file.index_piece().file) {
            return Err(ReadError::Stopped(format!("the disk cache lacks the index or a page of {}", file.key)));
        }
        Ok(())
    }

    /// Returns a file if it is open.
    pub(crate) fn get(&self, key: &str) -> Option<Arc<DataFile>> {
        self.state.lock().files.get(key)
    }

    /// Returns whether a file is open, without counting that as a use.
    pub(crate) fn is_open(&self, key: &str) -> bool {
        self.state.lock().files.contains(key)
    }

    /// Returns a file like [`Self::get`], for a caller that reads it and would otherwise open it.
    pub(crate) fn open_cached(&self, key: &str) -> Option<Arc<DataFile>> {
        self.get(key).inspect(|_| self.metrics.index_cache_hits.inc())
    }

    /// Opens a file, or returns it from the cache.
    pub(crate) async fn open(&self, bucket: &Bucket, identity: &FileIdentity) -> Result<Arc<DataFile>, ReadError> {
        let load = {
            let mut state = self.state.lock();
            if let Some(file) = state.files.get(&identity.key) {
                self.metrics.index_cache_hits.inc();
                return Ok(file);
            }
            self.metrics.index_cache_misses.inc();
            match state.loads.get(&identity.key).and_then(WeakShared::upgrade) {
                Some(load) => load,
                None => {
                    let load = self.load(bucket, identity);
                    state.loads.insert(identity.key.clone(), load.downgrade().expect("the load has not begun"));
                    load
                }
            }
        };
        load.await
    }

    fn load(&self, bucket: &Bucket, identity: &FileIdentity) -> Shared<Load> {
        let bucket = bucket.clone();
        let disk = self.disk.clone();
        let metrics = self.metrics.clone();
        let listed = ListedLoad { state: Arc::clone(&self.state), identity: identity.clone() };
        let load = async move {
            let file = open_file(&bucket, disk.as_ref(), &listed.identity, &metrics).await?;
            let mut state = listed.state.lock();
            let file = state.files.offer(&listed.identity, file);
            metrics.index_cache_bytes.set(state.bytes());
            drop(state);
            drop(listed);
            Ok(file)
        };
        load.boxed().shared()
    }

    /// Opens a file without keeping it in memory, for a caller that accounts for the memory itself.
    pub(crate) async fn open_uncached(&self, bucket: &Bucket, identity: &FileIdentity) -> Result<DataFile, ReadError> {
        open_file(bucket, self.disk.as_ref(), identity, &self.metrics).await
    }

    /// Marks a downsampled file as unreadable while this manifest version is current, so that queries read other files
    /// instead.
    pub(crate) fn set_unreadable(&self, key: &str, version: u64, error: &ReadError) {
        if self.unreadable.lock().insert(key.to_owned(), version) != Some(version) {
            self.metrics.downsampled_unreadable.inc();
            warn!(%error, key, "cannot read a downsampled data file, reading the raw file instead. Queries are slower, but no data is lost");
        }
    }

    pub(crate) fn is_readable(&self, key: &str, version: u64) -> bool {
        self.unreadable.lock().get(key) != Some(&version)
    }

    pub fn evict_tenant(&self, tenant: &TenantId) {
        let folder = format!("{ROOT}/{tenant}/");
        let keys: Vec<_> =
            self.state.lock().files.keys().filter(|key| key.starts_with(&folder)).map(|key| key.to_string()).collect();
        self.evict(&keys);
        self.evict_summaries(&format!("{SUMMARY_ROOT}/{tenant}/"));
    }

    /// Evicts files that are no longer in any manifest.
    pub fn evict(&self, keys: &[String]) {
        let mut state = self.state.lock();
        keys.iter().for_each(|key| state.files.remove(key));
        self.unreadable.lock().retain(|key, _| !keys.contains(key));
        self.metrics.index_cache_bytes.set(state.bytes());
    }
}

/// Removes a load from the list once it has ended or all of its readers have left.
struct ListedLoad {
    state: Arc<Mutex<CacheState>>,
    identity: FileIdentity,
}

impl Drop for ListedLoad {
    fn drop(&mut self) {
        self.state.lock().loads.remove(&self.identity.key);
    }
}

async fn open_file(
    bucket: &Bucket,
    disk: Option<&Arc<DiskCache>>,
    identity: &FileIdentity,
    metrics: &StorageMetrics,
) -> Result<DataFile, ReadError> {
    let (file, origin) = DataFile::open(bucket, disk, identity).await?;
    if origin == IndexOrigin::Rebuilt {
        metrics.index_rebuilds.inc();
    }
    Ok(file)
}

async fn copy_index(bucket: &Bucket, disk: &Arc<DiskCache>, file: &FileIdentity) -> Result<(), ReadError> {
    if !disk.touch(file.index_piece()) {
        match bucket.get(&file.index_key).await {
            Ok(bytes) => disk.put(file.index_piece(), bytes).await,
            // A missing index is rebuilt when the file is opened.
            Err(ObjectError::NotFound { .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;

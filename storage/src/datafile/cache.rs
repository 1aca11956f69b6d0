//! Open data files, kept while there is room.
//!
//! What is kept of a file is its index, all that is needed to find and check its pages. Queries hold the files they use
//! by `Arc`, so the limit bounds what is kept for the next query, and eviction is by least recent use. Tables that indexes have in
//! common are held once.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use parking_lot::Mutex;
use tracing::warn;

use super::identity::FileIdentity;
use super::index::SharedTables;
use super::reader::{DataFile, IndexOrigin};
use crate::disk_cache::{DiskCache, allocated};
use crate::metrics::StorageMetrics;
use crate::object::{Bucket, ObjectError};
use crate::read::{ReadError, run_blocking};

/// Default limit of memory for kept files, in bytes.
pub const FILE_CACHE_BYTES_MAX: usize = 256 << 20;

/// Open files of all partitions of a node.
#[derive(Debug)]
pub struct FileCache {
    bytes_max: usize,
    metrics: StorageMetrics,
    kept: Mutex<CacheState>,
    disk: Option<Arc<DiskCache>>,
    /// Downsampled copies that could not be read, by key, with the version of the manifest that named them then.
    unreadable: Mutex<HashMap<String, u64>>,
}

#[derive(Debug, Default)]
struct CacheState {
    files: HashMap<String, Entry>,
    tables: SharedTables,
    /// Of all files, with each table once.
    bytes: usize,
    /// Counts uses; the entry with the smallest is the least recently used.
    uses: u64,
}

#[derive(Debug)]
struct Entry {
    file: Arc<DataFile>,
    /// Besides tables that other files may have too.
    own_bytes: usize,
    used: u64,
}

impl FileCache {
    pub fn new(bytes_max: usize, metrics: StorageMetrics) -> Self {
        Self { bytes_max, metrics, kept: Mutex::default(), disk: None, unreadable: Mutex::default() }
    }

    /// What is not in memory is looked for on disk, before the bucket is asked.
    #[must_use]
    pub fn with_disk(self, disk: Option<Arc<DiskCache>>) -> Self {
        Self { disk, ..self }
    }

    pub fn has_disk(&self) -> bool {
        self.disk.is_some()
    }

    /// Has the disk keep the indexes of these files, the first ones up to half of its size, and nothing of any other file.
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
            if !disk.touch(file.index_piece()) {
                match bucket.get(&file.index_key).await {
                    Ok(bytes) => disk.put(file.index_piece(), bytes).await,
                    // It is rebuilt when somebody asks.
                    Err(ObjectError::NotFound { .. }) => {}
                    Err(error) => return Err(error.into()),
                }
            }
        }
        Ok(())
    }

    /// The open file, from memory if it is there.
    pub(crate) async fn open(&self, bucket: &Bucket, identity: &FileIdentity) -> Result<Arc<DataFile>, ReadError> {
        if let Some(file) = self.kept.lock().mark_recent(&identity.key) {
            self.metrics.index_cache_hits.inc();
            return Ok(file);
        }
        self.metrics.index_cache_misses.inc();
        let (file, origin) = DataFile::open(bucket, self.disk.as_ref(), identity).await?;
        if origin == IndexOrigin::Rebuilt {
            self.metrics.index_rebuilds.inc();
        }
        let mut kept = self.kept.lock();
        let file = kept.insert(identity.key.clone(), file, self.bytes_max);
        self.metrics.index_cache_bytes.set(kept.bytes as i64);
        Ok(file)
    }

    /// Has a downsampled copy left alone as long as this version of the manifest is current: others are read in its place.
    pub(crate) fn set_unreadable(&self, key: &str, version: u64, error: &ReadError) {
        if self.unreadable.lock().insert(key.to_owned(), version) != Some(version) {
            self.metrics.downsampled_unreadable.inc();
            warn!(%error, key, "cannot read a downsampled data file, reading the one with all samples. Slower, and nothing is lost");
        }
    }

    pub(crate) fn is_readable(&self, key: &str, version: u64) -> bool {
        self.unreadable.lock().get(key) != Some(&version)
    }

    /// Forgets files that are no longer in any manifest.
    pub fn evict(&self, keys: &[String]) {
        let mut kept = self.kept.lock();
        keys.iter().for_each(|key| kept.remove(key));
        self.unreadable.lock().retain(|key, _| !keys.contains(key));
        self.metrics.index_cache_bytes.set(kept.bytes as i64);
    }
}

impl CacheState {
    fn mark_recent(&mut self, key: &str) -> Option<Arc<DataFile>> {
        self.uses += 1;
        let entry = self.files.get_mut(key)?;
        entry.used = self.uses;
        Some(Arc::clone(&entry.file))
    }

    fn insert(&mut self, key: String, mut file: DataFile, bytes_max: usize) -> Arc<DataFile> {
        self.remove(&key);
        if file.memory_bytes() + key.len() > bytes_max {
            return Arc::new(file);
        }
        let (own_bytes, of_tables) = file.share_tables(&mut self.tables);
        let own_bytes = own_bytes + key.len();
        while self.bytes + own_bytes + of_tables > bytes_max {
            let oldest = self.files.iter().min_by_key(|(_, entry)| entry.used).map(|(key, _)| key.clone());
            match oldest {
                Some(oldest) => self.remove(&oldest),
                None => break,
            }
        }
        self.uses += 1;
        self.bytes += own_bytes + of_tables;
        let file = Arc::new(file);
        self.files.insert(key, Entry { file: Arc::clone(&file), own_bytes, used: self.uses });
        file
    }

    fn remove(&mut self, key: &str) {
        if let Some(entry) = self.files.remove(key) {
            self.bytes -= entry.own_bytes + self.tables.release(entry.file.index());
        }
    }
}

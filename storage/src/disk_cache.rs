//! A cache of indexes and pages of data files on the local disk, so that a restart does not send every query to the
//! bucket.
//!
//! Cached data is neither synced nor trusted. The reader of a piece verifies it, and removes it if
//! it is corrupt. The directory may be emptied at any time. Layout: `docs/format/disk-cache.md`.

mod metrics;
mod policy;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use pharos_fs::FileSystem;
use tokio::sync::Semaphore;
use tracing::debug;

pub use self::metrics::DiskCacheMetrics;
pub(crate) use self::policy::{FileId, Piece, Policy, allocated};

/// Maximum size of the pending writes in bytes. Further pieces are not cached, so that no query waits for the disk.
const PENDING_BYTES_MAX: usize = 32 << 20;
/// The subdirectory, named after the version of the layout.
const FOLDER: &str = "v1";

#[derive(Debug)]
pub struct DiskCache {
    dir: PathBuf,
    files: Arc<dyn FileSystem>,
    policy: Mutex<Policy>,
    pending_bytes: Arc<Semaphore>,
    metrics: DiskCacheMetrics,
}

impl DiskCache {
    /// Opens the cache with the pieces left by an earlier process. `bytes_max` receives their total size and returns
    /// the size limit.
    pub fn open(
        dir: &Path,
        files: Arc<dyn FileSystem>,
        bytes_max: impl FnOnce(u64) -> u64,
        metrics: DiskCacheMetrics,
    ) -> io::Result<Self> {
        let dir = dir.join(FOLDER);
        files.create_dir_all(&dir)?;
        let mut found: Vec<_> = files.list(&dir)?.iter().filter_map(|name| Piece::parse(name)).collect();
        // The LRU order is lost on restart, so treat indexes as the most recently used.
        found.sort_by_key(|(piece, _)| piece.is_index());
        let bytes_max = bytes_max(found.iter().map(|(_, len)| allocated(*len)).sum());
        metrics.bytes_max.set(bytes_max as i64);
        let pending_bytes = Arc::new(Semaphore::new(PENDING_BYTES_MAX));
        let cache = Self { dir, files, policy: Mutex::new(Policy::new(bytes_max)), pending_bytes, metrics };
        found.into_iter().for_each(|(piece, len)| cache.note(piece, len));
        Ok(cache)
    }

    pub(crate) fn bytes_max(&self) -> u64 {
        self.policy.lock().bytes_max()
    }

    /// Returns whether a piece is cached, and marks it as recently used.
    pub(crate) fn touch(&self, piece: Piece) -> bool {
        self.policy.lock().touch(piece).is_some()
    }

    /// Protects the pieces of exactly these files from eviction by others.
    pub(crate) fn pin(&self, files: &HashSet<FileId>) {
        self.policy.lock().pin(files);
    }

    /// Returns whether a pinned file has passed [`Self::check_complete`] and has lost no piece since.
    pub(crate) fn is_complete(&self, file: FileId) -> bool {
        self.policy.lock().is_complete(file)
    }

    /// Records whether `pieces`, which are all those of a pinned file, are cached.
    pub(crate) fn check_complete(&self, file: FileId, pieces: &[Piece]) {
        let mut policy = self.policy.lock();
        let is_complete = pieces.iter().all(|piece| policy.touch(*piece).is_some());
        policy.set_complete(file, is_complete);
    }

    /// Publishes how many of the files of unsealed blocks still need the bucket.
    pub(crate) fn observe_unsealed(&self, files: impl Iterator<Item = FileId>) {
        self.metrics.missing_files.set(files.filter(|file| !self.is_complete(*file)).count() as i64);
    }

    /// Returns the unverified contents of each piece, or `None` if it is not cached.
    pub(crate) async fn get(self: &Arc<Self>, pieces: &[Piece]) -> Vec<Option<Bytes>> {
        let known: Vec<_> = {
            let mut policy = self.policy.lock();
            pieces.iter().map(|piece| Some((*piece, policy.touch(*piece)?))).collect()
        };
        let mut found = vec![None; pieces.len()];
        if known.iter().any(Option::is_some) {
            let cache = Arc::clone(self);
            let read =
                move || known.into_iter().map(|known| known.and_then(|(piece, len)| cache.read(piece, len))).collect();
            found = pharos_blocking::spawn(read).await.unwrap_or(found);
        }
        pieces.iter().zip(&found).for_each(|(piece, bytes)| self.metrics.count(*piece, bytes.is_some()));
        found
    }

    fn read(&self, piece: Piece, len: u64) -> Option<Bytes> {
        let read = self.files.read(&self.dir.join(piece.name(len)));
        read.inspect_err(|_| self.remove(piece)).ok().map(Bytes::from)
    }

    /// Writes a piece, evicting others if necessary.
    pub(crate) async fn put(self: &Arc<Self>, piece: Piece, bytes: Bytes) {
        let cache = Arc::clone(self);
        let _ = pharos_blocking::spawn(move || cache.write(piece, &bytes)).await;
    }

    /// Writes the pieces that pass the admission policy, in the background.
    pub(crate) fn offer(self: &Arc<Self>, mut pieces: Vec<(Piece, Bytes)>) {
        let mut policy = self.policy.lock();
        pieces.retain(|(piece, bytes)| policy.admits(*piece, bytes.len() as u64));
        drop(policy);
        let bytes = u32::try_from(pieces.iter().map(|(_, bytes)| bytes.len()).sum::<usize>()).unwrap_or(u32::MAX);
        match Arc::clone(&self.pending_bytes).try_acquire_many_owned(bytes) {
            Ok(_) if pieces.is_empty() => {}
            Ok(permit) => {
                let cache = Arc::clone(self);
                pharos_blocking::spawn(move || {
                    pieces.iter().for_each(|(piece, bytes)| cache.write(*piece, bytes));
                    drop(permit);
                });
            }
            Err(_) => self.metrics.skipped.inc_by(pieces.len() as u64),
        }
    }

    fn write(&self, piece: Piece, bytes: &[u8]) {
        let path = self.dir.join(piece.name(bytes.len() as u64));
        let write = || self.files.open_or_create(&path)?.write_all_at(bytes, 0);
        // The directory may have been removed, so recreate it and retry once.
        match write().or_else(|_| self.files.create_dir_all(&self.dir).and_then(|()| write())) {
            Ok(()) => self.note(piece, bytes.len() as u64),
            Err(error) => {
                self.metrics.skipped.inc();
                debug!(%error, path = %path.display(), "cannot write to the disk cache, the bucket is read instead");
                let _ = self.files.remove_file(&path);
            }
        }
    }

    fn note(&self, piece: Piece, len: u64) {
        self.evict(|policy| policy.insert(piece, len));
    }

    /// Removes a corrupt piece.
    pub(crate) fn remove(&self, piece: Piece) {
        self.metrics.damaged.inc();
        self.evict(|policy| policy.remove(piece).into_iter().collect());
    }

    /// Evicts the pieces of all files that are neither pinned nor in `files`. Blocks on disk I/O.
    pub(crate) fn retain(&self, files: &HashSet<FileId>) {
        self.evict(|policy| policy.retain(files));
    }

    fn evict(&self, change: impl FnOnce(&mut Policy) -> Vec<(Piece, u64)>) {
        let mut policy = self.policy.lock();
        let gone = change(&mut policy);
        self.metrics.bytes.set(policy.bytes() as i64);
        drop(policy);
        for (piece, len) in gone {
            // If the removal fails, the next start finds the file again.
            let _ = self.files.remove_file(&self.dir.join(piece.name(len)));
        }
    }

    /// Waits until all offered pieces are written.
    #[cfg(test)]
    pub(crate) async fn flushed(&self) {
        drop(self.pending_bytes.acquire_many(PENDING_BYTES_MAX as u32).await);
    }
}

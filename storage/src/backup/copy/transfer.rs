//! Moves single objects from the source to the target of a copy, and skips those that the target has.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;

use crate::backup::error::BackupError;
use crate::keys::{ROOT, SHIPPED_ROOT, is_stray};
use crate::manifest::FileEntry;
use crate::object::{Bucket, ObjectError};
use crate::restore::STATE_DIRECTORY;
use crate::shipping::{REPLACEMENT_SUFFIX, decode};
use crate::tenant_objects::DELETED_TENANTS;

/// Maximum number of concurrent transfers. Each holds up to two upload parts in memory.
pub(super) const OBJECTS_AT_ONCE: usize = 8;

/// The counters of a running copy.
#[derive(Debug, Default)]
pub struct CopyProgress {
    pub objects: AtomicU64,
    pub bytes: AtomicU64,
    /// Whether the data files of the source have been listed.
    pub has_listed: AtomicBool,
    /// The size of the data files that remain to be copied, once they have been listed.
    pub bytes_left: AtomicU64,
    /// The number of objects that were deleted from the target.
    pub deleted: AtomicU64,
}

pub(super) struct Transfer<'a> {
    pub from: &'a Bucket,
    pub to: &'a Bucket,
    progress: &'a CopyProgress,
    /// The size of each object in the target.
    present: Mutex<BTreeMap<String, u64>>,
}

impl<'a> Transfer<'a> {
    pub(super) async fn open(
        from: &'a Bucket,
        to: &'a Bucket,
        progress: &'a CopyProgress,
    ) -> Result<Self, ObjectError> {
        let mut present = BTreeMap::new();
        for root in [ROOT, SHIPPED_ROOT, STATE_DIRECTORY, DELETED_TENANTS] {
            present.extend(to.sizes(root).await?.into_iter().filter(|(key, _)| !is_stray(key)));
        }
        Ok(Self { from, to, progress, present: Mutex::new(present) })
    }

    pub(super) fn is_target_empty(&self) -> bool {
        self.present.lock().is_empty()
    }

    pub(super) fn keys_in_target(&self) -> Vec<String> {
        self.present.lock().keys().cloned().collect()
    }

    /// Announces the data files that are about to be copied.
    pub(super) fn expect<'f>(&self, files: impl Iterator<Item = &'f FileEntry>) {
        let missing = files.filter(|file| self.size_in_target(&file.key) != Some(file.bytes));
        self.progress.bytes_left.store(missing.map(|file| file.bytes).sum(), Ordering::Relaxed);
        self.progress.has_listed.store(true, Ordering::Relaxed);
    }

    /// Copies a data file and its index.
    pub(super) async fn copy_file(&self, file: &FileEntry) -> Result<(), BackupError> {
        if self.size_in_target(&file.key) != Some(file.bytes) {
            self.from.copy_to(self.to, &file.key, file.bytes, Some(file.crc)).await?;
            self.record(&file.key, file.bytes);
            self.progress.bytes_left.fetch_sub(file.bytes, Ordering::Relaxed);
        }
        let key = file.index_key();
        // A node rebuilds an index that is missing.
        if self.size_in_target(&key) != Some(file.index_bytes)
            && let Some(index) = self.from.get_optional(&key).await?
        {
            self.put(&key, index).await?;
        }
        Ok(())
    }

    /// Writes the objects of a manifest, unless the target has them all. The key of a pointer, which is last, does not
    /// determine its content, so it is compared.
    pub(super) async fn put_manifest(&self, objects: Vec<(String, Bytes)>) -> Result<(), BackupError> {
        let Some((last_key, last)) = objects.last() else { return Ok(()) };
        let has_all = objects.iter().all(|(key, bytes)| self.size_in_target(key) == Some(bytes.len() as u64));
        if !has_all || self.to.get_optional(last_key).await?.as_ref() != Some(last) {
            for (key, bytes) in objects {
                self.put(&key, bytes).await?;
            }
        }
        Ok(())
    }

    /// Writes the objects of a chain in order, so that the target always has a valid chain.
    pub(super) async fn copy_chain(&self, mut keys: Vec<String>) -> Result<(), BackupError> {
        // In a directory, a power loss may have torn the object that an earlier run wrote last.
        let newest = keys.iter().rfind(|key| self.size_in_target(key).is_some()).cloned();
        if let Some(key) = newest.filter(|_| self.to.is_local())
            && decode(&key, &self.to.get(&key).await?).is_err()
        {
            self.present.lock().remove(&key);
        }
        keys.retain(|key| self.size_in_target(key).is_none());
        let download = |key: String| async move { self.from.get(&key).await.map(|object| (key, object)) };
        let mut objects = stream::iter(keys).map(download).buffered(OBJECTS_AT_ONCE);
        while let Some((key, object)) = objects.try_next().await? {
            if decode(&key, &object).is_err() {
                return Err(ObjectError::Corrupt { key }.into());
            }
            self.put(&key, object).await?;
        }
        Ok(())
    }

    /// Copies the record of a deletion or a replacement. Returns false if it has expired since it was listed.
    pub(super) async fn copy_record(&self, key: &str) -> Result<bool, ObjectError> {
        // The records of replacements are large and many, and their keys determine their contents. In a directory, a
        // power loss may have torn one.
        if key.ends_with(REPLACEMENT_SUFFIX)
            && self.size_in_target(key).is_some()
            && (!self.to.is_local() || decode(key, &self.to.get(key).await?).is_ok())
        {
            return Ok(true);
        }

        let Some(object) = self.from.get_optional(key).await? else { return Ok(false) };
        self.put(key, object).await?;
        Ok(true)
    }

    pub(super) async fn copy_unless_present(&self, key: &str) -> Result<(), ObjectError> {
        if self.size_in_target(key).is_some() { Ok(()) } else { self.put(key, self.from.get(key).await?).await }
    }

    /// Writes an object, unless the target has it with the same content.
    pub(super) async fn put(&self, key: &str, bytes: Bytes) -> Result<(), ObjectError> {
        let size = bytes.len() as u64;
        if self.size_in_target(key) != Some(size) || self.to.get_optional(key).await?.as_ref() != Some(&bytes) {
            self.to.ensure_owned().await?;
            self.to.put(key, bytes).await?;
            self.record(key, size);
        }
        Ok(())
    }

    pub(super) async fn delete(&self, keys: Vec<String>) -> Result<(), ObjectError> {
        // The newest come first, so that what remains of a chain has no gap.
        for batch in keys.rchunks(OBJECTS_AT_ONCE) {
            futures::future::try_join_all(batch.iter().map(|key| self.to.delete(key))).await?;
            self.progress.deleted.fetch_add(batch.len() as u64, Ordering::Relaxed);
        }
        Ok(())
    }

    fn size_in_target(&self, key: &str) -> Option<u64> {
        self.present.lock().get(key).copied()
    }

    fn record(&self, key: &str, bytes: u64) {
        self.present.lock().insert(key.to_owned(), bytes);
        self.progress.objects.fetch_add(1, Ordering::Relaxed);
        self.progress.bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}

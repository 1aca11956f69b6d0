//! Keeps each tenant's newest manifest on the node's disk.
//!
//! Every query needs the manifest, even if it reads only the head. With this cache, a node that restarts during an
//! outage of the object store can still evaluate rules, and a node that has missed the newest manifest can get it from
//! a peer. A file is used only if it has the checksum of the current pointer, so it is never stale and need not be
//! synced.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use pharos_fs::FileSystem;
use pharos_model::{PartitionId, TenantId};
use tracing::warn;

use crate::manifest::{Manifest, ManifestPointer};

/// The other nodes, as a source of manifests while the object store is unavailable.
#[async_trait]
pub trait ManifestPeers: fmt::Debug + Send + Sync {
    /// Returns what [`Catalog::cached_on_disk`](super::Catalog::cached_on_disk) finds on any node.
    async fn fetch(&self, tenant: &TenantId, partition: PartitionId, pointer: &ManifestPointer) -> Option<Bytes>;
}

/// The cached manifests of one partition.
#[derive(Debug)]
pub(super) struct LocalCache {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    /// Keeps readers and writers from interleaving in one file.
    writing: Mutex<()>,
}

/// One of a tenant's two files.
#[derive(Clone, Copy, Debug)]
pub(super) enum Slot {
    Current,
    /// A version that this node is about to commit. No other node has it, so it is cached before it becomes current.
    Proposed,
}

impl LocalCache {
    pub(super) fn new(fs: Arc<dyn FileSystem>, dir: PathBuf) -> Self {
        Self { fs, dir, writing: Mutex::new(()) }
    }

    /// Stores the bytes of a manifest. A failure is logged, because the object store still has them.
    pub(super) async fn store(self: &Arc<Self>, tenant: &str, slot: Slot, bytes: Bytes) {
        let cache = Arc::clone(self);
        let path = self.path(tenant, slot);
        let write = move || {
            let _writing = cache.writing.lock();
            cache.fs.create_dir_all(&cache.dir)?;
            cache.fs.create(&path)?.write_all_at(&bytes, 0)
        };
        if let Err(error) = pharos_blocking::spawn(write).await.unwrap_or_else(|panic| Err(io::Error::other(panic))) {
            warn!(%error, tenant, "cannot cache a manifest on disk: after a restart, queries need the object store");
        }
    }

    /// Makes the proposed manifest the current one. After a failure, it is still found where it is.
    pub(super) async fn promote(self: &Arc<Self>, tenant: &TenantId) {
        let cache = Arc::clone(self);
        let [current, proposed] = self.paths(tenant);
        let rename = move || {
            let _writing = cache.writing.lock();
            cache.fs.rename(&proposed, &current)
        };
        let _ = pharos_blocking::spawn(rename).await;
    }

    /// Returns the bytes of the manifest that `pointer` refers to, if it is cached.
    pub(super) async fn load(self: &Arc<Self>, tenant: &TenantId, pointer: &ManifestPointer) -> Option<Bytes> {
        let cache = Arc::clone(self);
        let paths = self.paths(tenant);
        let checksum = pointer.checksum;
        let read = move || {
            let _writing = cache.writing.lock();
            paths.iter().filter_map(|path| cache.fs.read(path).ok()).find(|bytes| crc32fast::hash(bytes) == checksum)
        };
        pharos_blocking::spawn(read).await.ok()?.map(Bytes::from)
    }

    /// Removes the tenant's manifests unless they are newer than `version`. A file that remains is never used.
    pub(super) async fn remove_up_to(self: &Arc<Self>, tenant: &TenantId, version: u64) {
        for path in self.paths(tenant) {
            let cache = Arc::clone(self);
            let remove = move || {
                let _writing = cache.writing.lock();
                let bytes = cache.fs.read(&path)?;
                let is_newer = Manifest::decode(&bytes, crc32fast::hash(&bytes)).is_ok_and(|it| it.version > version);
                if is_newer { io::Result::Ok(()) } else { cache.fs.remove_file(&path) }
            };
            let _ = pharos_blocking::spawn(remove).await;
        }
    }

    fn paths(&self, tenant: &TenantId) -> [PathBuf; 2] {
        [Slot::Current, Slot::Proposed].map(|slot| self.path(tenant.as_str(), slot))
    }

    fn path(&self, tenant: &str, slot: Slot) -> PathBuf {
        let extension = match slot {
            Slot::Current => "json",
            Slot::Proposed => "next",
        };
        self.dir.join(format!("{tenant}.{extension}"))
    }
}

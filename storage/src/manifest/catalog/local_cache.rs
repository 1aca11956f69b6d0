//! Keeps each tenant's newest manifest on the node's disk.
//!
//! Every query needs the manifest, even if it reads only the head. With this cache, a node that restarts during an
//! outage of the object store can still evaluate rules. A file is used only if it has the checksum of the current
//! pointer, so it is never stale and need not be synced.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use pharos_fs::FileSystem;
use pharos_model::TenantId;
use tracing::warn;

use crate::manifest::{Manifest, ManifestPointer};

/// The cached manifests of one partition.
#[derive(Debug)]
pub(super) struct LocalCache {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    /// Keeps two writers from interleaving in one file.
    writing: Mutex<()>,
}

impl LocalCache {
    pub(super) fn new(fs: Arc<dyn FileSystem>, dir: PathBuf) -> Self {
        Self { fs, dir, writing: Mutex::new(()) }
    }

    /// Stores the bytes of a manifest. A failure is logged, because the object store still has them.
    pub(super) async fn store(self: &Arc<Self>, tenant: &str, bytes: Bytes) {
        let (cache, path) = (Arc::clone(self), self.path(tenant));
        let write = move || {
            let _writing = cache.writing.lock();
            cache.fs.create_dir_all(&cache.dir)?;
            cache.fs.create(&path)?.write_all_at(&bytes, 0)
        };
        if let Err(error) =
            tokio::task::spawn_blocking(write).await.unwrap_or_else(|panic| Err(io::Error::other(panic)))
        {
            warn!(%error, tenant, "cannot cache a manifest on disk: after a restart, queries need the object store");
        }
    }

    /// Returns the manifest that `pointer` refers to, if that is the cached one.
    pub(super) async fn load(self: &Arc<Self>, tenant: &TenantId, pointer: &ManifestPointer) -> Option<Manifest> {
        let (cache, path) = (Arc::clone(self), self.path(tenant.as_str()));
        let bytes = tokio::task::spawn_blocking(move || cache.fs.read(&path)).await.ok()?.ok()?;
        Manifest::decode(&bytes, pointer.checksum).ok().filter(|manifest| manifest.version == pointer.version)
    }

    /// Removes the tenant's manifest unless it is newer than `version`. A file that remains is never used.
    pub(super) async fn remove_up_to(self: &Arc<Self>, tenant: &TenantId, version: u64) {
        let (cache, path) = (Arc::clone(self), self.path(tenant.as_str()));
        let remove = move || {
            let _writing = cache.writing.lock();
            let bytes = cache.fs.read(&path)?;
            let is_newer = Manifest::decode(&bytes, crc32fast::hash(&bytes)).is_ok_and(|found| found.version > version);
            if is_newer { io::Result::Ok(()) } else { cache.fs.remove_file(&path) }
        };
        let _ = tokio::task::spawn_blocking(remove).await;
    }

    fn path(&self, tenant: &str) -> PathBuf {
        self.dir.join(format!("{tenant}.json"))
    }
}

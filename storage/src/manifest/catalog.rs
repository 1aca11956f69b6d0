//! Reads and caches the manifests of one partition, and serializes changes to them.

mod adopt;
mod change;
mod compaction;
mod garbage;
mod listing;
mod local_cache;
mod missing;
mod orphan_gc;
mod publish;
mod rebuild;

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::try_join_all;
use parking_lot::Mutex;
use pharos_fs::FileSystem;
use pharos_model::{PartitionId, TenantId, TimeRange, TimestampMs};

pub(crate) use self::adopt::{Adoptable, NO_TERM, Origin, VERSION_GAP};
pub use self::change::{COMMIT_ATTEMPTS_MAX, Change};
use self::compaction::CompactionState;
pub(crate) use self::compaction::{CompactionFailure, SummaryCheck};
use self::garbage::Garbage;
pub use self::local_cache::ManifestPeers;
use self::local_cache::{LocalCache, Slot};
pub use self::missing::MissingManifest;
use self::orphan_gc::Leadership;
use self::publish::Published;
pub use self::publish::newer_version;
use super::{Freshness, Manifest, ManifestError, ManifestPointer, PointerError, PointerStore};
use crate::change_log::{ChangeLog, ChangesSince, Revision};
use crate::keys::process_key;
use crate::object::{Bucket, ObjectError};
use crate::read::ReadError;

/// The reason why a manifest change failed or has an unknown outcome. Retrying is safe.
#[derive(Debug, thiserror::Error)]
pub enum CommitError {
    #[error(transparent)]
    Object(#[from] ObjectError),
    #[error(transparent)]
    Pointer(#[from] PointerError),
    #[error("cannot read manifest {key}")]
    Manifest {
        key: String,
        #[source]
        source: ManifestError,
    },
    #[error("manifest {key} and its copy are lost: `pharos cluster status` says how to complete the object store")]
    Lost {
        key: String,
        #[source]
        source: Box<CommitError>,
    },
    #[error("cannot read the data files to rebuild the manifest")]
    Read(#[from] ReadError),
    #[error(
        "manifest of tenant `{tenant}`, partition {partition} was repeatedly changed by another writer: the change is retried later"
    )]
    Contended { tenant: TenantId, partition: PartitionId },
    #[error(
        "no longer the leader of partition {partition} (term {term} has ended): the new leader continues, no action needed"
    )]
    Deposed { partition: PartitionId, term: u64 },
}

impl From<CommitError> for ReadError {
    fn from(error: CommitError) -> Self {
        match error {
            CommitError::Object(error) => error.into(),
            CommitError::Read(error) => error,
            CommitError::Manifest { key, source } => Self::DataFile { file: key, reason: source.to_string() },
            other => Self::ObjectStore(other.to_string()),
        }
    }
}

/// The manifests of one partition. Any node may read them, but only the partition's leader changes them.
#[derive(Debug)]
pub struct Catalog {
    partition: PartitionId,
    bucket: Bucket,
    pointers: Arc<dyn PointerStore>,
    /// The grace period after which retired objects are deleted. It is longer than the longest possible query.
    retired_grace_ms: i64,
    garbage: Garbage,
    published: Published,
    leadership: Leadership,
    compaction: CompactionState,
    /// One lock for each tenant.
    changes: Mutex<HashMap<TenantId, Arc<tokio::sync::Mutex<()>>>>,
    cached: Mutex<HashMap<TenantId, Arc<Manifest>>>,
    local_cache: Option<Arc<LocalCache>>,
    peers: Option<Arc<dyn ManifestPeers>>,
    change_log: ChangeLog,
    process: Option<u64>,
}

impl Catalog {
    pub fn new(partition: PartitionId, bucket: Bucket, pointers: Arc<dyn PointerStore>, retired_grace_ms: i64) -> Self {
        Self {
            partition,
            pointers,
            retired_grace_ms,
            garbage: Garbage::new(bucket.retries()),
            published: Published::new(bucket.retries()),
            leadership: Leadership::new(bucket.retries()),
            compaction: CompactionState::new(bucket.retries()),
            bucket,
            changes: Mutex::default(),
            cached: Mutex::default(),
            local_cache: None,
            peers: None,
            change_log: ChangeLog::default(),
            process: None,
        }
    }

    /// Also keeps the newest manifests in `dir`, and reads them from there while the object store is unavailable.
    #[must_use]
    pub fn with_local_cache(self, fs: Arc<dyn FileSystem>, dir: PathBuf) -> Self {
        Self { local_cache: Some(Arc::new(LocalCache::new(fs, dir))), ..self }
    }

    /// Asks other nodes for a manifest that neither the object store nor the local cache can supply.
    #[must_use]
    pub fn with_peers(self, peers: Arc<dyn ManifestPeers>) -> Self {
        Self { peers: Some(peers), ..self }
    }

    /// Puts a random number of this process into the keys of new data files. A copy of the disk leads with the same node ID
    /// and term, and would otherwise overwrite them.
    #[must_use]
    pub fn with_process(self, process: u64) -> Self {
        Self { process: Some(process), ..self }
    }

    /// Returns the key under which this process writes a data file.
    pub(crate) fn own_key(&self, key: String) -> String {
        self.process.map(|process| process_key(&key, process)).unwrap_or(key)
    }

    /// Returns the bytes of the manifest that `pointer` refers to, if they are in the local cache.
    pub async fn cached_on_disk(&self, tenant: &TenantId, pointer: &ManifestPointer) -> Option<Bytes> {
        self.local_cache.as_ref()?.load(tenant, pointer).await
    }

    /// Waits for and returns the exclusive right to change a tenant's manifest.
    pub async fn begin_change(&self, tenant: &TenantId) -> Change<'_> {
        let lock = Arc::clone(self.changes.lock().entry(tenant.clone()).or_default());
        Change::new(self, tenant.clone(), lock.lock_owned().await)
    }

    /// Drops all pending retries because this node no longer leads the partition. The new leader rediscovers the work.
    pub fn resign(&self) {
        self.garbage.resign();
        self.published.resign();
        self.leadership.resign();
        self.compaction.resign();
    }

    /// Forgets the manifests of a deleted tenant, whose versions end at `version_floor`.
    pub async fn forget_deleted(&self, tenant: &TenantId, version_floor: u64) {
        if self.known(tenant).is_some_and(|known| known.version <= version_floor) {
            self.cached.lock().remove(tenant);
            self.garbage.forget_tenant(tenant);
            self.change_log.note(tenant, TimeRange::ALL);
        }
        if let Some(cache) = &self.local_cache {
            cache.remove_up_to(tenant, version_floor).await;
        }
    }

    /// Returns whether a deletion of the tenant covers this version of its manifest.
    pub(crate) fn is_deleted(&self, tenant: &TenantId, version: u64) -> bool {
        version <= self.pointers.version_floor(tenant)
    }

    pub fn partition(&self) -> PartitionId {
        self.partition
    }

    pub fn bucket(&self) -> &Bucket {
        &self.bucket
    }

    /// Returns the tenants that have a manifest in this partition.
    pub async fn tenants(&self) -> Result<Vec<TenantId>, PointerError> {
        Ok(self.versions().await?.into_iter().map(|(tenant, _)| tenant).collect())
    }

    /// Returns the cached manifest without checking for a newer version.
    pub fn known(&self, tenant: &TenantId) -> Option<Arc<Manifest>> {
        self.cached.lock().get(tenant).cloned()
    }

    /// Returns the current manifest. Always reads the pointer, but reads the object only if the pointer has changed.
    pub async fn current(&self, tenant: &TenantId) -> Result<Arc<Manifest>, CommitError> {
        self.current_with_pointer(tenant).await.map(|(manifest, _)| manifest)
    }

    /// Returns the time up to which a head that may have missed a seal must be closed.
    pub async fn seal_floor_ms(&self, tenant: &TenantId) -> Result<Option<TimestampMs>, CommitError> {
        match self.current(tenant).await {
            // The leader rebuilds the manifest in the same way, and seals again all blocks that are not compacted.
            Err(CommitError::Lost { .. }) => Ok(self.manifest_of_files(tenant, 0).await?.compacted_until_ms()),
            manifest => manifest.map(|manifest| manifest.sealed_until_ms().max(manifest.compacted_until_ms())),
        }
    }

    /// Returns the current manifest and its pointer. The pointer is `None` before the first change.
    async fn current_with_pointer(
        &self,
        tenant: &TenantId,
    ) -> Result<(Arc<Manifest>, Option<ManifestPointer>), CommitError> {
        let pointer = self.pointer(tenant).await?;
        Ok((self.at(tenant, pointer.as_ref()).await?, pointer))
    }

    /// Returns the current manifests of several partitions with one pointer lookup. The catalogs must share a pointer
    /// store.
    pub async fn current_of(catalogs: &[&Arc<Self>], tenant: &TenantId) -> Result<Vec<Arc<Manifest>>, CommitError> {
        Self::manifests_of(catalogs, tenant, Freshness::Current).await
    }

    /// Like [`Self::current_of`], for a read that may accept outdated manifests.
    pub async fn manifests_of(
        catalogs: &[&Arc<Self>],
        tenant: &TenantId,
        freshness: Freshness,
    ) -> Result<Vec<Arc<Manifest>>, CommitError> {
        let Some(first) = catalogs.first() else { return Ok(Vec::new()) };
        assert!(
            catalogs.iter().all(|catalog| Arc::ptr_eq(&catalog.pointers, &first.pointers)),
            "catalogs of one store"
        );

        let partitions: Vec<_> = catalogs.iter().map(|catalog| catalog.partition).collect();
        let pointers = match freshness {
            Freshness::Current => first.pointers.get(tenant, &partitions).await?,
            Freshness::LastKnown => first.pointers.last_known(tenant, &partitions).await?,
        };

        let wanted = || catalogs.iter().zip(pointers.iter().map(Option::as_ref));
        // Nearly every query finds all manifests in memory, and then needs no future for each.
        match wanted().map(|(catalog, pointer)| catalog.in_memory(tenant, pointer)).collect() {
            Some(manifests) => Ok(manifests),
            None => Box::pin(try_join_all(wanted().map(|(catalog, pointer)| catalog.at(tenant, pointer)))).await,
        }
    }

    pub(super) async fn pointer(&self, tenant: &TenantId) -> Result<Option<ManifestPointer>, PointerError> {
        Ok(self.pointers.get(tenant, &[self.partition]).await?.pop().flatten())
    }

    /// Returns the manifest that `pointer` refers to, or the empty manifest if there is no pointer.
    async fn at(&self, tenant: &TenantId, pointer: Option<&ManifestPointer>) -> Result<Arc<Manifest>, CommitError> {
        if let Some(known) = self.in_memory(tenant, pointer) {
            return Ok(known);
        }
        let pointer = pointer.expect("the empty manifest is always in memory");
        let manifest = match self.read(pointer).await {
            Err(CommitError::Object(error)) => Box::pin(self.read_without_store(tenant, pointer)).await.ok_or(error)?,
            Err(lost @ CommitError::Lost { .. }) => {
                self.bucket.suspect_mismatch();
                // Rules keep working, and a query that needs a missing data file fails.
                Box::pin(self.read_without_store(tenant, pointer)).await.ok_or(lost)?
            }
            read => read?,
        };
        let manifest = Arc::new(manifest);
        self.cache_manifest(tenant, &manifest);
        Ok(manifest)
    }

    /// Returns what [`Self::at`] would return without reading anything.
    fn in_memory(&self, tenant: &TenantId, pointer: Option<&ManifestPointer>) -> Option<Arc<Manifest>> {
        match pointer {
            Some(pointer) => self.known(tenant).filter(|known| known.version == pointer.version),
            None => Some(Arc::new(Manifest::empty(tenant, self.partition))),
        }
    }

    async fn read_without_store(&self, tenant: &TenantId, pointer: &ManifestPointer) -> Option<Manifest> {
        let decode =
            |bytes: &[u8]| Manifest::decode(bytes, pointer.checksum).ok().filter(|it| it.version == pointer.version);
        if let Some(manifest) = self.cached_on_disk(tenant, pointer).await.as_deref().and_then(decode) {
            return Some(manifest);
        }
        let bytes = self.peers.as_ref()?.fetch(tenant, self.partition, pointer).await?;
        let manifest = decode(&bytes)?;
        self.cache_on_disk(&manifest, Slot::Current, bytes).await;
        Some(manifest)
    }

    async fn cache_on_disk(&self, manifest: &Manifest, slot: Slot, bytes: Bytes) {
        if let Some(cache) = &self.local_cache {
            cache.store(&manifest.tenant, slot, bytes).await;
        }
    }

    fn cache_manifest(&self, tenant: &TenantId, manifest: &Arc<Manifest>) {
        let before = self.cached.lock().insert(tenant.clone(), Arc::clone(manifest));
        if let Some(before) = &before {
            self.garbage.record_replaced(tenant, before);
        }
        let changed = match before {
            Some(before) => manifest.changed_since(&before),
            None => manifest.changed_since(&Manifest::empty(tenant, self.partition)),
        };
        changed.into_iter().for_each(|range| self.change_log.note(tenant, range));
    }

    /// Starts recording changes to the samples in data files at or before `until_ms`: see [`ChangeLog`]. A change by
    /// another node is recorded when its manifest is loaded.
    pub(crate) fn track_changes(
        &self,
        tenant: &TenantId,
        until_ms: TimestampMs,
        since: Option<Revision>,
    ) -> ChangesSince {
        self.change_log.track(tenant, until_ms, since)
    }
}

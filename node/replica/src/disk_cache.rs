//! Sizes and updates the cache of indexes and pages on this node's disk.

use std::sync::Arc;
use std::time::Duration;

use pharos_fs::FileSystem;
use pharos_model::{PartitionId, TenantId};
use pharos_storage::disk_cache::{DiskCache, DiskCacheMetrics};
use pharos_storage::manifest::CommitError;
use pharos_storage::select::ReadError;
use tracing::warn;

use crate::config::NodeConfig;
use crate::disk_space::DiskSpace;
use crate::local_partitions::LocalPartitions;

/// The cache directory in `--storage.path`.
const CACHE_DIR: &str = "cache";
/// Without `--storage.cache.size`, the cache takes this fraction of the disk space that would be free without it, up to
/// `DEFAULT_BYTES_MAX`.
const DEFAULT_PARTS: u64 = 10;
const DEFAULT_BYTES_MAX: u64 = 10 << 30;
/// The shortest and the longest pause between two passes over the files of unsealed blocks.
const PIN_PAUSE_MIN: Duration = Duration::from_millis(100);
const PIN_PAUSE_MAX: Duration = Duration::from_secs(10);

/// Opens the cache. Returns `None` if the data files are in a directory, or if the cache cannot be opened, in which
/// case the node runs without it.
pub fn open(config: &NodeConfig, files: Arc<dyn FileSystem>, metrics: DiskCacheMetrics) -> Option<Arc<DiskCache>> {
    if !config.has_bucket() {
        return None;
    }
    let dir = config.storage_path.join(CACHE_DIR);
    let bytes_max = |cached| {
        config.cache_bytes.unwrap_or_else(|| default_bytes(DiskSpace::of(&dir).map(|disk| disk.free_bytes), cached))
    };
    let opened = DiskCache::open(&dir, files, bytes_max, metrics);
    let opened = opened.inspect_err(|error| {
        warn!(%error, dir = %dir.display(), "cannot open the disk cache: queries read directly from the bucket, and no data is lost");
    });
    opened.ok().filter(|_| config.cache_bytes != Some(0)).map(Arc::new)
}

fn default_bytes(free: Option<u64>, cached: u64) -> u64 {
    (free.unwrap_or(0).saturating_add(cached) / DEFAULT_PARTS).min(DEFAULT_BYTES_MAX)
}

/// Keeps the indexes of this node's replicas in the disk cache, starting when the node starts.
pub async fn follow_loop(local: Arc<LocalPartitions>, pause: Duration) {
    while local.cache.has_disk() {
        if let Err(error) = follow(&local).await {
            warn!(%error, "cannot fetch indexes for the disk cache, retrying: queries fetch indexes on demand");
        }
        tokio::time::sleep(local.pass_pause(pause)).await;
    }
}

async fn follow(local: &LocalPartitions) -> Result<(), ReadError> {
    let readers = local.all();
    let mut manifests = Vec::new();
    for catalog in readers.iter().map(|reader| reader.catalog()) {
        for manifest in catalog.all_manifests().await.map_err(CommitError::from)? {
            manifests.push(manifest?);
        }
    }
    // A node that has just started may not have opened its replicas yet, and would empty the cache.
    let Some(reader) = readers.first() else { return Ok(()) };
    local.cache.follow_manifests(reader.catalog().bucket(), &manifests).await
}

/// Keeps the files of unsealed blocks in the disk cache. The bucket can fail at any time, so a file is copied as soon as
/// the metadata has its manifest.
pub async fn pin_loop(local: Arc<LocalPartitions>) {
    let mut has_failed = false;
    let mut pause = PIN_PAUSE_MIN;
    while local.cache.has_disk() {
        let mut metadata = local.cluster.meta_group().applied();
        metadata.mark_unchanged();
        let pinned = pin(&local).await;
        if let Err(error) = &pinned
            && !has_failed
        {
            warn!(%error, "cannot copy the files of unsealed blocks to disk, retrying: recent queries need the bucket");
        }
        has_failed = pinned.is_err();
        pause = if has_failed { (pause * 2).min(PIN_PAUSE_MAX) } else { PIN_PAUSE_MIN };
        tokio::time::sleep(local.pass_pause(pause)).await;
        let _ = tokio::time::timeout(PIN_PAUSE_MAX, metadata.changed()).await;
    }
}

/// The last known version stands in for an unreadable manifest, so that its files stay pinned during an outage.
async fn pin(local: &LocalPartitions) -> Result<(), ReadError> {
    let mut manifests = Vec::new();
    let mut outcome = Ok(());
    for row in local.cluster.meta().local_manifests() {
        let partition = PartitionId(row.partition);
        if local.stores.get(partition).is_some()
            && let Ok(tenant) = TenantId::new(&row.tenant)
        {
            match local.catalogs.get(partition).listed(&tenant, row.pointer.version).await {
                Ok(manifest) => manifests.push(manifest),
                Err(error) => {
                    manifests.extend(local.catalogs.get(partition).known(&tenant));
                    outcome = Err(error.into());
                }
            }
        }
    }
    local.cache.pin_unsealed(local.catalogs.get(PartitionId(0)).bucket(), &manifests).await.and(outcome)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn by_default_it_takes_a_tenth_of_the_free_disk_however_full_it_is_itself() {
        assert_eq!([default_bytes(Some(1000), 0), default_bytes(Some(900), 100)], [100, 100]);
        assert_eq!(default_bytes(Some(u64::MAX), 1), DEFAULT_BYTES_MAX);
    }
}

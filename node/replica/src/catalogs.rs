//! The catalog of each partition. A node needs them all, because it may get any replica and may read any data file.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use pharos_fs::FileSystem;
use pharos_model::PartitionId;
use pharos_model::schedule::PARTITIONS_MAX;
use pharos_storage::manifest::{Catalog, ManifestPeers, PointerStore};
use pharos_storage::object::Bucket;

/// Creates each catalog when it is first used, because the cluster can grow at any time.
#[derive(Debug)]
pub struct Catalogs {
    bucket: Bucket,
    pointers: Arc<dyn PointerStore>,
    retired_grace_ms: i64,
    fallback: Option<Fallback>,
    process: u64,
    created: Vec<OnceLock<Arc<Catalog>>>,
}

/// Where manifests are found while the object store is unavailable or lacks them.
#[derive(Debug)]
pub struct Fallback {
    pub files: Arc<dyn FileSystem>,
    /// The parent of the directories in which this node caches them.
    pub cache_dir: PathBuf,
    pub peers: Arc<dyn ManifestPeers>,
}

impl Catalogs {
    /// `process` is a random number, which tells the data files of this process from those of a copy of its disk.
    pub fn new(
        bucket: Bucket,
        pointers: Arc<dyn PointerStore>,
        retired_grace_ms: i64,
        fallback: Option<Fallback>,
        process: u64,
    ) -> Self {
        let created = vec![OnceLock::new(); PARTITIONS_MAX.into()];
        Self { bucket, pointers, retired_grace_ms, fallback, process, created }
    }

    /// Returns the object store that all partitions share.
    pub fn bucket(&self) -> &Bucket {
        &self.bucket
    }

    /// # Panics
    /// If no cluster can have this partition.
    pub fn get(&self, id: PartitionId) -> &Arc<Catalog> {
        self.created[usize::from(id.0)].get_or_init(|| {
            let catalog = Catalog::new(id, self.bucket.clone(), Arc::clone(&self.pointers), self.retired_grace_ms)
                .with_process(self.process);
            Arc::new(match &self.fallback {
                Some(Fallback { files, cache_dir, peers }) => catalog
                    .with_local_cache(Arc::clone(files), cache_dir.join(id.0.to_string()))
                    .with_peers(Arc::clone(peers)),
                None => catalog,
            })
        })
    }
}

//! Makes a working cluster from the storage path of one stopped node, after its cluster has lost its quorum for good.
//!
//! [`Recovery::open`] only reads. [`Recovery::run`] takes over the object store, which locks out the old members, and
//! then restarts every Raft group with this node as its only member. It can be repeated after a failure at any point.

mod pointers;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use pharos_cluster::lineage::supersedes;
use pharos_cluster::metrics::Metrics;
use pharos_cluster::node::{NodeError, Survivor, SurvivorError};
use pharos_model::TimestampMs;
use pharos_model::clock::SystemClock;
use pharos_replica::config::{CLUSTER_DIR, HEAD_DIR};
use pharos_replica::host::Host;
use pharos_replica::stores::{StoreOptions, Stores};
use pharos_storage::copy_budget::CopyBudget;
use pharos_storage::manifest::CommitError;
use pharos_storage::object::{Bucket, Claim, ClaimError, ObjectMetrics};
use pharos_storage::partition;
use pharos_storage::seal::SealError;
use prometheus::Registry;

use crate::open_error::OpenError;
use crate::restart::CatchUp;
use crate::state_backup::SavedState;
use crate::store_monitor::default_object_store_url;
use pointers::NewestPointers;

/// The reason why a recovery was refused, or did not finish.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    #[error(transparent)]
    Survivor(#[from] SurvivorError),
    #[error(transparent)]
    Node(#[from] NodeError),
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error("cannot use the object store")]
    Claim(#[from] ClaimError),
    #[error("cannot read the manifests in the object store")]
    Manifests(#[from] CommitError),
    #[error("cannot take over the manifests in the object store")]
    Adopt(#[from] SealError),
    #[error("invalid eras or tenant registry in the object store: {0}")]
    Layouts(String),
    #[error("{url} is not the object store of cluster {cluster}: pass the --object-store that the cluster used")]
    OtherStore { url: String, cluster: String },
    #[error(
        "the cluster was already recovered from another node, and continues as cluster {cluster}. To join it, start \
         this node with another, empty --storage.path"
    )]
    AlreadyRecovered { cluster: String },
}

/// A stopped node and the object store of its cluster.
#[derive(Debug)]
pub struct Recovery {
    host: Arc<dyn Host>,
    survivor: Survivor,
    storage_path: PathBuf,
    bucket: Bucket,
    claim: Claim,
}

impl Recovery {
    /// Locks the storage path, and checks that the object store belongs to the node's cluster.
    pub async fn open(
        host: Arc<dyn Host>,
        storage_path: &Path,
        object_store: Option<&str>,
    ) -> Result<Self, RecoveryError> {
        let registry = Registry::new();
        let dir = storage_path.join(CLUSTER_DIR);
        let clock = Arc::new(SystemClock::default());
        let metrics = Metrics::register(&registry).map_err(OpenError::from)?;
        let survivor = Survivor::open(host.files(), &dir, host.wal_options(), clock, metrics).await?;

        let url = object_store.map_or_else(|| default_object_store_url(storage_path), |url| Ok(url.to_owned()))?;
        let metrics = ObjectMetrics::register(&registry).map_err(OpenError::from)?;
        let bucket = host.open_bucket(&url, metrics).map_err(OpenError::from)?;
        let claim = check_claim(&survivor, bucket.read_claim().await?, url)?;
        Ok(Self { host, survivor, storage_path: storage_path.to_owned(), bucket, claim })
    }

    pub fn survivor(&self) -> &Survivor {
        &self.survivor
    }

    /// Returns the number of manifests that are newer in the object store than in the node's metadata.
    pub async fn newer_manifests(&self) -> Result<usize, RecoveryError> {
        Ok(NewestPointers::read(&self.survivor, &self.bucket).await?.newer_in_store())
    }

    /// Makes the node a cluster of one, and returns the id of that cluster.
    pub async fn run(mut self, now_ms: TimestampMs) -> Result<String, RecoveryError> {
        let cluster_id = self.survivor.begin(self.host.random_u64().map_err(OpenError::from)?)?;
        let claim = Claim::new(&cluster_id, &self.claim.mark, self.claim.restoring_from.clone());
        self.bucket.replace_claim(&claim).await.map_err(ClaimError::from)?;

        // The manifests are read after the takeover, because old members may have changed them until then.
        let mut pointers = NewestPointers::read(&self.survivor, &self.bucket).await?;
        Box::pin(pointers.adopt(&self.bucket, self.survivor.node_id().0, now_ms)).await?;
        let saved = SavedState::read(&self.bucket).await.map_err(OpenError::from)?;
        let eras = saved.eras_of_lost_cluster(self.survivor.topology().next_era.as_ref());
        self.survivor.restore_eras(eras).map_err(RecoveryError::Layouts)?;
        self.survivor.restore_layouts(saved.tenant_layouts).map_err(RecoveryError::Layouts)?;
        let generation = self.survivor.next_generation(pointers.newest_term())?;
        for partition in self.survivor.partitions() {
            // Each partition gets its own stores, so that only one is in memory at a time.
            let stores = self.stores()?;
            let catalog = pointers.catalog(partition, &self.bucket).await?;
            let catch_up = CatchUp::read(&catalog, &stores).await?;
            let catch_up = if self.host.closes_adopted_blocks() { catch_up } else { catch_up.without_floors() };
            let prepare = |machine, applied| catch_up.apply(machine, &self.survivor.cluster().id, applied);
            self.survivor
                .restart_partition(partition, generation, (stores.opener(), stores.remover()), prepare)
                .await?;
        }
        self.survivor.finish(cluster_id.clone(), generation, pointers.rows()).await?;
        Ok(cluster_id)
    }

    fn stores(&self) -> Result<Arc<Stores>, OpenError> {
        Ok(Arc::new(Stores::new(StoreOptions {
            files: self.host.files(),
            root: self.storage_path.join(HEAD_DIR),
            metrics: partition::Metrics::register(&Registry::new())?,
            copies: CopyBudget::default(),
            hash_seed: self.host.random_u64()?,
        })))
    }
}

/// Returns the claim if it is that of the survivor's cluster, or of an interrupted attempt on this node.
fn check_claim(survivor: &Survivor, claim: Option<Claim>, url: String) -> Result<Claim, RecoveryError> {
    let cluster = &survivor.cluster().id;
    let is_ours = |claim: &Claim| {
        let is_our_cluster = claim.cluster == *cluster || survivor.interrupted_as() == Some(&claim.cluster);
        is_our_cluster && survivor.store_mark().is_none_or(|mark| mark == claim.mark)
    };
    match claim {
        Some(claim) if is_ours(&claim) => Ok(claim),
        Some(claim) if supersedes(&claim.cluster, cluster) => {
            Err(RecoveryError::AlreadyRecovered { cluster: claim.cluster })
        }
        _ => Err(RecoveryError::OtherStore { url, cluster: cluster.clone() }),
    }
}

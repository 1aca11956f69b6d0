//! Backs up the partition count, the eras, the documents and the silences to the object store whenever they change, so that the
//! store alone is enough to restore the cluster. The leader of the metadata group does this.

mod content;
mod keys;
mod saved_objects;
mod saved_state;
mod saved_tenants;
mod saved_views;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use pharos_cluster::lineage::supersedes;
use pharos_cluster::meta::{Documents, EraChange, MetaError, NextEra, RegistryStatus, Silences, Topology};
use pharos_cluster::node::RaftNode;
use pharos_config::{ByteSize, PromDuration};
use pharos_model::causes::with_causes;
use pharos_model::{Clock, Era, metrics};
use pharos_replica::config::NodeConfig;
use pharos_replica::off_thread;
use pharos_storage::object::Bucket;
use pharos_storage::receipt::StoreReceipt;
use pharos_storage::restore::StateObjects;
use pharos_watch::Latest;
use prometheus::{IntCounter, IntGauge, Registry};
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::{info, warn};

use super::census;
use crate::open_error::OpenError;
use crate::restore_error::RestoreError;
pub use keys::KeyFiles;
use keys::KeyId;
pub(crate) use keys::StateKeys;
use saved_objects::SavedObjects;
pub(crate) use saved_state::SavedState;

/// The interval between checks for changes, which also limits the rate of backups.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The additional pause after a failed backup.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// What a backup holds, in a form that is cheap to compare.
#[derive(PartialEq)]
struct Contents {
    documents: Arc<Documents>,
    silences: Arc<Silences>,
    tenants_revision: u64,
    objects_revision: u64,
    registry: RegistryStatus,
    eras: usize,
    next_era: Option<NextEra>,
    /// A backup is written again after a rotation, because the operator is about to discard the old key.
    key: Option<KeyId>,
}

#[derive(Clone, Debug)]
pub struct StateBackup {
    cluster: Arc<RaftNode>,
    clock: Arc<dyn Clock>,
    key_file: Option<PathBuf>,
    gossip_secret_file: Option<PathBuf>,
    retention_flags: String,
    next_era: watch::Sender<Option<NextEra>>,
    failures: IntCounter,
    left_out: IntGauge,
}

impl StateBackup {
    /// Fails if the key file is unusable, which would otherwise go unnoticed until a restore.
    pub fn new(
        config: &NodeConfig,
        cluster: Arc<RaftNode>,
        clock: Arc<dyn Clock>,
        registry: &Registry,
    ) -> Result<Self, OpenError> {
        check_key_file(config)?;

        Ok(Self {
            cluster,
            clock,
            key_file: config.state_key_file.clone(),
            gossip_secret_file: KeyFiles::of_node(config).gossip_secret.map(PathBuf::from),
            retention_flags: retention_flags(config),
            next_era: watch::Sender::default(),
            failures: metrics::counter(
                registry,
                "pharos_state_backup_failures_total",
                "Failed attempts to back up documents and silences to the object store.",
            )?,
            left_out: metrics::gauge(
                registry,
                "pharos_state_backup_documents_left_out",
                "Documents that this node left out of its last backup because they may hold secrets and it has no key.",
            )?,
        })
    }

    /// Returns a watch on the next era in the newest backup that this node has written.
    pub fn backed_up_era(&self) -> watch::Receiver<Option<NextEra>> {
        self.next_era.subscribe()
    }

    /// Keeps the backup in `bucket` up to date. The census runs here, because it waits for it.
    pub fn run(self, bucket: Bucket) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let (registry, backed_up) = watch::channel(RegistryStatus::default());
            let backups = async {
                let mut saved = None;
                let mut receipt = None;
                let mut is_failing = false;
                loop {
                    pharos_tick::tick(CHECK_INTERVAL).await;
                    // A cluster that had the store for a while has replaced the receipt.
                    let wanted_receipt = Some(bucket.takeovers());

                    if !self.cluster.meta_group().status().is_leader {
                        saved = None;
                        self.next_era.send_replace(None);
                        self.left_out.set(0);
                    } else if saved != Some(self.local_contents()) || receipt != wanted_receipt {
                        match self.back_up(&bucket, saved.is_none()).await {
                            Ok(contents) => {
                                registry.send_replace(contents.registry);
                                self.next_era.send_replace(contents.next_era.clone());
                                (saved, receipt, is_failing) = (Some(contents), wanted_receipt, false);
                            }
                            Err(error) => {
                                self.failures.inc();
                                if !std::mem::replace(&mut is_failing, true) {
                                    let error = with_causes(&error);
                                    warn!(error, "cannot back up documents and silences to the object store, retrying");
                                }
                                sleep(RETRY_PAUSE).await;
                            }
                        }
                    }
                }
            };

            futures::future::join(backups, census::run(&self.cluster, backed_up)).await;
        })
    }

    fn local_contents(&self) -> Contents {
        let meta = self.cluster.meta();
        let topology = meta.topology().latest();
        Contents {
            documents: meta.documents().latest(),
            silences: meta.silences().latest(),
            tenants_revision: meta.tenant_configs().latest().revision,
            objects_revision: meta.kubernetes_objects().revision,
            registry: meta.registry_status(),
            eras: topology.eras.len(),
            next_era: topology.next_era.clone(),
            // The backup that follows reports an unusable file.
            key: self.keys().ok().and_then(|keys| keys.first_id()),
        }
    }

    /// The files are read each time, so that keys can be rotated without a restart.
    fn keys(&self) -> Result<StateKeys, RestoreError> {
        StateKeys::read(KeyFiles {
            state_key: self.key_file.as_deref(),
            gossip_secret: self.gossip_secret_file.as_deref(),
        })
    }

    /// Writes one backup to an empty store, for a snapshot.
    pub(crate) async fn write_to(&self, target: &Bucket) -> Result<(), RestoreError> {
        let (state, _) = self.capture(&self.keys()?).await?;
        Ok(StateObjects::list(target).await?.add(&state.encode()).await?)
    }

    /// Writes one backup. `is_first` says whether it is the first of this leadership.
    async fn back_up(&self, bucket: &Bucket, is_first: bool) -> Result<Contents, RestoreError> {
        let keys = self.keys()?;
        let objects = StateObjects::list(bucket).await?;

        // If the nodes were started from old copies of their disks, or the cluster was recovered from a node that
        // lagged, the backup has changes that they lack.
        let own = &self.cluster.cluster().id;
        if is_first
            && let Some(saved) = SavedState::newest(&objects).await?
            && (saved.cluster == *own || supersedes(own, &saved.cluster))
        {
            // This node could not compare the store yet. Its next check stops it, and needs the backup as evidence.
            if let Some(evidence) = forgotten_eras(&self.cluster, &saved).await? {
                return Err(RestoreError::StoreIsNewer { evidence, cluster: own.clone() });
            }

            restore_eras(&self.cluster, Arc::clone(&saved.eras)).await?;
            let changes = saved.apply(self.cluster.meta(), &keys, self.clock.settled_ms()).await?;
            if changes > 0 {
                info!(changes, "took over documents and silences that are newer in the object store than on disk");
            }
        }

        let (state, contents) = self.capture(&keys).await?;
        let left_out = state.left_out();
        let partitions = state.partitions_of_all_eras();
        objects.add(&off_thread(move || state.encode()).await).await?;
        Box::pin(StoreReceipt::update(bucket, partitions)).await?;

        if left_out.len() as i64 > self.left_out.get() {
            warn!(
                documents = left_out.join(","),
                "documents that may hold secrets are not backed up to the object store: set --object-store.state-key-file on all nodes, or keep your own copies"
            );
        }
        self.left_out.set(left_out.len() as i64);
        Ok(contents)
    }

    async fn capture(&self, keys: &StateKeys) -> Result<(SavedState, Contents), RestoreError> {
        let meta = self.cluster.meta();
        let documents = meta.read_documents().await?;
        let silences = meta.read_silences().await?;
        let mut state = SavedState::of(self.cluster.cluster(), &self.retention_flags, &documents, &silences, keys)?;
        state.tenant_layouts = meta.read_layouts().await?;
        let registry = state.tenant_layouts.status();

        let tenants = meta.read_tenant_configs().await?;
        let objects = meta.kubernetes_objects();
        let objects_revision = objects.revision;
        if objects_revision > 0 {
            let keys = keys.clone();
            state.kubernetes_objects = off_thread(move || SavedObjects::of(&objects, &keys)).await?;
        }

        // The eras are read last, so that they have all partitions that the registry names.
        let topology = meta.read_topology().await?;
        let eras = topology.eras.len();
        let next_era = topology.next_era.clone();
        state.eras = Arc::clone(&topology.eras);
        state.fenced_era = next_era.clone().filter(|next| next.is_fenced).map(|next| next.era);

        let contents = Contents {
            documents,
            silences,
            tenants_revision: tenants.revision,
            objects_revision,
            registry,
            eras,
            next_era,
            key: keys.first_id(),
        };
        Ok((state.with_tenants(&tenants, keys)?, contents))
    }
}

/// Returns the evidence of old disks, if the cluster has backed up eras that its metadata lacks. It needs a quorum
/// only if the local replica lacks them.
pub(crate) async fn forgotten_eras(cluster: &RaftNode, saved: &SavedState) -> Result<Option<String>, MetaError> {
    let stored = saved.eras.len();
    // A fenced era may have become active, and got samples, before the next backup.
    let lacks_any = |topology: &Topology| {
        let known = topology.eras.len();
        known < stored || (known == stored && saved.fenced_era.is_some() && topology.next_era.is_none())
    };
    if saved.cluster != cluster.cluster().id || !lacks_any(&cluster.meta().topology().latest()) {
        return Ok(None);
    }
    let topology = cluster.meta().read_topology().await?;
    let newest = saved.eras_of_lost_cluster(None).len();
    Ok(lacks_any(&topology)
        .then(|| format!("the store has change {newest} of the partitions, which the cluster does not know")))
}

/// Adds the eras that the metadata lacks, and places their partitions on this node.
pub(crate) async fn restore_eras(cluster: &RaftNode, eras: Arc<[Era]>) -> Result<(), RestoreError> {
    if eras.len() > cluster.meta().schedule().newest_era() {
        cluster.meta().change_eras(EraChange::Restore { eras, founder: cluster.node_id() }).await?;
    }
    Ok(())
}

/// Returns the node's retention flags as they would be typed, or nothing if it has none.
fn retention_flags(config: &NodeConfig) -> String {
    let time = config.retention_time.map(|time| PromDuration(time.as_millis() as i64));
    let time = time.map(|time| format!("--storage.tsdb.retention.time={time}"));
    let size = config.retention_bytes.map(|bytes| format!("--storage.tsdb.retention.size={}", ByteSize(bytes)));
    time.into_iter().chain(size).collect::<Vec<_>>().join(" ")
}

/// Fails if a starting node could not read `--object-store.state-key-file`.
pub fn check_key_file(config: &NodeConfig) -> Result<(), OpenError> {
    StateKeys::read(KeyFiles { state_key: config.state_key_file.as_deref(), gossip_secret: None })?;
    Ok(())
}

//! The stores of this node's replicas, which the Raft groups see only as state machines. They are opened and removed
//! together with the replicas.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::RwLock;
use pharos_cluster::group::RestoredStateMachine;
use pharos_cluster::node::{OpenPartition, RemovePartition};
use pharos_fs::FileSystem;
use pharos_ingest::ha::Elections;
use pharos_ingest::scrape::series_lists::SeriesLists;
use pharos_model::{PartitionId, TimestampMs};
use pharos_pushgateway::Groups;
use pharos_remote_write::position::{ExemplarRoom, Positions};
use pharos_rules::snapshot::ReplicatedGroups;
use pharos_storage::copy_budget::CopyBudget;
use pharos_storage::partition::{self, Partition, PartitionOptions};
use pharos_storage::shipping::{ChainLedger, KnownChains};

use crate::fence::Fence;
use crate::state_machine::PartitionStateMachine;

/// The directory in the storage path in which the shipped heads are rebuilt.
pub const SCRATCH_DIR: &str = "replay";

/// The options for opening stores.
#[derive(Debug)]
pub struct StoreOptions {
    pub files: Arc<dyn FileSystem>,
    /// The parent of each partition's directory.
    pub root: PathBuf,
    pub metrics: partition::Metrics,
    pub copies: CopyBudget,
    /// A random seed for hashing.
    pub hash_seed: u64,
}

/// The open stores.
#[derive(Debug)]
pub struct Stores {
    options: StoreOptions,
    open: RwLock<BTreeMap<PartitionId, Replica>>,
    exemplar_room: ExemplarRoom,
}

/// The parts of a replica, which its Raft group sees as one state machine.
#[derive(Debug)]
struct Replica {
    store: Arc<Partition>,
    rules: Arc<ReplicatedGroups>,
    sent: Arc<Positions>,
    pushed: Arc<Groups>,
    elections: Arc<Elections>,
    fence: Arc<Fence>,
    ledger: Arc<ChainLedger>,
    series_lists: Arc<SeriesLists>,
}

impl Stores {
    pub fn new(options: StoreOptions) -> Self {
        Self { options, open: RwLock::default(), exemplar_room: ExemplarRoom::default() }
    }

    pub fn files(&self) -> &Arc<dyn FileSystem> {
        &self.options.files
    }

    pub fn metrics(&self) -> &partition::Metrics {
        &self.options.metrics
    }

    pub fn get(&self, partition: PartitionId) -> Option<Arc<Partition>> {
        self.open.read().get(&partition).map(|replica| Arc::clone(&replica.store))
    }

    /// Returns the state of a partition's rule groups, as applied on this node.
    pub fn rules(&self, partition: PartitionId) -> Option<Arc<ReplicatedGroups>> {
        self.open.read().get(&partition).map(|replica| Arc::clone(&replica.rules))
    }

    /// Returns the positions of the remote write destinations for a partition, as applied on this node.
    pub fn sent(&self, partition: PartitionId) -> Option<Arc<Positions>> {
        self.open.read().get(&partition).map(|replica| Arc::clone(&replica.sent))
    }

    /// Returns the pushed metrics that this partition holds.
    pub fn pushed(&self, partition: PartitionId) -> Option<Arc<Groups>> {
        self.open.read().get(&partition).map(|replica| Arc::clone(&replica.pushed))
    }

    /// Returns the HA pairs and the sources whose home is a partition on this node, as applied here.
    pub fn elections(&self) -> Vec<(PartitionId, Arc<Elections>)> {
        self.open.read().iter().map(|(id, replica)| (*id, Arc::clone(&replica.elections))).collect()
    }

    /// Returns the shipped objects that a partition's replica on this node knows.
    pub fn ledger(&self, partition: PartitionId) -> KnownChains {
        self.open.read().get(&partition).map(|replica| replica.ledger.get()).unwrap_or_default()
    }

    /// Returns the live series of a partition's targets, as applied on this node.
    pub fn series_lists(&self, partition: PartitionId) -> Option<Arc<SeriesLists>> {
        self.open.read().get(&partition).map(|replica| Arc::clone(&replica.series_lists))
    }

    /// Returns the highest layout fence of these partitions.
    pub fn fence(&self, partitions: &[PartitionId]) -> u64 {
        let open = self.open.read();
        partitions.iter().filter_map(|id| open.get(id)).map(|replica| replica.fence.epoch()).max().unwrap_or(0)
    }

    pub fn all(&self) -> Vec<(PartitionId, Arc<Partition>)> {
        self.open.read().iter().map(|(id, replica)| (*id, Arc::clone(&replica.store))).collect()
    }

    /// Returns the timestamp of the newest sample in any store.
    pub fn newest_ms(&self) -> Option<TimestampMs> {
        let newest = |store: &Partition| store.tenants().iter().filter_map(|tenant| store.extent(tenant)?.max_ts).max();
        self.all().iter().filter_map(|(_, store)| newest(store)).max()
    }

    /// Returns the function that opens the store of a new replica.
    pub fn opener(self: &Arc<Self>) -> OpenPartition {
        let stores = Arc::clone(self);
        Arc::new(move |id: PartitionId| {
            let options = PartitionOptions { hash_seed: stores.options.hash_seed, ..PartitionOptions::default() };
            let dir = stores.dir(id);
            let files = Arc::clone(stores.files());
            let opened = Partition::open(&dir, files, options, &stores.options.metrics)?;
            let store = Arc::new(opened.partition.with_copy_budget(stores.options.copies.clone()));
            let (machine, raft_state) =
                PartitionStateMachine::open(Arc::clone(&store), opened.raft_state, stores.exemplar_room.clone())?;
            let rules = Arc::clone(machine.rules());
            let sent = Arc::clone(machine.sent());
            let pushed = Arc::clone(machine.pushed());
            let elections = Arc::clone(machine.elections());
            let fence = Arc::clone(machine.fence());
            let ledger = Arc::clone(machine.ledger());
            let series_lists = Arc::clone(machine.series_lists());
            stores
                .open
                .write()
                .insert(id, Replica { store, rules, sent, pushed, elections, fence, ledger, series_lists });
            Ok(RestoredStateMachine { machine: Arc::new(machine), raft_state })
        })
    }

    /// Returns the function that removes the store of a dropped replica. Running queries keep its files open until they
    /// finish.
    pub fn remover(self: &Arc<Self>) -> RemovePartition {
        let stores = Arc::clone(self);
        Arc::new(move |id: PartitionId| {
            stores.open.write().remove(&id);
            match stores.files().remove_dir_all(&stores.dir(id)) {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
                _ => Ok(()),
            }
        })
    }

    /// Returns a directory beside the stores, in which the shipped heads of a partition can be rebuilt.
    pub fn scratch_dir(&self, id: PartitionId) -> PathBuf {
        self.options.root.with_file_name(SCRATCH_DIR).join(id.0.to_string())
    }

    fn dir(&self, id: PartitionId) -> PathBuf {
        self.options.root.join(format!("{:04}", id.0))
    }
}

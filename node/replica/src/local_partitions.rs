//! The partitions that have a replica on this node: how to read them, and which of them the node leads.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::FutureExt;
use futures::future::{try_join, try_join_all};
use pharos_cluster::group::Group;
use pharos_cluster::meta::Registration;
use pharos_cluster::node as cluster;
use pharos_cluster::read_error::ReadError as ReadIndexError;
use pharos_model::causes::with_causes;
use pharos_model::{Layouts, PartitionId, Schedule, TenantId};
use pharos_storage::datafile::FileCache;
use pharos_storage::manifest::{Catalog, CommitError, Freshness, Manifest, PointerError, WriterTerm};
use pharos_storage::metrics::StorageMetrics;
use pharos_storage::partition::Partition;
use pharos_storage::select::{PartitionReader, ReadError, Readers};
use pharos_watch::Latest;
use serde::{Deserialize, Serialize};

use crate::catalogs::Catalogs;
use crate::peers::partition_locator::PartitionLocator;
use crate::shippers::Shippers;
use crate::stores::Stores;

/// Timeout for getting the read index from the partitions' leaders. An election takes 1 to 3 s.
const READ_INDEX_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum time to wait for a local replica to apply the read index. A slower replica is far behind, and another
/// replica is read instead.
const CATCH_UP_MAX: Duration = Duration::from_secs(2);
/// A node that is short of CPU adds its grace this many times, for receiving the entries and for applying them. Its reads then
/// wait for its writes, instead of starting again on other nodes, which may be as busy.
const CATCH_UP_GRACES: u32 = 2;

/// The pause between passes over all tenants grows by this much for each head, up to the maximum.
const PAUSE_PER_HEAD: Duration = Duration::from_millis(1);
const PAUSE_FOR_HEADS_MAX: Duration = Duration::from_secs(60);

/// What a node knew about the layouts when it chose the partitions to read.
#[derive(Clone, Copy, Debug, Default)]
pub struct LayoutVersion {
    pub epoch: u64,
    pub era: usize,
}

/// Partitions were chosen by layouts that no longer hold.
#[derive(Clone, Copy, Debug)]
pub struct OutdatedLayout;

/// The groups that a partial read takes as they are, without a read index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unconfirmed {
    pub partitions: BTreeSet<u16>,
    pub metadata: bool,
}

impl Unconfirmed {
    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty() && !self.metadata
    }

    pub fn freshness(&self) -> Freshness {
        if self.metadata { Freshness::LastKnown } else { Freshness::Current }
    }
}

/// This node's partitions.
#[derive(Debug)]
pub struct LocalPartitions {
    pub cluster: Arc<cluster::RaftNode>,
    pub locator: PartitionLocator,
    pub stores: Arc<Stores>,
    pub catalogs: Catalogs,
    pub cache: Arc<FileCache>,
    pub metrics: StorageMetrics,
    pub shippers: Shippers,
    /// Whether other nodes may have accepted samples that have not arrived here yet. A standalone node has everything
    /// that it acknowledged.
    pub is_clustered: bool,
}

impl LocalPartitions {
    /// Returns all partitions of the cluster that can have samples.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionId> + use<> {
        (0..self.cluster.partitions()).map(PartitionId)
    }

    /// Returns the catalogs of [`Self::partitions`].
    pub fn all_catalogs(&self) -> Vec<&Arc<Catalog>> {
        self.partitions().map(|id| self.catalogs.get(id)).collect()
    }

    /// Returns the tenant's current manifests of all partitions, including those without a replica on this node.
    pub async fn manifests(&self, tenant: &TenantId) -> Result<Vec<Arc<Manifest>>, CommitError> {
        Catalog::current_of(&self.all_catalogs(), tenant).await
    }

    /// Returns readers of all local partitions in their current state, without waiting for a read index.
    pub fn all(&self) -> Vec<PartitionReader> {
        self.stores.all().into_iter().map(|(id, store)| self.reader(id, store)).collect()
    }

    /// Like [`Readers::readers`], but does not wait for the groups in `unconfirmed`.
    pub async fn readers_despite(
        &self,
        unconfirmed: &Unconfirmed,
        partitions: &[PartitionId],
    ) -> Result<Vec<PartitionReader>, ReadError> {
        let is_confirmed = |partition: &PartitionId| !unconfirmed.partitions.contains(&partition.0);
        let (confirmed, others): (Vec<_>, Vec<_>) = partitions.iter().copied().partition(is_confirmed);
        let mut confirmed = self.readers(&confirmed).await?.into_iter();
        let mut others = self.current_readers(&others)?.into_iter();
        let in_order =
            partitions.iter().filter_map(|id| if is_confirmed(id) { confirmed.next() } else { others.next() });
        Ok(in_order.map(|reader| reader.with_freshness(unconfirmed.freshness())).collect())
    }

    /// Returns the tenants that have data files in any partition.
    pub async fn tenants_with_files(&self) -> Result<BTreeSet<TenantId>, PointerError> {
        let tenants = try_join_all(self.all_catalogs().into_iter().map(|catalog| catalog.tenants())).await?;
        Ok(tenants.into_iter().flatten().collect())
    }

    /// Returns the pause between two passes over all tenants, which is at least `pause_min`.
    pub fn pass_pause(&self, pause_min: Duration) -> Duration {
        let heads: usize = self.stores.all().iter().map(|(_, store)| store.tenant_count()).sum();
        (PAUSE_PER_HEAD * heads as u32).min(PAUSE_FOR_HEADS_MAX).max(pause_min)
    }

    /// Returns the disk usage of the heads and the WAL, in bytes.
    pub fn bytes(&self) -> u64 {
        let heads: u64 = self.stores.all().iter().map(|(_, store)| store.chunk_file_bytes()).sum();
        heads + self.cluster.log_bytes()
    }

    /// Returns readers of the partitions that this node leads, each with the term under which it may change their data
    /// files.
    pub fn led_partitions(&self) -> Vec<(PartitionReader, WriterTerm)> {
        let led = |reader: PartitionReader| Some((self.owner(reader.catalog().partition())?, reader));
        self.all().into_iter().filter_map(led).map(|(owner, reader)| (reader, owner)).collect()
    }

    /// Returns the reader and the term of a partition if this node leads it.
    pub fn led_partition(&self, partition: PartitionId) -> Option<(PartitionReader, WriterTerm)> {
        let owner = self.owner(partition)?;
        Some((self.reader(partition, self.stores.get(partition)?), owner))
    }

    /// Reports the replicas that have unreadable chunks, or may differ from their peers because of one, so that they are
    /// rebuilt from other replicas. Does nothing on a standalone node.
    pub fn report_damage(&self) {
        if !self.is_clustered {
            return;
        }

        let topology = self.cluster.meta().topology().latest();
        let has_peers = |partition: PartitionId| {
            topology.placement.get(usize::from(partition.0)).is_some_and(|placed| placed.replicas.len() > 1)
        };
        let stores = self.stores.all().into_iter();
        let damaged = stores.filter(|(at, store)| store.is_damaged() || (store.may_differ() && has_peers(*at)));
        self.cluster.set_unreadable(damaged.map(|(partition, _)| partition).collect());
    }

    /// Leaves the unfinished work in partitions that this node does not lead to their leaders.
    pub fn resign(&self) {
        let others = self.all_catalogs().into_iter().filter(|catalog| self.owner(catalog.partition()).is_none());
        others.for_each(|catalog| catalog.resign());
    }

    pub fn layout_version(&self) -> LayoutVersion {
        LayoutVersion { epoch: self.layout_epoch(), era: self.schedule().newest_era() }
    }

    /// Fails if partitions that have just been read were chosen by outdated layouts. The fences show an outdated epoch
    /// even to a read that has not waited for the metadata.
    pub fn check_layouts(&self, chosen_in: LayoutVersion, partitions: &[PartitionId]) -> Result<(), OutdatedLayout> {
        let own = self.layout_version();
        let is_outdated = chosen_in.epoch < own.epoch.max(self.stores.fence(partitions)) || chosen_in.era < own.era;
        if is_outdated { Err(OutdatedLayout) } else { Ok(()) }
    }

    pub fn owner(&self, partition: PartitionId) -> Option<WriterTerm> {
        let status = self.cluster.replica(partition)?.status();
        status.is_leader.then_some(WriterTerm { node: self.cluster.node_id().0, term: status.term })
    }

    fn reader(&self, partition: PartitionId, store: Arc<Partition>) -> PartitionReader {
        PartitionReader::new(store, Arc::clone(self.catalogs.get(partition)), Arc::clone(&self.cache))
    }

    /// Returns readers of the partitions in their current state.
    fn current_readers(&self, partitions: &[PartitionId]) -> Result<Vec<PartitionReader>, ReadError> {
        let reader = |id| Ok(self.reader(id, self.stores.get(id).ok_or_else(|| elsewhere(id, "it is closed"))?));
        partitions.iter().copied().map(reader).collect()
    }

    fn replica(&self, partition: PartitionId) -> Result<Arc<Group>, ReadError> {
        self.cluster.replica(partition).ok_or_else(|| elsewhere(partition, "it has no replica here"))
    }

    /// Returns a reader once the replica has applied the entry at `index`.
    async fn reader_at(
        &self,
        partition: PartitionId,
        index: u64,
        catch_up_max: Duration,
    ) -> Result<PartitionReader, ReadError> {
        let group = self.replica(partition)?;
        let store = self.stores.get(partition).ok_or_else(|| elsewhere(partition, "it has no store here"))?;
        let applied = group.wait_applied(index, catch_up_max).await;
        applied.map_err(|error| elsewhere(partition, error))?;
        // If the replica was dropped and recreated in the meantime, `store` is no longer its store.
        if !Arc::ptr_eq(&group, &self.replica(partition)?) {
            return Err(elsewhere(partition, "its replica on this node was replaced"));
        }
        Ok(self.reader(partition, store))
    }
}

fn elsewhere(partition: PartitionId, reason: impl ToString) -> ReadError {
    ReadError::Elsewhere { partition, reason: reason.to_string() }
}

#[async_trait]
impl Readers for LocalPartitions {
    fn schedule(&self) -> Schedule {
        self.cluster.meta().schedule()
    }

    fn layouts(&self, tenant: &TenantId) -> Option<Layouts> {
        self.cluster.meta().layouts_of(tenant)
    }

    fn awaits_census(&self, tenant: &TenantId) -> bool {
        self.cluster.meta().registration(tenant).0 == Registration::AwaitsCensus
    }

    fn layout_epoch(&self) -> u64 {
        self.cluster.meta().registry_status().epoch
    }

    async fn refresh_layouts(&self) -> Result<(), ReadError> {
        self.cluster.meta().refresh_layouts().await.map_err(|error| ReadError::Stopped(with_causes(&error)))
    }

    async fn readers(&self, partitions: &[PartitionId]) -> Result<Vec<PartitionReader>, ReadError> {
        if !self.is_clustered {
            return self.current_readers(partitions);
        }

        let points = self.cluster.read_indexes(partitions.iter().copied(), READ_INDEX_TIMEOUT).await;
        // Unlike `Elsewhere`, this error is final. A retry on the unreachable nodes would only hide it.
        if let Some(Err(lost)) = points.values().find(|point| matches!(point, Err(ReadIndexError::NoQuorum(_)))) {
            return Err(ReadError::Stopped(lost.to_string()));
        }

        let catch_up_max = CATCH_UP_MAX + self.cluster.grace() * CATCH_UP_GRACES;
        let mut readers = Vec::with_capacity(partitions.len());
        for &id in partitions {
            let index = match points.get(&id) {
                Some(Ok(index)) => *index,
                Some(Err(error)) => return Err(elsewhere(id, error)),
                None => return Err(elsewhere(id, "no leader confirmed what is committed")),
            };
            readers.push(self.reader_at(id, index, catch_up_max).await?);
        }

        Ok(readers)
    }

    /// Waits for the partitions and for the metadata together, so that their read indexes share calls.
    async fn readers_for(
        &self,
        tenant: &TenantId,
        partitions: &[PartitionId],
    ) -> Result<Vec<PartitionReader>, ReadError> {
        // If a replica is missing, the error of `readers` says more.
        let Ok(current) = self.current_readers(partitions) else { return self.readers(partitions).await };
        let with_manifests = PartitionReader::with_current_manifests(current, tenant).map(Ok);
        let (caught_up, with_manifests) = try_join(self.readers(partitions), with_manifests).await?;
        let unless_replaced = |(caught_up, earlier): (PartitionReader, PartitionReader)| {
            if Arc::ptr_eq(caught_up.partition(), earlier.partition()) { earlier } else { caught_up }
        };
        Ok(caught_up.into_iter().zip(with_manifests?).map(unless_replaced).collect())
    }
}

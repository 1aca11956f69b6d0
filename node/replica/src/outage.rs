//! What one read can still reach while some groups have no quorum. See `docs/adr/0054-reads-without-a-quorum.md`.
//!
//! Invariant: a read that skips the read index of a group is recorded, so that [`Outage::warnings`] reports it.

mod survey;
mod warnings;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;
use pharos_model::{Layouts, NodeId, PartitionId, Schedule, TenantId, TimeRange};
use pharos_storage::select::{PartitionReader, ReadError, Readers};

pub(crate) use self::survey::ProgressRequest;
use crate::local_partitions::{LocalPartitions, Unconfirmed};

/// How the head of a partition can be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeadAccess {
    /// The partition has a leader and is read as usual.
    Confirmed,
    /// This node has the most advanced of the reachable replicas, which may lack acknowledged writes.
    Unconfirmed(NodeId),
    /// No replica responds, so only the data files can be read.
    Unreachable,
}

/// The result of [`Outage::survey`]. It is not updated, so it should live only as long as a request.
#[derive(Debug)]
pub struct Outage {
    local: Arc<LocalPartitions>,
    unconfirmed: Unconfirmed,
    /// The best replica of each unconfirmed partition that has a reachable one.
    best: BTreeMap<PartitionId, NodeId>,
    /// The confirmed partitions whose replicas on this node have caught up.
    caught_up: BTreeSet<PartitionId>,
    /// The unconfirmed partitions that have been read.
    read: Mutex<BTreeSet<PartitionId>>,
}

impl Outage {
    /// Returns whether all groups have a quorum.
    pub fn is_empty(&self) -> bool {
        self.unconfirmed.is_empty()
    }

    /// Returns whether the reads of a tenant may need a group that has no quorum.
    pub fn concerns(&self, tenant: &TenantId) -> bool {
        let Some(layouts) = self.layouts(tenant) else { return !self.is_empty() };
        let partitions = Vec::from_iter(layouts.partitions_of(&[], TimeRange::ALL));
        self.unconfirmed.metadata || partitions.iter().any(|id| self.unconfirmed.partitions.contains(&id.0))
    }

    pub fn unconfirmed(&self) -> &Unconfirmed {
        &self.unconfirmed
    }

    pub fn head(&self, partition: PartitionId) -> HeadAccess {
        match self.best.get(&partition) {
            Some(node) => HeadAccess::Unconfirmed(*node),
            None if self.unconfirmed.partitions.contains(&partition.0) => HeadAccess::Unreachable,
            None => HeadAccess::Confirmed,
        }
    }

    /// Like [`Self::head`], and records that the partition is read.
    pub fn begin_read(&self, partition: PartitionId) -> HeadAccess {
        let access = self.head(partition);
        if access != HeadAccess::Confirmed {
            self.read.lock().insert(partition);
        }
        access
    }

    /// Returns whether the partition is best read from its replica on this node.
    pub fn is_local(&self, partition: PartitionId) -> bool {
        self.caught_up.contains(&partition) || self.best.get(&partition) == Some(&self.local.locator.own)
    }
}

#[async_trait]
impl Readers for Outage {
    fn schedule(&self) -> Schedule {
        self.local.schedule()
    }

    fn layouts(&self, tenant: &TenantId) -> Option<Layouts> {
        self.local.layouts(tenant)
    }

    fn awaits_census(&self, tenant: &TenantId) -> bool {
        self.local.awaits_census(tenant)
    }

    fn layout_epoch(&self) -> u64 {
        self.local.layout_epoch()
    }

    /// The survey has refreshed the layouts if that was possible.
    async fn refresh_layouts(&self) -> Result<(), ReadError> {
        Ok(())
    }

    async fn readers(&self, partitions: &[PartitionId]) -> Result<Vec<PartitionReader>, ReadError> {
        for partition in partitions {
            self.begin_read(*partition);
        }
        self.local.readers_despite(&self.unconfirmed, partitions).await
    }
}

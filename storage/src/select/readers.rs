//! The interface through which queries get the readers of a node's partitions.

use std::fmt;

use async_trait::async_trait;
use pharos_model::{Layouts, PartitionId, Schedule, TenantId};

use super::reader::PartitionReader;
use crate::read::ReadError;

/// A provider of partition readers: either a node whose replicas change over time, or a list of all partitions in ID
/// order.
#[async_trait]
pub trait Readers: fmt::Debug + Send + Sync {
    /// Returns the eras that this node knows.
    fn schedule(&self) -> Schedule;

    /// Returns the layouts of a tenant as this node knows them, or `None` if its series may be in any partition.
    fn layouts(&self, tenant: &TenantId) -> Option<Layouts> {
        Some(self.schedule().of_wide_tenant(tenant))
    }

    /// Returns whether a tenant may have samples although its layouts are unknown.
    fn awaits_census(&self, _tenant: &TenantId) -> bool {
        false
    }

    /// Returns a number that rises whenever a layout that was returned earlier may no longer hold.
    fn layout_epoch(&self) -> u64 {
        0
    }

    /// Waits until the layouts cover all acknowledged writes.
    async fn refresh_layouts(&self) -> Result<(), ReadError> {
        Ok(())
    }
    /// Returns a reader for each partition that sees all writes acknowledged before this call. Fails with
    /// [`ReadError::Elsewhere`] if this node cannot guarantee that for a partition.
    async fn readers(&self, partitions: &[PartitionId]) -> Result<Vec<PartitionReader>, ReadError>;
    /// Returns readers like [`Self::readers`] that also know the tenant's current manifests.
    async fn readers_for(
        &self,
        tenant: &TenantId,
        partitions: &[PartitionId],
    ) -> Result<Vec<PartitionReader>, ReadError> {
        PartitionReader::with_current_manifests(self.readers(partitions).await?, tenant).await
    }
}

#[async_trait]
impl Readers for Vec<PartitionReader> {
    fn schedule(&self) -> Schedule {
        Schedule::fixed(self.len() as u16)
    }

    async fn readers(&self, partitions: &[PartitionId]) -> Result<Vec<PartitionReader>, ReadError> {
        Ok(partitions.iter().map(|partition| self[usize::from(partition.0)].clone()).collect())
    }

    /// The readers look up manifests themselves, unless they already know them.
    async fn readers_for(&self, _: &TenantId, partitions: &[PartitionId]) -> Result<Vec<PartitionReader>, ReadError> {
        self.readers(partitions).await
    }
}

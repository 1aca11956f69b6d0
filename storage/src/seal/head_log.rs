//! The interface to the Raft log of a partition.

use async_trait::async_trait;
use bytes::Bytes;
use pharos_model::PartitionId;

use super::HeadLogError;

/// The interface through which the sealer changes the head on every replica. The node implements it with the
/// partition's proposer. Tests and tools apply commands to a head directly.
#[async_trait]
pub trait HeadLog: std::fmt::Debug + Send + Sync {
    /// Proposes one command from [`crate::record`] and waits until this replica has applied it.
    async fn propose(&self, partition: PartitionId, command: Bytes) -> Result<(), HeadLogError>;
}

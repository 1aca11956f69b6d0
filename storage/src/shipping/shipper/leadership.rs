//! The interface between a shipper and its Raft group.

use async_trait::async_trait;
use bytes::Bytes;
use pharos_model::PartitionId;

use crate::manifest::WriterTerm;
use crate::shipping::ledger::KnownChains;
use crate::shipping::replay::ReplayError;

/// What a shipper needs to know about its Raft group. The node implements it, and so do tests.
#[async_trait]
pub trait Leadership: std::fmt::Debug + Send + Sync {
    /// Confirms with a quorum that `owner` still leads, and waits until this replica has applied all that is committed.
    async fn confirm(&self, partition: PartitionId, owner: WriterTerm) -> Result<(), String>;

    /// Commits a command in the partition's Raft log, and returns its response.
    async fn propose(&self, partition: PartitionId, command: Bytes) -> Result<Bytes, String>;

    /// Returns the ledger as this replica has applied it.
    fn ledger(&self, partition: PartitionId) -> KnownChains;

    /// Replays the stored chain with [`ReplayTarget::Leader`](crate::shipping::ReplayTarget::Leader).
    async fn adopt_chain(&self, partition: PartitionId, owner: WriterTerm) -> Result<(), ReplayError>;
}

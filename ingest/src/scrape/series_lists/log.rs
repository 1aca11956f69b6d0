//! The port through which series lists are read and replicated.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use pharos_model::partition::TargetKey;
use pharos_model::{PartitionId, TenantId, TimestampMs};
use tracing::debug;

use super::super::metrics::ScrapeMetrics;
use super::table::{Change, ListKey, SeriesLists};

/// The Raft logs and the local replicas of a cluster's partitions.
pub trait ListLog: Send + Sync {
    /// Returns the partition whose leader scrapes the tenant's target with this key.
    fn partition_of(&self, tenant: &TenantId, key: TargetKey) -> PartitionId;

    /// The same for the era that has the time `at`.
    fn partition_at(&self, tenant: &TenantId, key: TargetKey, at: TimestampMs) -> PartitionId;

    fn led_partitions(&self) -> Vec<PartitionId>;

    /// Returns the lists as this node has applied them, if it has a replica of the partition.
    fn lists(&self, partition: PartitionId) -> Option<Arc<SeriesLists>>;

    /// Commits a record, and returns the response of [`SeriesLists::apply`].
    fn propose(&self, partition: PartitionId, record: Bytes) -> BoxFuture<'_, Result<Bytes, String>>;
}

/// Tries to change a list. A failure is only counted, because callers compare the list with what they want each time.
pub(crate) async fn commit(
    log: &dyn ListLog,
    partition: PartitionId,
    key: &ListKey,
    change: Change,
    metrics: &ScrapeMetrics,
) {
    let error = match log.propose(partition, change.into_command(key.clone())).await {
        Ok(refusal) if refusal.is_empty() => return,
        Ok(refusal) => String::from_utf8_lossy(&refusal).into_owned(),
        Err(error) => error,
    };
    metrics.list_changes_failed.inc();
    debug!(job = key.job, %partition, error, "cannot replicate the list of a target's series");
}

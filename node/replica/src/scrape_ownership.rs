//! What scraping needs from a cluster: which targets this node owns, and the lists of their series.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use pharos_cluster::leader_router::{OnUnknownOutcome, SendOptions};
use pharos_ingest::scrape::Ownership;
use pharos_ingest::scrape::series_lists::{ListLog, SeriesLists};
use pharos_model::partition::TargetKey;
use pharos_model::{LabelSet, PartitionId, TenantId, TimestampMs};
use tokio::sync::watch;

use crate::local_partitions::LocalPartitions;
use crate::ownership::{OwnedPartitions, partition_of_target};

/// The linger and the timeout are short, because the samples of a scrape with new series wait for the commit.
const SENDING: SendOptions =
    SendOptions { linger: Duration::from_millis(10), timeout: Duration::from_secs(2), repeat: OnUnknownOutcome::Retry };

#[derive(Debug)]
pub struct ScrapeOwnership {
    pub led: Arc<OwnedPartitions>,
    pub local: Arc<LocalPartitions>,
}

impl Ownership for ScrapeOwnership {
    fn owns(&self, tenant: &TenantId, labels: &LabelSet) -> bool {
        self.led.owns(tenant, labels)
    }

    fn may_own(&self, tenant: &TenantId, key: TargetKey) -> bool {
        self.led.may_own(tenant, key)
    }

    fn changes(&self) -> watch::Receiver<u64> {
        self.led.changes()
    }

    fn list_log(&self) -> Option<&dyn ListLog> {
        Some(self)
    }
}

impl ListLog for ScrapeOwnership {
    fn partition_of(&self, tenant: &TenantId, key: TargetKey) -> PartitionId {
        self.led.partition_of_target(tenant, key)
    }

    fn partition_at(&self, tenant: &TenantId, key: TargetKey, at: TimestampMs) -> PartitionId {
        let meta = self.local.cluster.meta();
        partition_of_target(meta, meta.schedule().era_at(at), tenant, key)
    }

    fn led_partitions(&self) -> Vec<PartitionId> {
        self.local.cluster.led_partitions().into_iter().collect()
    }

    fn lists(&self, partition: PartitionId) -> Option<Arc<SeriesLists>> {
        self.local.stores.series_lists(partition)
    }

    fn propose(&self, partition: PartitionId, record: Bytes) -> BoxFuture<'_, Result<Bytes, String>> {
        Box::pin(async move {
            self.local.cluster.propose(partition, record, SENDING).await.map_err(|error| error.to_string())
        })
    }
}

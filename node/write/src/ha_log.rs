//! Commits the elections of a tenant's HA pairs, and the progress of its sources, to the Raft log of its home partition.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use pharos_append::AppendError;
use pharos_cluster::leader_router::{OnUnknownOutcome, SendOptions};
use pharos_cluster::node::RaftNode;
use pharos_ingest::ha::ElectionLog;
use pharos_model::{TenantId, partition};

const RETRY_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct HomePartitions(pub Arc<RaftNode>);

impl ElectionLog for HomePartitions {
    fn commit(&self, tenant: &TenantId, record: Bytes, timeout: Duration) -> BoxFuture<'_, Result<Bytes, AppendError>> {
        let home = partition::home_of(tenant, self.0.cluster().partitions);
        let unavailable = |reason: String| AppendError::Unavailable { reason, retry_after: RETRY_AFTER };
        Box::pin(async move {
            // A retry is safe, because a repeated claim reports nothing new.
            let sending = SendOptions { linger: Duration::ZERO, timeout, repeat: OnUnknownOutcome::Retry };
            let response = self.0.propose(home, record, sending).await;
            response.map_err(|error| unavailable(format!("the HA pairs and sources in partition {home}: {error}")))
        })
    }
}

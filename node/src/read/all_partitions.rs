//! Gives queries access to every partition: its data files through the catalog, and its head through a copy from one of
//! its replicas. See `docs/format/eras.md` for the request.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use pharos_memory::{MemoryBudget, MemoryKind};
use pharos_model::partition::NoReplica;
use pharos_model::{Matcher, NodeId, PartitionId, SeriesFilter, StringList, TenantId, TimeRange};
use pharos_query::QueryError;
use pharos_query::read_plan::{ReadKind, ReadPlan};
use pharos_query::source::{AllPartitions, ReadError, SelectRequest};
use pharos_replica::local_partitions::{LocalPartitions, Unconfirmed};
use pharos_replica::outage::{HeadAccess, Outage};
use pharos_replica::peer_request;
use pharos_replica::peers::partition_locator::PartitionLocator;
use pharos_replica::peers::{Raw, client, rejected};
use pharos_rpc::peers::CallError;
use pharos_storage::datafile::FileCache;
use pharos_storage::manifest::{Catalog, Freshness, MatcherText};
use pharos_storage::select::{HEAD_COPY_BYTES_MAX, HeadCopy};
use pharos_watch::Latest;
use prometheus::{IntCounter, Registry};
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, SemaphorePermit};
use tracing::debug;

use crate::read::cluster_index::ClusterIndex;
use crate::read::index_query::{IndexQuery, IndexRequest};
use crate::read::workers::worker_of;

/// Maximum number of copies and lookups that a node requests at a time. Further ones wait, because a transfer fails if
/// a node already has 128 with its peer.
const REQUESTS_MAX: usize = 48;

#[derive(Clone, Debug)]
pub(crate) struct ClusterPartitions {
    local: Arc<LocalPartitions>,
    locator: PartitionLocator,
    is_query_node: bool,
    memory: MemoryBudget,
    requests: Arc<Semaphore>,
    waits: IntCounter,
    copied_bytes: IntCounter,
    /// Set for a read that accepts a partial result.
    outage: Option<Arc<Outage>>,
}

/// A request for the matching samples in the head of a partition.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CopyRequest {
    partition: u16,
    tenant: String,
    matchers: Vec<MatcherText>,
    start_ms: i64,
    end_ms: i64,
    newest_only: bool,
    start_timestamps: bool,
    filter: Option<SeriesFilter>,
    #[serde(default, skip_serializing_if = "Unconfirmed::is_empty")]
    unconfirmed: Unconfirmed,
}
peer_request!(CopyRequest: Download(CopyHead) -> Raw);

impl ClusterPartitions {
    pub(crate) fn new(
        local: Arc<LocalPartitions>,
        locator: PartitionLocator,
        is_query_node: bool,
        memory: MemoryBudget,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let copied_bytes = pharos_model::metrics::counter(
            registry,
            "pharos_query_remote_head_bytes_total",
            "Bytes of recent samples that queries on this node have fetched from the heads of other nodes.",
        )?;
        let waits = pharos_model::metrics::counter(
            registry,
            "pharos_query_remote_head_waits_total",
            "Copies of heads, and lookups of spread targets, that had to wait because too many others were running.",
        )?;

        let requests = Arc::new(Semaphore::new(REQUESTS_MAX));
        Ok(Self { local, locator, is_query_node, memory, requests, waits, copied_bytes, outage: None })
    }

    pub(crate) fn during(&self, outage: Arc<Outage>) -> Self {
        Self { outage: Some(outage), ..self.clone() }
    }

    async fn request_permit(&self) -> SemaphorePermit<'_> {
        self.waits.inc_by((self.requests.available_permits() == 0).into());
        self.requests.acquire().await.expect("the semaphore is never closed")
    }

    async fn download(&self, node: NodeId, request: &CopyRequest) -> Result<HeadCopy, CallError> {
        let _permit = self.request_permit().await;
        let Raw(bytes) = client::download_up_to(&**self.locator.peers(), node, request, HEAD_COPY_BYTES_MAX).await?;
        self.copied_bytes.inc_by(bytes.len() as u64);
        Ok(HeadCopy(bytes))
    }
}

#[async_trait]
impl AllPartitions for ClusterPartitions {
    /// In a cluster that has never changed, a storage node leaves a missing replica to another worker.
    fn reads_in_place(&self, partition: PartitionId) -> bool {
        if let Some(outage) = &self.outage {
            return outage.is_local(partition);
        }
        let has_one_era = || self.locator.topology.latest().eras.is_empty();
        !self.is_query_node && (has_one_era() || self.local.stores.get(partition).is_some())
    }

    async fn copy_head(
        &self,
        partition: PartitionId,
        request: &SelectRequest,
        filter: Option<&SeriesFilter>,
    ) -> Result<HeadCopy, ReadError> {
        let mut unconfirmed = Unconfirmed::default();
        let replicas = match self.outage.as_ref().map(|outage| outage.begin_read(partition)) {
            None | Some(HeadAccess::Confirmed) => self.locator.replicas_by_preference(partition),
            Some(HeadAccess::Unconfirmed(node)) => {
                unconfirmed.partitions.insert(partition.0);
                vec![node]
            }
            Some(HeadAccess::Unreachable) => return Ok(HeadCopy::empty()),
        };

        let choose = |plan: &ReadPlan| {
            let node = replicas.iter().find(|node| !plan.has_lost(&worker_of(**node)));
            node.copied().ok_or(NoReplica { partition: partition.0.into() })
        };

        let mut plan = ReadPlan::new(ReadKind::HeadCopy, None);
        let mut reasons = Vec::new();
        let mut next = choose(&plan).ok();
        while let Some(node) = next {
            let copied = if node == self.locator.own {
                copy_local(&self.local, &unconfirmed, partition, request, filter)
                    .await
                    .map_err(|error| error.to_string())
            } else {
                let request = CopyRequest::new(partition, request, filter, unconfirmed.clone());
                self.download(node, &request).await.map_err(|error| error.to_string())
            };

            let reason = match copied {
                Ok(copy) => return Ok(copy),
                Err(reason) => reason,
            };
            reasons.push(reason.clone());
            next = plan.retry(QueryError::Worker { worker: worker_of(node), reason }, choose).await.ok();
        }

        reasons.dedup();
        Err(ReadError::Stopped(format!(
            "cannot read the recent samples of partition {partition}: {}",
            reasons.join("; ")
        )))
    }

    async fn label_values(&self, name: &str, request: &SelectRequest) -> Option<StringList> {
        let request = IndexRequest {
            tenant: request.tenant.clone(),
            matcher_sets: vec![request.matchers.clone()],
            range: request.range,
            limit: usize::MAX,
            memory: Arc::new(self.memory.account(MemoryKind::Metadata)),
            outage: self.outage.clone(),
        };
        let _permit = self.request_permit().await;
        let index = ClusterIndex { local: &self.local };
        let values = index.texts(IndexQuery::LabelValues(name.to_owned()), &request).await;
        values.inspect_err(|error| debug!(%error, "cannot look up the spread targets of a selector")).ok()
    }

    fn catalog(&self, partition: PartitionId) -> Arc<Catalog> {
        Arc::clone(self.local.catalogs.get(partition))
    }

    fn file_cache(&self) -> Arc<FileCache> {
        Arc::clone(&self.local.cache)
    }

    fn freshness(&self) -> Freshness {
        self.outage.as_ref().map_or(Freshness::Current, |outage| outage.unconfirmed().freshness())
    }
}

impl CopyRequest {
    fn new(
        partition: PartitionId,
        request: &SelectRequest,
        filter: Option<&SeriesFilter>,
        unconfirmed: Unconfirmed,
    ) -> Self {
        Self {
            partition: partition.0,
            tenant: request.tenant.to_string(),
            matchers: request.matchers.iter().map(MatcherText::from).collect(),
            start_ms: request.range.start_ms,
            end_ms: request.range.end_ms,
            newest_only: request.newest_only,
            start_timestamps: request.start_timestamps,
            filter: filter.cloned(),
            unconfirmed,
        }
    }

    /// Handles the request of a peer.
    pub(crate) async fn respond(self, local: &LocalPartitions) -> Result<Bytes, CallError> {
        let matchers: Result<Vec<Matcher>, _> = self.matchers.iter().map(MatcherText::compile).collect();
        let request = SelectRequest {
            tenant: TenantId::new(&self.tenant).map_err(|error| rejected(error.to_string()))?,
            matchers: matchers.map_err(|error| rejected(error.to_string()))?,
            range: TimeRange::new(self.start_ms, self.end_ms),
            newest_only: self.newest_only,
            totals_only: false,
            start_timestamps: self.start_timestamps,
            downsampling: None,
        };
        let copy =
            copy_local(local, &self.unconfirmed, PartitionId(self.partition), &request, self.filter.as_ref()).await;
        copy.map(|copy| copy.0).map_err(|error| rejected(error.to_string()))
    }
}

async fn copy_local(
    local: &LocalPartitions,
    unconfirmed: &Unconfirmed,
    partition: PartitionId,
    request: &SelectRequest,
    filter: Option<&SeriesFilter>,
) -> Result<HeadCopy, ReadError> {
    local.readers_despite(unconfirmed, &[partition]).await?[0].copy_head(request, filter).await
}

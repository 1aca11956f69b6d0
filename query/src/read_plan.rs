//! Chooses the nodes that a read goes to, and decides whether and where it is retried.
//!
//! PromQL queries, SQL scans, index lookups and head copies each send their own messages, but all follow a
//! [`ReadPlan`]. A caller [assigns](ReadPlan::assign) its partitions and reads them. After a failure, it discards what it
//! has read and calls [`ReadPlan::retry`].

#[cfg(test)]
mod tests;

use std::sync::Arc;

use pharos_model::partition::NoReplica;
use pharos_model::{PartitionId, TenantId, TimestampMs};
use prometheus::IntCounter;
use tracing::{debug, warn};

use crate::error::QueryError;
use crate::placement::{Placement, PlacementSnapshot, WorkerId};
use crate::source::{ReadError, SeriesSource};

/// Reads that reach further back than this go to query nodes, if there are any.
const HISTORY_AGE_MIN_MS: i64 = 24 * 3_600_000;

/// What is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadKind {
    Query,
    SqlScan,
    Lookup,
    HeadCopy,
}

impl ReadKind {
    /// Returns how many failed nodes a read tolerates. One would not be enough, because a swap of replicas leaves two
    /// nodes behind at once.
    fn failed_nodes_max(self) -> usize {
        match self {
            Self::Query | Self::SqlScan | Self::Lookup => 2,
            Self::HeadCopy => usize::MAX,
        }
    }

    fn log_retry(self, worker: &WorkerId, error: &QueryError) {
        match self {
            Self::Query => warn!(%worker, %error, "query retried without a node that failed"),
            Self::SqlScan => warn!(%worker, %error, "SQL scan retried without a node that failed"),
            Self::Lookup => {
                warn!(node = %worker, %error, "request for labels or series retried without a node that failed")
            }
            // One query copies many heads.
            Self::HeadCopy => debug!(%worker, %error, "head copy retried without a node that failed"),
        }
    }
}

/// The state of one read across its attempts.
#[derive(Debug)]
pub struct ReadPlan {
    kind: ReadKind,
    /// `None` if this node reads everything itself.
    placement: Option<Arc<dyn Placement>>,
    /// The source by whose layouts the caller chooses partitions.
    layouts: Option<Arc<dyn SeriesSource>>,
    /// The tenant, if the read should go to query nodes.
    history_of: Option<TenantId>,
    retries: Option<IntCounter>,
    lost: Vec<WorkerId>,
    is_refreshed: bool,
}

impl ReadPlan {
    pub fn new(kind: ReadKind, placement: Option<Arc<dyn Placement>>) -> Self {
        Self { kind, placement, layouts: None, history_of: None, retries: None, lost: Vec::new(), is_refreshed: false }
    }

    /// Refreshes the layouts of `source` once if a node finds them outdated. A read without this must have refreshed
    /// them before it chose its partitions.
    pub fn with_layouts(self, source: Arc<dyn SeriesSource>) -> Self {
        Self { layouts: Some(source), ..self }
    }

    /// Counts the retries without a node that failed.
    pub(crate) fn with_retry_counter(self, retries: IntCounter) -> Self {
        Self { retries: Some(retries), ..self }
    }

    /// Prefers query nodes if there are any and the read starts long before `now_ms`.
    pub(crate) fn with_query_nodes(
        self,
        tenant: &TenantId,
        start_ms: impl FnOnce() -> TimestampMs,
        now_ms: TimestampMs,
    ) -> Self {
        let is_history = self.placement.as_ref().is_some_and(|placement| placement.has_query_nodes())
            && now_ms.saturating_sub(start_ms()) > HISTORY_AGE_MIN_MS;
        Self { history_of: is_history.then(|| tenant.clone()), ..self }
    }

    /// Assigns ascending partitions to nodes that have not failed. Returns `None` if this node reads them all.
    pub fn assign(&self, partitions: &[PartitionId]) -> Result<Option<PlacementSnapshot>, NoReplica> {
        match self.on_query_nodes(|| partitions.to_vec())? {
            None => self.on_replicas(partitions),
            snapshot => Ok(snapshot),
        }
    }

    /// Assigns `all` partitions, unless this node reads those that are `needed` itself.
    pub(crate) fn assign_all(
        &self,
        needed: &[PartitionId],
        all: impl Fn() -> Vec<PartitionId>,
    ) -> Result<Option<PlacementSnapshot>, NoReplica> {
        match self.on_query_nodes(&all)? {
            None if self.on_replicas(needed)?.is_some() => self.on_replicas(&all()),
            snapshot => Ok(snapshot),
        }
    }

    /// Prepares another attempt after `error`, and returns the nodes that `choose` picks for it. If a retry cannot help,
    /// returns the error to report.
    pub async fn retry<T>(
        &mut self,
        error: QueryError,
        choose: impl FnOnce(&Self) -> Result<T, NoReplica>,
    ) -> Result<T, QueryError> {
        if let (QueryError::OutdatedLayout { .. }, Some(source), false) = (&error, &self.layouts, self.is_refreshed) {
            source.refresh_layouts().await?;
            self.is_refreshed = true;
            return Ok(choose(self)?);
        }

        let Some(worker) = self.failed_node(&error) else { return Err(error) };
        if let (Some(placement), Some(partition)) = (&self.placement, error.unreadable_replica()) {
            placement.avoid_replica(&worker, partition);
        }
        if self.lost.len() >= self.kind.failed_nodes_max() {
            return Err(error);
        }

        // This read leaves out the whole node, because its other replicas may lag too, and each would cost a wait.
        self.lost.push(worker.clone());
        // If no other replica can replace the node, the original error says more, because it names the node.
        let Ok(chosen) = choose(self) else { return Err(error) };

        self.kind.log_retry(&worker, &error);
        if let Some(retries) = &self.retries {
            retries.inc();
        }
        Ok(chosen)
    }

    /// Returns whether the layouts cover all writes that were acknowledged before the read.
    pub fn is_refreshed(&self) -> bool {
        self.is_refreshed
    }

    pub fn has_lost(&self, worker: &WorkerId) -> bool {
        self.lost.contains(worker)
    }

    pub(crate) fn local_worker(&self) -> Option<WorkerId> {
        self.placement.as_ref()?.local_worker()
    }

    /// Returns the node that caused an error, or `None` if the read would fail on any node.
    fn failed_node(&self, error: &QueryError) -> Option<WorkerId> {
        match error {
            QueryError::Worker { worker, .. } | QueryError::UnreadableReplica { worker, .. } => Some(worker.clone()),
            QueryError::OutdatedLayout { worker } => worker.clone(),
            QueryError::Read(ReadError::Elsewhere { .. } | ReadError::DamagedChunk { .. }) => self.local_worker(),
            // Another node may have the index in its cache.
            QueryError::Read(ReadError::DataFile { .. } | ReadError::ObjectStore(_))
                if self.kind == ReadKind::Lookup =>
            {
                self.local_worker()
            }
            _ => None,
        }
    }

    fn on_query_nodes(
        &self,
        partitions: impl FnOnce() -> Vec<PartitionId>,
    ) -> Result<Option<PlacementSnapshot>, NoReplica> {
        let (Some(placement), Some(tenant)) = (&self.placement, &self.history_of) else { return Ok(None) };
        placement.on_query_nodes(tenant, &partitions(), &self.lost)
    }

    fn on_replicas(&self, partitions: &[PartitionId]) -> Result<Option<PlacementSnapshot>, NoReplica> {
        self.placement.as_ref().map_or(Ok(None), |placement| placement.snapshot(partitions, &self.lost))
    }
}

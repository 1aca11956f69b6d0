//! Sends an index lookup to one replica of each partition that can match.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use pharos_model::partition::NoReplica;
use pharos_model::{PartitionId, StringList};
use pharos_query::QueryError;
use pharos_query::placement::WorkerPartitions;
use pharos_query::read_plan::{ReadKind, ReadPlan};
use pharos_query::source::{Local, ReadError, Readers};
use pharos_replica::local_partitions::{LayoutVersion, LocalPartitions};
use pharos_replica::outage::HeadAccess;
use pharos_replica::peers::client::{self, DownloadError};
use pharos_storage::select::FilesReader;

use crate::read::index_query::{IndexQuery, IndexRequest, IndexResult, WireRequest, run_index_query, run_on_files};
use crate::read::workers::{WorkerPlacement, node_of, worker_of};

/// The indexes of all partitions of the cluster.
pub(super) struct ClusterIndex<'a> {
    pub local: &'a Arc<LocalPartitions>,
}

/// The nodes of one attempt, and the layouts by which their partitions were chosen.
struct Assignment {
    shares: Vec<WorkerPartitions>,
    /// The partitions without a reachable replica.
    files_only: Vec<FilesReader>,
    version: LayoutVersion,
}

impl ClusterIndex<'_> {
    /// Returns the merged result of a lookup of label names or values.
    pub(super) async fn texts(&self, what: IndexQuery, request: &IndexRequest) -> Result<StringList, QueryError> {
        let found = self.find(&what, request).await?;
        let lists = found.into_iter().map(|found| match found {
            IndexResult::Texts(texts) => Ok(texts),
            other => Err(unexpected_response(&other)),
        });
        let lists: Vec<StringList> = lists.collect::<Result<_, _>>()?;
        // The merged list exists alongside its inputs until they are dropped.
        let bytes: usize = lists.iter().map(StringList::memory_bytes).sum();
        request.memory.try_grow(bytes)?;
        let merged = StringList::merge(&lists, request.limit);
        drop(lists);
        request.memory.shrink(bytes);
        Ok(merged)
    }

    /// Runs the query on one replica of each partition, with the retries of its read plan.
    pub(super) async fn find(&self, what: &IndexQuery, request: &IndexRequest) -> Result<Vec<IndexResult>, QueryError> {
        let placement = self.local.is_clustered.then(|| Arc::new(WorkerPlacement(self.local.locator.clone())) as _);
        let mut plan =
            ReadPlan::new(ReadKind::Lookup, placement).with_layouts(Arc::new(Local::new(self.local.clone())));
        let mut assignment = self.assign(&plan, what, request)?;
        loop {
            match self.find_once(what, request, &assignment).await {
                Err(error) => assignment = plan.retry(error, |plan| self.assign(plan, what, request)).await?,
                found => return found,
            }
            request.memory.clear();
        }
    }

    /// Chooses the partitions to request from each node, without those that cannot match.
    fn assign(&self, plan: &ReadPlan, what: &IndexQuery, request: &IndexRequest) -> Result<Assignment, NoReplica> {
        let newest = LayoutVersion { epoch: u64::MAX, era: usize::MAX };
        // The survey of an outage has refreshed the layouts if that was possible.
        let version =
            if plan.is_refreshed() || request.outage.is_some() { newest } else { self.local.layout_version() };
        let mut partitions: Vec<PartitionId> = match self.local.layouts(&request.tenant) {
            Some(layouts) if *what != IndexQuery::Tenants => request.partitions(&layouts).into_iter().collect(),
            _ => self.local.partitions().collect(),
        };

        let mut on_best_replicas = BTreeMap::<_, Vec<_>>::new();
        let mut files_only = Vec::new();
        if let Some(outage) = &request.outage {
            for partition in std::mem::take(&mut partitions) {
                match outage.begin_read(partition) {
                    HeadAccess::Confirmed => partitions.push(partition),
                    HeadAccess::Unconfirmed(node) => {
                        on_best_replicas.entry(worker_of(node)).or_default().push(partition)
                    }
                    HeadAccess::Unreachable => files_only.push(FilesReader {
                        catalog: Arc::clone(self.local.catalogs.get(partition)),
                        cache: Arc::clone(&self.local.cache),
                        freshness: outage.unconfirmed().freshness(),
                    }),
                }
            }
        }

        let mut shares = match plan.assign(&partitions)? {
            Some(snapshot) => snapshot.shares().to_vec(),
            None if partitions.is_empty() => Vec::new(),
            None => vec![WorkerPartitions::new(worker_of(self.local.locator.own), partitions)],
        };
        shares
            .extend(on_best_replicas.into_iter().map(|(worker, partitions)| WorkerPartitions::new(worker, partitions)));
        Ok(Assignment { shares, files_only, version })
    }

    async fn find_once(
        &self,
        what: &IndexQuery,
        request: &IndexRequest,
        assignment: &Assignment,
    ) -> Result<Vec<IndexResult>, QueryError> {
        let calls = assignment.shares.iter().map(|share| self.find_at(share, what, request, assignment.version));
        let mut all = Vec::new();
        let mut failed = None;
        for result in join_all(calls).await {
            match result {
                Ok(found) => all.extend(found),
                // These come before the failure of another node, because a retry does not help with them.
                Err(error @ (QueryError::Memory(_) | QueryError::Read(ReadError::Stopped(_)))) => return Err(error),
                Err(error) => failed = Some(error),
            }
        }

        if let Some(error) = failed {
            return Err(error);
        }

        for files in &assignment.files_only {
            all.extend(Box::pin(run_on_files(files, what, request)).await?);
        }
        Ok(all)
    }

    async fn find_at(
        &self,
        share: &WorkerPartitions,
        what: &IndexQuery,
        request: &IndexRequest,
        version: LayoutVersion,
    ) -> Result<Vec<IndexResult>, QueryError> {
        let node = node_of(&share.worker).expect("the placement names nodes");
        let partitions = &share.partitions;
        if node == self.local.locator.own {
            let unconfirmed = request.outage.as_ref().map(|outage| outage.unconfirmed().clone()).unwrap_or_default();
            let found = run_index_query(self.local, what, request, partitions, &unconfirmed).await?;
            self.local.check_layouts(version, partitions).map_err(|_| QueryError::OutdatedLayout { worker: None })?;
            return Ok(found);
        }

        let wire = WireRequest::new(what, request, partitions).chosen_in(version);
        let broken = |reason: String| QueryError::Worker { worker: worker_of(node), reason };
        let peers = &**self.local.locator.peers();
        let response = client::download(peers, node, &wire, &request.memory).await;
        let response = response.map_err(|error| match error {
            DownloadError::Memory(error) => error.into(),
            DownloadError::Call(error) => broken(error.to_string()),
        })?;

        let found = response.map_err(|failure| failure.of(worker_of(node)))?;
        let found: Vec<IndexResult> = found.into_iter().map(IndexResult::from).collect();
        request.memory.try_grow(found.iter().map(IndexResult::memory_bytes).sum())?;
        Ok(found)
    }
}

pub(super) fn unexpected_response(found: &IndexResult) -> QueryError {
    QueryError::Internal(format!("a node returned an unexpected response: {found:?}"))
}

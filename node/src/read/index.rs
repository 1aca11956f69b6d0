//! Index lookups, merged over the partitions of all nodes: label names, label values, series, exemplars and head
//! statistics.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use pharos_model::partition::NoReplica;
use pharos_model::{Exemplar, LabelSet, PartitionId, StringList};
use pharos_query::QueryError;
use pharos_query::placement::WorkerPartitions;
use pharos_query::read_plan::{ReadKind, ReadPlan};
use pharos_query::source::{ReadError, Readers};
use pharos_replica::local_partitions::LayoutVersion;
use pharos_replica::outage::HeadAccess;
use pharos_replica::peers::client::{self, DownloadError};
use pharos_storage::select::FilesReader;

use crate::Node;
pub(crate) use crate::read::head_stats::HeadStats;
use crate::read::head_stats::HeadStatsTotals;
use crate::read::index_query::{
    IndexQuery, IndexResult, WireRequest, newest_across_eras, run_index_query, run_on_files,
};
pub use crate::read::index_query::{IndexRequest, Newest, NewestValue};
use crate::read::label_counts::LabelCounts;
use crate::read::workers::{WorkerPlacement, node_of, worker_of};

/// Minimum number of entries per list to request from each partition. An entry that is large in total need not be large
/// in every partition.
const PARTITION_COUNTS_MIN: usize = 1_000;

/// The nodes of one attempt, and the layouts by which their partitions were chosen.
struct Assignment {
    shares: Vec<WorkerPartitions>,
    /// The partitions without a reachable replica.
    files_only: Vec<FilesReader>,
    version: LayoutVersion,
}

impl Node {
    /// Returns the sorted label names of the matching series.
    pub async fn label_names(&self, request: IndexRequest) -> Result<StringList, QueryError> {
        self.texts(IndexQuery::LabelNames, &request).await
    }

    /// Returns the sorted values of a label among the matching series.
    pub async fn label_values(&self, name: &str, request: IndexRequest) -> Result<StringList, QueryError> {
        self.texts(IndexQuery::LabelValues(name.to_owned()), &request).await
    }

    async fn texts(&self, what: IndexQuery, request: &IndexRequest) -> Result<StringList, QueryError> {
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

    /// Returns the sorted label sets of the matching series.
    pub async fn series(&self, request: IndexRequest) -> Result<Vec<LabelSet>, QueryError> {
        let mut all = Vec::new();
        for found in self.find(&IndexQuery::Series, &request).await? {
            match found {
                IndexResult::Series(series) => all.extend(series),
                other => return Err(unexpected_response(&other)),
            }
        }
        // The stable sort is fast here, because it merges the runs that are already sorted.
        all.sort();
        all.dedup();
        all.truncate(request.limit);
        Ok(all)
    }

    /// Returns the exemplars of the series that match any of the matcher sets, grouped by series.
    pub async fn exemplars(&self, request: IndexRequest) -> Result<Vec<(LabelSet, Vec<Exemplar>)>, QueryError> {
        let mut all = BTreeMap::<LabelSet, Vec<Exemplar>>::new();
        for found in self.find(&IndexQuery::Exemplars, &request).await? {
            match found {
                IndexResult::Exemplars(found) => {
                    found.into_iter().for_each(|(series, exemplars)| all.entry(series).or_default().extend(exemplars));
                }
                other => return Err(unexpected_response(&other)),
            }
        }
        // A series that has moved has exemplars in several partitions.
        all.values_mut().for_each(|exemplars| exemplars.sort_by_key(|exemplar| exemplar.ts));
        Ok(all.into_iter().collect())
    }

    /// Returns the statistics of the tenant's heads, with the `limit` largest entries of each list.
    pub async fn head_stats(&self, mut request: IndexRequest) -> Result<HeadStats, QueryError> {
        let limit = request.limit;
        request.limit = limit.max(PARTITION_COUNTS_MIN);
        let mut merged = HeadStatsTotals::default();
        for found in self.find(&IndexQuery::HeadStats, &request).await? {
            match found {
                IndexResult::HeadStats(stats) => merged.add(stats),
                other => return Err(unexpected_response(&other)),
            }
        }
        Ok(merged.largest(limit))
    }

    /// Returns each node's counts of the series that satisfy the first matcher set.
    pub(super) async fn label_counts(
        &self,
        names: Option<Vec<String>>,
        request: &IndexRequest,
    ) -> Result<Vec<LabelCounts>, QueryError> {
        let found = self.find(&IndexQuery::LabelCounts(names), request).await?;
        let counts = found.into_iter().map(|found| match found {
            IndexResult::LabelCounts(counts) => Ok(counts),
            other => Err(unexpected_response(&other)),
        });
        counts.collect()
    }

    /// Returns the bytes that each metric's samples in the range take in data files.
    pub(crate) async fn stored_bytes(&self, request: IndexRequest) -> Result<BTreeMap<String, u64>, QueryError> {
        let mut all = BTreeMap::<String, u64>::new();
        for found in self.find(&IndexQuery::StoredBytes, &request).await? {
            let IndexResult::StoredBytes(by_metric) = found else { return Err(unexpected_response(&found)) };
            by_metric.into_iter().for_each(|(name, bytes)| *all.entry(name).or_default() += bytes);
        }
        Ok(all)
    }

    /// Returns the newest sample of each matching series that is not stale.
    pub async fn newest(&self, request: IndexRequest) -> Result<BTreeMap<LabelSet, Newest>, QueryError> {
        let mut all = BTreeMap::new();
        for found in self.find(&IndexQuery::Newest, &request).await? {
            match found {
                IndexResult::Newest(newest) => all.extend(newest),
                other => return Err(unexpected_response(&other)),
            }
        }
        // The lookup has brought the eras up to date. Across two of them, the sample or the staleness marker in one
        // partition can supersede the newest sample of another.
        if self.local.schedule().eras_in(request.range).nth(1).is_some() {
            all.clear();
            request.memory.clear();
            let during_outage = request.outage.as_ref().map(|outage| self.source_during(outage));
            all.extend(newest_across_eras(&**during_outage.as_ref().unwrap_or(&self.source), &request).await?);
        }
        Ok(all)
    }

    /// Runs the query on one replica of each partition, with the retries of its read plan.
    async fn find(&self, what: &IndexQuery, request: &IndexRequest) -> Result<Vec<IndexResult>, QueryError> {
        let placement = self.member.as_ref().map(|_| Arc::new(WorkerPlacement(self.local.locator.clone())) as _);
        let mut plan = ReadPlan::new(ReadKind::Lookup, placement).with_layouts(Arc::clone(&self.source));
        let mut assignment = self.assign(&plan, request)?;
        loop {
            match self.find_once(what, request, &assignment).await {
                Err(error) => assignment = plan.retry(error, |plan| self.assign(plan, request)).await?,
                found => return found,
            }
            request.memory.clear();
        }
    }

    /// Chooses the partitions to request from each node, without those that cannot match.
    fn assign(&self, plan: &ReadPlan, request: &IndexRequest) -> Result<Assignment, NoReplica> {
        let newest = LayoutVersion { epoch: u64::MAX, era: usize::MAX };
        // The survey of an outage has refreshed the layouts if that was possible.
        let version =
            if plan.is_refreshed() || request.outage.is_some() { newest } else { self.local.layout_version() };
        let mut partitions: Vec<PartitionId> = match self.local.layouts(&request.tenant) {
            Some(layouts) => request.partitions(&layouts).into_iter().collect(),
            None => self.local.partitions().collect(),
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
            None => vec![WorkerPartitions::new(worker_of(self.id()), partitions)],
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
        let (mut all, mut failed) = (Vec::new(), None);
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
        let (node, partitions) = (node_of(&share.worker).expect("the placement names nodes"), &share.partitions);
        if node == self.id() {
            let unconfirmed = request.outage.as_ref().map(|outage| outage.unconfirmed().clone()).unwrap_or_default();
            let found = run_index_query(&self.local, what, request, partitions, &unconfirmed).await?;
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

fn unexpected_response(found: &IndexResult) -> QueryError {
    QueryError::Internal(format!("a node returned an unexpected response: {found:?}"))
}

//! What the indexes know, merged over the partitions of all nodes: label names, label values, series, exemplars, head statistics.

use std::collections::BTreeMap;

use futures::future::join_all;
use pharos_model::{Exemplar, LabelSet, NodeId, PartitionId, StringList};
use pharos_query::QueryError;
use pharos_query::distributed::NoReplica;
use tracing::warn;

use crate::node::Node;
use crate::node::peers::client;
use crate::node::peers::client::DownloadError;
use crate::node::peers::client::method;
use crate::node::peers::partition_locator::worker_of;
pub(crate) use crate::node::read::head_stats::HeadStats;
use crate::node::read::head_stats::HeadStatsTotals;
use crate::node::read::index_query::FindAnswer;
use crate::node::read::index_query::IndexQuery;
pub use crate::node::read::index_query::IndexRequest;
use crate::node::read::index_query::IndexResult;
pub use crate::node::read::index_query::Newest;
pub use crate::node::read::index_query::NewestValue;
use crate::node::read::index_query::WireRequest;
use crate::node::read::index_query::run_index_query;

/// Nodes that one request may lose before it fails.
const FAILED_NODES_MAX: usize = 2;
/// Counts that each partition gives of a list at least: what is large in all together need not be so in each.
const PARTITION_COUNTS_MIN: usize = 1_000;

impl Node {
    /// Sorted names of the labels that the series have.
    pub async fn label_names(&self, asked: IndexRequest) -> Result<StringList, QueryError> {
        self.texts(IndexQuery::LabelNames, &asked).await
    }

    /// Sorted values that a label has among the series.
    pub async fn label_values(&self, name: &str, asked: IndexRequest) -> Result<StringList, QueryError> {
        self.texts(IndexQuery::LabelValues(name.to_owned()), &asked).await
    }

    async fn texts(&self, what: IndexQuery, asked: &IndexRequest) -> Result<StringList, QueryError> {
        let found = self.find(&what, asked).await?;
        let lists = found.into_iter().map(|found| match found {
            IndexResult::Texts(texts) => Ok(texts),
            other => Err(unexpected_response(&other)),
        });
        let lists: Vec<StringList> = lists.collect::<Result<_, _>>()?;
        // The merged list is there beside them, and then alone.
        let bytes: usize = lists.iter().map(StringList::memory_bytes).sum();
        asked.memory.try_grow(bytes)?;
        let merged = StringList::merge(&lists, asked.limit);
        drop(lists);
        asked.memory.shrink(bytes);
        Ok(merged)
    }

    /// Sorted label sets of the series.
    pub async fn series(&self, asked: IndexRequest) -> Result<Vec<LabelSet>, QueryError> {
        let mut all = Vec::new();
        for found in self.find(&IndexQuery::Series, &asked).await? {
            match found {
                IndexResult::Series(series) => all.extend(series),
                other => return Err(unexpected_response(&other)),
            }
        }
        // The stable sort merges what is sorted in stretches already.
        all.sort();
        all.dedup();
        all.truncate(asked.limit);
        Ok(all)
    }

    /// Exemplars of the series that match any of the sets, by series.
    pub async fn exemplars(&self, asked: IndexRequest) -> Result<Vec<(LabelSet, Vec<Exemplar>)>, QueryError> {
        let mut all = BTreeMap::new();
        for found in self.find(&IndexQuery::Exemplars, &asked).await? {
            match found {
                IndexResult::Exemplars(exemplars) => all.extend(exemplars),
                other => return Err(unexpected_response(&other)),
            }
        }
        Ok(all.into_iter().collect())
    }

    /// What the tenant's heads are made of, each list with its `limit` largest.
    pub async fn head_stats(&self, mut asked: IndexRequest) -> Result<HeadStats, QueryError> {
        let limit = asked.limit;
        asked.limit = limit.max(PARTITION_COUNTS_MIN);
        let mut merged = HeadStatsTotals::default();
        for found in self.find(&IndexQuery::HeadStats, &asked).await? {
            match found {
                IndexResult::HeadStats(stats) => merged.add(stats),
                other => return Err(unexpected_response(&other)),
            }
        }
        Ok(merged.largest(limit))
    }

    /// The newest sample of each series that has not ended.
    pub async fn newest(&self, asked: IndexRequest) -> Result<BTreeMap<LabelSet, Newest>, QueryError> {
        let mut all = BTreeMap::new();
        for found in self.find(&IndexQuery::Newest, &asked).await? {
            match found {
                IndexResult::Newest(newest) => all.extend(newest),
                other => return Err(unexpected_response(&other)),
            }
        }
        Ok(all)
    }

    /// Asks a node that has them for each partition, and others for those of a node that is lost.
    async fn find(&self, what: &IndexQuery, asked: &IndexRequest) -> Result<Vec<IndexResult>, QueryError> {
        let mut lost = Vec::new();
        loop {
            let shares = self.shares(&lost)?;
            let asking = shares.iter().map(|(node, partitions)| self.find_at(*node, what, asked, partitions));
            let mut answers = Vec::new();
            let mut failed = None;
            for (answer, (node, _)) in join_all(asking).await.into_iter().zip(&shares) {
                match answer {
                    Ok(found) => answers.extend(found),
                    // No other node helps against that.
                    Err(error @ QueryError::Memory(_)) => return Err(error),
                    Err(error) => failed = Some((*node, error)),
                }
            }
            let Some((node, error)) = failed else { return Ok(answers) };
            lost.push(node);
            if lost.len() > FAILED_NODES_MAX || self.shares(&lost).is_err() {
                return Err(error);
            }
            warn!(node = %worker_of(node), %error, "request for labels or series retried without a node that failed");
            drop(answers);
            asked.memory.clear();
        }
    }

    /// By node, the partitions that it is to be asked for.
    fn shares(&self, lost: &[NodeId]) -> Result<Vec<(NodeId, Vec<PartitionId>)>, NoReplica> {
        match &self.member {
            Some(_) => self.locator.shares(lost),
            None => Ok(vec![(self.id(), self.local.partitions().collect())]),
        }
    }

    async fn find_at(
        &self,
        node: NodeId,
        what: &IndexQuery,
        asked: &IndexRequest,
        partitions: &[PartitionId],
    ) -> Result<Vec<IndexResult>, QueryError> {
        if node == self.id() {
            return run_index_query(&self.local, what, asked, partitions).await;
        }
        let question = WireRequest::new(what, asked, partitions);
        let broken = |reason: String| QueryError::Worker { worker: worker_of(node), reason };
        let peers = &**self.locator.peers();
        let answer = client::download(peers, node, method::FIND, &question, &asked.memory).await;
        let answer: FindAnswer = answer.map_err(|error| match error {
            DownloadError::Memory(error) => error.into(),
            DownloadError::Call(error) => broken(error.to_string()),
        })?;
        let found = answer.map_err(|failure| failure.of(worker_of(node)))?;
        let found: Vec<IndexResult> = found.into_iter().map(IndexResult::from).collect();
        asked.memory.try_grow(found.iter().map(IndexResult::memory_bytes).sum())?;
        Ok(found)
    }
}

fn unexpected_response(found: &IndexResult) -> QueryError {
    QueryError::Internal(format!("a node answered another question: {found:?}"))
}

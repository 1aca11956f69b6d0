//! Index lookups, merged over the partitions of all nodes: label names, label values, series, exemplars and head
//! statistics.

use std::collections::BTreeMap;

use pharos_model::{Exemplar, LabelSet, StringList};
use pharos_query::QueryError;
use pharos_query::source::Readers;

use crate::Node;
use crate::read::cluster_index::{ClusterIndex, unexpected_response};
pub(crate) use crate::read::head_stats::HeadStats;
use crate::read::head_stats::HeadStatsTotals;
use crate::read::index_query::{IndexQuery, IndexResult, newest_across_eras};
pub use crate::read::index_query::{IndexRequest, Newest, NewestValue};
use crate::read::label_counts::LabelCounts;

/// Minimum number of entries per list to request from each partition. An entry that is large in total need not be large
/// in every partition.
const PARTITION_COUNTS_MIN: usize = 1_000;

impl Node {
    /// Returns the sorted label names of the matching series.
    pub async fn label_names(&self, request: IndexRequest) -> Result<StringList, QueryError> {
        self.index().texts(IndexQuery::LabelNames, &request).await
    }

    /// Returns the sorted values of a label among the matching series.
    pub async fn label_values(&self, name: &str, request: IndexRequest) -> Result<StringList, QueryError> {
        self.index().texts(IndexQuery::LabelValues(name.to_owned()), &request).await
    }

    /// Returns the sorted label sets of the matching series.
    pub async fn series(&self, request: IndexRequest) -> Result<Vec<LabelSet>, QueryError> {
        let mut all = Vec::new();
        for found in self.index().find(&IndexQuery::Series, &request).await? {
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
        for found in self.index().find(&IndexQuery::Exemplars, &request).await? {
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
        for found in self.index().find(&IndexQuery::HeadStats, &request).await? {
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
        let found = self.index().find(&IndexQuery::LabelCounts(names), request).await?;
        let counts = found.into_iter().map(|found| match found {
            IndexResult::LabelCounts(counts) => Ok(counts),
            other => Err(unexpected_response(&other)),
        });
        counts.collect()
    }

    /// Returns the bytes that each metric's samples in the range take in data files.
    pub(crate) async fn stored_bytes(&self, request: IndexRequest) -> Result<BTreeMap<String, u64>, QueryError> {
        let mut all = BTreeMap::<String, u64>::new();
        for found in self.index().find(&IndexQuery::StoredBytes, &request).await? {
            let IndexResult::StoredBytes(by_metric) = found else { return Err(unexpected_response(&found)) };
            by_metric.into_iter().for_each(|(name, bytes)| *all.entry(name).or_default() += bytes);
        }
        Ok(all)
    }

    /// Returns the newest sample of each matching series that is not stale.
    pub async fn newest(&self, request: IndexRequest) -> Result<BTreeMap<LabelSet, Newest>, QueryError> {
        let mut all = BTreeMap::new();
        for found in self.index().find(&IndexQuery::Newest, &request).await? {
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

    fn index(&self) -> ClusterIndex<'_> {
        ClusterIndex { local: &self.local }
    }
}

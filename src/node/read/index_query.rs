//! What indexes and heads know of some partitions, and the newest samples there: the question, and the answer of a node that has them.

mod newest;
mod wire;

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use pharos_model::{Exemplar, LabelSet, Matcher, PartitionId, StringList, TenantId, TimeRange};
use pharos_query::QueryError;
use pharos_query::memory::Account;
use pharos_query::source::Readers;
use pharos_storage::select::{PartitionReader, ReadError, SelectRequest};
use serde::{Deserialize, Serialize};

pub use self::newest::{Newest, NewestValue};
pub(crate) use self::wire::{FindAnswer, WireRequest, answer};
use crate::node::read::head_stats::HeadStats;
use crate::node::replicas::local_partitions::LocalPartitions;

/// Partitions that are read together, one after the other.
const GROUP_PARTITIONS: usize = 8;
/// Groups that one request reads at the same time.
const READS_MAX: usize = 8;

/// Series of a group of partitions that are read at first, what one is reckoned to take, and how many times as many are read where there
/// are more: what they take is paid for before they are read.
const SERIES_FIRST: usize = 1_000;
const SERIES_BYTES: usize = 512;
const SERIES_GROWTH: usize = 8;

/// What is asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum IndexQuery {
    /// Sorted names of the labels that the series have.
    LabelNames,
    /// Sorted values that a label has among the series.
    LabelValues(String),
    /// Sorted label sets of the series.
    Series,
    /// Exemplars of the series that satisfy one of the sets of matchers, by series.
    Exemplars,
    /// What the tenant's heads are made of.
    HeadStats,
    /// The newest sample of each series that has not ended.
    Newest,
}

/// What is asked of the indexes of partitions.
#[derive(Clone, Debug)]
pub struct IndexRequest {
    pub tenant: TenantId,
    /// Series count that satisfy one of these; all series where there is none.
    pub matcher_sets: Vec<Vec<Matcher>>,
    pub range: TimeRange,
    /// Most entries of the answer, and of each list of statistics; the first ones in order, but for series any.
    pub limit: usize,
    /// Pays for what is found.
    pub memory: Arc<Account>,
}

/// Exemplars of one series.
pub(crate) type OfSeries = (LabelSet, Vec<Exemplar>);

/// The answer of some partitions.
#[derive(Clone, Debug)]
pub(crate) enum IndexResult {
    Texts(StringList),
    Series(Vec<LabelSet>),
    Exemplars(Vec<OfSeries>),
    HeadStats(HeadStats),
    Newest(Vec<(LabelSet, Newest)>),
}

impl IndexRequest {
    fn selects(&self, newest_only: bool) -> Vec<SelectRequest> {
        let select = |matchers| SelectRequest {
            tenant: self.tenant.clone(),
            matchers,
            range: self.range,
            newest_only,
            totals_only: false,
            start_timestamps: false,
            downsampling: None,
        };
        if self.matcher_sets.is_empty() {
            vec![select(Vec::new())]
        } else {
            self.matcher_sets.iter().cloned().map(select).collect()
        }
    }
}

/// Asks partitions that are here.
pub(crate) async fn run_index_query(
    local: &LocalPartitions,
    what: &IndexQuery,
    asked: &IndexRequest,
    partitions: &[PartitionId],
) -> Result<Vec<IndexResult>, QueryError> {
    let partitions: Vec<usize> = partitions.iter().map(|partition| usize::from(partition.0)).collect();
    let readers = local.readers(&partitions).await?;
    let texts = |texts: Vec<StringList>| texts.into_iter().map(IndexResult::Texts).collect();
    let found: Vec<IndexResult> = match what {
        IndexQuery::LabelNames => {
            let read =
                |readers, select: SelectRequest| async move { PartitionReader::label_names(readers, &select).await };
            texts(of_groups(&readers, asked, read).await?.into_iter().flatten().collect())
        }
        IndexQuery::LabelValues(name) => {
            let read = |readers, select: SelectRequest| async move {
                PartitionReader::label_values(readers, name, &select).await
            };
            texts(of_groups(&readers, asked, read).await?.into_iter().flatten().collect())
        }
        IndexQuery::Series => return series(&readers, asked).await,
        IndexQuery::Exemplars => {
            readers.iter().map(|reader| IndexResult::Exemplars(exemplars(reader, asked))).collect()
        }
        IndexQuery::HeadStats => {
            let stats = readers.iter().filter_map(|reader| reader.partition().stats(&asked.tenant, asked.limit));
            let stats = stats.map(|stats| HeadStats {
                index: stats.index,
                chunks: stats.extent.chunks,
                min_ts: stats.extent.min_ts,
                max_ts: stats.extent.max_ts,
            });
            stats.map(IndexResult::HeadStats).collect()
        }
        IndexQuery::Newest => {
            let mut found = Vec::new();
            for select in asked.selects(true) {
                found.extend(newest::of_all(&readers, &select, &asked.memory).await?);
            }
            return Ok(vec![IndexResult::Newest(found)]);
        }
    };
    asked.memory.try_grow(found.iter().map(IndexResult::memory_bytes).sum())?;
    Ok(found)
}

/// Label sets, of which there may be more than fit into memory: some are read first, and all again where there are more.
async fn series(readers: &[PartitionReader], asked: &IndexRequest) -> Result<Vec<IndexResult>, QueryError> {
    let groups = readers.len().div_ceil(GROUP_PARTITIONS) * asked.matcher_sets.len().max(1);
    // More would be refused without a look at how many there are.
    let affordable = (asked.memory.limit() / SERIES_BYTES / groups.max(1)).max(1);
    let mut limit = SERIES_FIRST.min(affordable).min(asked.limit);
    loop {
        let reckoned = limit.saturating_mul(groups).saturating_mul(SERIES_BYTES);
        asked.memory.try_grow(reckoned)?;
        let read =
            |readers, select: SelectRequest| async move { PartitionReader::series(readers, &select, limit).await };
        let lists = of_groups(readers, asked, read).await?;
        if limit == asked.limit || lists.iter().all(|list| list.len() < limit) {
            let found: Vec<_> = lists.into_iter().map(|list| IndexResult::Series(list.into_iter().collect())).collect();
            let bytes: usize = found.iter().map(IndexResult::memory_bytes).sum();
            match bytes.checked_sub(reckoned) {
                Some(more) => asked.memory.try_grow(more)?,
                None => asked.memory.shrink(reckoned - bytes),
            }
            return Ok(found);
        }
        drop(lists);
        asked.memory.shrink(reckoned);
        let more = limit.saturating_mul(SERIES_GROWTH).min(asked.limit);
        limit = if limit < affordable { more.min(affordable) } else { more };
    }
}

impl IndexResult {
    /// Bytes that it takes.
    pub(crate) fn memory_bytes(&self) -> usize {
        let of_exemplars = |(labels, list): &OfSeries| {
            labels_bytes(labels) + list.iter().map(|one| 16 + labels_bytes(&one.labels)).sum::<usize>()
        };
        match self {
            Self::Texts(texts) => texts.memory_bytes(),
            Self::Series(series) => series.iter().map(labels_bytes).sum(),
            Self::Exemplars(found) => found.iter().map(of_exemplars).sum(),
            // As long as its limit, which is small.
            Self::HeadStats(_) => 0,
            Self::Newest(found) => newest::memory_bytes(found),
        }
    }
}

/// Bytes of a label set and of the place where it stands.
fn labels_bytes(labels: &LabelSet) -> usize {
    2 * size_of::<LabelSet>() + labels.as_bytes().len()
}

/// Asks each set of matchers of each group of partitions, some at a time.
async fn of_groups<T, F: Future<Output = Result<T, ReadError>>>(
    readers: &[PartitionReader],
    asked: &IndexRequest,
    read: impl Fn(Vec<PartitionReader>, SelectRequest) -> F,
) -> Result<Vec<T>, ReadError> {
    let groups = || readers.chunks(GROUP_PARTITIONS);
    let selects = asked.selects(false);
    let reads: Vec<_> =
        selects.iter().flat_map(|select| groups().map(|group| read(group.to_vec(), select.clone()))).collect();
    stream::iter(reads).buffer_unordered(READS_MAX).try_collect().await
}

fn exemplars(reader: &PartitionReader, asked: &IndexRequest) -> Vec<OfSeries> {
    if asked.matcher_sets.is_empty() {
        return Vec::new();
    }
    let found = reader.partition().exemplars(&asked.tenant, &asked.matcher_sets, asked.range);
    found.into_iter().map(|of| (of.labels, of.exemplars)).collect()
}

//! Index queries on a set of local partitions, including the lookup of their newest samples. Defines the requests and
//! results and executes the queries.

mod newest;
mod wire;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use pharos_memory::Account;
use pharos_model::partition::NoReplica;
use pharos_model::{Exemplar, LabelSet, Layouts, Matcher, PartitionId, StringList, TenantId, TimeRange};
use pharos_query::QueryError;
use pharos_query::source::{Readers, SeriesSource};
use pharos_replica::local_partitions::{LocalPartitions, Unconfirmed};
use pharos_replica::off_thread;
use pharos_replica::outage::Outage;
use pharos_storage::select::{FilesReader, LookupError, LookupLimits, PartitionReader, SelectRequest};
use serde::{Deserialize, Serialize};

pub use self::newest::{Newest, NewestValue};
pub(crate) use self::wire::{WireRequest, respond};
use crate::read::head_stats::HeadStats;
use crate::read::label_counts::{LabelCounts, VALUE_BYTES};

/// Number of partitions in a group. The partitions of a group are read sequentially.
const GROUP_PARTITIONS: usize = 8;
/// Number of groups that one request reads concurrently.
const READS_MAX: usize = 8;

/// The initial number of series to read per group of partitions, the estimated size of one series, and the factor by
/// which the number grows if there are more. The estimate is charged to the memory budget before the series are read.
const SERIES_FIRST: usize = 1_000;
const SERIES_BYTES: usize = 512;
const SERIES_GROWTH: usize = 8;

/// The kind of an index query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum IndexQuery {
    /// The sorted label names of the series.
    LabelNames,
    /// The sorted values of a label among the series.
    LabelValues(String),
    /// The sorted label sets of the series.
    Series,
    /// The exemplars of the series that match one of the matcher sets, grouped by series.
    Exemplars,
    /// The statistics of the tenant's heads.
    HeadStats,
    /// The newest sample of each series that is not stale.
    Newest,
    /// The number of series in the heads by label, for the given names or for all.
    LabelCounts(Option<Vec<String>>),
    /// The bytes of each metric in data files, whatever the matchers.
    StoredBytes,
    /// The sorted tenants that have a head, whatever the request. It needs `Feature::TenantPatterns`.
    Tenants,
}

/// The parameters of an index query.
#[derive(Clone, Debug)]
pub struct IndexRequest {
    pub tenant: TenantId,
    /// A series is selected if it matches any of these sets. With no sets, all series are selected.
    pub matcher_sets: Vec<Vec<Matcher>>,
    pub range: TimeRange,
    /// Maximum number of entries in the result, and in each list of statistics. The first entries in sort order are
    /// kept, except for series, where any may be kept.
    pub limit: usize,
    /// The account that the results are charged to.
    pub memory: Arc<Account>,
    /// The outage to work around, if the result may be partial.
    pub outage: Option<Arc<Outage>>,
}

/// Exemplars of one series.
pub(crate) type OfSeries = (LabelSet, Vec<Exemplar>);

/// The result for a set of partitions.
#[derive(Clone, Debug)]
pub(crate) enum IndexResult {
    Texts(StringList),
    Series(Vec<LabelSet>),
    Exemplars(Vec<OfSeries>),
    HeadStats(HeadStats),
    Newest(Vec<(LabelSet, Newest)>),
    LabelCounts(LabelCounts),
    StoredBytes(BTreeMap<String, u64>),
}

impl IndexRequest {
    /// Returns the partitions that can have matching series.
    pub(crate) fn partitions(&self, layouts: &Layouts) -> BTreeSet<PartitionId> {
        // Exemplars may have timestamps of their own, and some lookups ignore the range, so all eras count.
        match self.matcher_sets.as_slice() {
            [] => layouts.newest().partitions().collect(),
            sets => sets.iter().flat_map(|matchers| layouts.partitions_of(matchers, TimeRange::ALL)).collect(),
        }
    }

    fn up_to(&self, results_max: usize) -> LookupLimits {
        LookupLimits { results_max, memory: Arc::clone(&self.memory) }
    }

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

/// Returns the newest sample of each matching series, which `source` merges from all partitions that it has been in.
pub(crate) async fn newest_across_eras(
    source: &dyn SeriesSource,
    request: &IndexRequest,
) -> Result<Vec<(LabelSet, Newest)>, QueryError> {
    let mut found = Vec::new();
    for select in request.selects(true) {
        found.extend(newest::of_source(source, &select, &request.memory, Newest::of).await?);
    }
    Ok(found)
}

/// See [`pharos_rules::store::Store::abandoned`].
pub(crate) async fn abandoned(
    source: &dyn SeriesSource,
    request: &IndexRequest,
) -> Result<Vec<(LabelSet, Newest)>, QueryError> {
    let mut found = Vec::new();
    for select in request.selects(false) {
        found.extend(newest::of_source(source, &select, &request.memory, Newest::before_abandonment).await?);
    }
    Ok(found)
}

/// Runs an index query on local partitions.
pub(crate) fn run_index_query<'a>(
    local: &'a LocalPartitions,
    what: &'a IndexQuery,
    request: &'a IndexRequest,
    partitions: &'a [PartitionId],
    unconfirmed: &'a Unconfirmed,
) -> BoxFuture<'a, Result<Vec<IndexResult>, QueryError>> {
    Box::pin(async move {
        let readers = match what {
            // These read no data files, so they also work while no manifest can be loaded.
            IndexQuery::Exemplars | IndexQuery::HeadStats | IndexQuery::LabelCounts(_) | IndexQuery::Tenants => {
                local.readers_despite(unconfirmed, partitions).await?
            }
            _ if unconfirmed.is_empty() => local.readers_for(&request.tenant, partitions).await?,
            _ => local.readers_despite(unconfirmed, partitions).await?,
        };

        let limits = &request.up_to(request.limit);
        let texts = |texts: Vec<StringList>| texts.into_iter().map(IndexResult::Texts).collect();
        let found: Vec<IndexResult> = match what {
            IndexQuery::LabelNames => {
                let read = |readers, select: SelectRequest| async move {
                    PartitionReader::label_names(readers, &select, limits).await
                };
                texts(of_groups(&readers, request, read).await?.into_iter().flatten().collect())
            }
            IndexQuery::LabelValues(name) => {
                let read = |readers, select: SelectRequest| async move {
                    PartitionReader::label_values(readers, name, &select, limits).await
                };
                texts(of_groups(&readers, request, read).await?.into_iter().flatten().collect())
            }
            IndexQuery::LabelCounts(names) => return label_counts(&readers, request, names.as_ref()).await,
            IndexQuery::Tenants => {
                let tenants: BTreeSet<_> = readers.iter().flat_map(|reader| reader.partition().tenants()).collect();
                vec![IndexResult::Texts(tenants.iter().map(TenantId::as_str).collect())]
            }
            IndexQuery::StoredBytes => {
                let mut by_metric = BTreeMap::new();
                for reader in &readers {
                    Box::pin(reader.add_stored_bytes(&request.tenant, request.range, &mut by_metric)).await?;
                }
                vec![IndexResult::StoredBytes(by_metric)]
            }
            IndexQuery::Series => {
                let groups = readers.len().div_ceil(GROUP_PARTITIONS) * request.matcher_sets.len().max(1);
                let read_up_to = |limit| {
                    let read = move |readers, select: SelectRequest| async move {
                        PartitionReader::series(readers, &select, &request.up_to(limit)).await
                    };
                    of_groups(&readers, request, read)
                };
                return series(groups, request, read_up_to).await;
            }
            IndexQuery::Exemplars => {
                readers.iter().map(|reader| IndexResult::Exemplars(exemplars(reader, request))).collect()
            }
            IndexQuery::HeadStats => {
                let stats =
                    readers.iter().filter_map(|reader| reader.partition().stats(&request.tenant, request.limit));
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
                for select in request.selects(true) {
                    found.extend(newest::of_all(&readers, &select, &request.memory).await?);
                }
                return Ok(vec![IndexResult::Newest(found)]);
            }
        };

        request.memory.try_grow(found.iter().map(IndexResult::memory_bytes).sum())?;
        Ok(found)
    })
}

/// Runs an index query on the data files of a partition whose head cannot be reached.
pub(crate) async fn run_on_files(
    files: &FilesReader,
    what: &IndexQuery,
    request: &IndexRequest,
) -> Result<Vec<IndexResult>, QueryError> {
    let limits = request.up_to(request.limit);
    let mut found = Vec::new();
    for select in &request.selects(false) {
        let texts = match what {
            IndexQuery::LabelNames => files.label_names(select, &limits).await?,
            IndexQuery::LabelValues(name) => files.label_values(name, select, &limits).await?,
            IndexQuery::Series => {
                let read_up_to = |limit| async move { Ok(vec![files.series(select, &request.up_to(limit)).await?]) };
                found.extend(series(1, request, read_up_to).await?);
                continue;
            }
            IndexQuery::Exemplars | IndexQuery::HeadStats | IndexQuery::LabelCounts(_) => break,
            IndexQuery::Newest | IndexQuery::StoredBytes | IndexQuery::Tenants => {
                return Err(NoReplica { partition: files.catalog.partition().0.into() }.into());
            }
        };

        request.memory.try_grow(texts.memory_bytes())?;
        found.push(IndexResult::Texts(texts));
    }
    Ok(found)
}

/// Returns the label sets of the matching series. They may not fit in memory, so this starts with a small limit and
/// repeats the read with a larger one while there are more. `read_up_to` returns a list for each of `groups`.
async fn series<F: Future<Output = Result<Vec<BTreeSet<LabelSet>>, LookupError>>>(
    groups: usize,
    request: &IndexRequest,
    read_up_to: impl Fn(usize) -> F,
) -> Result<Vec<IndexResult>, QueryError> {
    // A larger reservation would be rejected even if there are only a few series. A quarter is left for the indexes.
    let affordable = (request.memory.limit() / 4 * 3 / SERIES_BYTES / groups.max(1)).max(1);
    let mut limit = SERIES_FIRST.min(affordable).min(request.limit);

    loop {
        let estimated = limit.saturating_mul(groups).saturating_mul(SERIES_BYTES);
        request.memory.try_grow(estimated)?;
        let lists = read_up_to(limit).await?;

        if limit == request.limit || lists.iter().all(|list| list.len() < limit) {
            let found: Vec<_> = lists.into_iter().map(|list| IndexResult::Series(list.into_iter().collect())).collect();
            let bytes: usize = found.iter().map(IndexResult::memory_bytes).sum();
            match bytes.checked_sub(estimated) {
                Some(more) => request.memory.try_grow(more)?,
                None => request.memory.shrink(estimated - bytes),
            }
            return Ok(found);
        }

        drop(lists);
        request.memory.shrink(estimated);
        let more = limit.saturating_mul(SERIES_GROWTH).min(request.limit);
        limit = if limit < affordable { more.min(affordable) } else { more };
    }
}

/// Sums the counts of the partitions for the first matcher set. Only one partition's counts are held at a time.
async fn label_counts(
    readers: &[PartitionReader],
    request: &IndexRequest,
    names: Option<&Vec<String>>,
) -> Result<Vec<IndexResult>, QueryError> {
    let mut sum = LabelCounts::default();
    let select = request.selects(false).remove(0);
    for reader in readers {
        let counts = reader.count_by_label(select.clone(), names.cloned()).await?;
        let memory = Arc::clone(&request.memory);
        sum = off_thread(move || sum.add(&counts, &memory).map(|()| sum)).await?;
    }
    Ok(vec![IndexResult::LabelCounts(sum)])
}

impl IndexResult {
    /// Returns the memory usage in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        let of_exemplars = |(labels, list): &OfSeries| {
            labels_bytes(labels) + list.iter().map(|one| 16 + labels_bytes(&one.labels)).sum::<usize>()
        };
        match self {
            Self::Texts(texts) => texts.memory_bytes(),
            Self::Series(series) => series.iter().map(labels_bytes).sum(),
            Self::Exemplars(found) => found.iter().map(of_exemplars).sum(),
            // The size is bounded by the limit, which is small.
            Self::HeadStats(_) => 0,
            Self::LabelCounts(counts) => counts.memory_bytes(),
            Self::StoredBytes(by_metric) => by_metric.keys().map(|name| VALUE_BYTES + name.len()).sum(),
            Self::Newest(found) => newest::memory_bytes(found),
        }
    }
}

/// Returns the size of a label set, including its slot in a collection.
fn labels_bytes(labels: &LabelSet) -> usize {
    2 * size_of::<LabelSet>() + labels.as_bytes().len()
}

/// Runs `read` for each matcher set and each group of partitions, with bounded concurrency.
async fn of_groups<T, F: Future<Output = Result<T, LookupError>>>(
    readers: &[PartitionReader],
    request: &IndexRequest,
    read: impl Fn(Vec<PartitionReader>, SelectRequest) -> F,
) -> Result<Vec<T>, LookupError> {
    let groups = || readers.chunks(GROUP_PARTITIONS);
    let selects = request.selects(false);
    let reads: Vec<_> =
        selects.iter().flat_map(|select| groups().map(|group| read(group.to_vec(), select.clone()))).collect();
    stream::iter(reads).buffer_unordered(READS_MAX).try_collect().await
}

fn exemplars(reader: &PartitionReader, request: &IndexRequest) -> Vec<OfSeries> {
    if request.matcher_sets.is_empty() {
        return Vec::new();
    }
    let found = reader.partition().exemplars(&request.tenant, &request.matcher_sets, request.range);
    found.into_iter().map(|of| (of.labels, of.exemplars)).collect()
}

//! Connects queries to the remote read endpoints. Which endpoints are read, and for which time range, depends on how
//! far back the local data reaches.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use futures::{FutureExt, StreamExt, TryStreamExt};
use pharos_memory::Account;
use pharos_model::{Clock, LabelSet, ReadScope, TenantId, TimeRange, TimestampMs};
use pharos_query::source::{
    ReadError as SourceError, RemoteMemory, RemoteScope, RemoteSelector, RemoteSeries, RemoteStores,
};
use pharos_query::value::Series;
use pharos_query::{HistogramSample, QueryError, Warning, WarningKind};
use pharos_remote_read::{Memory, ReadError, RemoteRead, Store, StoreQuery};
use pharos_storage::manifest::{Catalog, CommitError, Freshness};

use crate::Node;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Maximum number of concurrent requests from one query to one endpoint.
const REQUESTS_AT_ONCE_MAX: usize = 8;
/// Endpoints are also read for this long after the start of the oldest data file, or after the current time if there is
/// none. Prometheus uses the same margin, which is twice its shortest block.
const START_MARGIN: Duration = Duration::from_secs(4 * 3600);

/// The `remote_read` endpoints. Their series belong to the default tenant, like those of the scraped targets.
#[derive(Debug)]
pub struct RemoteReadClients {
    pub stores: RemoteRead,
    pub node: Arc<Node>,
    pub clock: Arc<dyn Clock>,
}

impl RemoteStores for RemoteReadClients {
    fn is_empty(&self) -> bool {
        self.stores.stores().is_empty()
    }

    fn read<'a>(
        &'a self,
        tenant: &'a TenantId,
        read_path: &'a str,
        selectors: &'a [RemoteSelector],
        memory: &'a RemoteMemory,
    ) -> BoxFuture<'a, Result<RemoteSeries, QueryError>> {
        Box::pin(async move {
            let own = self.node.cluster_id();
            // The request has already passed through this cluster, which read the other endpoints then. Using only local
            // data breaks the loop.
            if read_path.split(',').any(|cluster| cluster == own) {
                return Ok(RemoteSeries::none(selectors.len()));
            }
            let path = if read_path.is_empty() { own.to_owned() } else { format!("{read_path},{own}") };
            let with_path = |query: &StoreQuery| query.clone().through(&path);
            self.read_stores(tenant, selectors, with_path, &OfQuery(memory)).await
        })
    }
}

impl RemoteReadClients {
    /// Returns the labels of the matching series, and warnings.
    pub async fn series(
        &self,
        scope: &ReadScope,
        selectors: &[RemoteSelector],
        memory: &Account,
    ) -> Result<(Vec<LabelSet>, Vec<Warning>), QueryError> {
        let Some(remote) = of_anonymous(scope) else { return Ok(Default::default()) };
        let selectors: Vec<_> = selectors.iter().filter_map(|selector| remote.selector(selector)).collect();
        let only_labels = |query: &StoreQuery| query.clone().without_samples();
        let RemoteSeries { series, warnings, .. } =
            self.read_stores(&remote.part.tenant, &selectors, only_labels, &OfLookup(memory)).await?;
        Ok((
            series.into_iter().flatten().flatten().filter_map(|series| remote.labels(series.labels)).collect(),
            warnings,
        ))
    }

    /// Returns whether an endpoint may have data of the scope in `range`. The remote read protocol cannot query label
    /// names or values.
    pub async fn may_have(&self, scope: &ReadScope, range: TimeRange) -> Result<bool, QueryError> {
        let stores = self.stores.stores();
        let Some(remote) = of_anonymous(scope).filter(|_| !stores.is_empty()) else { return Ok(false) };
        let tenant = &remote.part.tenant;
        Ok(stores.iter().any(Store::reads_recent) || range.start_ms <= self.stored_from(tenant).await?)
    }

    async fn read_stores(
        &self,
        tenant: &TenantId,
        selectors: &[RemoteSelector],
        adapt: impl Fn(&StoreQuery) -> StoreQuery,
        memory: &dyn Memory,
    ) -> Result<RemoteSeries, QueryError> {
        let mut all = RemoteSeries::none(selectors.len());
        if *tenant != TenantId::anonymous() {
            return Ok(all);
        }

        let stores = self.stores.stores();
        let stored_from = match stores.iter().all(Store::reads_recent) {
            true => TimestampMs::MAX,
            false => self.stored_from(tenant).await?,
        };

        let reads = stores.iter().map(|store| {
            let until = if store.reads_recent() { TimestampMs::MAX } else { stored_from };
            let queries = queries(store, selectors, until).into_iter().map(|query| query.as_ref().map(&adapt));
            read_all(store, queries.collect(), memory)
        });
        let reads = join_all(reads.collect::<Vec<_>>()).await;

        for (store, read) in stores.iter().zip(reads) {
            match read {
                Ok(lists) => all.series.iter_mut().zip(lists).for_each(|(of, list)| of.push(list)),
                // Use all of an endpoint's samples or none, because sums over partial data would look correct.
                Err(error @ ReadError::NoResponse(_)) => {
                    all.warnings.push(Warning::new(WarningKind::RemoteStore, error.to_string()));
                    if store.reads_recent() {
                        all.missing_recent.get_or_insert_with(|| error.to_string());
                    }
                }
                Err(ReadError::Aborted(text)) => {
                    return Err(QueryError::RemoteStore(format!("expanding series: {text}")));
                }
                Err(ReadError::Memory(error)) => {
                    let other = |other: BoxError| QueryError::Internal(other.to_string());
                    return Err(error.downcast::<QueryError>().map_or_else(other, |own| *own));
                }
            }
        }
        Ok(all)
    }

    /// Returns the time from which all data is stored locally.
    async fn stored_from(&self, tenant: &TenantId) -> Result<TimestampMs, QueryError> {
        // The oldest file rarely changes, so a read need not fail here for lack of a quorum.
        let manifests = match self.node.manifests(tenant).await {
            Err(CommitError::Pointer(_)) => {
                Catalog::manifests_of(&self.node.local.all_catalogs(), tenant, Freshness::LastKnown).await
            }
            manifests => manifests,
        };
        let manifests = manifests.map_err(|error| SourceError::ObjectStore(error.to_string()))?;
        let oldest = manifests.iter().filter_map(|manifest| manifest.files.first()).map(|file| file.start_ms).min();
        Ok(oldest.unwrap_or_else(|| self.clock.now_ms()).saturating_add(START_MARGIN.as_millis() as i64))
    }
}

fn of_anonymous(scope: &ReadScope) -> Option<RemoteScope<'_>> {
    let part = scope.tenants().iter().find(|part| part.tenant == TenantId::anonymous())?;
    Some(RemoteScope { scope, part })
}

/// Returns the query to send to an endpoint for each selector, limited to samples up to `until`.
fn queries(store: &Store, selectors: &[RemoteSelector], until: TimestampMs) -> Vec<Option<StoreQuery>> {
    let query = |selector: &RemoteSelector| {
        let TimeRange { start_ms, end_ms } = selector.range;
        store.query(&selector.matchers, TimeRange::new(start_ms, end_ms.min(until)))
    };
    selectors.iter().map(query).collect()
}

fn read_all<'a>(
    store: &'a Store,
    queries: Vec<Option<StoreQuery>>,
    memory: &'a dyn Memory,
) -> BoxFuture<'a, Result<Vec<Vec<Series>>, ReadError>> {
    let read = move |query: Option<StoreQuery>| {
        async move {
            let Some(query) = query else { return Ok(Vec::new()) };
            let series = store.read(&query, memory).await?;
            Ok(series.into_iter().map(series_of).collect())
        }
        .boxed()
    };
    futures::stream::iter(queries).map(read).buffered(REQUESTS_AT_ONCE_MAX).try_collect().boxed()
}

fn series_of(series: pharos_remote_read::Series) -> Series {
    let pharos_remote_read::Series { labels, samples, histograms, mut start_timestamps } = series;
    start_timestamps.sort_unstable();
    let histograms = histograms.into_iter().map(|(ts, histogram)| HistogramSample { ts, histogram }).collect();
    Series { labels, samples, histograms, start_timestamps }
}

/// Charges remote data to the memory of a query.
struct OfQuery<'a>(&'a RemoteMemory);

impl Memory for OfQuery<'_> {
    fn grow(&self, bytes: usize) -> Result<(), BoxError> {
        Ok(self.0.try_grow(bytes)?)
    }

    fn shrink(&self, bytes: usize) {
        self.0.shrink(bytes);
    }
}

/// Charges remote data to the memory account of a series lookup.
struct OfLookup<'a>(&'a Account);

impl Memory for OfLookup<'_> {
    fn grow(&self, bytes: usize) -> Result<(), BoxError> {
        Ok(self.0.try_grow(bytes).map_err(QueryError::from)?)
    }

    fn shrink(&self, bytes: usize) {
        self.0.shrink(bytes);
    }
}

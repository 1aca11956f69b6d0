//! Selects units whose samples are not all in one local replica: those of a range that spans eras, and those of
//! partitions on other nodes. Data files are read from the object store, and heads are copied from their replicas.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};
use pharos_model::schedule::PartitionRead;
use pharos_model::{Layouts, Matcher, PartitionId, SeriesFilter, StringList, TenantId};
use pharos_storage::datafile::FileCache;
use pharos_storage::manifest::{Catalog, Freshness};
use pharos_storage::select::{HeadCopy, MergedPart, MergedReader, Selection};

use super::rehashed::RehashedSeries;
use super::{ReadError, ReadUnit, Readers, SelectRequest};

/// Maximum number of units that are selected together, and of heads that one unit copies at a time.
const UNITS_AT_ONCE: usize = 2;
const HEADS_AT_ONCE: usize = 8;

/// Access to every partition of a cluster. The node implements it with calls to its peers, and tests with local stores.
#[async_trait]
pub trait AllPartitions: fmt::Debug + Send + Sync {
    /// Returns whether a read of this partition alone should go to [`Readers`].
    fn reads_in_place(&self, partition: PartitionId) -> bool;

    /// Copies samples from the head of a replica that has all writes which were acknowledged before this call.
    async fn copy_head(
        &self,
        partition: PartitionId,
        request: &SelectRequest,
        filter: Option<&SeriesFilter>,
    ) -> Result<HeadCopy, ReadError>;

    /// Returns the values of a label among the matching series of all partitions, including those of all writes that
    /// were acknowledged before this call. Returns `None` if they cannot be looked up.
    async fn label_values(&self, name: &str, request: &SelectRequest) -> Option<StringList>;

    fn catalog(&self, partition: PartitionId) -> Arc<Catalog>;

    fn file_cache(&self) -> Arc<FileCache>;

    /// Returns how new the manifests must be.
    fn freshness(&self) -> Freshness {
        Freshness::Current
    }
}

/// Returns layouts that cover all writes which were acknowledged before this call.
pub(super) async fn current_layouts(readers: &dyn Readers, tenant: &TenantId) -> Result<Layouts, ReadError> {
    readers.refresh_layouts().await?;
    // A tenant that is neither registered nor awaited has no samples, so any layout will do.
    let is_new = !readers.awaits_census(tenant);
    let layouts = readers.layouts(tenant).or_else(|| is_new.then(|| readers.schedule().of_wide_tenant(tenant)));
    layouts.ok_or_else(|| {
        ReadError::Stopped(format!("the cluster is still searching for the partitions of tenant {tenant}: retry later"))
    })
}

/// Returns a selection for each of the first few units.
pub(super) async fn select_merged(
    all: &dyn AllPartitions,
    layouts: &Layouts,
    rehashed: &RehashedSeries,
    units: &[ReadUnit],
    request: &SelectRequest,
) -> Result<Vec<Selection>, ReadError> {
    try_join_all(units.iter().take(UNITS_AT_ONCE).map(|unit| select_unit(all, layouts, rehashed, *unit, request))).await
}

async fn select_unit(
    all: &dyn AllPartitions,
    layouts: &Layouts,
    rehashed: &RehashedSeries,
    unit: ReadUnit,
    request: &SelectRequest,
) -> Result<Selection, ReadError> {
    let era = unit.era();
    let home = unit.partition();
    if era > layouts.schedule().newest_era() || home.0 >= layouts.schedule().partitions() {
        return Err(ReadError::Stopped(format!("partition {home} does not exist in era {era}")));
    }

    let is_uniform = layouts.is_uniform(era, &request.matchers, request.range);
    let filter = (!is_uniform).then(|| SeriesFilter { layout: layouts.in_era(era), partition: home.0 });
    let mut reads = layouts.reads_of(era, home, &request.matchers, request.range);
    reads.retain(|read| read.jobs.is_none() || rehashed.has_target_in(home));

    let copies: Vec<_> = reads.into_iter().map(|read| read_head(all, read, request, filter.as_ref())).collect();
    let parts = stream::iter(copies).buffered(HEADS_AT_ONCE).try_collect().await?;
    let bucket = all.catalog(home).bucket().clone();
    MergedReader { bucket, cache: all.file_cache(), parts, filter, freshness: all.freshness() }.select(request).await
}

async fn read_head(
    all: &dyn AllPartitions,
    PartitionRead { partition, range, jobs }: PartitionRead,
    request: &SelectRequest,
    filter: Option<&SeriesFilter>,
) -> Result<MergedPart, ReadError> {
    let mut request = SelectRequest { range, ..request.clone() };
    // The matcher only saves work, so it is left out if its pattern is too large.
    request.matchers.extend(jobs.and_then(|jobs| Matcher::any_of("job", &jobs).ok()));
    let head = all.copy_head(partition, &request, filter).await?;
    Ok(MergedPart { catalog: all.catalog(partition), request, head })
}

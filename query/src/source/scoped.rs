//! A source that shows only the series of a [`ReadScope`], whichever tenant a request names.
//!
//! The scope applies here, below the plan. Operators such as `absent` therefore never see an enforced matcher, and the
//! series of several tenants are aggregated on the nodes that hold them.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use futures::future::try_join_all;
use pharos_model::{Layout, PartitionId, ReadScope, TenantId, TimestampMs};

use super::joined::JoinedSelections;
use super::{
    ChangesSince, Projection, ReadError, ReadUnit, Revision, SelectRequest, Selection, SeriesSource, TrackedRange,
    units_in_era,
};

/// Number of tenants whose series are selected concurrently in one partition.
const TENANTS_AT_ONCE: usize = 8;

#[derive(Debug)]
pub(crate) struct ScopedSource {
    scope: ReadScope,
    /// A source for each tenant of the scope, because a view keeps the manifests of only one.
    sources: Vec<Arc<dyn SeriesSource>>,
}

/// Returns the requests to storage that `request` stands for, each with the position of its tenant in the scope.
pub(crate) fn scoped_requests(scope: &ReadScope, request: &SelectRequest) -> Vec<(usize, SelectRequest)> {
    let requests = scope.tenants().iter().enumerate().filter_map(|(at, part)| {
        let range = scope.range(&part.tenant, request.range)?;
        let matchers = scope.matchers(part, &request.matchers)?;
        Some((at, SelectRequest { tenant: part.tenant.clone(), matchers, range, ..request.clone() }))
    });
    requests.collect()
}

impl ScopedSource {
    pub(crate) fn new(source: &Arc<dyn SeriesSource>, scope: ReadScope) -> Self {
        let view = || scope.is_cross_tenant().then(|| source.view()).flatten().unwrap_or_else(|| Arc::clone(source));
        let sources = std::iter::repeat_with(view).take(scope.tenants().len()).collect();
        Self { scope, sources }
    }

    /// Selects one tenant's series in the first of `units`, and prepares the others in the same round trip.
    async fn select_first(
        &self,
        at: usize,
        units: &[ReadUnit],
        request: &SelectRequest,
    ) -> Result<Option<(TenantId, Box<dyn Selection>)>, ReadError> {
        let source = &*self.sources[at];
        let era = units.first().copied().map_or(0, ReadUnit::era);
        // A worker that does not know the era yet would skip its new partitions.
        if era > 0 && source.layout(era, &request.tenant).is_none() {
            source.refresh_layouts().await?;
        }

        let may_match = units_in_era(source, era, request);
        if !units.first().is_some_and(|first| may_match.contains(*first)) {
            return Ok(None);
        }

        let own: Vec<_> = units.iter().filter(|unit| may_match.contains(**unit)).map(|unit| unit.partition()).collect();
        source.catch_up(&request.tenant, &own).await?;
        let selection = source.select(&units[..1], request, Projection::ALL).await?.pop();
        Ok(selection.map(|selection| (request.tenant.clone(), selection)))
    }
}

#[async_trait]
impl SeriesSource for ScopedSource {
    fn partitions(&self) -> usize {
        self.sources[0].partitions()
    }

    fn fetched_bytes_max(&self) -> u64 {
        self.sources[0].fetched_bytes_max()
    }

    fn era_at(&self, ts: TimestampMs) -> usize {
        self.sources[0].era_at(ts)
    }

    fn partition_of(&self, era: usize, request: &SelectRequest) -> Option<PartitionId> {
        match scoped_requests(&self.scope, request).as_slice() {
            [(at, only)] => self.sources[*at].partition_of(era, only),
            _ => None,
        }
    }

    /// For several tenants, this has the partitions of all their layouts, and does not locate a single series.
    fn layout(&self, era: usize, _: &TenantId) -> Option<Layout> {
        let mut shard = BTreeSet::new();
        for part in self.scope.tenants() {
            shard.extend(self.sources[0].layout(era, &part.tenant)?.shard()?.iter().copied());
        }
        Layout::new(u16::try_from(self.partitions()).ok()?, Some(shard.into_iter().collect()))
    }

    fn layout_epoch(&self) -> u64 {
        self.sources[0].layout_epoch()
    }

    async fn refresh_layouts(&self) -> Result<(), ReadError> {
        self.sources[0].refresh_layouts().await
    }

    async fn catch_up(&self, _: &TenantId, partitions: &[PartitionId]) -> Result<(), ReadError> {
        // Only a selector shows which of several tenants are read.
        if self.scope.is_cross_tenant() {
            return self.refresh_layouts().await;
        }
        self.sources[0].catch_up(self.scope.first(), partitions).await
    }

    async fn prepare(&self, units: &[ReadUnit], request: &SelectRequest) -> Result<(), ReadError> {
        match (self.sources.as_slice(), scoped_requests(&self.scope, request).as_slice()) {
            ([source], [(_, only)]) => source.prepare(units, only).await,
            _ => Ok(()),
        }
    }

    fn series_bound(&self, units: &[ReadUnit], request: &SelectRequest) -> Option<usize> {
        let requests = scoped_requests(&self.scope, request);
        requests.iter().map(|(at, request)| self.sources[*at].series_bound(units, request)).sum()
    }

    async fn select(
        &self,
        units: &[ReadUnit],
        request: &SelectRequest,
        projection: Projection,
    ) -> Result<Vec<Box<dyn Selection>>, ReadError> {
        let requests = scoped_requests(&self.scope, request);
        if let ([source], [(_, only)]) = (self.sources.as_slice(), requests.as_slice()) {
            return source.select(units, only, projection).await;
        }
        // One partition at a time, because storage bounds the memory of only one tenant's selections.
        let mut parts = Vec::new();
        for requests in requests.chunks(TENANTS_AT_ONCE) {
            let selects: Vec<_> = requests.iter().map(|(at, request)| self.select_first(*at, units, request)).collect();
            let selected = try_join_all(selects).await?;
            parts.extend(selected.into_iter().flatten().map(|(tenant, selection)| (Some(tenant), selection)));
        }
        Ok(vec![Box::new(JoinedSelections::new(parts)) as Box<dyn Selection>])
    }

    async fn track_changes(&self, tracked: &TrackedRange, since: Option<&Revision>) -> Result<ChangesSince, ReadError> {
        match self.sources.as_slice() {
            [source] => source.track_changes(tracked, since).await,
            _ => Err(ReadError::Stopped("the changes of several tenants cannot be tracked together".into())),
        }
    }
}

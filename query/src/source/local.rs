//! The source over this node's partitions, which combines each partition's head and data files.

use std::sync::Arc;

use async_trait::async_trait;
use futures::future::{BoxFuture, try_join_all};
use pharos_model::{Layout, Layouts, PartitionId, TenantId, TimeRange, TimestampMs};
use pharos_storage::select::{self, PartitionReader, PartitionVersion, Readers, SampleSlices};

use super::across_eras::{AllPartitions, current_layouts, select_merged};
use super::reader_cache::ReaderCache;
use super::rehashed::RehashedSeries;
use super::{
    ChangesSince, Condensing, DownsampledSpan, Estimate, HistogramSamples, LostSamples, Omissions, Projection,
    ReadError, ReadUnit, ResolutionRead, Revision, SampleColumns, Samples, SelectRequest, Selection, SeriesBatch,
    SeriesSamples, SeriesSource, TrackedRange,
};

/// A source that reads the partitions that this node holds, and others if it has [`AllPartitions`].
#[derive(Clone, Debug)]
pub struct Local {
    readers: Arc<dyn Readers>,
    all: Option<Arc<dyn AllPartitions>>,
    fetched_bytes_max: u64,
    /// Set if this source is the view of a query.
    cache: Option<Arc<ReaderCache>>,
}

impl Local {
    pub fn new(readers: Arc<dyn Readers>) -> Self {
        Self { readers, all: None, fetched_bytes_max: u64::MAX, cache: None }
    }

    /// Enables reads across eras, and of partitions without a local replica.
    pub fn with_all_partitions(self, all: Arc<dyn AllPartitions>) -> Self {
        Self { all: Some(all), ..self }
    }

    /// Limits the number of bytes that one query may read from the object store.
    pub fn with_fetched_bytes_max(self, fetched_bytes_max: u64) -> Self {
        Self { fetched_bytes_max, ..self }
    }

    async fn readers(&self, tenant: &TenantId, partitions: &[PartitionId]) -> Result<Vec<PartitionReader>, ReadError> {
        match &self.cache {
            Some(cache) => cache.get(&*self.readers, tenant, partitions).await,
            None => self.readers.readers_for(tenant, partitions).await,
        }
    }

    async fn readers_of_units(&self, tenant: &TenantId, units: &[ReadUnit]) -> Result<Vec<PartitionReader>, ReadError> {
        let partitions: Vec<PartitionId> = units.iter().map(|unit| unit.partition()).collect();
        self.readers(tenant, &partitions).await
    }

    fn reads_in_place(&self, partition: PartitionId) -> bool {
        self.all.as_ref().is_none_or(|all| all.reads_in_place(partition))
    }

    /// Returns how many of the leading units can be read from their own local replicas alone, as far as this node knows.
    fn count_direct(&self, units: &[ReadUnit], request: &SelectRequest) -> usize {
        let schedule = self.readers.schedule();
        let era = units.first().copied().map_or(0, ReadUnit::era);
        let is_uniform = || match self.readers.layouts(&request.tenant) {
            Some(layouts) => layouts.is_uniform(era, &request.matchers, request.range),
            None => !self.readers.awaits_census(&request.tenant),
        };
        let is_known = era <= schedule.newest_era();
        if !is_known || !(schedule.eras_in(request.range).all(|other| other == era) || is_uniform()) {
            return 0;
        }
        units.iter().take_while(|unit| unit.era() == era && self.reads_in_place(unit.partition())).count()
    }

    /// Selects from local replicas, or returns `None` if the first unit needs more than that.
    async fn select_direct(
        &self,
        units: &[ReadUnit],
        request: &SelectRequest,
        projection: Projection,
    ) -> Result<Option<Vec<Box<dyn Selection>>>, ReadError> {
        let direct = &units[..self.count_direct(units, request)];
        if direct.is_empty() {
            return Ok(None);
        }

        let readers = self.readers_of_units(&request.tenant, direct).await?;
        // Getting the readers has waited for the metadata, which may have revealed a new era.
        if self.count_direct(&direct[..1], request) == 0 {
            return Ok(None);
        }

        // A selector for one pod or host matches nothing in most partitions.
        let are_empty: Vec<bool> = readers.iter().map(|reader| reader.has_nothing(request)).collect();
        let others = readers.into_iter().zip(&are_empty).filter(|(_, is_empty)| !**is_empty).map(|(reader, _)| reader);
        let mut selected = PartitionReader::select_some(others.collect(), request, projection).await?.into_iter();
        let next = |is_empty| if is_empty { Some(Box::new(NoSeries) as _) } else { selected.next().map(boxed) };
        Ok(Some(are_empty.into_iter().map_while(next).collect()))
    }

    /// Selects the first of `units`, which needs more than its local replica, and the next ones that are read alike.
    async fn select_across(
        &self,
        all: &dyn AllPartitions,
        units: &[ReadUnit],
        request: &SelectRequest,
        projection: Projection,
    ) -> Result<Vec<Box<dyn Selection>>, ReadError> {
        let layouts = current_layouts(&*self.readers, &request.tenant).await?;
        let era = units[0].era();
        let rehashed = self.rehashed(all, &layouts, era, request).await;
        let is_affected = rehashed.has_series_in(units[0].partition());
        let is_alike = |unit: &&ReadUnit| unit.era() == era && rehashed.has_series_in(unit.partition()) == is_affected;
        let units = &units[..units.iter().take_while(is_alike).count()];
        let request = if is_affected { request } else { &rehashed.exclude_from(request) };
        if !is_affected && let Some(selections) = self.select_direct(units, request, projection).await? {
            return Ok(selections);
        }
        Ok(select_merged(all, &layouts, &rehashed, units, request).await?.into_iter().map(boxed).collect())
    }

    async fn rehashed(
        &self,
        all: &dyn AllPartitions,
        layouts: &Layouts,
        era: usize,
        request: &SelectRequest,
    ) -> RehashedSeries {
        let is_known = era <= layouts.schedule().newest_era();
        let jobs = is_known.then(|| layouts.rehashed_jobs(era, &request.matchers, request.range));
        let Some(jobs) = jobs.filter(|jobs| !jobs.is_empty()) else { return RehashedSeries::default() };
        let cell = self.cache.as_ref().map(|cache| cache.rehashed(era, &jobs, request)).unwrap_or_default();
        let dividing = layouts.in_era(era);
        cell.get_or_init(|| RehashedSeries::find(all, &dividing, jobs, request)).await.clone()
    }
}

#[async_trait]
impl SeriesSource for Local {
    fn partitions(&self) -> usize {
        self.readers.schedule().partitions().into()
    }

    fn fetched_bytes_max(&self) -> u64 {
        self.fetched_bytes_max
    }

    fn era_at(&self, ts: TimestampMs) -> usize {
        match &self.cache {
            Some(cache) => cache.schedule.get_or_init(|| self.readers.schedule()).era_at(ts),
            None => self.readers.schedule().era_at(ts),
        }
    }

    fn partition_of(&self, era: usize, request: &SelectRequest) -> Option<PartitionId> {
        self.layout(era, &request.tenant)?.of_matchers(&request.tenant, &request.matchers)
    }

    fn layout(&self, era: usize, tenant: &TenantId) -> Option<Layout> {
        let layouts = self.readers.layouts(tenant)?;
        (era <= layouts.schedule().newest_era()).then(|| layouts.in_era(era))
    }

    fn layout_epoch(&self) -> u64 {
        self.readers.layout_epoch()
    }

    async fn refresh_layouts(&self) -> Result<(), ReadError> {
        self.readers.refresh_layouts().await
    }

    fn view(&self) -> Option<Arc<dyn SeriesSource>> {
        Some(Arc::new(Self { cache: Some(Arc::default()), ..self.clone() }))
    }

    async fn catch_up(&self, tenant: &TenantId, partitions: &[PartitionId]) -> Result<(), ReadError> {
        let local: Vec<_> = partitions.iter().copied().filter(|partition| self.reads_in_place(*partition)).collect();
        if local.is_empty() && !partitions.is_empty() {
            return self.refresh_layouts().await;
        }
        self.readers(tenant, &local).await.map(drop)
    }

    async fn prepare(&self, units: &[ReadUnit], request: &SelectRequest) -> Result<(), ReadError> {
        if self.count_direct(units, request) == units.len() {
            self.readers_of_units(&request.tenant, units).await?;
        }
        Ok(())
    }

    async fn has_nothing(&self, units: &[ReadUnit], request: &SelectRequest) -> Result<bool, ReadError> {
        let are_direct = || self.count_direct(units, request) == units.len();
        if !are_direct() {
            return Ok(false);
        }
        let readers = self.readers_of_units(&request.tenant, units).await?;
        // Getting the readers has waited for the metadata, which may have revealed a new era.
        Ok(are_direct() && readers.iter().all(|reader| reader.has_nothing(request)))
    }

    fn series_bound(&self, units: &[ReadUnit], request: &SelectRequest) -> Option<usize> {
        let spans_eras = self.era_at(request.range.start_ms) != self.era_at(request.range.end_ms);
        if spans_eras && self.count_direct(units, request) < units.len() {
            return None;
        }
        let readers = self.cache.as_ref()?.cached(units.iter().copied().map(ReadUnit::partition))?;
        PartitionReader::series_bound(&readers, request)
    }

    fn known_resolution(&self, units: &[ReadUnit], request: &SelectRequest) -> ResolutionRead {
        let readers =
            self.cache.as_ref().and_then(|cache| cache.cached(units.iter().copied().map(ReadUnit::partition)));
        let known = readers.iter().flatten().filter_map(|reader| reader.known_resolution(request));
        known.fold(ResolutionRead::default(), ResolutionRead::and)
    }

    async fn select(
        &self,
        units: &[ReadUnit],
        request: &SelectRequest,
        projection: Projection,
    ) -> Result<Vec<Box<dyn Selection>>, ReadError> {
        match (self.select_direct(units, request, projection).await?, &self.all) {
            (Some(selections), _) => Ok(selections),
            (None, _) if units.is_empty() => Ok(Vec::new()),
            (None, Some(all)) => Box::pin(self.select_across(&**all, units, request, projection)).await,
            (None, None) => Err(ReadError::Stopped("this source cannot read across eras".to_owned())),
        }
    }

    async fn track_changes(&self, tracked: &TrackedRange, since: Option<&Revision>) -> Result<ChangesSince, ReadError> {
        let of_same =
            |versions: &Vec<(ReadUnit, PartitionVersion)>| versions.iter().map(|(at, _)| at).eq(&tracked.units);
        let earlier = match since {
            Some(Revision::Partitions(versions)) if of_same(versions) => Some(versions),
            _ => None,
        };

        let readers = self.readers_of_units(&tracked.tenant, &tracked.units).await?;
        let requests = tracked.units.iter().zip(&readers).enumerate().map(|(at, (unit, reader))| {
            let earlier = earlier.map(|versions| versions[at].1);
            async move {
                let (version, changed) = reader.changes_since(&tracked.tenant, tracked.until_ms, earlier).await?;
                Ok::<_, ReadError>(((*unit, version), changed))
            }
        });
        let (versions, changed): (Vec<_>, Vec<_>) = try_join_all(requests).await?.into_iter().unzip();
        let mut changed = changed.concat();

        // A caller that does not know the newest era has left out its partitions.
        let newest_era = self.readers.schedule().era_at(tracked.until_ms);
        let is_incomplete = tracked.units.iter().any(|unit| unit.era() < newest_era);
        if since.is_some() && (earlier.is_none() || is_incomplete) {
            changed.push(TimeRange::ALL);
        }

        Ok(ChangesSince { revision: Revision::Partitions(Arc::new(versions)), changed })
    }
}

#[derive(Debug)]
struct NoSeries;

#[async_trait]
impl Selection for NoSeries {
    fn series_count(&self) -> usize {
        0
    }

    fn estimate(&self) -> Estimate {
        Estimate::default()
    }

    fn memory_bytes(&self) -> usize {
        0
    }

    async fn next_batch(&mut self) -> Result<Option<Box<dyn SeriesBatch>>, ReadError> {
        Ok(None)
    }
}

#[derive(Debug)]
struct LocalSelection(select::Selection);

fn boxed(selection: select::Selection) -> Box<dyn Selection> {
    Box::new(LocalSelection(selection))
}

#[async_trait]
impl Selection for LocalSelection {
    fn series_count(&self) -> usize {
        self.0.series_count()
    }

    fn estimate(&self) -> Estimate {
        self.0.estimate()
    }

    fn memory_bytes(&self) -> usize {
        self.0.memory_bytes()
    }

    fn resolution(&self) -> ResolutionRead {
        self.0.resolution()
    }

    fn fetched_bytes(&self) -> u64 {
        self.0.fetched_bytes()
    }

    fn condense(&mut self, condensing: Condensing) {
        self.0.condense(condensing);
    }

    fn fetch_ahead(&mut self, bytes_max: u64) -> Option<BoxFuture<'_, ()>> {
        self.0.reads_remote_files().then(|| Box::pin(self.0.fetch_ahead(bytes_max)) as _)
    }

    fn lost(&self) -> &[LostSamples] {
        &self.0.lost
    }

    async fn next_batch(&mut self) -> Result<Option<Box<dyn SeriesBatch>>, ReadError> {
        let batch = self.0.next_batch().await?;
        Ok(batch.map(|batch| Box::new(batch) as Box<dyn SeriesBatch>))
    }
}

impl SeriesBatch for select::SeriesBatch {
    fn len(&self) -> usize {
        self.len()
    }

    fn label_bytes(&self, i: usize) -> &[u8] {
        self.label_bytes(i)
    }

    fn memory_bytes(&self) -> usize {
        self.memory_bytes()
    }

    fn is_short(&self, i: usize, samples_max: usize) -> bool {
        self.is_short(i, samples_max)
    }

    fn omissions(&self, i: usize) -> Omissions {
        self.omissions(i)
    }

    fn downsampled(&self, i: usize) -> &[DownsampledSpan] {
        self.downsampled(i)
    }

    fn samples<'a>(&'a self, i: usize, scratch: &'a mut SampleColumns) -> Result<SeriesSamples<'a>, ReadError> {
        let SampleSlices {
            ts,
            values,
            start_ts,
            left_out,
            histogram_ts,
            histograms,
            histogram_start_ts,
            histogram_left_out,
        } = self.samples(i, scratch)?;
        let histograms = HistogramSamples {
            ts: histogram_ts,
            list: histograms,
            start_ts: histogram_start_ts,
            left_out: histogram_left_out,
        };
        Ok(SeriesSamples { floats: Samples { ts, values }, float_start_ts: start_ts, left_out, histograms })
    }
}

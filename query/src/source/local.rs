//! The source over this node's partitions, which combines each partition's head and data files.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use futures::future::try_join_all;
use pharos_model::{Layout, TenantId, TimeRange};
use pharos_storage::select::{self, PartitionReader, PartitionVersion, SampleSlices};

use super::kept_readers::KeptReaders;
use super::{
    ChangesSince, Estimate, HistogramSamples, LostSamples, PastRawSpan, ReadError, ResolutionRead, Revision,
    SampleColumns, Samples, SelectRequest, Selection, SeriesBatch, SeriesSamples, SeriesSource, TrackedRange,
    partitions_of,
};

/// A provider of partition readers: either a node whose replicas change over time, or a list of all partitions in ID
/// order.
#[async_trait]
pub trait Readers: fmt::Debug + Send + Sync {
    /// Returns the number of partitions in the cluster.
    fn partitions(&self) -> usize;

    /// See [`SeriesSource::layout`].
    fn layout(&self, _tenant: &TenantId) -> Option<Layout> {
        u16::try_from(self.partitions()).ok().map(Layout::all)
    }

    /// See [`SeriesSource::layout_epoch`].
    fn layout_epoch(&self) -> u64 {
        0
    }

    /// See [`SeriesSource::refresh_layouts`].
    async fn refresh_layouts(&self) -> Result<(), ReadError> {
        Ok(())
    }
    /// Returns a reader for each partition that sees all writes acknowledged before this call. Fails with
    /// [`ReadError::Elsewhere`] if this node cannot guarantee that for a partition.
    async fn readers(&self, partitions: &[usize]) -> Result<Vec<PartitionReader>, ReadError>;
    /// Returns readers like [`Self::readers`] that also know the tenant's current manifests.
    async fn readers_for(&self, tenant: &TenantId, partitions: &[usize]) -> Result<Vec<PartitionReader>, ReadError> {
        PartitionReader::with_current_manifests(self.readers(partitions).await?, tenant).await
    }
}

#[async_trait]
impl Readers for Vec<PartitionReader> {
    fn partitions(&self) -> usize {
        self.len()
    }

    async fn readers(&self, partitions: &[usize]) -> Result<Vec<PartitionReader>, ReadError> {
        Ok(partitions.iter().map(|partition| self[*partition].clone()).collect())
    }
}

/// A source that reads the partitions that this node holds.
#[derive(Clone, Debug)]
pub struct Local {
    readers: Arc<dyn Readers>,
    fetched_bytes_max: u64,
    /// Set if this source is the view of a query.
    kept: Option<Arc<KeptReaders>>,
}

impl Local {
    pub fn new(readers: Arc<dyn Readers>) -> Self {
        Self { readers, fetched_bytes_max: u64::MAX, kept: None }
    }

    /// Limits the number of bytes that one query may read from the object store.
    pub fn with_fetched_bytes_max(self, fetched_bytes_max: u64) -> Self {
        Self { fetched_bytes_max, ..self }
    }

    async fn readers(&self, tenant: &TenantId, partitions: &[usize]) -> Result<Vec<PartitionReader>, ReadError> {
        match &self.kept {
            Some(kept) => kept.get(&*self.readers, tenant, partitions).await,
            None => self.readers.readers_for(tenant, partitions).await,
        }
    }
}

#[async_trait]
impl SeriesSource for Local {
    fn partitions(&self) -> usize {
        self.readers.partitions()
    }

    fn fetched_bytes_max(&self) -> u64 {
        self.fetched_bytes_max
    }

    fn partition_of(&self, request: &SelectRequest) -> Option<usize> {
        self.layout(&request.tenant)?.of_matchers(&request.tenant, &request.matchers).map(|only| usize::from(only.0))
    }

    fn layout(&self, tenant: &TenantId) -> Option<Layout> {
        self.readers.layout(tenant)
    }

    fn layout_epoch(&self) -> u64 {
        self.readers.layout_epoch()
    }

    async fn refresh_layouts(&self) -> Result<(), ReadError> {
        self.readers.refresh_layouts().await
    }

    fn view(&self) -> Option<Arc<dyn SeriesSource>> {
        Some(Arc::new(Self { kept: Some(Arc::default()), ..self.clone() }))
    }

    async fn catch_up(&self, tenant: &TenantId, partitions: &[usize]) -> Result<(), ReadError> {
        self.readers(tenant, partitions).await.map(drop)
    }

    fn head_series_bound(&self, request: &SelectRequest) -> Option<usize> {
        let readers = self.kept.as_ref()?.kept(partitions_of(self, request))?;
        readers.iter().map(|reader| reader.head_series_bound(request)).sum()
    }

    async fn select(
        &self,
        partitions: &[usize],
        request: &SelectRequest,
    ) -> Result<Vec<Box<dyn Selection>>, ReadError> {
        let readers = self.readers(&request.tenant, partitions).await?;
        let selections = PartitionReader::select_some(readers, request).await?;
        Ok(selections.into_iter().map(|selection| Box::new(LocalSelection(selection)) as Box<dyn Selection>).collect())
    }

    async fn track_changes(&self, tracked: &TrackedRange, since: Option<&Revision>) -> Result<ChangesSince, ReadError> {
        let of_same = |relied: &Vec<(usize, PartitionVersion)>| relied.iter().map(|(at, _)| at).eq(&tracked.partitions);
        let earlier = match since {
            Some(Revision::Partitions(relied)) if of_same(relied) => Some(relied),
            _ => None,
        };
        let readers = self.readers(&tracked.tenant, &tracked.partitions).await?;
        let relies = tracked.partitions.iter().zip(&readers).enumerate().map(|(at, (partition, reader))| {
            let earlier = earlier.map(|relied| relied[at].1);
            async move {
                let (relied, changed) = reader.changes_since(&tracked.tenant, tracked.until_ms, earlier).await?;
                Ok::<_, ReadError>(((*partition, relied), changed))
            }
        });
        let (relied, changed): (Vec<_>, Vec<_>) = try_join_all(relies).await?.into_iter().unzip();
        let mut changed = changed.concat();
        if since.is_some() && earlier.is_none() {
            changed.push(TimeRange::ALL);
        }
        Ok(ChangesSince { revision: Revision::Partitions(Arc::new(relied)), changed })
    }
}

#[derive(Debug)]
struct LocalSelection(select::Selection);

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

    fn past_raw(&self, i: usize) -> &[PastRawSpan] {
        self.past_raw(i)
    }

    fn samples<'a>(&'a self, i: usize, scratch: &'a mut SampleColumns) -> Result<SeriesSamples<'a>, ReadError> {
        let SampleSlices { ts, values, start_ts, left_out, histogram_ts, histograms, histogram_start_ts } =
            self.samples(i, scratch)?;
        let histograms = HistogramSamples { ts: histogram_ts, list: histograms, start_ts: histogram_start_ts };
        Ok(SeriesSamples { floats: Samples { ts, values }, float_start_ts: start_ts, left_out, histograms })
    }
}

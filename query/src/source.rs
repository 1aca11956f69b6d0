//! The interface through which every plan leaf reads series.

mod across_eras;
mod gathered;
mod in_memory;
mod joined;
mod local;
mod overlay;
mod reader_cache;
mod rehashed;
mod remote_scope;
mod remote_stores;
mod scoped;

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use futures::future::BoxFuture;
use pharos_model::{Layout, Matcher, PartitionId, TenantId, TimeRange, TimestampMs};
use pharos_storage::change_log;
pub use pharos_storage::manifest::LostSamples;
use pharos_storage::select::PartitionVersion;
pub use pharos_storage::select::{
    Condensing, DownsampledSpan, Estimate, Omissions, Preserved, Projection, ReadError, Readers, ResolutionRead,
    SampleColumns, SelectRequest,
};

pub use self::across_eras::AllPartitions;
pub(crate) use self::gathered::{GatheredSource, merged};
pub(crate) use self::in_memory::{InMemorySelection, InMemorySeries};
pub use self::local::Local;
pub use self::overlay::SeriesOverlay;
pub use self::remote_scope::RemoteScope;
pub(crate) use self::remote_scope::read_in_scope;
pub use self::remote_stores::{RemoteMemory, RemoteSelector, RemoteSeries, RemoteStores};
pub(crate) use self::scoped::{ScopedSource, scoped_requests};
pub use crate::functions::{HistogramSamples, Samples, SeriesSamples};
use crate::read_unit::partitions_of_units;
pub use crate::read_unit::{ReadUnit, UnitSet};

/// A batch of selected series. Some may have no samples.
pub trait SeriesBatch: fmt::Debug + Send + Sync {
    fn len(&self) -> usize;
    fn is_empty(&self) -> bool {
        self.len() == 0
    }
    /// Returns the canonical label bytes of series `i`.
    fn label_bytes(&self, i: usize) -> &[u8];
    /// Returns the bytes held in memory, which count against the query's memory limit.
    fn memory_bytes(&self) -> usize;
    /// Returns the samples of series `i` within the request's range, including staleness markers and any known start
    /// timestamps. Samples that are not decoded yet are decoded into `scratch`. This uses CPU but does no I/O.
    fn samples<'a>(&'a self, i: usize, scratch: &'a mut SampleColumns) -> Result<SeriesSamples<'a>, ReadError>;
    /// Returns whether series `i` is known to have only floats, and at most `samples_max` of them to decode.
    fn is_short(&self, _i: usize, _samples_max: usize) -> bool {
        false
    }

    fn omissions(&self, _i: usize) -> Omissions {
        Omissions::default()
    }

    /// Returns the time ranges in which series `i` has downsampled samples.
    fn downsampled(&self, _i: usize) -> &[DownsampledSpan] {
        &[]
    }
}

/// The matching series of one partition, each once, in no particular order.
#[async_trait]
pub trait Selection: fmt::Debug + Send {
    /// Returns the number of matching series, which is known from the index.
    fn series_count(&self) -> usize;
    /// Estimates the cost of reading the whole selection, from the indexes and a bounded number of chunks.
    fn estimate(&self) -> Estimate;
    /// Returns the bytes currently held in memory, which count against the query's memory limit. Batches already
    /// returned are excluded.
    fn memory_bytes(&self) -> usize;
    /// Returns the resolution of the selected samples, which shows whether they are downsampled.
    fn resolution(&self) -> ResolutionRead {
        ResolutionRead::default()
    }
    /// Returns the parts of the requested time range whose samples can no longer be read.
    fn lost(&self) -> &[LostSamples] {
        &[]
    }
    /// Returns the number of bytes read from the object store so far.
    fn fetched_bytes(&self) -> u64 {
        0
    }
    /// Allows later batches to have condensed samples in place of the stored ones.
    fn condense(&mut self, _condensing: Condensing) {}
    /// Returns a future that fetches what the next batch needs from a remote store, unless that exceeds `bytes_max`.
    fn fetch_ahead(&mut self, _bytes_max: u64) -> Option<BoxFuture<'_, ()>> {
        None
    }
    /// Returns the next batch of series, or `None` at the end. This is where I/O happens.
    async fn next_batch(&mut self) -> Result<Option<Box<dyn SeriesBatch>>, ReadError>;
}

/// The series of a node. In each era, a series belongs to exactly one partition. It therefore belongs to one
/// [`ReadUnit`] of that era.
///
/// The main implementations are [`Local`], for the node's partitions, and [`crate::memory_source::MemorySource`], which
/// scripts use either whole or split across workers.
#[async_trait]
pub trait SeriesSource: fmt::Debug + Send + Sync {
    /// Returns the number of partitions, which can be read in parallel.
    fn partitions(&self) -> usize;
    /// Returns the maximum number of bytes that one query may read from the object store on this node.
    fn fetched_bytes_max(&self) -> u64 {
        u64::MAX
    }
    /// Returns the era that covers a sample time. A view always gives the same result.
    fn era_at(&self, _ts: TimestampMs) -> usize {
        0
    }
    /// Returns the only partition of an era that can match the request, or `None` if any partition can.
    fn partition_of(&self, era: usize, request: &SelectRequest) -> Option<PartitionId>;
    /// Returns the layout of a tenant as this node knows it, or `None` if its series may be in any partition.
    fn layout(&self, _era: usize, _tenant: &TenantId) -> Option<Layout> {
        None
    }

    /// Returns a number that rises whenever a layout that was returned earlier may no longer hold.
    fn layout_epoch(&self) -> u64 {
        0
    }

    /// Waits until the layouts cover all acknowledged writes. [`Self::catch_up`] and [`Self::select`] do so too.
    async fn refresh_layouts(&self) -> Result<(), ReadError> {
        Ok(())
    }

    /// Returns a view for one query, which need not see writes that are acknowledged after its first use. Returns `None`
    /// if a view would save nothing.
    fn view(&self) -> Option<Arc<dyn SeriesSource>> {
        None
    }
    /// Lets a view wait for these partitions now, instead of in the first selection of each.
    async fn catch_up(&self, _tenant: &TenantId, _partitions: &[PartitionId]) -> Result<(), ReadError> {
        Ok(())
    }
    /// Lets a view wait now for the local replicas that [`Self::select`] would wait for, if those serve all units.
    async fn prepare(&self, _units: &[ReadUnit], _request: &SelectRequest) -> Result<(), ReadError> {
        Ok(())
    }
    /// Waits like [`Self::prepare`], and returns whether it is known at once that the units have no matching series.
    async fn has_nothing(&self, _units: &[ReadUnit], _request: &SelectRequest) -> Result<bool, ReadError> {
        Ok(false)
    }
    /// Returns an upper bound of the matching series in some units, if one is known at once.
    fn series_bound(&self, _units: &[ReadUnit], _request: &SelectRequest) -> Option<usize> {
        None
    }
    /// Returns the resolution of the selections in some units, as far as it is known at once. They may turn out coarser.
    fn known_resolution(&self, _units: &[ReadUnit], _request: &SelectRequest) -> ResolutionRead {
        ResolutionRead::default()
    }
    /// Returns one selection for each unit in a prefix of `units`, in order. It returns at least one
    /// selection, and no more than should be held at a time.
    ///
    /// A source may leave out the labels that `projection` lacks, so the caller must not tell series apart by them.
    async fn select(
        &self,
        units: &[ReadUnit],
        request: &SelectRequest,
        projection: Projection,
    ) -> Result<Vec<Box<dyn Selection>>, ReadError>;
    /// Starts tracking changes to the given samples, and returns the changes since `since`, the revision from an
    /// earlier call. Any later change is either visible to selections made after this call or reported by the next
    /// call.
    async fn track_changes(&self, tracked: &TrackedRange, since: Option<&Revision>) -> Result<ChangesSince, ReadError>;
}

/// The samples whose changes are tracked: those of a tenant in some partitions, up to a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrackedRange {
    pub tenant: TenantId,
    /// The units of the newest era that the caller knew when it chose them.
    pub units: Vec<ReadUnit>,
    pub until_ms: TimestampMs,
}

/// A revision of a source's tracked samples. It is meaningful only to the process that issued it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Revision {
    /// The version of each partition.
    Partitions(Arc<Vec<(ReadUnit, PartitionVersion)>>),
    /// The revision of a source that does not track partitions separately.
    Whole(change_log::Revision),
}

impl Revision {
    /// Returns the heap memory used, in bytes.
    pub fn memory_bytes(&self) -> usize {
        match self {
            Self::Partitions(versions) => size_of_val(versions.as_slice()),
            Self::Whole(_) => 0,
        }
    }
}

/// The result of [`SeriesSource::track_changes`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangesSince {
    pub revision: Revision,
    /// The time ranges in which samples have changed since the earlier revision. It covers all time if that revision
    /// belongs to another source or to other partitions.
    pub changed: Vec<TimeRange>,
}

/// Returns the units of a source that can match the request. They are those of its oldest era, because most samples of
/// a long range are in data files, which each unit then reads from its own partition.
pub fn partitions_of(source: &dyn SeriesSource, request: &SelectRequest) -> UnitSet {
    units_in_era(source, source.era_at(request.range.start_ms), request)
}

fn units_in_era(source: &dyn SeriesSource, era: usize, request: &SelectRequest) -> UnitSet {
    match source.partition_of(era, request) {
        Some(only) => UnitSet::only(era, only),
        None => match source.layout(era, &request.tenant) {
            Some(layout) => UnitSet::of_layout(era, layout),
            None => UnitSet::all(era, source.partitions()),
        },
    }
}

/// Returns the partitions that can have samples from `from_ms` on of series which satisfy the matchers, in ascending
/// order.
pub(crate) fn partitions_since(
    source: &dyn SeriesSource,
    tenant: &TenantId,
    matchers: &[Matcher],
    from_ms: TimestampMs,
) -> Vec<PartitionId> {
    let request = plain_request(tenant, matchers, TimeRange::ALL);
    let eras = source.era_at(from_ms)..=source.era_at(TimestampMs::MAX);
    partitions_of_units(eras.flat_map(|era| units_in_era(source, era, &request)))
}

/// Returns the request for the raw samples of a range.
pub(crate) fn plain_request(tenant: &TenantId, matchers: &[Matcher], range: TimeRange) -> SelectRequest {
    SelectRequest {
        tenant: tenant.clone(),
        matchers: matchers.to_vec(),
        range,
        newest_only: false,
        totals_only: false,
        start_timestamps: false,
        downsampling: None,
    }
}

/// Estimates the cost of reading from the given units of a source.
pub async fn estimate(
    source: &dyn SeriesSource,
    units: &[ReadUnit],
    request: &SelectRequest,
) -> Result<Estimate, ReadError> {
    let mut sum = Estimate::default();
    let mut left = units;
    while !left.is_empty() {
        let selections = source.select(left, request, Projection::ALL).await?;
        for more in selections.iter().map(|selection| selection.estimate()) {
            sum.series = sum.series.saturating_add(more.series);
            sum.samples = sum.samples.saturating_add(more.samples);
            sum.bytes = sum.bytes.saturating_add(more.bytes);
        }
        left = &left[selections.len()..];
    }
    Ok(sum)
}

impl<'a> From<&'a SampleColumns> for SeriesSamples<'a> {
    fn from(columns: &'a SampleColumns) -> Self {
        let SampleColumns {
            ts,
            values,
            start_ts,
            left_out,
            histogram_ts,
            histograms,
            histogram_start_ts,
            histogram_left_out,
        } = columns;
        Self {
            floats: Samples { ts, values },
            float_start_ts: start_ts,
            left_out,
            histograms: HistogramSamples {
                ts: histogram_ts,
                list: histograms,
                start_ts: histogram_start_ts,
                left_out: histogram_left_out,
            },
        }
    }
}

//! The interface for writing samples. Producers of ingested or computed samples pass them to a [`Sink`].

mod delta_origin;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::{Exemplar, LabelSet, PartitionId, Sample, TenantId, TimestampMs};

pub use self::delta_origin::{DELTA_SOURCE_SHIFT, DeltaOrigin};

/// An opaque reference to a stored series. The [`Sink`] returns it for a fresh series, and the caller sends it with
/// later samples instead of the labels. A handle may become stale at any time, which the outcome of the append reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SeriesHandle(pub u64);

/// A sample whose series is identified by a handle.
#[derive(Clone, Copy, Debug)]
pub struct KnownSample {
    pub series: SeriesHandle,
    pub ts: TimestampMs,
    pub value: f64,
}

/// A sample whose series is identified by its labels.
#[derive(Clone, Debug)]
pub struct FreshSample {
    pub labels: LabelSet,
    pub sample: Sample,
}

/// An exemplar and the series it belongs to.
#[derive(Clone, Debug)]
pub struct SeriesExemplar {
    pub series: LabelSet,
    pub exemplar: Exemplar,
}

/// The histogram samples of a batch, keyed by ascending index into the known and the fresh samples. The float values at
/// these indexes are meaningless.
#[derive(Clone, Debug, Default)]
pub struct BatchHistograms {
    pub known: Vec<(usize, PackedHistogram)>,
    pub fresh: Vec<(usize, PackedHistogram)>,
}

/// The counter start timestamps of those samples in a batch that have one, keyed by ascending index into the known and
/// the fresh samples. No timestamp is 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BatchStartTimestamps {
    pub known: Vec<(usize, TimestampMs)>,
    pub fresh: Vec<(usize, TimestampMs)>,
}

/// What distinguishes each delta of a batch from the other deltas of its series. A retry has the same ID. The lists are
/// empty, or as long as those of the known and the fresh samples.
#[derive(Clone, Debug, Default)]
pub struct BatchDeltaIds {
    pub known: Vec<u64>,
    pub fresh: Vec<u64>,
}

/// The samples of one scrape or one request, for one tenant. The samples of each series are in time order.
#[derive(Clone, Debug, Default)]
pub struct SampleBatch {
    pub tenant: TenantId,
    pub known: Vec<KnownSample>,
    pub fresh: Vec<FreshSample>,
    pub exemplars: Vec<SeriesExemplar>,
    pub histograms: BatchHistograms,
    pub start_timestamps: BatchStartTimestamps,
    /// Rejects every sample that is not newer than the newest sample of its series, regardless of the out-of-order
    /// window. This is for staleness markers: if the series has continued in the meantime, a marker between its samples
    /// would create a gap.
    pub in_order_only: bool,
    /// Accepts samples that are older than the out-of-order window. This is for backfills.
    pub may_be_any_age: bool,
    /// Whether the writer repeats the batch after a temporary error. Senders and backfills do, but scrapes and rules do
    /// not.
    pub is_retried: bool,
    /// Whether the values are deltas, which the store adds to the newest value of their series. They may be in any
    /// order. One whose timestamp and ID the series has already counted is a duplicate.
    pub is_delta: bool,
    pub delta_ids: BatchDeltaIds,
    /// How long the store may delay the batch to commit it together with others. Zero if a client is waiting for the
    /// response.
    pub linger: Duration,
    /// The request that the batch belongs to, if it came from a sender that may be catching up.
    pub request: Option<Arc<WriteRequest>>,
    /// Only returns handles for the fresh samples, and stores none of them. A sample that gets neither a handle nor a
    /// rejection has to be sent in an ordinary batch. Known samples are not stored either, and only show that live
    /// series are waiting. This needs [`Sink::stores_whole_scrapes`].
    pub creates_series_only: bool,
    /// Makes the batch a whole scrape, which has no fresh samples and ends series by these staleness markers. Each
    /// partition stores its share of both in one step, or stores nothing if one of its samples has a stale handle. This
    /// needs [`Sink::stores_whole_scrapes`].
    pub scrape_markers: Option<Arc<SampleBatch>>,
}

impl SampleBatch {
    /// Returns the timestamps of the fresh samples, and then those of the known ones.
    pub fn timestamps(&self) -> impl Iterator<Item = TimestampMs> {
        self.fresh.iter().map(|it| it.sample.ts).chain(self.known.iter().map(|it| it.ts))
    }
}

/// The state that the batches of one request share, so that the sink judges the age of all their samples alike.
#[derive(Debug)]
pub struct WriteRequest {
    has_several_parts: bool,
    reference_ms: Mutex<BTreeMap<PartitionId, TimestampMs>>,
}

impl WriteRequest {
    /// `has_several_parts` says that the first batch does not have all samples of the request.
    pub fn new(has_several_parts: bool) -> Self {
        Self { has_several_parts, reference_ms: Mutex::default() }
    }

    pub fn has_several_parts(&self) -> bool {
        self.has_several_parts
    }

    /// Returns the time of the partition's newest sample before the request, if the sink has recorded it.
    pub fn reference_ms(&self, partition: PartitionId) -> Option<TimestampMs> {
        self.reference_ms.lock().unwrap_or_else(PoisonError::into_inner).get(&partition).copied()
    }

    pub fn set_reference_ms(&self, partition: PartitionId, reference_ms: TimestampMs) {
        self.reference_ms.lock().unwrap_or_else(PoisonError::into_inner).insert(partition, reference_ms);
    }
}

/// The index of a sample in a [`SampleBatch`], or in a record built from one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum SamplePosition {
    Known(usize),
    Fresh(usize),
}

/// The reason why the store rejected a sample, permanently unless noted. The messages match those of Prometheus.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum RejectReason {
    /// The sample is older than the newest sample of its series, and out-of-order samples are not accepted.
    #[error("out of order sample")]
    OutOfOrder,
    /// The sample is older than the out-of-order window, or it is a delta in a sealed block.
    #[error("too old sample")]
    TooOld,
    /// The sample is too far in the future, or it is too old while out-of-order samples are not accepted.
    #[error("out of bounds")]
    OutOfBounds,
    /// The sample is too far in the future and was rejected before it reached the store.
    #[error("out of bounds: timestamp is too far in the future")]
    TooFarAhead,
    /// The series already has a different value at this timestamp.
    #[error("duplicate sample for timestamp")]
    DuplicateTimestamp,
    #[error("per-tenant limit of active series reached")]
    SeriesLimit,
    /// The series is new, and the memory budget for series does not allow it.
    #[error("not enough memory for new series")]
    MemoryLimit,
    /// The series no longer has the IDs of the deltas that it counted at this time, or the other server of an HA pair may
    /// have counted a part of the delta.
    #[error("delta may have been counted: it is too far behind its series, or overlaps one of another HA replica")]
    UndecidableDelta,
    /// The delta comes from the standby of an HA pair, and its copy has not been counted yet. The sender has to retry.
    #[error("the elected server of the HA pair has not sent this delta")]
    AwaitedDelta,
}

impl RejectReason {
    /// Returns the value of the `reason` label in metrics.
    pub fn reason(self) -> &'static str {
        match self {
            Self::OutOfOrder => "out_of_order",
            Self::TooOld => "too_old",
            Self::OutOfBounds => "out_of_bounds",
            Self::TooFarAhead => "too_far_ahead",
            Self::DuplicateTimestamp => "duplicate_timestamp",
            Self::SeriesLimit => "series_limit",
            Self::MemoryLimit => "memory_limit",
            Self::UndecidableDelta => "undecidable_delta",
            Self::AwaitedDelta => "awaited_delta",
        }
    }
}

/// The result of an acknowledged batch. Every sample that is not listed here is durable.
#[derive(Clone, Debug, Default)]
pub struct AppendOutcome {
    /// For each fresh sample, the handle to use for later samples, or `None` if the sample was rejected.
    pub handles: Vec<Option<SeriesHandle>>,
    /// The indexes in `known` whose handle is stale. These samples were not stored and must be resent with their
    /// labels.
    pub unknown_handles: Vec<usize>,
    pub rejected: Vec<(SamplePosition, RejectReason)>,
    /// For samples rejected with [`RejectReason::MemoryLimit`], a sentence that says which series are refused and why.
    pub memory_refusal: Option<String>,
    /// For samples that a cluster-wide series limit has rejected, a sentence with the limit and the usage.
    pub limit_refusal: Option<String>,
    /// The number of samples that already existed with the same value. They count as stored.
    pub duplicates: usize,
}

/// The reason why a whole batch was not stored, or may not have been. Retrying is always safe.
#[derive(Clone, Debug, thiserror::Error)]
pub enum AppendError {
    #[error("too many samples are waiting to be stored ({limit}): retry later")]
    Overloaded { limit: &'static str, retry_after: Duration },
    #[error("no space on disk: {reason}")]
    DiskFull { reason: String, retry_after: Duration },
    #[error("cannot store samples now: {reason}")]
    Unavailable { reason: String, retry_after: Duration },
    #[error("the samples were not stored on a quorum within {0:?}: retry later")]
    Timeout(Duration),
    #[error("the node has reached its limit of {max} tenants")]
    TooManyTenants { max: usize },
    /// A sample is too large to be stored, so a retry will also fail.
    #[error("a sample with its labels is too large: {reason}")]
    TooLarge { reason: String },
    #[error("tenant {0} is a view, which is read-only")]
    View(TenantId),
}

/// The destination of samples: the node's write router (`node/write/src/router`), or a recorder in tests.
#[async_trait]
pub trait Sink: fmt::Debug + Send + Sync {
    /// Stores a batch. Returns once every accepted sample is on disk on a quorum of its partition's replicas.
    async fn append(&self, batch: Arc<SampleBatch>) -> Result<AppendOutcome, AppendError>;

    /// Returns a sink for the batches of one task that waits for all of them, if they can share messages.
    fn joined(self: Arc<Self>) -> Option<Arc<dyn Sink>> {
        None
    }

    /// Returns whether batches may use [`SampleBatch::creates_series_only`] and [`SampleBatch::scrape_markers`].
    fn stores_whole_scrapes(&self) -> bool {
        false
    }

    /// Returns whether the samples of a batch belong to more than one partition.
    fn spans_partitions(&self, _batch: &SampleBatch) -> bool {
        false
    }

    /// Fails if no sample can be stored for the tenant, whatever the batch.
    fn check_tenant(&self, _tenant: &TenantId) -> Result<(), AppendError> {
        Ok(())
    }
}

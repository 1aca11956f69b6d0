//! The interface to the node's partitions, which provide the samples and store the sending progress of each
//! destination.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use futures::future::BoxFuture;
use pharos_model::{FloatHistogram, PartitionId, TenantId, TimeRange, TimestampMs};

use crate::position::{Behind, DueExemplars, Position, Recipient, Record, Verdict};

/// An error that prevents a partition from being sent for the time being.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct SourceError(pub String);

/// The partitions that this node leads. Implemented by the node, and by tests in memory.
pub trait Source: fmt::Debug + Send + Sync {
    fn led(&self) -> BTreeSet<PartitionId>;

    /// Returns how far the partition has been sent to a destination. On return, everything that was acknowledged before
    /// the call has been applied and can be selected.
    fn position<'a>(
        &'a self,
        partition: PartitionId,
        of: &'a Recipient,
    ) -> BoxFuture<'a, Result<Option<Position>, SourceError>>;

    /// Returns the sample times at which series move between partitions, in ascending order.
    fn era_starts(&self) -> Vec<TimestampMs> {
        Vec::new()
    }

    /// Returns whether all partitions of the cluster are known to have sent their samples before `ts`.
    fn is_sent_before<'a>(&'a self, ts: TimestampMs, of: &'a Recipient) -> BoxFuture<'a, bool>;

    /// Returns each tenant and destination for which the partition records sending progress.
    fn recipients(&self, partition: PartitionId) -> Vec<Recipient>;

    /// Returns the time ranges, by series, that contain a destination's late samples. A sample is late if it was
    /// appended after sending of the current time range began, and its timestamp is at or before the end of that range.
    /// Late samples are sent with the next range.
    fn behind(&self, partition: PartitionId, of: &Recipient) -> Behind;

    /// Returns the timestamp of the tenant's newest sample.
    fn newest_ms(&self, partition: PartitionId, tenant: &TenantId) -> Option<TimestampMs>;

    /// Returns the exemplars to send to a destination with the samples of `round`.
    fn exemplars(&self, partition: PartitionId, of: &Recipient, round: &Position) -> DueExemplars;

    /// Commits a record to the partition's Raft log.
    fn write(&self, partition: PartitionId, record: Record) -> BoxFuture<'_, Result<Verdict, SourceError>>;

    /// Selects the tenant's samples in a range, grouped by series. If `metrics` is not empty, only metrics with those
    /// names are selected.
    fn select<'a>(
        &'a self,
        partition: PartitionId,
        tenant: &'a TenantId,
        range: TimeRange,
        metrics: &'a [String],
    ) -> BoxFuture<'a, Result<Box<dyn Selection>, SourceError>>;
}

/// A point-in-time view of a partition's samples.
#[async_trait]
pub trait Selection: Send {
    /// Returns the next batch of series, or `None` at the end. This is where IO happens.
    async fn next(&mut self) -> Result<Option<Box<dyn SeriesBatch>>, SourceError>;
}

/// A batch of series with their samples.
pub trait SeriesBatch: Send {
    fn len(&self) -> usize;
    fn is_empty(&self) -> bool {
        self.len() == 0
    }
    /// Decodes series `i`. This is CPU-bound and does no IO.
    fn series(&mut self, i: usize) -> Result<SeriesSamples<'_>, SourceError>;
}

/// A series with its samples in time order, without duplicate timestamps. There are either no start timestamps or one
/// for each sample.
#[derive(Clone, Copy, Debug)]
pub struct SeriesSamples<'a> {
    /// The labels in their canonical encoding.
    pub labels: &'a [u8],
    pub ts: &'a [TimestampMs],
    pub values: &'a [f64],
    pub start_ts: &'a [TimestampMs],
    pub histogram_ts: &'a [TimestampMs],
    pub histograms: &'a [Arc<FloatHistogram>],
    pub histogram_start_ts: &'a [TimestampMs],
}

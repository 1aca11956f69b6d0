//! Where samples come from, and where it is kept what destinations have: the port to the node's partitions.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use pharos_model::{Exemplar, FloatHistogram, PartitionId, TenantId, TimeRange, TimestampMs};

use crate::position::{Behind, Position, Recipient, Record, Verdict};

/// Why a partition has to wait.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct SourceError(pub String);

/// The partitions that this node leads. Implemented by the node, and by tests in memory.
#[async_trait]
pub trait Source: fmt::Debug + Send + Sync {
    /// Whether every node knows records of this crate.
    fn is_in_force(&self) -> bool;

    fn led(&self) -> BTreeSet<PartitionId>;

    /// What a recipient has. Everything that was acknowledged before the call is applied, and can be selected.
    async fn position(&self, partition: PartitionId, of: &Recipient) -> Result<Option<Position>, SourceError>;

    /// Recipients that the partition knows.
    fn recipients(&self, partition: PartitionId) -> Vec<Recipient>;

    /// What came too late for the recipient's round under way, as of now.
    fn behind(&self, partition: PartitionId, of: &Recipient) -> Behind;

    /// The time of the tenant's newest sample.
    fn newest_ms(&self, partition: PartitionId, tenant: &TenantId) -> Option<TimestampMs>;

    /// The tenant's newest exemplars.
    async fn exemplars(&self, partition: PartitionId, tenant: &TenantId) -> Vec<SeriesExemplars>;

    /// Has a record agreed on.
    async fn write(&self, partition: PartitionId, record: Record) -> Result<Verdict, SourceError>;

    /// The tenant's samples in a range, those of each series together. Of the metrics with these names alone, if any are named.
    async fn select(
        &self,
        partition: PartitionId,
        tenant: &TenantId,
        range: TimeRange,
        metrics: &[String],
    ) -> Result<Box<dyn Selection>, SourceError>;
}

/// Exemplars of one series, each later than the one before.
#[derive(Clone, Debug, PartialEq)]
pub struct SeriesExemplars {
    /// Canonical.
    pub labels: Vec<u8>,
    pub exemplars: Vec<Exemplar>,
}

/// Samples of a partition at one moment.
#[async_trait]
pub trait Selection: Send {
    /// The next series; `None` at the end. IO happens here.
    async fn next(&mut self) -> Result<Option<Box<dyn SeriesBatch>>, SourceError>;
}

/// Some series with their samples.
pub trait SeriesBatch: Send {
    fn len(&self) -> usize;
    fn is_empty(&self) -> bool {
        self.len() == 0
    }
    /// Series `i`. CPU work, no IO.
    fn series(&mut self, i: usize) -> Result<SeriesSamples<'_>, SourceError>;
}

/// A series, with its samples in order of time. No time is there twice. Start timestamps are missing, or there is one for each sample.
#[derive(Clone, Copy, Debug)]
pub struct SeriesSamples<'a> {
    /// Canonical.
    pub labels: &'a [u8],
    pub ts: &'a [TimestampMs],
    pub values: &'a [f64],
    pub start_ts: &'a [TimestampMs],
    pub histogram_ts: &'a [TimestampMs],
    pub histograms: &'a [Arc<FloatHistogram>],
    pub histogram_start_ts: &'a [TimestampMs],
}

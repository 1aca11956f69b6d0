//! The name by which a worker recognizes the requests that may share one [view](crate::source::SeriesSource::view).

use uuid::Uuid;

/// Identifies one attempt of a query, or a group of queries with [shared scans](super::SharedScans).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReadId {
    pub high: u64,
    pub low: u64,
}

impl ReadId {
    /// Returns an ID that no other read of any node has. Its value affects neither a result nor the order of any work.
    pub(crate) fn unique() -> Self {
        let (high, low) = Uuid::new_v4().as_u64_pair();
        Self { high, low }
    }
}

//! The messages by which a worker tracks changes to its samples for the results cache of a coordinator.

use pharos_model::TimeRange;

use crate::source::{Revision, TrackedRange};

/// Starts tracking changes, and asks for the changes since the revision of an earlier response.
#[derive(Clone, Debug)]
pub(super) struct Tracking {
    pub tracked: TrackedRange,
    pub since: Option<WorkerRevision>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Changes {
    pub worker_revision: WorkerRevision,
    pub changed: Vec<TimeRange>,
}

/// A revision of a worker's series.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct WorkerRevision {
    /// Identifies the worker process. A revision is meaningless to any other process, including the same worker after a
    /// restart.
    pub incarnation: u64,
    pub revision: Revision,
}

//! The times at which a client wants a range query evaluated.

use std::time::Duration;

use pharos_model::TimestampMs;

/// The evaluation times of a range query: every `step` (at least a millisecond) from `start_ms` to `end_ms`, both
/// inclusive. The caller limits the number of steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueryRange {
    pub start_ms: TimestampMs,
    pub end_ms: TimestampMs,
    pub step: Duration,
}

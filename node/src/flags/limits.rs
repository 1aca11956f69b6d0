//! Limits that combine several flags, for the components that enforce them.

/// The limits of remote read requests (`--storage.remote.read-*`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadLimits {
    /// Maximum number of samples in a non-streamed response. With `None`, only the query memory limit applies.
    pub samples_max: Option<usize>,
    /// Maximum number of concurrent requests. Further requests wait.
    pub concurrent_max: Option<usize>,
    pub frame_bytes_max: usize,
}

//! What several flags say together, for the parts that keep to it.

/// How much may be read (`--storage.remote.read-*`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadLimits {
    /// Samples of a query that is answered in one message. `None`: no limit but the memory of queries.
    pub samples_max: Option<usize>,
    /// Requests that are answered at one time; others wait.
    pub concurrent_max: Option<usize>,
    pub frame_bytes_max: usize,
}

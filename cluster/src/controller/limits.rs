//! The controller's concurrency limits and timeouts.

use std::time::Duration;

/// Limits on the controller's concurrent work, and its timeouts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControllerLimits {
    /// Maximum number of concurrent replica moves in the cluster. Default 8.
    pub moves_max: usize,
    /// Maximum number of concurrent moves in which one node is the sender or the receiver. Moves share the node's disk
    /// and network with writes and queries. Default 2.
    pub moves_per_node_max: usize,
    /// A node that was heard from within this time counts as alive. Default 3 s.
    pub alive_silence_max: Duration,
    /// A replica that lags by at most this many entries counts as caught up; it receives the rest during its promotion.
    /// Default 1000.
    pub lag_entries_max: u64,
    /// A move is cancelled when the new node has been silent for this long, or when so many of the target replicas have
    /// been that they cannot commit the move. Default 2 min, which is enough for a restart.
    pub move_silence_max: Duration,
    /// A voter of the metadata group that has been silent for this long is replaced. This is cheap because all nodes
    /// have the metadata, and it lets the group tolerate another failure. Default 1 min.
    pub meta_voter_silence_max: Duration,
    /// The time after which a node that is down loses its replicas, or `None` if it never should. Each node reports this
    /// setting, and the controller follows the most cautious. Default 30 min.
    pub repair_after: Option<Duration>,
    /// A query node that has been silent for this long is removed. Default 10 min.
    pub query_node_silence_max: Duration,
    /// Two nodes swap replicas if their memory differs by more than this percentage of the mean. Default 15.
    pub memory_gap_percent_max: u64,
    /// A smaller difference in bytes is never worth a swap. Default 32 MiB.
    pub memory_gap_bytes_min: u64,
}

impl ControllerLimits {
    /// Returns the difference in memory that is tolerated between nodes that have `mean` bytes on average.
    pub(super) fn memory_gap_max(&self, mean: u64) -> u64 {
        (mean / 100 * self.memory_gap_percent_max).max(self.memory_gap_bytes_min)
    }
}

impl Default for ControllerLimits {
    fn default() -> Self {
        Self {
            moves_max: 8,
            moves_per_node_max: 2,
            alive_silence_max: Duration::from_secs(3),
            lag_entries_max: 1000,
            move_silence_max: Duration::from_secs(120),
            meta_voter_silence_max: Duration::from_secs(60),
            repair_after: Some(Duration::from_secs(30 * 60)),
            query_node_silence_max: Duration::from_secs(600),
            memory_gap_percent_max: 15,
            memory_gap_bytes_min: 32 << 20,
        }
    }
}

//! The openraft configuration, and the payload and response types of entries.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use openraft::{Config, SnapshotPolicy, StepDownPolicy};

/// The commands of one entry.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Commands(pub Vec<Bytes>);

impl fmt::Debug for Commands {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Commands {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes: usize = self.0.iter().map(Bytes::len).sum();
        write!(f, "{} commands of {bytes} bytes", self.0.len())
    }
}

/// One result per command of an entry. Empty for openraft's own entries.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Responses(pub Vec<Bytes>);

impl fmt::Debug for Responses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} answers", self.0.len())
    }
}

/// Raft's heartbeat and election timeouts. Shorter times detect a dead leader sooner, but may mistake a slow leader for
/// a dead one.
#[derive(Clone, Copy, Debug)]
pub struct RaftTimes {
    /// The heartbeat interval. Default 250 ms.
    pub heartbeat: Duration,
    /// The minimum election timeout. Default 750 ms.
    pub election_min: Duration,
    /// The maximum election timeout, and the length of a leader's lease. After the lease, each follower waits for a
    /// time between the minimum and the maximum. Default 1.5 s.
    pub election_max: Duration,
}

impl RaftTimes {
    pub(crate) const DEFAULT: Self = Self {
        heartbeat: Duration::from_millis(250),
        election_min: Duration::from_millis(750),
        election_max: Duration::from_millis(1500),
    };

    /// Returns the interval of [shared heartbeats](crate::heartbeats).
    pub(crate) const fn shared_heartbeat(self) -> Duration {
        self.heartbeat.saturating_mul(2)
    }

    pub(crate) fn random_election_timeout(self, random: &mut fastrand::Rng) -> Duration {
        self.election_min + (self.election_max - self.election_min).mul_f64(random.f64())
    }
}

impl Default for RaftTimes {
    fn default() -> Self {
        Self::DEFAULT
    }
}

/// Timeout for installing a snapshot. A partition's snapshot takes longer than openraft's default of 200 ms.
const INSTALL_SNAPSHOT_MS: u64 = 60_000;

/// Openraft takes its longest election timeout as the lease of a leader. This one never ends; see [`super::elections`].
const ENDLESS_LEASE_MS: u64 = 100 * 365 * 24 * 3_600_000;

/// Returns the openraft configuration of one group.
pub(crate) fn library_config(group: u32, times: RaftTimes) -> Config {
    Config {
        cluster_name: format!("group-{group}"),
        heartbeat_interval: times.heartbeat.as_millis() as u64,
        // A member that has just confirmed an append needs no heartbeat. It then hears nothing for at most 1.5 intervals.
        heartbeat_min_interval: Some(times.heartbeat.as_millis() as u64 / 2),
        election_timeout_min: times.election_min.as_millis() as u64,
        election_timeout_max: ENDLESS_LEASE_MS,
        enable_elect: false,
        enable_leader_restore: Some(false),
        // `crate::group_monitor` sends heartbeats and ends removed leaders for all groups together, which wakes fewer tasks.
        enable_tick: false,
        removed_leader_step_down: StepDownPolicy::Never,
        // A leader resends the entries that a member has lost with an old copy of its disk.
        allow_log_reversion: Some(true),
        install_snapshot_timeout: INSTALL_SNAPSHOT_MS,
        // `crate::checkpoint` decides on checkpoints and purges. By default, openraft would purge along with each
        // snapshot.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        ..Config::default()
    }
}

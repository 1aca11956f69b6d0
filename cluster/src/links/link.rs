//! Judges the link to one node by the round trips of probes, which queue behind all other calls to that node.
//!
//! Durations of states are counted in samples, so that a pause of this process does not count against the link.

use std::time::Duration;

use super::{LinkDelay, LinkReport};
use crate::raft::RaftTimes;

pub(crate) const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
const SAMPLES_PER_SECOND: u32 = 4;
/// A probe can leave in the packet of the shared heartbeats.
pub(crate) const PROBE_INTERVAL: Duration = RaftTimes::DEFAULT.shared_heartbeat();

/// A round trip of this length is slow. A link of 20 Mbit/s and 200 ms stays below it even with a full send window.
const SLOW: Duration = Duration::from_millis(1500);
/// The [grace](crate::cpu_delay) of both nodes is added to that, but at most this much for the other node. One that is much
/// shorter of CPU than the rest is better replaced.
const PEER_GRACE_MAX: Duration = Duration::from_secs(2);
/// A link is degraded if it was slow in `DEGRADED_AFTER` of the last `WINDOW` samples. A lossy link is slow on and off.
const DEGRADED_AFTER: u32 = 2 * SAMPLES_PER_SECOND;
const WINDOW: u32 = 10 * SAMPLES_PER_SECOND;
/// A link is fast if its round trips have been shorter than `FAST` for `FAST_AFTER` samples.
const FAST: Duration = Duration::from_millis(500);
const FAST_AFTER: u32 = 3 * SAMPLES_PER_SECOND;
/// A degraded link on which no probe returns for this long is unresponsive.
const UNRESPONSIVE: Duration = Duration::from_secs(4);

/// The peak of the round trips loses this part of itself with each sample, which halves it in about five seconds.
const PEAK_DECAY_DIVISOR: u32 = 32;

/// A link has recovered after this many samples without a slow one.
const RECOVERED_AFTER: u32 = 10 * SAMPLES_PER_SECOND;
/// A link may suffice for a follower but not for a leader. The time to recover therefore doubles, at most
/// `RELAPSES_MAX` times, whenever the link is degraded again within `RELAPSE_WITHIN` samples.
const RELAPSE_WITHIN: u32 = 30 * SAMPLES_PER_SECOND;
const RELAPSES_MAX: u32 = 3;
/// A link is forgotten once it has not been watched for this many samples.
const UNWATCHED_MAX: u32 = 120 * SAMPLES_PER_SECOND;

/// The state of one link. Times are monotonic.
#[derive(Debug, Default)]
pub(super) struct Link {
    unwatched_for: u32,
    probed_at: Option<Duration>,
    is_probing: bool,
    /// The start of the first probe since the last response.
    unresponsive_since: Option<Duration>,
    /// The age of `unresponsive_since` at the last sample.
    waited: Duration,
    round_trip: Duration,
    peak_round_trip: Duration,
    report: LinkReport,
    /// The part of a round trip that a shortage of CPU explains, as of the last sample.
    grace: Duration,
    /// One bit for each of the last `WINDOW` samples, set if the link was slow.
    slow_samples: u64,
    /// The numbers of consecutive samples in which the link was not slow, and in which it was fast.
    working_for: u32,
    fast_for: u32,
    is_degraded: bool,
    /// The number of samples since the last recovery.
    recovered_for: Option<u32>,
    relapses: u32,
}

impl Link {
    pub(super) fn watch(&mut self) {
        self.unwatched_for = 0;
    }

    pub(super) fn is_needed(&self) -> bool {
        self.is_probing || self.unwatched_for < UNWATCHED_MAX
    }

    /// Returns whether a probe is due, and if so records its start. At most one is in flight.
    pub(super) fn begin_probe(&mut self, now: Duration) -> bool {
        if self.is_probing || !self.is_needed() {
            return false;
        }
        (self.is_probing, self.probed_at) = (true, Some(now));
        self.unresponsive_since.get_or_insert(now);
        true
    }

    pub(super) fn finish_probe(&mut self, report: Option<LinkReport>, now: Duration) {
        self.is_probing = false;
        if let (Some(report), Some(probed_at)) = (report, self.probed_at) {
            (self.report, self.round_trip) = (report, now.saturating_sub(probed_at));
            (self.unresponsive_since, self.waited) = (None, Duration::ZERO);
        }
    }

    /// `is_heard` means that data from the node has arrived recently. A silent node is down, which elections already
    /// handle, so its silence neither degrades the link nor counts towards its recovery.
    pub(super) fn sample(&mut self, now: Duration, is_heard: bool, own_grace: Duration) {
        self.grace = own_grace + Duration::from_millis(self.report.grace_ms).min(PEER_GRACE_MAX);
        self.unwatched_for = self.unwatched_for.saturating_add(1);
        self.recovered_for = self.recovered_for.map(|samples| samples.saturating_add(1));
        self.waited = self.unresponsive_since.map_or(Duration::ZERO, |since| now.saturating_sub(since));
        self.peak_round_trip = self.round_trip.max(self.peak_round_trip - self.peak_round_trip / PEAK_DECAY_DIVISOR);
        let is_slow = self.is_slow() || self.report.slow;
        let count = |samples: u32, continues: bool| if continues { samples.saturating_add(1) } else { 0 };
        self.working_for = count(self.working_for, !is_slow);
        self.fast_for = count(self.fast_for, !is_slow && self.latency() < FAST);
        self.slow_samples = (self.slow_samples << 1 | u64::from(is_slow && is_heard)) & ((1 << WINDOW) - 1);
        if !self.is_degraded && self.slow_samples.count_ones() >= DEGRADED_AFTER {
            let is_relapse = self.recovered_for.is_some_and(|samples| samples <= RELAPSE_WITHIN);
            self.relapses = count(self.relapses, is_relapse).min(RELAPSES_MAX);
            self.is_degraded = true;
        } else if self.is_degraded && self.working_for >= RECOVERED_AFTER << self.relapses {
            (self.is_degraded, self.recovered_for) = (false, Some(0));
        }
    }

    pub(super) fn delay(&self) -> LinkDelay {
        LinkDelay { round_trip: self.peak_round_trip.max(self.round_trip), unanswered_for: self.waited }
    }

    fn latency(&self) -> Duration {
        self.round_trip.max(self.waited)
    }

    /// Returns whether this node's own probes are slow.
    pub(super) fn is_slow(&self) -> bool {
        self.latency() >= SLOW + self.grace
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.waited >= SLOW + self.grace
    }

    pub(super) fn is_degraded(&self) -> bool {
        self.is_degraded
    }

    pub(super) fn is_unresponsive(&self) -> bool {
        self.is_degraded && self.waited >= UNRESPONSIVE + self.grace
    }

    pub(super) fn works(&self) -> bool {
        !self.is_degraded && self.working_for > 0
    }

    pub(super) fn is_fast(&self) -> bool {
        !self.is_degraded && self.fast_for >= FAST_AFTER
    }

    /// Returns the node's last response.
    pub(super) fn report(&self) -> &LinkReport {
        &self.report
    }
}

//! Decides whether this node's disk is slow, and which nodes should lead in its place. These are pure decisions;
//! [`crate::node`] supplies the samples.
//!
//! A slow disk alone moves no leadership. The other nodes must be much faster, so that a cluster whose disks are all
//! slow or overloaded keeps its leaders.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::NodeId;

use crate::health::NodeHealth;

/// A write to the WAL that takes this long, including its wait in the queue, is slow.
const SLOW_WRITE: Duration = Duration::from_millis(500);
/// The disk is slow once all writes have been slow for this long.
const SLOW_AFTER: Duration = Duration::from_secs(3);
/// The disk has recovered once no write has been slow for this long.
const RECOVERED_AFTER: Duration = Duration::from_secs(10);
/// How long the slowest write is remembered.
const PEAK_KEPT_FOR: Duration = Duration::from_secs(5);
/// Another node's disk is much faster if even its slowest recent write beats this one by this factor.
const FASTER_FACTOR: u32 = 4;

/// The recent write latency of a disk. Times are monotonic.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DiskSpeed {
    /// The part of the latest write's time that a lack of CPU does not explain.
    latency: Duration,
    peak: Duration,
    peak_at: Duration,
    is_slow: bool,
    /// The time since which all samples have contradicted `is_slow`.
    contradicted_since: Option<Duration>,
}

impl DiskSpeed {
    /// Records the latency of the latest write. That includes its waits for a CPU, for which the
    /// [grace](crate::cpu_delay) allows.
    pub(crate) fn sample(&mut self, latency: Duration, grace: Duration, now: Duration) {
        self.latency = latency.saturating_sub(grace);
        if latency >= self.peak || now.saturating_sub(self.peak_at) > PEAK_KEPT_FOR {
            (self.peak, self.peak_at) = (latency, now);
        }
        if (self.latency >= SLOW_WRITE) == self.is_slow {
            self.contradicted_since = None;
            return;
        }
        let lasted = now.saturating_sub(*self.contradicted_since.get_or_insert(now));
        if lasted >= if self.is_slow { RECOVERED_AFTER } else { SLOW_AFTER } {
            (self.is_slow, self.contradicted_since) = (!self.is_slow, None);
        }
    }

    pub(crate) fn is_slow(&self) -> bool {
        self.is_slow
    }

    /// Returns the latency of the slowest recent write.
    pub(crate) fn peak(&self) -> Duration {
        self.peak
    }

    /// Returns whether the disk must be measured even if nothing is written to it.
    pub(crate) fn is_suspect(&self) -> bool {
        self.is_slow || self.latency >= SLOW_WRITE
    }

    /// Returns those of `others` that should lead in place of this node. `before` is the previous result, whose nodes
    /// stay preferred until this disk has recovered or theirs is slow too.
    pub(crate) fn faster_nodes<'a>(
        &self,
        others: impl Iterator<Item = (NodeId, &'a NodeHealth)>,
        before: &BTreeSet<NodeId>,
    ) -> BTreeSet<NodeId> {
        let is_faster = |(node, health): &(NodeId, &NodeHealth)| {
            let peak = Duration::from_millis(health.disk_latency_ms);
            let is_much_faster = self.latency >= SLOW_WRITE && peak.saturating_mul(FASTER_FACTOR) <= self.latency;
            let stays = before.contains(node) && !health.disk_slow;
            self.is_slow && health.disk_error.is_none() && (is_much_faster || stays)
        };
        others.filter(is_faster).map(|(node, _)| node).collect()
    }
}

/// What this node has found out about its disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskHealth {
    pub speed: DiskSpeed,
    /// Set while the disk has no room for another WAL segment.
    pub low_space: Option<String>,
    /// `None` while it cannot be measured.
    pub free_bytes: Option<u64>,
    /// The nodes that should lead in place of this one. Empty unless the disk is slow.
    pub faster_nodes: BTreeSet<NodeId>,
}

pub(crate) type SharedDiskHealth = Arc<Mutex<DiskHealth>>;

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a disk whose writes took these times in milliseconds, sampled once per second.
    fn disk(latencies_ms: &[u64]) -> DiskSpeed {
        disk_with_grace(latencies_ms, Duration::ZERO)
    }

    fn disk_with_grace(latencies_ms: &[u64], grace: Duration) -> DiskSpeed {
        let mut speed = DiskSpeed::default();
        for (second, ms) in (0..).zip(latencies_ms) {
            speed.sample(Duration::from_millis(*ms), grace, Duration::from_secs(second));
        }
        speed
    }

    fn is_faster(own: DiskSpeed, other: &NodeHealth, was_faster: bool) -> bool {
        let before = was_faster.then_some(NodeId(2)).into_iter().collect();
        !own.faster_nodes([(NodeId(2), other)].into_iter(), &before).is_empty()
    }

    #[test]
    fn a_disk_is_slow_only_after_seconds_without_a_fast_write() {
        assert!(!disk(&[5, 9000, 5, 600, 600, 600, 5, 600]).is_slow());
        assert!(disk(&[5, 600, 600, 600, 600]).is_slow());
    }

    #[test]
    fn waiting_for_a_cpu_does_not_make_a_disk_slow() {
        let grace = Duration::from_secs(1);
        let starved = disk_with_grace(&[1400; 4], grace);
        assert!(!starved.is_slow());
        assert_eq!(starved.peak(), Duration::from_millis(1400), "elections still wait for the whole write");
        assert!(disk_with_grace(&[1500; 4], grace).is_slow());
    }

    #[test]
    fn a_disk_recovers_only_after_ten_seconds_without_a_slow_write() {
        let after = |rest: &[&[u64]]| disk(&[&[600; 4][..], &rest.concat()].concat()).is_slow();
        assert!(after(&[&[5; 10]]));
        assert!(after(&[&[5; 9], &[600], &[5; 9]]));
        assert!(!after(&[&[5; 11]]));
    }

    #[test]
    fn only_a_much_faster_disk_is_preferred() {
        let other = |disk_latency_ms| NodeHealth { disk_latency_ms, ..NodeHealth::default() };
        assert!(is_faster(disk(&[800; 4]), &other(200), false));
        assert!(!is_faster(disk(&[800; 4]), &other(300), false), "all disks are overloaded");
        assert!(!is_faster(disk(&[800; 2]), &other(1), false), "this disk is not slow yet");
        assert!(!is_faster(disk(&[800; 4]), &NodeHealth { disk_error: Some("full".into()), ..other(1) }, true));
    }

    #[test]
    fn a_faster_node_stays_preferred_until_it_is_slow_too() {
        let recovering = disk(&[800, 800, 800, 800, 5]);
        let other = |disk_slow| NodeHealth { disk_slow, disk_latency_ms: 700, ..NodeHealth::default() };
        assert!(is_faster(recovering, &other(false), true));
        assert!(!is_faster(recovering, &other(true), true));
    }
}

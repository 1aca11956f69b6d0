//! The checkpoint policy: which group checkpoints next, and how much of the WAL is retained behind checkpoints. These
//! are pure decisions; [`crate::node`] carries them out.

use std::time::Duration;

use pharos_model::NodeId;
use pharos_wal::SegmentLoad;
use pharos_wal::entry::GroupId;

/// Limits that bound the replay after a crash and the size of the WAL on disk.
#[derive(Clone, Copy, Debug)]
pub struct CheckpointPolicy {
    /// A group needs a checkpoint when its Raft log has grown by more than this many bytes since the last one, and by
    /// more than the size of a checkpoint. Default 16 MiB.
    pub group_bytes_max: u64,
    /// A group with any Raft log entries needs a checkpoint after this long. Default 2 min.
    pub age_max: Duration,
    /// When the WAL exceeds this size, the group that uses the oldest segment needs a checkpoint. Default 512 MiB.
    pub log_bytes_max: u64,
    /// Delay before a failed checkpoint of a group is retried. Default 30 s.
    pub retry_after: Duration,
    /// Interval at which the policy is evaluated. Default 1 s.
    pub tick: Duration,
    pub window: CatchUpWindow,
    /// The memory for the entries that all groups together read at once during a replay. Default 256 MiB.
    pub replay_bytes_max: usize,
    /// The number of cores that a replay may use. Default 2.
    pub replay_cores: usize,
}

/// Maximum size of a batch of entries that a replay reads and applies at once.
pub(crate) const REPLAY_BATCH_BYTES_MAX: usize = 4 << 20;

impl CheckpointPolicy {
    /// Returns how many groups may load their checkpoints or replay their logs at the same time.
    pub(crate) fn replays_at_once(&self) -> usize {
        (self.replay_bytes_max / REPLAY_BATCH_BYTES_MAX).min(self.replay_cores).max(1)
    }
}

/// The newest part of the WAL, retained even if checkpoints cover it, so that a member that was down can catch up from
/// the Raft log instead of a snapshot. It consists of whole WAL segments, and applies only to groups that have other
/// members.
#[derive(Clone, Copy, Debug)]
pub struct CatchUpWindow {
    /// Maximum size of the WAL that is retained for members to catch up from. Default 128 MiB. Must be less than
    /// [`CheckpointPolicy::log_bytes_max`].
    pub bytes_max: u64,
    /// Maximum age of the WAL that is retained for members to catch up from. Default 5 min, which is enough for a
    /// restart or a reboot.
    pub age_max: Duration,
}

impl CatchUpWindow {
    /// Retains nothing for members to catch up from. It is used when the disk is full and space for writes takes
    /// priority.
    pub const NONE: Self = Self { bytes_max: 0, age_max: Duration::ZERO };
}

impl Default for CatchUpWindow {
    fn default() -> Self {
        Self { bytes_max: 128 << 20, age_max: Duration::from_secs(300) }
    }
}

/// Returns the oldest WAL segment that is retained for members to catch up from. `segments` lists all segments in use,
/// oldest first. The newest is being written and is always retained.
pub fn window_begins(segments: &[SegmentLoad], window: CatchUpWindow) -> u64 {
    let mut bytes = 0;
    let mut ended_ago = Duration::ZERO;
    let kept = segments.iter().rev().take_while(|segment| {
        bytes += segment.bytes;
        let fits = bytes <= window.bytes_max && ended_ago <= window.age_max;
        ended_ago = segment.begun_ago;
        fits
    });
    let newest = segments.last().map_or(0, |newest| newest.number);
    kept.last().map_or(newest, |oldest| oldest.number)
}

impl Default for CheckpointPolicy {
    fn default() -> Self {
        Self {
            group_bytes_max: 16 << 20,
            age_max: Duration::from_secs(120),
            log_bytes_max: 512 << 20,
            retry_after: Duration::from_secs(30),
            tick: Duration::from_secs(1),
            window: CatchUpWindow::default(),
            replay_bytes_max: 256 << 20,
            replay_cores: 2,
        }
    }
}

/// Returns the part of `age_max` that counts as elapsed when a node starts. Without this offset, all groups on nodes
/// that started together would always be due at the same time.
pub fn head_start(age_max: Duration, node: NodeId, group: GroupId) -> Duration {
    const PARTS: u64 = 1 << 10;
    // Hash the ids, so that adjacent groups and nodes get very different offsets.
    let mixed = (node.0 ^ u64::from(group.0)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    age_max.mul_f64((mixed >> 54) as f64 / PARTS as f64)
}

/// The facts about one group that decide whether it needs a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupLoad {
    /// Bytes of Raft log that no checkpoint covers.
    pub log_bytes: u64,
    /// The estimated size of a checkpoint. Waiting for as much Raft log keeps the cost per sample constant.
    pub checkpoint_bytes: u64,
    /// Whether a checkpoint would shorten the group's Raft log. A checkpoint of unchanged state can do so too, because
    /// the log is retained back to the older of the last two checkpoints.
    pub has_log: bool,
    /// The oldest WAL segment that the group needs.
    pub oldest_segment: Option<u64>,
    /// Time since the group's last checkpoint, or since the node started.
    pub age: Duration,
    /// Time since the last checkpoint attempt, if it failed.
    pub failed_ago: Option<Duration>,
}

/// Returns the position of the group to checkpoint next: among the groups that are due, the one with the most uncovered
/// Raft log.
pub fn next_due(groups: &[GroupLoad], log_bytes: u64, policy: &CheckpointPolicy) -> Option<usize> {
    let segments = groups.iter().filter(|group| group.has_log).filter_map(|group| group.oldest_segment);
    let held = if log_bytes > policy.log_bytes_max { segments.min() } else { None };
    let is_due = |group: &GroupLoad| {
        let holds_oldest = held.is_some() && group.oldest_segment == held;
        let waits = group.failed_ago.is_some_and(|ago| ago < policy.retry_after);
        let bytes_max = policy.group_bytes_max.max(group.checkpoint_bytes);
        let full = group.log_bytes > bytes_max || group.age >= policy.age_max || holds_oldest;
        group.has_log && full && !waits
    };
    let due = groups.iter().enumerate().filter(|(_, group)| is_due(group));
    due.max_by_key(|(_, group)| group.log_bytes).map(|(at, _)| at)
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLICY: CheckpointPolicy = CheckpointPolicy {
        group_bytes_max: 100,
        age_max: Duration::from_secs(60),
        log_bytes_max: 1000,
        retry_after: Duration::from_secs(10),
        tick: Duration::from_secs(1),
        window: CatchUpWindow { bytes_max: 100, age_max: Duration::from_secs(60) },
        replay_bytes_max: 0,
        replay_cores: 1,
    };

    fn group(log_bytes: u64, oldest_segment: u64, age_s: u64) -> GroupLoad {
        let oldest_segment = (log_bytes > 0).then_some(oldest_segment);
        GroupLoad {
            log_bytes,
            checkpoint_bytes: 0,
            has_log: log_bytes > 0,
            oldest_segment,
            age: Duration::from_secs(age_s),
            failed_ago: None,
        }
    }

    #[test]
    fn groups_that_begin_together_are_not_due_together() {
        let due: Vec<u64> = (0..3)
            .flat_map(|node| {
                (0..24).map(move |group| head_start(POLICY.age_max, NodeId(node << 40 | 7), GroupId(group)).as_secs())
            })
            .collect();
        assert!(due.iter().all(|at| *at < 60));
        let most = (0..6).map(|part| due.iter().filter(|at| **at / 10 == part).count()).max();
        assert!(most < Some(24), "of 72: {due:?}");
    }

    #[test]
    fn replays_are_limited_by_memory_and_by_cores() {
        let at_once = |mib: usize, replay_cores| {
            CheckpointPolicy { replay_bytes_max: mib << 20, replay_cores, ..POLICY }.replays_at_once()
        };
        assert_eq!([at_once(1, 64), at_once(32, 64), at_once(32, 2)], [1, 8, 2]);
    }

    #[test]
    fn the_due_group_with_most_log_goes_first() {
        let groups = [group(101, 5, 0), group(300, 5, 0), group(90, 5, 0)];
        assert_eq!(next_due(&groups, 0, &POLICY), Some(1));
    }

    #[test]
    fn nothing_is_due_below_the_limits() {
        assert_eq!(next_due(&[group(100, 1, 59), group(1, 1, 59)], 1000, &POLICY), None);
    }

    #[test]
    fn age_makes_a_group_due_unless_it_has_no_log() {
        assert_eq!(next_due(&[group(0, 0, 600), group(1, 1, 60)], 0, &POLICY), Some(1));
        assert_eq!(next_due(&[group(0, 0, 600)], 0, &POLICY), None);
    }

    #[test]
    fn a_log_too_large_makes_the_holder_of_its_oldest_segment_due() {
        let groups = [group(90, 7, 0), group(3, 2, 0), group(50, 3, 0)];
        assert_eq!(next_due(&groups, 1001, &POLICY), Some(1));
        assert_eq!(next_due(&groups, 1000, &POLICY), None);
    }

    #[test]
    fn a_failed_checkpoint_waits_before_the_next_attempt() {
        let mut failing = group(500, 1, 0);
        failing.failed_ago = Some(Duration::from_secs(9));
        assert_eq!(next_due(&[failing, group(101, 1, 0)], 0, &POLICY), Some(1));
        failing.failed_ago = Some(Duration::from_secs(10));
        assert_eq!(next_due(&[failing, group(101, 1, 0)], 0, &POLICY), Some(0));
    }

    #[test]
    fn a_group_whose_log_is_kept_for_its_older_checkpoint_makes_another() {
        let quiet = GroupLoad { has_log: true, ..group(0, 0, 60) };
        assert_eq!(next_due(&[quiet], 0, &POLICY), Some(0));
    }

    #[test]
    fn the_window_has_the_newest_segments_within_its_bytes_and_age() {
        let segment = |number, bytes, begun_s| SegmentLoad { number, bytes, begun_ago: Duration::from_secs(begun_s) };
        let begins = |segments: &[SegmentLoad]| window_begins(segments, POLICY.window);
        assert_eq!(begins(&[]), 0);
        assert_eq!(window_begins(&[segment(1, 9, 5), segment(2, 9, 0)], CatchUpWindow::NONE), 2);
        assert_eq!(begins(&[segment(1, 300, 5)]), 1, "the one that is written to");
        assert_eq!(begins(&[segment(1, 40, 50), segment(2, 40, 30), segment(3, 40, 5)]), 2, "120 bytes are too many");
        assert_eq!(begins(&[segment(1, 9, 90), segment(2, 9, 61), segment(3, 9, 59)]), 2, "the first ended 61 s ago");
    }

    #[test]
    fn a_large_group_waits_for_as_much_log_as_its_checkpoint_within_the_other_limits() {
        let is_due = |log_bytes, age_s, wal_bytes| {
            let large = GroupLoad { checkpoint_bytes: 500, ..group(log_bytes, 1, age_s) };
            next_due(&[large], wal_bytes, &POLICY).is_some()
        };
        assert!(!is_due(500, 0, 500));
        assert!(is_due(501, 0, 501) && is_due(200, 60, 200) && is_due(200, 0, 1001));
    }
}

//! Decides which members of a group have fallen behind their leader. Lag is measured in time, because a few entries can
//! be megabytes. These are pure decisions; [`crate::group_monitor`] supplies the samples.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A member is behind if it needs longer than this to reach what was the leader's last entry.
const BEHIND_AFTER: Duration = Duration::from_secs(5);
/// A member that is behind is stalled if it stores no entry for this long. Groups take turns on a slow link.
const STALLED_AFTER: Duration = Duration::from_secs(15);

/// The state of a member that has fallen behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Backlog {
    CatchingUp,
    /// The member stores no entries. This includes the wait for a Raft snapshot.
    Stalled,
}

/// Follows the match index of one member.
#[derive(Clone, Copy, Debug)]
pub(super) struct BacklogTracker {
    /// The leader's last index at the time `target_at`.
    target: Option<u64>,
    target_at: Duration,
    matched: Option<u64>,
    progress_at: Duration,
    backlog: Option<Backlog>,
}

impl BacklogTracker {
    pub(super) fn new(now: Duration) -> Self {
        Self { target: None, target_at: now, matched: None, progress_at: now, backlog: None }
    }

    /// Records the member's match index and the leader's last index at the monotonic time `now`.
    pub(super) fn sample(&mut self, matched: Option<u64>, last: Option<u64>, now: Duration) {
        if matched != self.matched || matched >= self.target {
            (self.matched, self.progress_at) = (matched, now);
        }
        let mut is_behind = now.saturating_sub(self.target_at) > BEHIND_AFTER;
        if matched >= self.target {
            // Reaching an old target proves nothing about the entries that have been written since.
            is_behind &= self.backlog.is_some() && matched < last;
            (self.target, self.target_at) = (last, now);
        } else {
            is_behind |= self.backlog.is_some();
        }
        let is_stalled = now.saturating_sub(self.progress_at) > STALLED_AFTER;
        self.backlog = is_behind.then_some(if is_stalled { Backlog::Stalled } else { Backlog::CatchingUp });
    }

    pub(super) fn backlog(&self) -> Option<Backlog> {
        self.backlog
    }
}

#[cfg(test)]
mod tests {
    use super::Backlog::{CatchingUp, Stalled};
    use super::*;

    /// Checks the state after each sample of (second, match index, last index).
    fn check(samples: &[(u64, u64, u64, Option<Backlog>)]) {
        let mut tracker = BacklogTracker::new(Duration::ZERO);
        for &(second, matched, last, expected) in samples {
            tracker.sample(Some(matched), Some(last), Duration::from_secs(second));
            assert_eq!(tracker.backlog(), expected, "at second {second}");
        }
    }

    #[test]
    fn a_member_that_keeps_up_is_not_behind_however_many_entries_are_in_flight() {
        check(&[(0, 0, 5000, None), (1, 5000, 9000, None), (60, 9000, 9001, None), (61, 9001, 9001, None)]);
    }

    #[test]
    fn a_member_that_lacks_one_entry_is_behind_and_then_stalled() {
        check(&[(0, 7, 8, None), (5, 7, 8, None), (6, 7, 8, Some(CatchingUp)), (16, 7, 8, Some(Stalled))]);
    }

    #[test]
    fn a_member_stays_behind_until_it_reaches_a_recent_entry() {
        let behind = Some(CatchingUp);
        check(&[
            (0, 0, 50, None),
            (20, 10, 70, behind),
            (40, 50, 90, behind),
            (41, 60, 91, behind),
            (44, 90, 94, None),
        ]);
    }
}

//! Delays large deletions by a day, because the limit may be newly misconfigured and deletion is irreversible.

use std::time::Duration;

/// How long a large deletion is delayed.
const NOTICE: Duration = Duration::from_secs(24 * 3600);

/// The monotonic time at which a large excess was first seen. A restart resets it, which only retains files for longer.
#[derive(Clone, Copy, Debug, Default)]
pub struct Notice {
    since: Option<Duration>,
}

/// The decision on files that exceed a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Delete,
    /// The deletion is delayed. `is_new` is set if the delay has just started.
    Keep {
        is_new: bool,
    },
}

impl Notice {
    /// Decides whether to delete the excess. Sealing adds little between two checks. An excess of more than half the
    /// limit therefore has another cause: the limit has changed, or other disk usage has grown.
    pub fn verdict(&mut self, excess_bytes: u64, bytes_max: u64, now: Duration) -> Verdict {
        if excess_bytes <= bytes_max / 2 {
            self.since = None;
            return Verdict::Delete;
        }
        let is_new = self.since.is_none();
        let since = *self.since.get_or_insert(now);
        if now.saturating_sub(since) >= NOTICE { Verdict::Delete } else { Verdict::Keep { is_new } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn much_stays_for_a_day_and_little_goes_at_once() {
        let mut notice = Notice::default();
        let mut verdict = |bytes, hours: u64| notice.verdict(bytes, 100, Duration::from_secs(3600 * hours));
        assert_eq!(verdict(50, 0), Verdict::Delete);
        assert_eq!(verdict(51, 1), Verdict::Keep { is_new: true });
        assert_eq!(verdict(1000, 24), Verdict::Keep { is_new: false });
        assert_eq!(verdict(1000, 25), Verdict::Delete);
        // The limit is raised and then lowered again.
        assert_eq!(verdict(10, 26), Verdict::Delete);
        assert_eq!(verdict(51, 27), Verdict::Keep { is_new: true });
    }
}

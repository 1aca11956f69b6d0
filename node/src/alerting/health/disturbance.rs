//! Decides which failed appends a short loss of the quorum or a pause of the process explains. Their senders retry on any
//! node, so this one may get no append that shows it that the partition works again. All times are monotonic.

use std::time::Duration;

/// A longer time between two observations means that the process was suspended.
const STEP_MAX: Duration = Duration::from_secs(4);
/// Appends can fail for this long before the last observation that finds a quorum.
const ONSET: Duration = Duration::from_secs(3);
/// An append that began in a disturbance fails within this time after it.
pub(super) const APPEND_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Disturbance {
    /// When the current disturbance began, if there is one.
    since: Option<Duration>,
    disturbed_at: Duration,
    observed_at: Duration,
}

impl Disturbance {
    /// Returns the start of a disturbance once, when it is over. Failures that go on are therefore still reported.
    pub(super) fn observe(&mut self, lacks_quorum: bool, now: Duration) -> Option<Duration> {
        let previous = std::mem::replace(&mut self.observed_at, now);
        if lacks_quorum || now > previous + STEP_MAX {
            self.since.get_or_insert(previous.saturating_sub(ONSET));
            self.disturbed_at = now;
        }
        self.since.take_if(|_| now >= self.disturbed_at + APPEND_TIMEOUT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds in which failures are explained, each with the second from which on they are.
    fn explained(is_running: impl Fn(&u64) -> bool, lacks_quorum: impl Fn(u64) -> bool) -> Vec<(u64, u64)> {
        let mut disturbance = Disturbance::default();
        let observe = |second: u64| {
            let since = disturbance.observe(lacks_quorum(second), Duration::from_secs(second))?;
            Some((second, since.as_secs()))
        };
        (0..300).step_by(2).filter(is_running).filter_map(observe).collect()
    }

    #[test]
    fn a_loss_of_the_quorum_or_a_pause_explains_the_failures_in_it_once() {
        assert_eq!(explained(|_| true, |second| (100..112).contains(&second)), [(120, 95)]);
        assert_eq!(explained(|second| !(100..110).contains(second), |_| false), [(120, 95)]);
    }

    #[test]
    fn nothing_is_explained_without_a_disturbance_or_before_its_end() {
        assert!(explained(|_| true, |_| false).is_empty());
        assert!(explained(|second| second % 12 < 4, |_| false).is_empty());
    }
}

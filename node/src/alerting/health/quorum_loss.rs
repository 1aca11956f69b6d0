//! Decides when a loss of quorum is an outage to report. A moment of contact, as a node in a crash loop makes, neither
//! ends the outage nor restarts its timer. All times are monotonic.

use std::time::Duration;

use pharos_rules::gap::{LASTING_MS, RELAPSE_MS};

const LASTING: Duration = Duration::from_millis(LASTING_MS.unsigned_abs());
const RELAPSE: Duration = Duration::from_millis(RELAPSE_MS.unsigned_abs());
/// An outage is reported until the quorum has been back for this long.
const ENDED_AFTER: Duration = Duration::from_secs(10);
/// One observation counts for at most this long, because the process may have been suspended.
const STEP_MAX: Duration = Duration::from_secs(4);

#[derive(Debug, Default)]
pub(super) struct QuorumLoss {
    /// The time without a quorum in the current outage.
    lacked_for: Duration,
    lacked_at: Option<Duration>,
    observed_at: Duration,
}

impl QuorumLoss {
    pub(super) fn observe(&mut self, lacks_quorum: bool, now: Duration) {
        let step = now.saturating_sub(std::mem::replace(&mut self.observed_at, now)).min(STEP_MAX);
        if lacks_quorum {
            self.lacked_for = if self.has_lacked_within(RELAPSE) { self.lacked_for + step } else { Duration::ZERO };
            self.lacked_at = Some(now);
        }
    }

    pub(super) fn is_outage(&self) -> bool {
        self.lacked_for >= LASTING && self.has_lacked_within(ENDED_AFTER)
    }

    fn has_lacked_within(&self, time: Duration) -> bool {
        self.lacked_at.is_some_and(|at| self.observed_at < at + time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds in which an outage is reported.
    fn reported(lacks_quorum: impl Fn(u64) -> bool) -> Vec<u64> {
        let mut loss = QuorumLoss::default();
        let is_outage = |second: &u64| {
            loss.observe(lacks_quorum(*second), Duration::from_secs(*second));
            loss.is_outage()
        };
        (0..300).filter(is_outage).collect()
    }

    #[test]
    fn an_outage_is_reported_from_twenty_seconds_on_until_it_has_really_ended() {
        assert_eq!(reported(|second| (100..200).contains(&second)), Vec::from_iter(120..209));
    }

    #[test]
    fn a_crash_loop_is_an_outage_and_separate_short_losses_are_not() {
        assert_eq!(reported(|second| second % 8 < 4), Vec::from_iter(40..300));
        assert_eq!(reported(|second| second % 60 < 15), Vec::<u64>::new());
    }
}

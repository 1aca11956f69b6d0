//! Decides when this node reports that it lacks a quorum. Unlike a gap, that goes only by what the running process has seen:
//! a node that has just started or woken up cannot tell yet who is missing. All times are monotonic.

use std::time::Duration;

use pharos_model::TimeRange;
use pharos_rules::gap::Outage;

/// One observation counts for at most this long, because the process may have been suspended.
const STEP_MAX_MS: i64 = 4_000;

#[derive(Debug, Default)]
pub(super) struct QuorumLoss {
    newest: Option<Outage>,
    observed_ms: i64,
}

impl QuorumLoss {
    pub(super) fn observe(&mut self, lacks_quorum: bool, now: Duration) {
        let now_ms = now.as_millis() as i64;
        // A relapse began before the previous observation, because a peer counts as alive for three seconds of silence.
        let counted_until_ms = self.newest.map_or(now_ms, |outage| outage.range.end_ms);
        let loss = TimeRange::new(counted_until_ms.max(now_ms - STEP_MAX_MS), now_ms);
        self.observed_ms = now_ms;

        if lacks_quorum && !self.newest.as_mut().is_some_and(|outage| outage.absorb(loss)) {
            self.newest = Some(Outage::from_loss(TimeRange::new(now_ms, now_ms)));
        }
    }

    pub(super) fn is_outage(&self) -> bool {
        self.newest.is_some_and(|outage| outage.is_reported(self.observed_ms))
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
        assert_eq!(reported(|second| second % 8 < 2), Vec::from_iter(32..300));
        assert_eq!(reported(|second| second % 60 < 15), Vec::<u64>::new());
    }
}

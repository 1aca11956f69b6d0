//! Decides whether future timestamps are the sender's error or a sign that this node's clock is behind.
//!
//! A sender that gets a permanent error drops the samples. A sender that gets a retryable error keeps them, but all its
//! later samples are held up too.

use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::clock::Certainty;
use pharos_model::{Clock, TimestampMs};

/// How long a request with current samples counts as evidence that the clock is right.
const EVIDENCE_TTL: Duration = Duration::from_secs(300);
/// Maximum time for which senders are made to retry when all of them are ahead and there is no other evidence against
/// the clock. Any longer, and they would lose their buffered samples.
const WAIT_MAX: Duration = Duration::from_secs(3600);
/// If the wall clock shifts by more than this relative to the monotonic clock, it has been reset, and earlier evidence
/// from senders is discarded.
const ADJUSTMENT_MAX_MS: u64 = 60_000;

/// The evidence about the clock in a request's timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SampleTimes {
    /// Whether some samples are current.
    pub current: bool,
    /// Whether some samples are too far in the future.
    pub ahead: bool,
}

#[derive(Debug, Default)]
pub(super) struct Senders(Mutex<SenderClocks>);

/// The evidence from senders since the clock was last reset. Times are on the monotonic clock.
#[derive(Clone, Copy, Debug, Default)]
struct SenderClocks {
    /// The wall clock time at which the monotonic clock was zero.
    clock_start_ms: TimestampMs,
    current_at: Option<Duration>,
    /// The time since which all senders have been ahead.
    ahead_since: Option<Duration>,
}

impl Senders {
    /// Records the evidence from a request, and returns whether the sender must retry its future samples later.
    pub(super) fn must_wait(&self, brought: SampleTimes, clock: &dyn Clock) -> bool {
        let now = clock.monotonic();
        let clock_start_ms = clock.now_ms().saturating_sub(now.as_millis() as TimestampMs);

        let mut seen = self.0.lock();
        if seen.clock_start_ms.abs_diff(clock_start_ms) > ADJUSTMENT_MAX_MS {
            *seen = SenderClocks { clock_start_ms, ..SenderClocks::default() };
        }
        if brought.current {
            (seen.current_at, seen.ahead_since) = (Some(now), None);
        }

        let speaks_for_the_clock = |at: Duration| now.saturating_sub(at) <= EVIDENCE_TTL;
        if !brought.ahead || seen.current_at.is_some_and(speaks_for_the_clock) {
            return false;
        }

        let waited = now.saturating_sub(*seen.ahead_since.get_or_insert(now));
        match clock.certainty() {
            Certainty::Agreed => false,
            Certainty::Disputed => true,
            Certainty::Unknown => waited < WAIT_MAX,
        }
    }
}

#[cfg(test)]
mod tests {
    use pharos_model::clock::ManualClock;

    use super::*;

    #[derive(Debug)]
    struct TestClock(ManualClock, Certainty);

    impl Clock for TestClock {
        fn now_ms(&self) -> TimestampMs {
            self.0.now_ms()
        }

        fn monotonic(&self) -> Duration {
            self.0.monotonic()
        }

        fn certainty(&self) -> Certainty {
            self.1
        }
    }

    const NOW: SampleTimes = SampleTimes { current: true, ahead: false };
    const AHEAD: SampleTimes = SampleTimes { current: false, ahead: true };

    fn with_certainty(certainty: Certainty) -> (Senders, TestClock) {
        (Senders::default(), TestClock(ManualClock::at(1_790_000_000_000), certainty))
    }

    #[test]
    fn the_certainty_of_the_clock_decides_whether_a_sender_must_wait() {
        for (certainty, at_first, after_an_hour) in
            [(Certainty::Agreed, false, false), (Certainty::Unknown, true, false), (Certainty::Disputed, true, true)]
        {
            let (senders, clock) = with_certainty(certainty);
            assert_eq!(senders.must_wait(AHEAD, &clock), at_first, "{certainty:?}");
            clock.0.advance(WAIT_MAX);
            assert_eq!(senders.must_wait(AHEAD, &clock), after_an_hour, "{certainty:?}");
        }
    }

    #[test]
    fn a_sender_of_samples_of_now_speaks_for_the_clock_until_that_is_set() {
        let (senders, clock) = with_certainty(Certainty::Disputed);
        assert!(!senders.must_wait(NOW, &clock));
        assert!(!senders.must_wait(AHEAD, &clock));
        clock.0.advance(EVIDENCE_TTL);
        assert!(!senders.must_wait(AHEAD, &clock));
        clock.0.set_by(-3_600_000);
        assert!(senders.must_wait(AHEAD, &clock), "what was seen before says nothing about it");
        assert!(!senders.must_wait(SampleTimes { current: true, ahead: true }, &clock));
        clock.0.advance(EVIDENCE_TTL + Duration::from_secs(1));
        assert!(senders.must_wait(AHEAD, &clock), "it passed by on its way to now");
    }
}

//! Whether samples of the future are the sender's mistake, or the node's clock is behind. A sender that is told of its mistake drops
//! them; one that is told to come again keeps them, and waits with all that follow.

use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::clock::Certainty;
use pharos_model::{Clock, TimestampMs};

/// A sender of samples of now speaks for the clock for so long.
const SPEAKS_FOR: Duration = Duration::from_secs(300);
/// How long senders that are all ahead have to wait if nothing else speaks against the clock: longer, and they would lose what they keep.
const WAIT_MAX: Duration = Duration::from_secs(3600);
/// A clock that is off by more against the monotonic one was set: what senders showed before says nothing about it.
const ADJUSTMENT_MAX_MS: u64 = 60_000;

/// What the samples of a request say about the clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SampleTimes {
    /// Some are of now.
    pub current: bool,
    /// Some are of the future.
    pub ahead: bool,
}

#[derive(Debug, Default)]
pub(super) struct Senders(Mutex<SenderClocks>);

/// What senders have shown since the clock was set last. Times are those of the monotonic clock.
#[derive(Clone, Copy, Debug, Default)]
struct SenderClocks {
    /// What the clock showed when the monotonic clock began.
    clock_start_ms: TimestampMs,
    current_at: Option<Duration>,
    /// Since when all are ahead.
    ahead_since: Option<Duration>,
}

impl Senders {
    /// Takes in what a request brought. Answers whether its sender has to come again with what is ahead.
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
        let speaks_for_the_clock = |at: Duration| now.saturating_sub(at) <= SPEAKS_FOR;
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

    fn told(certainty: Certainty) -> (Senders, TestClock) {
        (Senders::default(), TestClock(ManualClock::at(1_790_000_000_000), certainty))
    }

    #[test]
    fn what_other_clocks_say_decides() {
        for (certainty, at_first, after_an_hour) in
            [(Certainty::Agreed, false, false), (Certainty::Unknown, true, false), (Certainty::Disputed, true, true)]
        {
            let (senders, clock) = told(certainty);
            assert_eq!(senders.must_wait(AHEAD, &clock), at_first, "{certainty:?}");
            clock.0.advance(WAIT_MAX);
            assert_eq!(senders.must_wait(AHEAD, &clock), after_an_hour, "{certainty:?}");
        }
    }

    #[test]
    fn a_sender_of_samples_of_now_speaks_for_the_clock_until_that_is_set() {
        let (senders, clock) = told(Certainty::Disputed);
        assert!(!senders.must_wait(NOW, &clock));
        assert!(!senders.must_wait(AHEAD, &clock));
        clock.0.advance(SPEAKS_FOR);
        assert!(!senders.must_wait(AHEAD, &clock));
        clock.0.set_by(-3_600_000);
        assert!(senders.must_wait(AHEAD, &clock), "what was seen before says nothing about it");
        assert!(!senders.must_wait(SampleTimes { current: true, ahead: true }, &clock));
        clock.0.advance(SPEAKS_FOR + Duration::from_secs(1));
        assert!(senders.must_wait(AHEAD, &clock), "it passed by on its way to now");
    }
}

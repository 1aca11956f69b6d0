//! Decides for how long recent samples count as missing, during and after a stall of ingestion.

use std::time::Duration;

/// After a stall, samples count as missing for as long as it lasted, but at most this long. Ranges need two new
/// scrapes, and senders need time to catch up.
const RECOVERY_MAX: Duration = Duration::from_secs(120);
/// A longer gap between observations means that the process was suspended and stored nothing.
const GAP_MAX: Duration = Duration::from_secs(30);

/// All times are from the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct Stall {
    /// The start of the current stall.
    since: Option<Duration>,
    recovered_at: Duration,
    observed_at: Option<Duration>,
}

impl Stall {
    pub(crate) fn observe(&mut self, is_stalled: bool, now: Duration) {
        let since = self.since.or(self.suspended_at(now));
        self.observed_at = Some(now);
        self.since = is_stalled.then(|| since.unwrap_or(now));
        if let Some(since) = since.filter(|_| !is_stalled) {
            self.recovered_at = self.recovered_at.max(now + now.saturating_sub(since).min(RECOVERY_MAX));
        }
    }

    pub(crate) fn lacks_recent_samples(&self, now: Duration) -> bool {
        self.since.is_some() || now < self.recovered_at || self.suspended_at(now).is_some()
    }

    fn suspended_at(&self, now: Duration) -> Option<Duration> {
        self.observed_at.filter(|at| now > *at + GAP_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_are_missing_during_a_stall_and_for_a_bounded_time_after_it() {
        for (until, last_missing) in [(101, 101), (130, 159), (700, 819)] {
            let mut stall = Stall::default();
            let is_missing = |second: &u64| {
                stall.observe((100..until).contains(second), Duration::from_secs(*second));
                stall.lacks_recent_samples(Duration::from_secs(*second))
            };
            assert_eq!((0..1000).filter(is_missing).collect::<Vec<_>>(), Vec::from_iter(100..=last_missing));
        }
    }

    #[test]
    fn a_suspended_process_lacks_samples_even_before_it_notices() {
        let mut stall = Stall::default();
        let seconds = Duration::from_secs;
        stall.observe(false, seconds(0));
        assert!(stall.lacks_recent_samples(seconds(60)));
        for second in (60..=120).step_by(10) {
            stall.observe(false, seconds(second));
            assert_eq!(stall.lacks_recent_samples(seconds(second)), second < 120);
        }
    }
}

//! Enforces the permits of one kind of request. The caller passes in the time, and has the queue.
//!
//! One request at a time can use up a whole CPU quota. A part of a permit is therefore a permit that rests between its
//! requests, so that it is in use for that part of the time.

use std::time::Duration;

use tokio::time::Instant;

/// How many requests may run at once on average, or `None` if they are not held back.
pub type Permits = Option<f64>;

/// A part of a permit may use the time that it gets in this many seconds without a rest.
const BURST_SECONDS: f64 = 1.0;
/// The longest rest. It is shorter than the longest wait of a query, so the last permit is never lost.
const REST_SECONDS_MAX: f64 = 8.0;

#[derive(Debug)]
pub struct Throttle {
    permits: Permits,
    running: usize,
    /// The running time beyond what a part of a permit allows.
    debt_seconds: f64,
    updated: Instant,
    shed: u64,
    busy: Duration,
}

impl Throttle {
    pub fn new(now: Instant) -> Self {
        Self { permits: None, running: 0, debt_seconds: 0.0, updated: now, shed: 0, busy: Duration::ZERO }
    }

    /// Applies a decision, and returns the number of requests that were shed since the last one.
    pub fn adjust(&mut self, permits: Permits, now: Instant) -> u64 {
        self.advance(now);
        self.permits = permits;
        std::mem::take(&mut self.shed)
    }

    /// Returns for how long at least one request has been running since the last call.
    pub fn take_busy(&mut self, now: Instant) -> Duration {
        self.advance(now);
        std::mem::take(&mut self.busy)
    }

    pub fn holds_back(&self) -> bool {
        self.permits.is_some()
    }

    pub fn has_room(&mut self, now: Instant) -> bool {
        self.is_rested(now) && self.permits.is_none_or(|permits| (self.running as f64) < permits)
    }

    pub fn is_rested(&mut self, now: Instant) -> bool {
        self.advance(now);
        self.permits.is_none_or(|permits| self.debt_seconds <= permits * BURST_SECONDS)
    }

    pub fn start(&mut self, now: Instant) {
        self.advance(now);
        self.running += 1;
    }

    pub fn finish(&mut self, now: Instant) {
        self.advance(now);
        self.running -= 1;
    }

    pub fn count_shed(&mut self) {
        self.shed += 1;
    }

    fn advance(&mut self, now: Instant) {
        let elapsed = now.saturating_duration_since(self.updated);
        self.updated = self.updated.max(now);
        if self.running > 0 {
            self.busy += elapsed;
        }

        self.debt_seconds = self.permits.filter(|permits| *permits < 1.0).map_or(0.0, |permits| {
            let debt_seconds = self.debt_seconds + (self.running as f64 - permits) * elapsed.as_secs_f64();
            debt_seconds.clamp(0.0, permits * (BURST_SECONDS + REST_SECONDS_MAX))
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many requests of this length start in 1,000 seconds, if one is always waiting.
    fn started(permits: f64, request_ms: u64) -> usize {
        let began = Instant::now();
        let mut throttle = Throttle::new(began);
        throttle.adjust(Some(permits), began);

        let mut started = 0;
        let mut ends_ms = Vec::new();
        for ms in (0..1_000_000).step_by(100) {
            let now = began + Duration::from_millis(ms);
            ends_ms.extract_if(.., |end_ms| *end_ms == ms).for_each(|_| throttle.finish(now));
            while throttle.has_room(now) {
                throttle.start(now);
                ends_ms.push(ms + request_ms);
                started += 1;
            }
        }
        started
    }

    #[test]
    fn permits_are_in_use_for_their_part_of_the_time() {
        assert_eq!(started(4.0, 100), 40_000);
        assert_eq!(started(1.0, 100), 10_000);
        assert!((620..630).contains(&started(0.0625, 100)));
    }

    #[test]
    fn requests_that_overlap_keep_it_busy_only_once() {
        let began = Instant::now();
        let at = |second| began + Duration::from_secs(second);
        let mut throttle = Throttle::new(began);
        throttle.start(at(1));
        throttle.start(at(2));
        throttle.finish(at(3));
        assert_eq!(throttle.take_busy(at(4)).as_secs(), 3);

        throttle.finish(at(5));
        assert_eq!(throttle.take_busy(at(9)).as_secs(), 1);
    }

    #[test]
    fn a_rest_after_a_long_request_is_bounded() {
        assert!((99..=100).contains(&started(0.0625, 2_000)));
    }
}

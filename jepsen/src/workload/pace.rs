//! A rate limiter that does not burst to catch up after a pause.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Interval, MissedTickBehavior, interval};

/// The rate limiter of one worker.
#[derive(Debug)]
pub struct Pace {
    ticks: Interval,
    stop: watch::Receiver<bool>,
}

impl Pace {
    /// Creates a limiter for `rate` operations per second.
    pub fn new(rate: f64, stop: watch::Receiver<bool>) -> Self {
        let mut ticks = interval(Duration::from_secs_f64(1.0 / rate.max(0.001)));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        Self { ticks, stop }
    }

    /// Waits for the next turn. Returns false when the run is stopping.
    pub async fn turn(&mut self) -> bool {
        tokio::select! {
            biased;
            _ = self.stop.wait_for(|stop| *stop) => false,
            _ = self.ticks.tick() => true,
        }
    }
}

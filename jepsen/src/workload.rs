//! Client workloads, which write distinguishable samples and read them back through any node, at a bounded rate.

mod alerts;
mod claims;
mod contacts;
mod health;
pub mod pace;
mod pending;
mod query;
mod readers;
mod registers;
mod scrapes;
mod writers;

pub use alerts::{Source, fire_until_stopped, rules};
pub use claims::query_until_stopped;
pub use contacts::note_lost_contacts;
pub use health::read_status_until_stopped;
pub use pending::{pending_rules, watch_pending_until_stopped};
pub use query::{count_query, read_query};
pub(crate) use readers::{AHEAD_MS, in_order};
pub use readers::{count_balanced_until_stopped, count_until_stopped, read_everything, read_until_stopped};
pub use registers::swap_until_stopped;
pub use scrapes::view_scrapes_until_stopped;
pub use writers::{Writer, write_until_stopped};

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use tokio::sync::watch;

use crate::client::Client;
use crate::env::Endpoint;
use crate::history::Recorder;

/// The maximum number of series per writer. A writer's series numbers start at a multiple of this.
pub const SERIES_PER_WRITER_MAX: u32 = 1000;

/// The workload that a sample belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    Set,
    Append,
}

impl Family {
    pub fn metric(self) -> &'static str {
        match self {
            Self::Set => "jepsen_set",
            Self::Append => "jepsen_append",
        }
    }
}

/// Returns the number of the series at index `place` of a writer.
pub fn series_of(writer: u32, place: u32) -> u32 {
    assert!(place < SERIES_PER_WRITER_MAX, "a writer has at most {SERIES_PER_WRITER_MAX} series");
    writer * SERIES_PER_WRITER_MAX + place
}

/// Returns the writer that owns a series.
pub fn writer_of(series: u32) -> u32 {
    series / SERIES_PER_WRITER_MAX
}

/// The state that all clients of a run share.
#[derive(Clone, Debug)]
pub struct Shared {
    pub recorder: Recorder,
    pub client: Client,
    pub endpoints: watch::Receiver<Vec<Endpoint>>,
    pub stop: watch::Receiver<bool>,
    /// The allocator of process numbers.
    pub processes: Processes,
    pub clock: SampleClock,
    pub paths: Paths,
}

/// The nodes to which a client sends requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Paths {
    /// Any node, then the next if it does not respond, like a sender with several addresses.
    Any,
    /// Each writer always uses the same node, like an agent next to that node.
    Bound,
}

impl Shared {
    /// Returns the nodes that a writer tries, in order.
    fn path_of(&self, writer: u32, rng: &mut fastrand::Rng) -> Vec<Endpoint> {
        match self.paths {
            Paths::Any => self.endpoints_from_any(rng),
            Paths::Bound => {
                let endpoints = self.endpoints.borrow();
                vec![endpoints[writer as usize % endpoints.len()].clone()]
            }
        }
    }

    /// Returns a random node, whether it is running or not.
    fn endpoint(&self, rng: &mut fastrand::Rng) -> Endpoint {
        let endpoints = self.endpoints.borrow();
        endpoints[rng.usize(..endpoints.len())].clone()
    }

    /// Returns all nodes, rotated to start at a random one.
    fn endpoints_from_any(&self, rng: &mut fastrand::Rng) -> Vec<Endpoint> {
        let mut endpoints = self.endpoints.borrow().clone();
        let first = rng.usize(..endpoints.len());
        endpoints.rotate_left(first);
        endpoints
    }
}

/// An allocator of process numbers. A client takes a new number after each unknown outcome.
#[derive(Clone, Debug, Default)]
pub struct Processes(Arc<AtomicI64>);

impl Processes {
    pub fn next(&self) -> u32 {
        u32::try_from(self.0.fetch_add(1, Ordering::Relaxed)).expect("fewer processes than a run has nanoseconds")
    }
}

/// The clock for sample timestamps. It may start hours in the past and run fast until it meets the wall clock, so that
/// a short run fills, seals and drops blocks as a whole day would.
#[derive(Clone, Copy, Debug)]
pub struct SampleClock {
    since_ms: i64,
    started: Instant,
    speed: f64,
}

impl SampleClock {
    /// Creates a clock that starts `hours` in the past and catches up after `run`. With 0 hours, it is the wall clock.
    pub fn new(hours: f64, run: Duration) -> Self {
        Self::behind(wall_ms(), hours, run)
    }

    /// Creates a clock that starts `hours` before `wall_ms`.
    fn behind(wall_ms: i64, hours: f64, run: Duration) -> Self {
        let behind = Duration::from_secs_f64(hours * 3600.0);
        let since_ms = wall_ms - behind.as_millis() as i64;
        Self { since_ms, started: Instant::now(), speed: 1.0 + behind.as_secs_f64() / run.as_secs_f64() }
    }

    /// Returns the start time of the clock. No sample is older.
    pub fn since_ms(&self) -> i64 {
        self.since_ms
    }

    /// Returns the current sample time. It never exceeds the wall clock, because nodes would reject such samples.
    pub fn now_ms(&self) -> i64 {
        self.time_after(self.started.elapsed(), wall_ms())
    }

    /// Returns the sample time when the clock has run for `elapsed` and the wall clock shows `wall_ms`.
    fn time_after(&self, elapsed: Duration, wall_ms: i64) -> i64 {
        (self.since_ms + self.of(elapsed)).min(wall_ms)
    }

    /// Converts a real duration to milliseconds of sample time, rounded down.
    pub fn of(&self, real: Duration) -> i64 {
        (real.as_secs_f64() * 1000.0 * self.speed) as i64
    }
}

/// Returns the wall clock time in milliseconds.
pub fn wall_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fast_clock_begins_early_and_stops_at_the_wall() {
        const START_MS: i64 = 1_700_000_000_000;
        let clock = SampleClock::behind(START_MS, 2.0, Duration::from_secs(100));
        assert_eq!(clock.of(Duration::from_secs(1)), 73_000);
        let behind_ms = |seconds: u32| {
            let wall_ms = START_MS + i64::from(seconds) * 1000;
            wall_ms - clock.time_after(Duration::from_secs(seconds.into()), wall_ms)
        };
        assert_eq!([0, 50, 99, 100, 101].map(behind_ms), [7_200_000, 3_600_000, 72_000, 0, 0]);
    }
}

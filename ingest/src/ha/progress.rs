//! Follows the elected replica, to tell whether it has failed or is merely quiet.
//!
//! These rules and their constants are part of format 2 of the elections.

use pharos_model::TimestampMs;

use super::sent::{SIGHTINGS_MAX, Sighting};
use super::targets::{self, Target};

/// A replica that pauses for longer than this is not quiet, but down. A pair also counts as quiet for at most this long.
const PAUSE_MAX_MS: i64 = 10 * 60_000;
/// After a pause, a pair counts as quiet for this many times its length.
const QUIET_PAUSES: i64 = 10;

/// What a claim says about the progress of its replica.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Report {
    #[prost(int64, tag = "1")]
    pub reached_ms: TimestampMs,
    #[prost(message, repeated, tag = "2")]
    pub sightings: Vec<Sighting>,
    /// The filter of the series that are ahead. It is left out if none is more than a renewal interval ahead.
    #[prost(bytes = "vec", tag = "3")]
    pub ahead: Vec<u8>,
    /// If the replica has deltas whose copies have not been counted, the longest time that a delta covers. Otherwise 0.
    #[prost(uint64, tag = "4")]
    pub waiting_delta_ms: u64,
}

/// The progress of the elected replica, in the time of its samples.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Progress {
    #[prost(int64, tag = "1")]
    pub reached_ms: TimestampMs,
    /// The pair counts as quiet until it has come this far.
    #[prost(int64, tag = "2")]
    quiet_until_ms: TimestampMs,
    /// What the standbys of a quiet pair have sent since the last progress.
    #[prost(message, repeated, tag = "3")]
    sightings: Vec<Sighting>,
    /// Whether a standby has scraped a target twice since then.
    #[prost(bool, tag = "4")]
    is_overdue: bool,
    #[prost(message, repeated, tag = "5")]
    targets: Vec<Target>,
    /// If the elected replica has missed a target but sent others, it has failed only once it is silent for this long.
    #[prost(uint64, tag = "6")]
    missed_interval_ms: u64,
}

impl Progress {
    /// A new pair counts as quiet until it has shown otherwise.
    pub(super) fn new(reached_ms: TimestampMs, failover_timeout_ms: u64) -> Self {
        Self { reached_ms, quiet_until_ms: reached_ms.saturating_add_unsigned(failover_timeout_ms), ..Self::default() }
    }

    /// Notes what the elected replica has sent, and returns whether that shows it to be alive.
    pub(super) fn follow(&mut self, report: &Report, now_ms: TimestampMs, failover_timeout_ms: u64) -> bool {
        let has_scraped = targets::note(&mut self.targets, &report.sightings, now_ms) && self.is_quiet();
        let is_alive = has_scraped || report.reached_ms > self.reached_ms;
        if is_alive {
            self.advance(self.reached_ms.max(report.reached_ms), failover_timeout_ms);
        }
        is_alive
    }

    /// Starts to follow a replica that has just been elected.
    pub(super) fn restart(&mut self, report: &Report, now_ms: TimestampMs, failover_timeout_ms: u64) {
        self.targets.clear();
        self.advance(report.reached_ms, failover_timeout_ms);
        targets::note(&mut self.targets, &report.sightings, now_ms);
    }

    /// Returns whether the pair is quiet, and does not know of a scrape of its elected replica.
    pub(super) fn lacks_scrape(&self, report: &Report) -> bool {
        self.is_quiet() && report.sightings.iter().any(|new| targets::lacks(&self.targets, new))
    }

    fn advance(&mut self, reached_ms: TimestampMs, failover_timeout_ms: u64) {
        let pause_ms = reached_ms.saturating_sub(self.reached_ms);
        let mut quiet_until_ms = self.quiet_until_ms.min(reached_ms.saturating_add(PAUSE_MAX_MS));
        if ((failover_timeout_ms / 3 * 2) as i64..=PAUSE_MAX_MS).contains(&pause_ms) {
            quiet_until_ms = quiet_until_ms.max(reached_ms.saturating_add(PAUSE_MAX_MS.min(pause_ms * QUIET_PAUSES)));
        }
        *self = Self { reached_ms, quiet_until_ms, targets: std::mem::take(&mut self.targets), ..Self::default() };
    }

    pub(super) fn is_quiet(&self) -> bool {
        self.reached_ms < self.quiet_until_ms
    }

    /// Returns whether the elected replica may just be waiting for its next scrape.
    pub(super) fn may_be_waiting(&self) -> bool {
        self.is_quiet() && !self.is_overdue
    }

    /// Returns for how long the elected replica may be silent, because it is waiting for its next scrape or delta.
    pub(super) fn pause_max_ms(&self, report: &Report) -> u64 {
        let pause_ms = if self.may_be_waiting() { report.waiting_delta_ms } else { self.missed_interval_ms };
        pause_ms.min(PAUSE_MAX_MS as u64)
    }

    /// Notes what a standby has sent. A retry changes nothing, and neither does a backlog.
    pub(super) fn observe(&mut self, report: &Report) {
        if !self.may_be_waiting() {
            return;
        }

        self.is_overdue = report.reached_ms.saturating_sub(self.reached_ms) > PAUSE_MAX_MS;
        for new in report.sightings.iter().filter(|new| new.ts > self.reached_ms) {
            match self.sightings.iter().find(|known| known.series == new.series) {
                Some(known) => self.is_overdue |= known.ts != new.ts,
                None => self.sightings.push(*new),
            }
        }
        self.is_overdue |= self.sightings.len() > SIGHTINGS_MAX;

        let missed = report.sightings.iter().filter_map(|new| targets::observe(&mut self.targets, new)).min();
        if let Some(interval_ms) = missed.filter(|_| !self.is_overdue) {
            (self.is_overdue, self.missed_interval_ms) = (true, interval_ms);
        }

        if self.is_overdue {
            self.sightings = Vec::new();
        }
    }
}

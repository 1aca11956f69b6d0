//! Summarizes the samples that one server of a pair has in a request.

use pharos_model::TimestampMs;

use super::ahead;

/// Maximum number of sightings that a pair keeps. A standby that sends more is not quiet.
pub(super) const SIGHTINGS_MAX: usize = 64;

/// One series of a scrape, by which the next scrape of its target is recognized.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Sighting {
    /// The smallest hash of the labels among the series that have this timestamp.
    #[prost(fixed64, tag = "1")]
    pub series: u64,
    #[prost(int64, tag = "2")]
    pub ts: TimestampMs,
}

#[derive(Debug, Default)]
pub(crate) struct Sent {
    pub(crate) oldest_ms: TimestampMs,
    pub(super) newest_ms: TimestampMs,
    /// The time on the node that received the samples.
    now_ms: TimestampMs,
    /// The newest timestamp that is not in the future.
    current_ms: Option<TimestampMs>,
    /// It ends after one more than a pair keeps.
    pub(super) sightings: Vec<Sighting>,
    /// The filter of the series with timestamps in the future.
    pub(super) ahead: Vec<u8>,
    /// The longest time that a delta covers, which is the maximum if it has no start.
    pub(super) delta_interval_ms: u64,
    /// Whether the store has not counted the copy of some delta, so that the server has to keep it.
    pub(crate) has_waiting_deltas: bool,
}

impl Sent {
    pub(crate) fn new(now_ms: TimestampMs) -> Self {
        let oldest_ms = TimestampMs::MAX;
        let newest_ms = TimestampMs::MIN;
        Self { oldest_ms, newest_ms, now_ms, ..Self::default() }
    }

    /// Adds a sample. `series` is the hash of its labels, which is the same for all servers.
    pub(crate) fn add(&mut self, ts: TimestampMs, series: u64) {
        (self.oldest_ms, self.newest_ms) = (self.oldest_ms.min(ts), self.newest_ms.max(ts));
        if ts <= self.now_ms {
            self.current_ms = self.current_ms.max(Some(ts));
        } else {
            ahead::insert(&mut self.ahead, series);
        }
        if self.sightings.len() <= SIGHTINGS_MAX {
            match self.sightings.iter_mut().rfind(|sighting| sighting.ts == ts) {
                Some(sighting) => sighting.series = sighting.series.min(series),
                None => self.sightings.push(Sighting { series, ts }),
            }
        }
    }

    /// Notes that a sample is a delta, whose interval is 0 if it is unknown.
    pub(crate) fn add_delta(&mut self, interval_ms: i64) {
        let interval_ms = if interval_ms > 0 { interval_ms.unsigned_abs() } else { u64::MAX };
        self.delta_interval_ms = self.delta_interval_ms.max(interval_ms);
    }

    /// Returns how far the server has come. A timestamp in the future tells only about the clock of an exporter.
    pub(crate) fn reached_ms(&self) -> TimestampMs {
        self.current_ms.unwrap_or(self.newest_ms.min(self.now_ms))
    }
}

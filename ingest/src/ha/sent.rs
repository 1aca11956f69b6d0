//! Summarizes the samples that one server of a pair has in a request.

use pharos_model::TimestampMs;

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

#[derive(Debug)]
pub(crate) struct Sent {
    pub(crate) oldest_ms: TimestampMs,
    pub(super) newest_ms: TimestampMs,
    /// The time on the node that received the samples.
    now_ms: TimestampMs,
    /// The newest timestamp that is not in the future.
    current_ms: Option<TimestampMs>,
    /// It ends after one more than a pair keeps.
    pub(super) sightings: Vec<Sighting>,
}

impl Sent {
    pub(crate) fn new(now_ms: TimestampMs) -> Self {
        let (oldest_ms, newest_ms) = (TimestampMs::MAX, TimestampMs::MIN);
        Self { oldest_ms, newest_ms, now_ms, current_ms: None, sightings: Vec::new() }
    }

    /// Adds a sample. `series` is the hash of its labels, which is the same for all servers.
    pub(crate) fn add(&mut self, ts: TimestampMs, series: u64) {
        (self.oldest_ms, self.newest_ms) = (self.oldest_ms.min(ts), self.newest_ms.max(ts));
        self.current_ms = self.current_ms.max(Some(ts).filter(|ts| *ts <= self.now_ms));
        if self.sightings.len() <= SIGHTINGS_MAX {
            match self.sightings.iter_mut().rfind(|sighting| sighting.ts == ts) {
                Some(sighting) => sighting.series = sighting.series.min(series),
                None => self.sightings.push(Sighting { series, ts }),
            }
        }
    }

    /// Returns how far the server has come. A timestamp in the future tells only about the clock of an exporter.
    pub(super) fn reached_ms(&self) -> TimestampMs {
        self.current_ms.unwrap_or(self.newest_ms.min(self.now_ms))
    }
}

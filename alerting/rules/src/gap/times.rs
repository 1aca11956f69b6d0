//! The times of alerting around outages. `docs/adr/0093-outages.md` has the reasons.

use std::time::Duration;

/// The interval at which a node observes the cluster, and for which such an observation may be reused.
pub const TICK_MS: i64 = 1_000;
/// Nodes notice an outage or its end within this time, and an append that began in it has failed by then.
pub const DETECTION_MS: i64 = 10_000;
/// A shorter gap, such as that of a failover, holds back only resolutions, and is not reported.
pub const LASTING_MS: i64 = 20_000;
/// Losses of a quorum that are closer together than this are one outage. It is also enough for any election.
pub const RELAPSE_MS: i64 = 30_000;
/// After a gap, targets have this long to be scraped again, and senders to catch up. A series that was silent for this
/// long before a gap has ended by itself.
pub const CATCH_UP_MS: i64 = 120_000;
/// No gap holds anything back for longer than this after its end, and no failed scrape or write after its start.
/// Neither do gaps that follow each other withhold a result for longer.
pub const HOLD_MAX_MS: i64 = 300_000;

/// The interval between health reports, and the timeout of the requests that a check or an evaluation waits for.
pub const REPORT_MS: i64 = 2 * TICK_MS;
/// A peer counts as alive through this much silence, so a shorter time between two observations shows nothing.
pub const SILENCE_MS: i64 = 3 * TICK_MS;
/// A longer time between two observations means that the process stood still.
pub const PAUSE_MS: i64 = 2 * REPORT_MS;
/// What a node has reported within this time still holds.
pub const ONGOING_MS: i64 = 3 * REPORT_MS;
/// A live node responds within this time, even through the bucket.
pub const RESPONSE_MS: i64 = DETECTION_MS / 2;
/// Within this time, live nodes notice a silent leader, elect another, and respond as such.
pub const ELECTION_MS: i64 = SILENCE_MS + RESPONSE_MS;
/// Nodes resume their scrapes, and senders their pushes, within this time after a gap.
pub const RESUMPTION_MS: i64 = DETECTION_MS + RESPONSE_MS;
/// The longest usual scrape interval.
pub const USUAL_INTERVAL_MS: i64 = CATCH_UP_MS / 2;
/// The longest usual distance between two samples of a series.
pub const SAMPLE_DISTANCE_MS: i64 = USUAL_INTERVAL_MS + RESPONSE_MS;
/// A gap is forgotten this long after its end. That leaves time for rules with a query offset.
pub const KEPT_MS: i64 = 3 * HOLD_MAX_MS;

/// Converts a time that is not negative.
pub const fn duration(ms: i64) -> Duration {
    Duration::from_millis(ms.unsigned_abs())
}

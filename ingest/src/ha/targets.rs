//! Follows the elected replica of a quiet pair target by target.
//!
//! The progress of the whole pair would show a failure up to one scrape interval later.

use pharos_model::TimestampMs;

use super::sent::{SIGHTINGS_MAX, Sighting};

/// A target that the elected replica has not sent for this long is forgotten.
const FORGET_MS: u64 = 20 * 60_000;

/// The elected replica's last scrape of a target, which is known by the smallest hash among its series.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Target {
    #[prost(fixed64, tag = "1")]
    series: u64,
    #[prost(int64, tag = "2")]
    ts: TimestampMs,
    /// The time on the node that received the scrape.
    #[prost(int64, tag = "3")]
    noted_ms: TimestampMs,
    /// The timestamp of the first later scrape by a standby.
    #[prost(int64, optional, tag = "4")]
    standby_ms: Option<TimestampMs>,
}

/// Returns whether [`note`] would keep a sighting of the elected replica.
pub(super) fn lacks(targets: &[Target], new: &Sighting) -> bool {
    match targets.iter().find(|known| known.series == new.series) {
        Some(known) => known.ts < new.ts,
        None => targets.len() < SIGHTINGS_MAX && !targets.iter().any(|it| it.ts == new.ts && it.series < new.series),
    }
}

/// Notes what the elected replica has sent. Returns whether any of it is new.
pub(super) fn note(targets: &mut Vec<Target>, sightings: &[Sighting], now_ms: TimestampMs) -> bool {
    targets.retain(|known| known.noted_ms.abs_diff(now_ms) < FORGET_MS);
    let mut is_new = false;
    for new @ &Sighting { series, ts } in sightings {
        if lacks(targets, new) {
            let known = targets.iter().find(|known| known.series == series);
            let standby_ms = known.and_then(|known| known.standby_ms).filter(|standby_ms| *standby_ms > ts);
            // The servers split a scrape into different requests, so they have only its smallest hash in common.
            targets.retain(|known| known.series != series && (known.ts != ts || known.series < series));
            targets.push(Target { series, ts, noted_ms: now_ms, standby_ms });
            is_new = true;
        }
    }
    is_new
}

/// Notes what a standby has sent. Returns the scrape interval of a target that the elected replica has missed, and
/// forgets that target, because it may be gone for good.
pub(super) fn observe(targets: &mut Vec<Target>, new: &Sighting) -> Option<u64> {
    let at = targets.iter().position(|known| known.series == new.series && known.ts < new.ts)?;
    let first_ms = *targets[at].standby_ms.get_or_insert(new.ts);
    (first_ms != new.ts).then(|| {
        targets.remove(at);
        first_ms.abs_diff(new.ts)
    })
}

//! Decides whether another server of an HA pair has counted a delta, by comparing the times that their deltas cover.
//!
//! These rules are part of the format of append records (`docs/format/append-record.md`).

use pharos_append::DeltaOrigin;
use pharos_model::TimestampMs;

/// By how much the times of two copies may differ at most.
const TOLERANCE_MAX_MS: i64 = 100;

/// How much of a delta the other servers have counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Overlap {
    Nothing,
    /// They have counted a part of it, or it is not known how much.
    Part,
    Whole,
}

/// Compares a delta with `counted`, the ascending timestamps and IDs of the deltas that its series has counted.
pub(super) fn overlap(counted: &[(TimestampMs, u64)], ts: TimestampMs, origin: DeltaOrigin) -> Overlap {
    by_intervals(counted, ts, origin).unwrap_or_else(|| {
        others(counted, origin, ts.saturating_sub(TOLERANCE_MAX_MS))
            .map(|(other_ms, _)| if other_ms == ts { Overlap::Whole } else { Overlap::Part })
            .max()
            .unwrap_or(Overlap::Nothing)
    })
}

/// Returns by how much the times of a delta and of its copy may differ.
pub(super) fn tolerance_ms(origin: DeltaOrigin) -> i64 {
    TOLERANCE_MAX_MS.min(origin.interval_ms / 4)
}

/// Returns whether a delta may share some of its time with unknown deltas that end at `until_ms` or earlier.
pub(super) fn reaches_back_to(until_ms: TimestampMs, ts: TimestampMs, origin: DeltaOrigin) -> bool {
    match origin.start_ms(ts) {
        Some(start_ms) => start_ms.saturating_add(tolerance_ms(origin)) < until_ms,
        None => ts.saturating_sub(TOLERANCE_MAX_MS) <= until_ms,
    }
}

/// Returns `None` if a start is missing, or if the counted deltas overlap each other, so that their starts mean nothing.
fn by_intervals(counted: &[(TimestampMs, u64)], ts: TimestampMs, origin: DeltaOrigin) -> Option<Overlap> {
    let start_ms = origin.start_ms(ts)?;
    let slack_ms = tolerance_ms(origin);
    let mut covered_ms = 0;
    let mut next_start_ms = TimestampMs::MAX;
    for (other_ms, other) in others(counted, origin, start_ms.saturating_add(slack_ms + 1)) {
        if other_ms > next_start_ms.saturating_add(slack_ms) {
            return None;
        }
        next_start_ms = other.start_ms(other_ms)?;
        covered_ms += other_ms.min(ts).saturating_sub(next_start_ms.max(start_ms)).max(0);
    }
    Some(if covered_ms >= origin.interval_ms - slack_ms {
        Overlap::Whole
    } else if covered_ms > slack_ms {
        Overlap::Part
    } else {
        Overlap::Nothing
    })
}

/// Returns the counted deltas of other sources from `from_ms` on, newest first.
fn others(
    counted: &[(TimestampMs, u64)],
    origin: DeltaOrigin,
    from_ms: TimestampMs,
) -> impl Iterator<Item = (TimestampMs, DeltaOrigin)> {
    counted
        .iter()
        .rev()
        .take_while(move |(ts, _)| *ts >= from_ms)
        .filter_map(|&(ts, id)| Some((ts, DeltaOrigin::of(id)?)))
        .filter(move |(_, other)| other.source != origin.source)
}

#[cfg(test)]
mod tests {
    use super::Overlap::{Nothing, Part, Whole};
    use super::*;

    /// Each delta is its start and its timestamp, which are equal if the start is unknown.
    fn check<const N: usize>(counted: &[(i64, i64)], deltas: [(i64, i64); N]) -> [Overlap; N] {
        let origin = |source, start: i64, ts: i64| DeltaOrigin { source, interval_ms: ts - start };
        let counted: Vec<_> = counted.iter().map(|&(start, ts)| (ts, origin(1, start, ts).id(u64::MAX))).collect();
        deltas.map(|(start, ts)| overlap(&counted, ts, origin(2, start, ts)))
    }

    #[test]
    fn a_delta_is_a_copy_only_if_its_whole_interval_is_counted() {
        let counted = [(0, 1_000), (1_000, 2_000), (3_000, 4_000)];
        assert_eq!(check(&counted, [(0, 1_000), (1_005, 2_005), (2_995, 3_995), (500, 1_500), (0, 2_000)]), [Whole; 5]);
        assert_eq!(check(&counted, [(2_000, 3_000), (1_995, 2_995), (2_005, 3_005), (4_000, 5_000)]), [Nothing; 4]);
        assert_eq!(check(&counted, [(1_500, 2_500), (3_500, 4_500), (0, 4_000)]), [Part; 3]);
    }

    #[test]
    fn without_usable_starts_only_the_same_timestamp_is_a_copy() {
        let times = [1_000, 2_000, 3_005, 4_000];
        let expected = [Whole, Part, Part, Nothing];
        assert_eq!(check(&[(1_000, 1_000), (3_000, 3_000)], times.map(|ts| (ts, ts))), expected);
        assert_eq!(check(&[(0, 1_000), (0, 3_000)], times.map(|ts| (0, ts))), expected);
    }
}

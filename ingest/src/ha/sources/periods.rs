//! A short list of the periods in which samples have arrived late.

use pharos_model::TimestampMs;
use prost::Message;

/// Periods that are closer than this become one, because rules read a few minutes back anyway.
const DISTANCE_MIN_MS: i64 = 15 * 60_000;
/// Maximum number of periods, each of which becomes a job. Beyond it, the closest two are joined.
const PERIODS_MAX: usize = 8;

/// Both ends are included.
#[derive(Clone, Copy, PartialEq, Message)]
pub(in crate::ha) struct Period {
    #[prost(int64, tag = "1")]
    pub from_ms: TimestampMs,
    #[prost(int64, tag = "2")]
    pub to_ms: TimestampMs,
}

/// Adds a period to a list that is sorted by time. The list then covers all that it covered before, and `new`.
pub(in crate::ha) fn add_period(periods: &mut Vec<Period>, new: Period) {
    let at = periods.partition_point(|period| period.from_ms < new.from_ms);
    periods.insert(at, new);

    loop {
        let distances = periods.iter().zip(&periods[1..]).map(|(one, next)| next.from_ms.saturating_sub(one.to_ms));
        let Some((distance_ms, at)) = distances.zip(0_usize..).min() else { return };
        if distance_ms >= DISTANCE_MIN_MS && periods.len() <= PERIODS_MAX {
            return;
        }
        let next = periods.remove(at + 1);
        periods[at].to_ms = periods[at].to_ms.max(next.to_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn joined(minutes: impl IntoIterator<Item = (i64, i64)>) -> Vec<(i64, i64)> {
        let mut periods = Vec::new();
        for (from, to) in minutes {
            add_period(&mut periods, Period { from_ms: from * 60_000, to_ms: to * 60_000 });
        }
        periods.iter().map(|period| (period.from_ms / 60_000, period.to_ms / 60_000)).collect()
    }

    #[test]
    fn close_periods_are_joined_and_the_list_stays_short() {
        assert_eq!(joined([(100, 100), (0, 10), (20, 30)]), [(0, 30), (100, 100)]);
        assert_eq!(joined([(40, 40), (80, 80), (200, 200), (0, 90)]), [(0, 90), (200, 200)]);

        let many = joined((1..=9).map(|number| (number * number * 10, number * number * 10)));
        assert_eq!((many.len(), many[0], many[7]), (PERIODS_MAX, (10, 40), (810, 810)));
    }
}

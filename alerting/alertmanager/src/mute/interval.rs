//! Evaluation of time intervals, which mute a route or restrict when it is active.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use chrono::{DateTime, Datelike, NaiveDate, TimeZone, Timelike, Utc};
use pharos_model::TimestampMs;

use crate::config::TimeInterval;

/// The configured time intervals by name. A name is active if any of its entries matches, so a name without entries is
/// never active.
pub type TimeIntervals = BTreeMap<String, Vec<TimeInterval>>;

/// Returns the names of the intervals that mute a route, as the API reports them. These are the intervals in `mute`
/// that match or, if there are none and no interval in `active` matches, all of `active`. The result is empty if the
/// route is not muted.
pub fn muted_by<'a>(
    intervals: &TimeIntervals,
    mute: &'a [String],
    active: &'a [String],
    now: TimestampMs,
) -> Vec<&'a str> {
    let holds = |name: &&'a str| intervals.get(*name).is_some_and(|entries| entries.iter().any(|it| it.contains(now)));
    let muted: Vec<&str> = mute.iter().map(String::as_str).filter(holds).collect();
    if muted.is_empty() && !active.iter().map(String::as_str).any(|name| holds(&name)) {
        return active.iter().map(String::as_str).collect();
    }
    muted
}

impl TimeInterval {
    pub fn contains(&self, now: TimestampMs) -> bool {
        // A time outside chrono's range matches no interval.
        let Some(utc) = DateTime::<Utc>::from_timestamp_millis(now) else { return false };
        match self.location {
            Some(zone) => self.contains_local(&utc.with_timezone(&zone)),
            None => self.contains_local(&utc),
        }
    }

    fn contains_local<Z: TimeZone>(&self, local: &DateTime<Z>) -> bool {
        let minute = (local.hour() * 60 + local.minute()) as u16;
        let weekday = local.weekday().num_days_from_sunday() as u8;
        let day = local.day() as i8;
        let days = days_in_month(local.year(), local.month());
        let is_in_month = |range: &RangeInclusive<i8>| {
            let counted = |day: i8| if day < 0 { days + day + 1 } else { day };
            (counted(*range.start())..=counted(*range.end())).contains(&day)
        };
        let is_in_week = |range: &RangeInclusive<u8>| {
            let days_from_start = |day: u8| (day + 7 - range.start()) % 7;
            days_from_start(weekday) <= days_from_start(*range.end())
        };
        any(&self.times, |range| range.contains(&minute))
            && any(&self.weekdays, is_in_week)
            && any(&self.days_of_month, is_in_month)
            && any(&self.months, |range| range.contains(&(local.month() as u8)))
            && any(&self.years, |range| range.contains(&local.year()))
    }
}

fn any<R>(ranges: &Option<Vec<R>>, holds: impl Fn(&R) -> bool) -> bool {
    ranges.as_ref().is_none_or(|ranges| ranges.iter().any(holds))
}

/// Returns the length of a month from the calendar. It cannot be derived from elapsed hours, because daylight saving
/// time changes those.
fn days_in_month(year: i32, month: u32) -> i8 {
    (29..=31).rev().find(|day| NaiveDate::from_ymd_opt(year, month, *day).is_some()).unwrap_or(28) as i8
}

#[cfg(test)]
#[expect(clippy::single_range_in_vec_init, reason = "an interval has lists of ranges")]
mod tests {
    use chrono_tz::Tz;

    use super::*;

    fn time(text: &str) -> TimestampMs {
        DateTime::parse_from_rfc3339(text).unwrap().timestamp_millis()
    }

    #[track_caller]
    fn check(interval: &TimeInterval, inside: &[&str], outside: &[&str]) {
        for text in inside {
            assert!(interval.contains(time(text)), "{text} should be inside");
        }
        for text in outside {
            assert!(!interval.contains(time(text)), "{text} should be outside");
        }
    }

    #[test]
    fn without_a_field_it_always_holds_and_with_an_empty_one_never() {
        check(&TimeInterval::default(), &["2026-12-24T00:00:00Z"], &[]);
        let never = TimeInterval { weekdays: Some(Vec::new()), ..TimeInterval::default() };
        check(&never, &[], &["2026-12-24T00:00:00Z"]);
    }

    #[test]
    fn every_field_has_to_hold_and_one_range_of_each() {
        let hours = TimeInterval {
            times: Some(vec![540..720, 780..1020]),
            weekdays: Some(vec![1..=5]),
            months: Some(vec![12..=12]),
            years: Some(vec![2026..=2027]),
            ..TimeInterval::default()
        };
        let inside = ["2026-12-24T09:00:00Z", "2026-12-24T13:00:00Z", "2027-12-24T16:59:59Z"];
        let outside = [
            "2026-12-24T12:00:00Z",
            "2026-12-24T17:00:00Z",
            "2026-12-26T09:00:00Z",
            "2026-11-24T09:00:00Z",
            "2025-12-24T09:00:00Z",
        ];
        check(&hours, &inside, &outside);
    }

    #[test]
    fn weekdays_may_wrap_around_the_end_of_the_week() {
        let friday_to_monday =
            TimeInterval { weekdays: Some(vec![RangeInclusive::new(5, 1)]), ..TimeInterval::default() };
        let inside = ["2026-12-25T00:00:00Z", "2026-12-26T12:00:00Z", "2026-12-27T12:00:00Z", "2026-12-28T23:59:59Z"];
        check(&friday_to_monday, &inside, &["2026-12-24T23:59:59Z", "2026-12-29T00:00:00Z"]);
    }

    #[test]
    fn friday_night_is_two_ranges_and_weekdays_hold_for_each() {
        let night = |weekday, times| TimeInterval {
            times: Some(vec![times]),
            weekdays: Some(vec![weekday..=weekday]),
            ..TimeInterval::default()
        };
        let intervals = TimeIntervals::from([("night".to_owned(), vec![night(5, 1320..1440), night(6, 0..360)])]);
        let name = ["night".to_owned()];
        let is_muted = |text| !muted_by(&intervals, &name, &[], time(text)).is_empty();
        assert!(is_muted("2026-12-25T23:59:59Z"));
        assert!(is_muted("2026-12-26T00:00:00Z"));
        assert!(!is_muted("2026-12-26T06:00:00Z"));
        assert!(!is_muted("2026-12-25T03:00:00Z"), "that is Thursday's night");
    }

    #[test]
    fn days_are_counted_from_either_end_of_their_month() {
        let days = |first, last| {
            let range = RangeInclusive::new(first, last);
            TimeInterval { days_of_month: Some(vec![range]), ..TimeInterval::default() }
        };
        check(&days(-1, -1), &["2026-02-28T12:00:00Z", "2028-02-29T12:00:00Z"], &["2028-02-28T12:00:00Z"]);
        check(&days(30, 31), &["2026-04-30T12:00:00Z"], &["2026-02-28T12:00:00Z", "2026-04-29T12:00:00Z"]);
        check(&days(-31, -28), &["2026-02-01T12:00:00Z", "2026-03-04T12:00:00Z"], &["2026-02-02T12:00:00Z"]);
        check(&days(5, -5), &["2026-04-26T12:00:00Z"], &["2026-04-04T12:00:00Z", "2026-04-27T12:00:00Z"]);
    }

    #[test]
    fn the_last_day_is_the_last_day_where_clocks_change() {
        let last = TimeInterval {
            days_of_month: Some(vec![-1..=-1]),
            location: Some(Tz::Europe__Berlin),
            ..TimeInterval::default()
        };
        check(&last, &["2026-03-31T12:00:00+02:00"], &["2026-03-30T12:00:00+02:00"]);
        check(&last, &["2026-10-31T12:00:00+01:00"], &["2026-10-30T12:00:00+01:00"]);
    }

    #[test]
    fn a_location_has_its_own_days_and_its_summer_time() {
        let morning = TimeInterval {
            times: Some(vec![480..500, 500..540]),
            weekdays: Some(vec![1..=1]),
            location: Some("Australia/Sydney".parse().unwrap()),
            ..TimeInterval::default()
        };
        let inside = ["2026-07-05T22:30:00Z", "2026-12-20T21:30:00Z"];
        check(&morning, &inside, &["2026-07-05T21:30:00Z", "2026-12-20T22:30:00Z"]);
    }

    #[test]
    fn a_route_is_quiet_in_any_mute_interval_and_outside_all_active_ones() {
        let never = Vec::new();
        let always = vec![TimeInterval::default()];
        let intervals = TimeIntervals::from([("never".to_owned(), never), ("always".to_owned(), always)]);
        let [never, always] = ["never".to_owned(), "always".to_owned()];
        let muted = |mute: &[&String], active: &[&String]| {
            let owned = |names: &[&String]| names.iter().map(|name| (*name).clone()).collect::<Vec<_>>();
            muted_by(&intervals, &owned(mute), &owned(active), 0).join(" ")
        };
        assert_eq!(muted(&[], &[]), "");
        assert_eq!(muted(&[&never], &[]), "");
        assert_eq!(muted(&[&never, &always], &[]), "always");
        assert_eq!(muted(&[], &[&never]), "never", "it is active in no hour");
        assert_eq!(muted(&[], &[&never, &always]), "");
        assert_eq!(muted(&[&always], &[&always]), "always");
    }
}

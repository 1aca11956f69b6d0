//! Points in time, with the time zone in which they are displayed.

use std::sync::Arc;

use chrono::{DateTime, Datelike, FixedOffset, Offset, SecondsFormat, TimeDelta, Utc};
use chrono_tz::{OffsetName, Tz};

use super::local_zone;
use super::time_layout::{self, WallTime};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Time {
    pub at: DateTime<Utc>,
    pub zone: Zone,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Zone {
    Named(Tz),
    /// The time zone of the process.
    Local,
    /// A fixed offset from a parsed time, with the zone's name if the input had one.
    Offset {
        seconds: i32,
        name: Option<Arc<str>>,
    },
}

impl Zone {
    /// Returns the name that Go's `time.Location` has.
    pub(crate) fn name(&self) -> &str {
        match self {
            Self::Named(zone) => zone.name(),
            Self::Local => "Local",
            Self::Offset { name, .. } => name.as_deref().unwrap_or_default(),
        }
    }
}

impl Time {
    /// Returns Go's zero time, the start of year 1.
    pub fn zero() -> Self {
        Self::utc(DateTime::from_timestamp(-62_135_596_800, 0).expect("the calendar has a year 1"))
    }

    pub fn utc(at: DateTime<Utc>) -> Self {
        Self { at, zone: Zone::Named(Tz::UTC) }
    }

    pub fn from_nanoseconds(nanoseconds: i64) -> Self {
        Self::utc(DateTime::from_timestamp_nanos(nanoseconds))
    }

    /// Converts Unix milliseconds. Times outside the years 0 to 9999 become Go's zero time.
    pub fn from_milliseconds(ms: i64) -> Self {
        DateTime::from_timestamp_millis(ms).filter(has_text).map_or_else(Self::zero, Self::utc)
    }

    pub(crate) fn wall_time(&self) -> WallTime {
        match &self.zone {
            Zone::Local => Self { at: self.at, zone: Zone::Named(local_zone::get()) }.wall_time(),
            Zone::Named(zone) => {
                let there = self.at.with_timezone(zone);
                let ahead_seconds = there.offset().fix().local_minus_utc();
                let zone_name = match there.offset().abbreviation() {
                    Some(name) => name.to_owned(),
                    None => number_name(ahead_seconds),
                };
                WallTime { clock: there.naive_local(), ahead_seconds, zone_name: Some(zone_name) }
            }
            Zone::Offset { seconds, name } => WallTime {
                clock: self.at.naive_utc() + TimeDelta::seconds(i64::from(*seconds)),
                ahead_seconds: *seconds,
                zone_name: name.as_deref().map(str::to_owned),
            },
        }
    }

    pub fn format(&self, layout: &str) -> String {
        time_layout::format(&self.wall_time(), layout)
    }

    /// Formats the time as Go does in JSON.
    pub fn rfc3339(&self) -> String {
        if !matches!(self.zone, Zone::Named(Tz::UTC)) {
            return self.format("2006-01-02T15:04:05.999999999Z07:00");
        }
        let text = self.at.to_rfc3339_opts(SecondsFormat::AutoSi, true);
        match text.split_once('.') {
            Some((seconds, fraction)) => format!("{seconds}.{}Z", fraction.trim_end_matches(['0', 'Z'])),
            None => text,
        }
    }

    /// Returns the nanoseconds since `earlier`, saturating at the limits of a duration.
    pub fn since(&self, earlier: &Self) -> i64 {
        let between = self.at - earlier.at;
        between.num_nanoseconds().unwrap_or(if between < TimeDelta::zero() { i64::MIN } else { i64::MAX })
    }
}

/// Formats a time with a Go layout, in the time's own offset.
pub fn format_time(time: DateTime<FixedOffset>, layout: &str) -> String {
    let zone = match time.offset().local_minus_utc() {
        0 => Zone::Named(Tz::UTC),
        seconds => Zone::Offset { seconds, name: None },
    };
    Time { at: time.to_utc(), zone }.format(layout)
}

/// Returns whether the year is from 0 to 9999, the range that JSON and layouts can represent. Within it, no zone offset
/// overflows the calendar.
pub fn has_text(at: &DateTime<Utc>) -> bool {
    (0..=9999).contains(&at.year())
}

/// Returns the name of a zone that has no abbreviation, which is its offset, such as `+03` or `+0530`.
fn number_name(ahead_seconds: i32) -> String {
    let sign = if ahead_seconds < 0 { '-' } else { '+' };
    let minutes = ahead_seconds.unsigned_abs() / 60;
    match minutes % 60 {
        0 => format!("{sign}{:02}", minutes / 60),
        rest => format!("{sign}{:02}{rest:02}", minutes / 60),
    }
}

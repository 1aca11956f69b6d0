//! Parses the time formats that clients send.

use chrono::{DateTime, NaiveDate, NaiveDateTime};
use pharos_model::TimestampMs;
use pharos_model::labels::quote;
use serde::{Deserialize, Deserializer, de};

/// Go's zero time, which clients send for an unset time.
const UNKNOWN: TimestampMs = -62_135_596_800_000;

/// A time as a client wrote it. An empty string parses as `UNKNOWN`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Time {
    pub at: TimestampMs,
    /// The offset from UTC. It is 0 for `UNKNOWN`.
    pub offset_minutes: i16,
}

impl Time {
    /// Returns the offset from UTC in minutes, or `None` if the time is unset.
    pub(super) fn offset(self) -> Option<i16> {
        (self.at != UNKNOWN).then_some(self.offset_minutes)
    }
}

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        read(&text).ok_or_else(|| de::Error::custom(format!("{} is not a valid date and time", quote(&text))))
    }
}

/// Parses RFC 3339 and the shorter ISO 8601 forms that the Alertmanager accepts. A time without a zone is in UTC.
fn read(text: &str) -> Option<Time> {
    let utc = |at| Time { at, offset_minutes: 0 };
    if text.is_empty() {
        return Some(utc(UNKNOWN));
    }

    // Go accepts a comma before the fraction of a second, which `date -Ins` prints.
    let text = text.replacen(',', ".", 1);
    let text = text.as_str();
    let zoned = ["%Y-%m-%dT%H:%M:%S%.f%z", "%Y-%m-%dT%H:%M%#z"].into_iter();
    let mut zoned = zoned.filter_map(|form| DateTime::parse_from_str(text, form).ok());
    if let Some(time) = DateTime::parse_from_rfc3339(text).ok().or_else(|| zoned.next()) {
        let at = time.timestamp_millis();
        let offset_minutes = (time.offset().local_minus_utc() / 60) as i16;
        return Some(if at == UNKNOWN { utc(at) } else { Time { at, offset_minutes } });
    }

    let mut plain = ["%Y-%m-%dT%H:%M:%S%.f", "%Y-%m-%dT%H:%M", "%Y-%m-%d %H:%M:%S%.f"].into_iter();
    plain
        .find_map(|form| NaiveDateTime::parse_from_str(text, form).ok())
        .or_else(|| NaiveDate::parse_from_str(text, "%Y-%m-%d").ok()?.and_hms_opt(0, 0, 0))
        .map(|time| utc(time.and_utc().timestamp_millis()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_the_alertmanager_does() {
        for text in [
            "2026-12-24T00:30:00Z",
            "2026-12-24T00:30:00.000Z",
            "2026-12-24T01:30:00+01:00",
            "2026-12-24T01:30:00.000+0100",
            "2026-12-24T00:30Z",
            "2026-12-24T00:30:00",
            "2026-12-24T00:30",
            "2026-12-24 00:30:00",
            "2026-12-24 00:30:00.000000",
            "2026-12-24T01:30:00,000000000+01:00",
        ] {
            assert_eq!(read(text).map(|time| time.at), Some(1_798_072_200_000), "{text}");
        }
        assert_eq!(read("0001-01-01T00:00:00Z"), read(""));
        assert_eq!(read("2026-12-24"), read("2026-12-24T00:00:00Z"));
        for text in ["x", "2026-12", "1798072200", "24.12.2026 00:30"] {
            assert_eq!(read(text), None, "{text}");
        }
    }
}

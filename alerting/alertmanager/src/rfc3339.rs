//! Formatting of timestamps for the API.

use chrono::{DateTime, SecondsFormat, Utc};
use pharos_model::TimestampMs;

/// Formats a time as RFC 3339 in UTC, with milliseconds. Times outside the years 1 to 9999 are clamped.
pub fn shown(at: TimestampMs) -> String {
    const FIRST: TimestampMs = -62_135_596_800_000;
    const LAST: TimestampMs = 253_402_300_799_999;
    let time = DateTime::<Utc>::from_timestamp_millis(at.clamp(FIRST, LAST)).unwrap_or_default();
    time.to_rfc3339_opts(SecondsFormat::Millis, true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_milliseconds_and_four_digits_of_a_year() {
        assert_eq!(shown(1_790_000_000_000), "2026-09-21T14:13:20.000Z");
        assert_eq!(
            (shown(i64::MIN), shown(i64::MAX)),
            ("0001-01-01T00:00:00.000Z".into(), "9999-12-31T23:59:59.999Z".into())
        );
    }
}

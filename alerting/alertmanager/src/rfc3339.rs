//! Formatting of timestamps for the API.

use chrono::{DateTime, FixedOffset, Offset, SecondsFormat, Utc};
use pharos_model::TimestampMs;
use pharos_template::local_zone;

use crate::alerts::UtcOffsets;

const FIRST: TimestampMs = -62_135_596_800_000;
const LAST: TimestampMs = 253_402_300_799_999;

/// Formats a time as RFC 3339 in UTC, with milliseconds. Times outside the years 1 to 9999 are clamped.
pub fn shown(at: TimestampMs) -> String {
    shown_with_offset(at, 0)
}

/// Like [`shown`], but with an offset from UTC.
pub(crate) fn shown_with_offset(at: TimestampMs, offset_minutes: i16) -> String {
    let time = DateTime::<Utc>::from_timestamp_millis(at.clamp(FIRST, LAST)).unwrap_or_default();
    time.with_timezone(&offset_at(at, offset_minutes)).to_rfc3339_opts(SecondsFormat::Millis, true)
}

/// Returns the offset with which to show `at`. It is UTC if RFC 3339 cannot express the time with the given offset.
pub(crate) fn offset_at(at: TimestampMs, minutes: i16) -> FixedOffset {
    let minutes = if minutes == UtcOffsets::LOCAL { local_minutes(at) } else { minutes };
    let fits = [at, at.saturating_add(i64::from(minutes) * 60_000)].iter().all(|at| (FIRST..=LAST).contains(at));
    FixedOffset::east_opt(i32::from(minutes) * 60).filter(|_| fits).unwrap_or(Utc.fix())
}

fn local_minutes(at: TimestampMs) -> i16 {
    let time = DateTime::<Utc>::from_timestamp_millis(at.clamp(FIRST, LAST)).unwrap_or_default();
    (time.with_timezone(&local_zone::get()).offset().fix().local_minus_utc() / 60) as i16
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

    #[test]
    fn an_offset_is_kept_unless_it_cannot_be_written() {
        assert_eq!(shown_with_offset(1_790_000_000_000, -210), "2026-09-21T10:43:20.000-03:30");
        assert_eq!(shown_with_offset(1_790_000_000_000, i16::MAX), "2026-09-21T14:13:20.000Z");
        assert_eq!(shown_with_offset(1_790_000_000_000, UtcOffsets::LOCAL), "2026-09-21T14:13:20.000Z");
        assert_eq!(shown_with_offset(LAST, 60), "9999-12-31T23:59:59.999Z");
    }
}

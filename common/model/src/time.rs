//! Timestamps and time intervals. Closed and half-open intervals have different types.

use chrono::{DateTime, SecondsFormat};

/// Milliseconds since the Unix epoch, negative for earlier times.
pub type TimestampMs = i64;

/// Formats a time like `2006-01-02T15:04:05Z`. One that is beyond the calendar is written as a number.
pub fn rfc3339(ms: TimestampMs) -> String {
    format(ms, SecondsFormat::Secs)
}

/// Formats a time like [`rfc3339`], with milliseconds.
pub fn rfc3339_millis(ms: TimestampMs) -> String {
    format(ms, SecondsFormat::Millis)
}

fn format(ms: TimestampMs, precision: SecondsFormat) -> String {
    DateTime::from_timestamp_millis(ms).map_or_else(|| ms.to_string(), |time| time.to_rfc3339_opts(precision, true))
}

/// A closed interval, `start_ms <= t <= end_ms`. API calls and selections use this form.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TimeRange {
    pub start_ms: TimestampMs,
    pub end_ms: TimestampMs,
}

impl TimeRange {
    pub const ALL: Self = Self { start_ms: TimestampMs::MIN, end_ms: TimestampMs::MAX };

    pub fn new(start_ms: TimestampMs, end_ms: TimestampMs) -> Self {
        Self { start_ms, end_ms }
    }

    pub fn contains(self, ts: TimestampMs) -> bool {
        self.start_ms <= ts && ts <= self.end_ms
    }

    pub fn is_empty(self) -> bool {
        self.start_ms > self.end_ms
    }

    pub fn overlaps(self, other: Self) -> bool {
        self.start_ms <= other.end_ms && other.start_ms <= self.end_ms
    }

    /// Returns the smallest range that contains both ranges.
    pub fn union(self, other: Self) -> Self {
        Self::new(self.start_ms.min(other.start_ms), self.end_ms.max(other.end_ms))
    }
}

/// A half-open interval, `start_ms <= t < end_ms`. Data files and blocks of the head cover such spans.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct BlockSpan {
    pub start_ms: TimestampMs,
    pub end_ms: TimestampMs,
}

impl BlockSpan {
    pub fn new(start_ms: TimestampMs, end_ms: TimestampMs) -> Self {
        assert!(start_ms <= end_ms, "a span ends before it starts");
        Self { start_ms, end_ms }
    }

    pub fn contains(self, ts: TimestampMs) -> bool {
        self.start_ms <= ts && ts < self.end_ms
    }

    /// Returns the epoch-aligned span of width `width_ms` that contains `ts`.
    pub fn aligned(ts: TimestampMs, width_ms: i64) -> Self {
        let start_ms = ts.div_euclid(width_ms).saturating_mul(width_ms);
        Self { start_ms, end_ms: start_ms.saturating_add(width_ms) }
    }

    pub fn overlaps(self, range: TimeRange) -> bool {
        self.start_ms <= range.end_ms && range.start_ms < self.end_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_timestamp_can_be_formatted() {
        assert_eq!(rfc3339(951_826_154_321), "2000-02-29T12:09:14Z");
        assert_eq!(rfc3339_millis(-1), "1969-12-31T23:59:59.999Z");
        assert_eq!(rfc3339(TimestampMs::MAX), "9223372036854775807");
    }

    #[test]
    fn slots_before_the_epoch_start_below_their_times() {
        assert_eq!(BlockSpan::aligned(-1, 10), BlockSpan::new(-10, 0));
        assert_eq!(BlockSpan::aligned(0, 10), BlockSpan::new(0, 10));
        assert_eq!(BlockSpan::aligned(-10, 10), BlockSpan::new(-10, 0));
    }

    #[test]
    fn a_span_excludes_its_end_and_a_range_does_not() {
        assert!(!BlockSpan::new(0, 10).contains(10));
        assert!(TimeRange::new(0, 10).contains(10));
        assert!(!BlockSpan::new(0, 10).overlaps(TimeRange::new(10, 20)));
    }
}

//! Durations in Prometheus' syntax: `1y2w3d4h5m6s7ms`, with each unit at most once and in this order.

use crate::labels::quote;

/// The error for an invalid duration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DurationError {
    #[error("empty duration string")]
    Empty,
    #[error("not a valid duration string: {}", quote(.0))]
    Invalid(String),
    #[error("unknown unit {} in duration {}", quote(.unit), quote(.text))]
    UnknownUnit { unit: String, text: String },
    #[error("duration out of range")]
    OutOfRange,
}

const MS_PER_SECOND: u64 = 1000;
const MS_PER_MINUTE: u64 = 60 * MS_PER_SECOND;
const MS_PER_HOUR: u64 = 60 * MS_PER_MINUTE;
const MS_PER_DAY: u64 = 24 * MS_PER_HOUR;

/// The units in their required order, with their length in milliseconds and a flag for units that are printed only if
/// there is no remainder. For example, 90d is more readable than 12w6d.
const UNITS: [(&str, u64, bool); 7] = [
    ("y", 365 * MS_PER_DAY, true),
    ("w", 7 * MS_PER_DAY, true),
    ("d", MS_PER_DAY, false),
    ("h", MS_PER_HOUR, false),
    ("m", MS_PER_MINUTE, false),
    ("s", MS_PER_SECOND, false),
    ("ms", 1, false),
];

/// The longest duration in milliseconds: 2^63 - 1 nanoseconds, or about 292 years.
const MS_MAX: u64 = i64::MAX as u64 / 1_000_000;

/// Parses a non-negative duration into milliseconds. `0` needs no unit. The maximum is 2^63 nanoseconds, as for Go's
/// `time.Duration`.
pub fn parse_ms(text: &str) -> Result<i64, DurationError> {
    match text {
        "" => return Err(DurationError::Empty),
        "0" => return Ok(0),
        _ => {}
    }

    let invalid = || DurationError::Invalid(text.to_owned());
    let mut rest = text;
    let mut next_unit = 0;
    let mut total = 0u64;
    while !rest.is_empty() {
        let (number, tail) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len()));
        let (unit, tail) = tail.split_at(tail.find(|c: char| c.is_ascii_digit()).unwrap_or(tail.len()));
        if number.is_empty() || unit.is_empty() {
            return Err(invalid());
        }

        let number: u64 = number.parse().map_err(|_| invalid())?;
        let at = UNITS
            .iter()
            .position(|(name, ..)| *name == unit)
            .ok_or_else(|| DurationError::UnknownUnit { unit: unit.to_owned(), text: text.to_owned() })?;
        if at < next_unit {
            return Err(invalid());
        }

        total = number
            .checked_mul(UNITS[at].1)
            .and_then(|part| total.checked_add(part))
            .filter(|ms| *ms <= MS_MAX)
            .ok_or(DurationError::OutOfRange)?;
        (rest, next_unit) = (tail, at + 1);
    }
    Ok(total as i64)
}

/// Like [`parse_ms`], but allows a leading minus sign.
pub fn parse_signed_ms(text: &str) -> Result<i64, DurationError> {
    match text.strip_prefix('-') {
        Some(magnitude) => parse_ms(magnitude).map(|ms| -ms),
        None => parse_ms(text),
    }
}

/// Formats milliseconds like Prometheus' `model.Duration`. Years and weeks are used only if there is no remainder, and
/// zero is `0s`.
pub fn format_ms(ms: i64) -> String {
    if ms == 0 {
        return "0s".into();
    }
    let mut out = String::from(if ms < 0 { "-" } else { "" });
    let mut rest = ms.unsigned_abs();
    for (unit, size, exact) in UNITS {
        if rest >= size && (!exact || rest.is_multiple_of(size)) {
            out.push_str(&format!("{}{unit}", rest / size));
            rest %= size;
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_read_and_print() {
        for (text, ms, back) in [
            ("0", 0, "0s"),
            ("0w", 0, "0s"),
            ("0s", 0, "0s"),
            ("324ms", 324, "324ms"),
            ("3s", 3_000, "3s"),
            ("90s", 90_000, "1m30s"),
            ("5m", 300_000, "5m"),
            ("1h", 3_600_000, "1h"),
            ("1h30m", 5_400_000, "1h30m"),
            ("4d", 4 * 86_400_000, "4d"),
            ("4d1h", 97 * 3_600_000, "4d1h"),
            ("14d", 14 * 86_400_000, "2w"),
            ("2w", 14 * 86_400_000, "2w"),
            ("3w2d1h", 23 * 86_400_000 + 3_600_000, "23d1h"),
            ("10d", 864_000_000, "10d"),
            ("1y", 31_536_000_000, "1y"),
            ("8w5d", 61 * 86_400_000, "61d"),
            ("15ms", 15, "15ms"),
            ("1y2w3d4h5m6s7ms", 33_019_506_007, "382d4h5m6s7ms"),
            ("292y", 292 * 31_536_000_000, "292y"),
        ] {
            assert_eq!(parse_ms(text), Ok(ms), "{text}");
            assert_eq!(format_ms(ms), back);
            assert_eq!(parse_ms(back), Ok(ms));
        }
    }

    #[test]
    fn invalid_durations_are_rejected_with_the_errors_of_prometheus() {
        for (text, error) in [
            ("", "empty duration string"),
            ("1", r#"not a valid duration string: "1""#),
            ("-1w", r#"not a valid duration string: "-1w""#),
            ("1y1m1d", r#"not a valid duration string: "1y1m1d""#),
            ("1d1y", r#"not a valid duration string: "1d1y""#),
            ("1m1m", r#"not a valid duration string: "1m1m""#),
            ("m", r#"not a valid duration string: "m""#),
            ("1.5d", r#"unknown unit "." in duration "1.5d""#),
            ("1 h", r#"unknown unit " h" in duration "1 h""#),
            ("15sec", r#"unknown unit "sec" in duration "15sec""#),
            ("300y", "duration out of range"),
            ("294y", "duration out of range"),
            ("200y10400w", "duration out of range"),
            ("99999999999999999999s", r#"not a valid duration string: "99999999999999999999s""#),
        ] {
            assert_eq!(parse_ms(text).unwrap_err().to_string(), error, "{text}");
        }
    }

    #[test]
    fn signed_durations_are_parsed_and_formatted() {
        assert_eq!(parse_signed_ms("-1h30m"), Ok(-5_400_000));
        assert_eq!(parse_signed_ms("5m"), Ok(300_000));
        assert_eq!(parse_signed_ms("-"), Err(DurationError::Empty));
        assert_eq!(format_ms(-5_400_000), "-1h30m");
        assert_eq!(format_ms(i64::MIN), "-106751991167d7h12m55s808ms");
    }
}

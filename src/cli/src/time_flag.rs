//! The flags that take a point in time, in the same forms for all commands.

use chrono::{DateTime, NaiveDate, NaiveTime, SecondsFormat, TimeDelta, Utc};
use clap::Arg;
use pharos_model::TimestampMs;

const FORMS: &str =
    "Unix seconds, 2026-01-31T12:00:00Z, a date in UTC such as 2026-01-31, now, or an offset such as -1h";

/// Returns a flag whose value is a `String` that the HTTP API accepts as a time.
pub(crate) fn arg(name: &'static str, help: &str) -> Arg {
    Arg::new(name)
        .long(name)
        .value_name("TIME")
        .allow_hyphen_values(true)
        .value_parser(|text: &str| resolve(text, Utc::now()).ok_or_else(|| format!("use {FORMS}")))
        .help(format!("{help} Use {FORMS}."))
}

/// Returns `--since`, which takes a duration or any time, and whose value is a [`TimestampMs`].
pub(crate) fn since_arg(help: &str) -> Arg {
    let parse = |text: &str| {
        let time = resolve(text, Utc::now()).or_else(|| resolve(&format!("-{text}"), Utc::now()));
        time.as_deref().and_then(absolute_ms).ok_or_else(|| format!("use a duration such as 7d, {FORMS}"))
    };
    arg("since", help).value_parser(parse).help(format!("{help} Use a duration such as 7d, {FORMS}."))
}

/// Parses Unix seconds or a time in RFC 3339, which includes every value of an [`arg`].
pub(crate) fn absolute_ms(text: &str) -> Option<TimestampMs> {
    match text.parse::<f64>() {
        Ok(seconds) => (!seconds.is_nan()).then(|| (seconds * 1000.0).round() as TimestampMs),
        Err(_) => Some(DateTime::parse_from_rfc3339(text).ok()?.timestamp_millis()),
    }
}

fn resolve(text: &str, now: DateTime<Utc>) -> Option<String> {
    if absolute_ms(text).is_some() {
        return Some(text.to_owned());
    }
    let time = match NaiveDate::parse_from_str(text, "%Y-%m-%d") {
        // The parser also takes 31-01-26, as a day of the year 31.
        Ok(date) if text.find('-') == Some(4) => date.and_time(NaiveTime::MIN).and_utc(),
        _ if text == "now" => now,
        _ => now.checked_add_signed(offset(text.strip_prefix("now").unwrap_or(text))?)?,
    };
    Some(time.to_rfc3339_opts(SecondsFormat::Millis, true))
}

fn offset(text: &str) -> Option<TimeDelta> {
    let length = pharos_model::duration::parse_ms(text.strip_prefix(['+', '-'])?).ok()?;
    TimeDelta::try_milliseconds(if text.starts_with('-') { -length } else { length })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_absolute_or_a_date_or_relative() {
        let now = DateTime::from_timestamp(7200, 0).unwrap();
        for (text, expected_ms) in [
            ("-1.5", Some(-1500)),
            ("1970-01-01T01:00:01+01:00", Some(1000)),
            ("1970-01-02", Some(86_400_000)),
            ("now", Some(7_200_000)),
            ("-1h", Some(3_600_000)),
            ("now-1h30m", Some(1_800_000)),
            ("+1m", Some(7_260_000)),
            ("1h", None),
            ("31-01-26", None),
            ("NaN", None),
            ("", None),
        ] {
            assert_eq!(resolve(text, now).map(|time| absolute_ms(&time).unwrap()), expected_ms, "{text}");
        }
    }
}

//! Formatting of times and durations as in Go. A layout shows how the reference time, January 2, 2006 at 15:04:05,
//! would be written.

use std::fmt::Write as _;

use chrono::{Datelike, NaiveDateTime, Timelike};

pub(crate) const SECOND_NS: i64 = 1_000_000_000;

/// A local time with its offset from UTC.
#[derive(Clone, Debug)]
pub(crate) struct WallTime {
    pub(crate) clock: NaiveDateTime,
    pub(crate) ahead_seconds: i32,
    pub(crate) zone_name: Option<String>,
}

/// The layout with which Go prints a time by default.
pub(crate) const DEFAULT: &str = "2006-01-02 15:04:05.999999999 -0700 MST";

pub(crate) const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
pub(crate) const WEEKDAYS: [&str; 7] = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];
/// The length of an abbreviated month or weekday name.
pub(crate) const SHORT: usize = 3;

/// The elements of a layout. An element comes before any other that is a prefix of it.
const PARTS: &[&str] = &[
    "January",
    "Jan",
    "Monday",
    "Mon",
    "MST",
    "2006",
    "01",
    "002",
    "02",
    "03",
    "04",
    "05",
    "06",
    "-07:00:00",
    "-070000",
    "-07:00",
    "-0700",
    "-07",
    "Z07:00:00",
    "Z070000",
    "Z07:00",
    "Z0700",
    "Z07",
    "15",
    "PM",
    "pm",
    "__2",
    "_2",
    "1",
    "2",
    "3",
    "4",
    "5",
];

/// One token of a layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Piece<'l> {
    Literal(&'l str),
    /// One of [`PARTS`].
    Part(&'static str),
    /// Fractional seconds: a period or comma, followed by zeros or nines.
    Fraction(&'l str),
}

/// Splits a layout into its first token and the rest. Returns `None` if the layout is empty.
pub(crate) fn first_piece(layout: &str) -> Option<(Piece<'_>, &str)> {
    let first = layout.chars().next()?;
    if let Some(length) = fraction_length(layout) {
        return Some((Piece::Fraction(&layout[..length]), &layout[length..]));
    }
    if let Some(part) = PARTS.iter().find(|part| is_part(layout, part)) {
        return Some((Piece::Part(part), &layout[part.len()..]));
    }
    let (literal, rest) = layout.split_at(first.len_utf8());
    Some((Piece::Literal(literal), rest))
}

fn is_part(layout: &str, part: &str) -> bool {
    let Some(rest) = layout.strip_prefix(part) else { return false };
    match part {
        // These do not count if they are the start of a longer word.
        "Jan" | "Mon" => !rest.starts_with(|c: char| c.is_ascii_lowercase()),
        // `_2006` is a literal underscore followed by the year.
        "_2" => !rest.starts_with("006"),
        _ => true,
    }
}

pub(crate) fn format(wall_time: &WallTime, layout: &str) -> String {
    let mut out = String::new();
    let mut rest = layout;
    while let Some((piece, behind)) = first_piece(rest) {
        match piece {
            Piece::Literal(text) => out.push_str(text),
            Piece::Part(part) => push_part(&mut out, part, wall_time),
            Piece::Fraction(fraction) => push_fraction(&mut out, fraction, wall_time.clock.nanosecond()),
        }
        rest = behind;
    }
    out
}

fn push_part(out: &mut String, part: &str, wall_time: &WallTime) {
    let clock = wall_time.clock;
    let hour12 = clock.hour12().1;
    let month = MONTHS[clock.month0() as usize];
    let weekday = WEEKDAYS[clock.weekday().num_days_from_sunday() as usize];

    let written = match part {
        "January" => write!(out, "{month}"),
        "Jan" => write!(out, "{}", &month[..SHORT]),
        "Monday" => write!(out, "{weekday}"),
        "Mon" => write!(out, "{}", &weekday[..SHORT]),
        "2006" => write!(out, "{:04}", clock.year()),
        "06" => write!(out, "{:02}", clock.year().rem_euclid(100)),
        "01" => write!(out, "{:02}", clock.month()),
        "1" => write!(out, "{}", clock.month()),
        "002" => write!(out, "{:03}", clock.ordinal()),
        "__2" => write!(out, "{:3}", clock.ordinal()),
        "02" => write!(out, "{:02}", clock.day()),
        "_2" => write!(out, "{:2}", clock.day()),
        "2" => write!(out, "{}", clock.day()),
        "15" => write!(out, "{:02}", clock.hour()),
        "03" => write!(out, "{hour12:02}"),
        "3" => write!(out, "{hour12}"),
        "04" => write!(out, "{:02}", clock.minute()),
        "4" => write!(out, "{}", clock.minute()),
        "05" => write!(out, "{:02}", clock.second()),
        "5" => write!(out, "{}", clock.second()),
        "PM" => write!(out, "{}", if clock.hour() < 12 { "AM" } else { "PM" }),
        "pm" => write!(out, "{}", if clock.hour() < 12 { "am" } else { "pm" }),
        "MST" => match &wall_time.zone_name {
            Some(name) => write!(out, "{name}"),
            None => write!(out, "{}", ahead(wall_time.ahead_seconds, "-0700")),
        },
        part => write!(out, "{}", ahead(wall_time.ahead_seconds, part)),
    };
    written.expect("a string takes every write");
}

/// Formats a UTC offset. Layout elements that start with `Z` print `Z` for UTC.
fn ahead(seconds: i32, part: &str) -> String {
    if part.starts_with('Z') && seconds == 0 {
        return "Z".to_owned();
    }
    let colon = if part.contains(':') { ":" } else { "" };
    let sign = if seconds < 0 { '-' } else { '+' };
    let all = seconds.unsigned_abs();
    let mut text = format!("{sign}{:02}", all / 3600);
    let digits = part.bytes().filter(u8::is_ascii_digit).count();
    if digits > 2 {
        text += &format!("{colon}{:02}", all / 60 % 60);
    }
    if digits > 4 {
        text += &format!("{colon}{:02}", all % 60);
    }
    text
}

fn fraction_length(rest: &str) -> Option<usize> {
    let digits = rest.strip_prefix(['.', ','])?;
    let digit = digits.chars().next().filter(|c| matches!(c, '0' | '9'))?;
    let length = digits.find(|c| c != digit).unwrap_or(digits.len());
    let ends = !digits[length..].starts_with(|c: char| c.is_ascii_digit());
    ends.then_some(length + 1)
}

/// Appends fractional seconds. A layout with nines omits trailing zeros.
fn push_fraction(out: &mut String, layout: &str, nanoseconds: u32) {
    let digits = format!("{nanoseconds:09}");
    let digits = &digits[..(layout.len() - 1).min(9)];
    let digits = if layout.ends_with('9') { digits.trim_end_matches('0') } else { digits };
    if !digits.is_empty() {
        out.push_str(&layout[..1]);
        out.push_str(digits);
    }
}

/// Formats a duration as Go does: `1h15m30.918s`, `1.5ms`, `0s`.
pub fn duration(nanoseconds: i64) -> String {
    let sign = if nanoseconds < 0 { "-" } else { "" };
    let magnitude = nanoseconds.unsigned_abs();
    let decimal = |unit: u64| pharos_model::number::format_f(magnitude as f64 / unit as f64);
    let second = SECOND_NS as u64;

    match magnitude {
        0 => "0s".to_owned(),
        1..1_000 => format!("{sign}{magnitude}ns"),
        1_000..1_000_000 => format!("{sign}{}µs", decimal(1_000)),
        1_000_000..1_000_000_000 => format!("{sign}{}ms", decimal(1_000_000)),
        _ => {
            let minutes = magnitude / second / 60;
            let seconds = pharos_model::number::format_f((magnitude % (60 * second)) as f64 / second as f64);
            match (minutes / 60, minutes % 60) {
                (0, 0) => format!("{sign}{seconds}s"),
                (0, minutes) => format!("{sign}{minutes}m{seconds}s"),
                (hours, minutes) => format!("{sign}{hours}h{minutes}m{seconds}s"),
            }
        }
    }
}

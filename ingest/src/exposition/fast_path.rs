//! The fast path for ordinary lines: a single pass that finds the end of the series and reads a plain number, or that
//! splits a HELP or TYPE line.
//!
//! It does not parse labels, so the series text is validated only when its labels are requested. It returns `None` for
//! any line that is not entirely ordinary, and [`super::line`] then parses that line strictly.
//!
//! Invariant: if the strict parser also accepts a line, both give the same result.

use std::ops::Range;

use pharos_model::TimestampMs;

use super::lexer::{Dialect, is_name_byte, is_name_start};
use super::value::short_decimal;

/// An ordinary sample line.
pub(super) struct Sample {
    pub series: Range<usize>,
    pub value: f64,
    pub ts: Option<TimestampMs>,
    /// The offset of the next line.
    pub end: usize,
}

/// An ordinary HELP or TYPE line.
pub(super) struct Metadata<'a> {
    pub is_help: bool,
    pub family: &'a str,
    /// The rest of the line, still escaped. Never blank.
    pub text: &'a str,
    /// The offset of the next line.
    pub end: usize,
}

/// Lookup table of the bytes that can continue a metric name.
const NAME_BYTES: [bool; 256] = {
    let mut table = [false; 256];
    let mut byte = 0;
    while byte < 256 {
        table[byte] = is_name_byte(byte as u8);
        byte += 1;
    }
    table
};

/// Parses the sample line at `start`. Returns `None` if it needs the strict parser.
#[inline]
pub(super) fn sample(body: &[u8], start: usize, dialect: Dialect) -> Option<Sample> {
    let first = *body.get(start)?;
    let name_end = match first {
        b'{' => start,
        byte if is_name_start(byte) => start + name_length(&body[start..]),
        _ => return None,
    };
    let brace = skip_blanks(body, name_end, dialect);
    let series_end = match body.get(brace)? {
        b'{' if brace == name_end || dialect == Dialect::Text => labels_end(body, brace + 1)?,
        _ if brace > name_end || dialect == Dialect::OpenMetrics => name_end,
        _ => return None,
    };
    let value_at = skip_one_or_more(body, series_end, dialect)?;
    let (value, length) = short_decimal(&body[value_at..])?;
    let (ts, end) = timestamp(body, value_at + length, dialect)?;
    Some(Sample { series: start..series_end, value, ts, end })
}

/// Parses the line at `start` if it consists of `# HELP` or `# TYPE`, a legacy name and some text, separated by single
/// spaces.
pub(super) fn metadata(body: &[u8], start: usize) -> Option<Metadata<'_>> {
    let line = body.get(start..)?;
    let is_help = line.starts_with(b"# HELP ");
    if !is_help && !line.starts_with(b"# TYPE ") {
        return None;
    }
    let name_at = b"# HELP ".len();
    let name_end = name_at + name_length(&line[name_at..]);
    let newline = name_end + memchr::memchr(b'\n', &line[name_end..])?;
    let text = std::str::from_utf8(line[name_end..newline].strip_prefix(b" ")?).ok()?;
    let family = std::str::from_utf8(&line[name_at..name_end]).ok()?;
    let is_ordinary =
        family.bytes().next().is_some_and(is_name_start) && !text.starts_with([' ', '\t']) && !text.is_empty();
    is_ordinary.then_some(Metadata { is_help, family, text, end: start + newline + 1 })
}

#[inline]
fn name_length(bytes: &[u8]) -> usize {
    bytes.iter().position(|byte| !NAME_BYTES[usize::from(*byte)]).unwrap_or(bytes.len())
}

/// Returns the position after the closing brace. Quoted strings are the only syntax that is recognized.
#[inline]
fn labels_end(body: &[u8], mut at: usize) -> Option<usize> {
    loop {
        match body.get(at)? {
            b'"' => at = string_end(body, at + 1)?,
            b'}' => return Some(at + 1),
            b'\n' => return None,
            _ => at += 1,
        }
    }
}

/// Returns the position after the closing quote, or `None` if the string contains a newline.
#[inline]
fn string_end(body: &[u8], mut at: usize) -> Option<usize> {
    loop {
        match body.get(at)? {
            b'"' => return Some(at + 1),
            b'\n' => return None,
            b'\\' if body.get(at + 1) == Some(&b'\n') => return None,
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
}

/// Skips the blanks before a brace. OpenMetrics allows none.
#[inline]
fn skip_blanks(body: &[u8], mut at: usize, dialect: Dialect) -> usize {
    while dialect == Dialect::Text && matches!(body.get(at), Some(b' ' | b'\t')) {
        at += 1;
    }
    at
}

/// Skips a separator: exactly one space in OpenMetrics, or one or more blanks in the text format.
#[inline]
fn skip_one_or_more(body: &[u8], at: usize, dialect: Dialect) -> Option<usize> {
    match (body.get(at)?, dialect) {
        (b' ', Dialect::OpenMetrics) => Some(at + 1),
        (b' ' | b'\t', Dialect::Text) => Some(skip_blanks(body, at, dialect)),
        _ => None,
    }
}

/// Parses the optional timestamp and the newline that follow the value.
#[inline]
fn timestamp(body: &[u8], at: usize, dialect: Dialect) -> Option<(Option<TimestampMs>, usize)> {
    if body.get(at) == Some(&b'\n') {
        return Some((None, at + 1));
    }
    let at = skip_one_or_more(body, at, dialect)?;
    let (number, length) = short_decimal(&body[at..])?;
    let ts = match dialect {
        Dialect::Text if body[at..at + length].iter().all(u8::is_ascii_digit) => number as TimestampMs,
        Dialect::Text => return None,
        Dialect::OpenMetrics => (number * 1000.0) as TimestampMs,
    };
    (body.get(at + length) == Some(&b'\n')).then_some((Some(ts), at + length + 1))
}

//! Parsing of times with Go layouts.

use std::sync::Arc;

use chrono::{NaiveDate, TimeDelta};
use chrono_tz::Tz;
use pharos_model::labels::quote;

use super::time::{Time, Zone};
use super::time_layout::{MONTHS, Piece, SHORT, WEEKDAYS, first_piece};

/// The remaining input and the fields parsed so far. A field that the input omits has its lowest value.
#[derive(Debug)]
struct Reader<'t> {
    rest: &'t str,
    year: i32,
    month: Option<u32>,
    day: Option<u32>,
    day_of_year: Option<u32>,
    hour: u32,
    minute: u32,
    second: u32,
    nanosecond: u32,
    afternoon: Option<bool>,
    zone: Option<Zone>,
}

/// The reason why a layout element could not be parsed.
enum TimeParseError {
    Mismatch,
    OutOfRange(&'static str),
}

use TimeParseError::{Mismatch, OutOfRange};

pub(crate) fn parse(layout: &str, text: &str) -> Result<Time, String> {
    let mut reader = Reader {
        rest: text,
        year: 0,
        month: None,
        day: None,
        day_of_year: None,
        hour: 0,
        minute: 0,
        second: 0,
        nanosecond: 0,
        afternoon: None,
        zone: None,
    };

    let mut left = layout;
    let mut is_behind_space = false;
    while let Some((piece, behind)) = first_piece(left) {
        let before = reader.rest;
        let (written, read) = match piece {
            Piece::Literal(" ") => (" ", reader.space(is_behind_space)),
            Piece::Literal(literal) => (literal, reader.literal(literal)),
            Piece::Part(part) => (part, reader.part(part, behind)),
            Piece::Fraction(fraction) => (fraction, reader.fraction(fraction)),
        };

        read.map_err(|rejection| match rejection {
            Mismatch => {
                let [text, layout, rest, part] = [text, layout, before, written].map(quote);
                format!("parsing time {text} as {layout}: cannot parse {rest} as {part}")
            }
            OutOfRange(what) => format!("parsing time {}: {what} out of range", quote(text)),
        })?;
        (left, is_behind_space) = (behind, piece == Piece::Literal(" "));
    }

    if !reader.rest.is_empty() {
        return Err(format!("parsing time {}: extra text: {}", quote(text), quote(reader.rest)));
    }
    reader.time().ok_or_else(|| format!("parsing time {}: day out of range", quote(text)))
}

impl Reader<'_> {
    fn literal(&mut self, literal: &str) -> Result<(), TimeParseError> {
        self.rest = self.rest.strip_prefix(literal).ok_or(Mismatch)?;
        Ok(())
    }

    /// Matches a space in the layout against any number of spaces in the input.
    fn space(&mut self, is_behind_space: bool) -> Result<(), TimeParseError> {
        if !is_behind_space && !self.rest.is_empty() && !self.rest.starts_with(' ') {
            return Err(Mismatch);
        }
        self.rest = self.rest.trim_start_matches(' ');
        Ok(())
    }

    /// Parses a number with `least` to `most` digits.
    fn digits(&mut self, least: usize, most: usize) -> Result<u32, TimeParseError> {
        let found = self.rest.bytes().take(most).take_while(u8::is_ascii_digit).count();
        if found < least {
            return Err(Mismatch);
        }
        let (digits, rest) = self.rest.split_at(found);
        self.rest = rest;
        digits.parse().map_err(|_| Mismatch)
    }

    /// Parses one of `names`, ignoring case, and returns its index.
    fn name(&mut self, names: &[&str], is_short: bool) -> Result<u32, TimeParseError> {
        for (at, name) in names.iter().enumerate() {
            let name = if is_short { &name[..SHORT] } else { name };
            if self.rest.get(..name.len()).is_some_and(|start| start.eq_ignore_ascii_case(name)) {
                self.rest = &self.rest[name.len()..];
                return Ok(at as u32);
            }
        }
        Err(Mismatch)
    }

    fn part(&mut self, part: &str, layout_behind: &str) -> Result<(), TimeParseError> {
        let within = |number: u32, most: u32, what| if number <= most { Ok(number) } else { Err(OutOfRange(what)) };
        match part {
            "2006" => self.year = self.digits(4, 4)? as i32,
            "06" => {
                let year = self.digits(2, 2)? as i32;
                self.year = if year >= 69 { 1900 + year } else { 2000 + year };
            }
            "January" | "Jan" => self.month = Some(self.name(&MONTHS, part == "Jan")? + 1),
            "01" | "1" => {
                let month = self.digits(part.len(), 2)?;
                self.month = Some(if month == 0 { Err(OutOfRange("month")) } else { within(month, 12, "month") }?);
            }
            "Monday" | "Mon" => drop(self.name(&WEEKDAYS, part == "Mon")?),
            "02" | "2" | "_2" => {
                if part == "_2" {
                    self.rest = self.rest.strip_prefix(' ').unwrap_or(self.rest);
                }
                self.day = Some(self.digits(if part == "02" { 2 } else { 1 }, 2)?);
            }
            "002" | "__2" => {
                let digits = self.rest.trim_start_matches(' ');
                let spaces = self.rest.len() - digits.len();
                self.rest = digits;
                self.day_of_year = Some(self.digits(3_usize.saturating_sub(spaces), 3)?);
            }
            "15" => self.hour = within(self.digits(1, 2)?, 23, "hour")?,
            "03" | "3" => self.hour = within(self.digits(part.len(), 2)?, 12, "hour")?,
            "04" | "4" => self.minute = within(self.digits(part.len(), 2)?, 59, "minute")?,
            "05" | "5" => {
                self.second = within(self.digits(part.len(), 2)?, 59, "second")?;
                // The input may have fractional seconds even if the layout does not.
                if !matches!(first_piece(layout_behind), Some((Piece::Fraction(_), _))) {
                    self.fraction(".9")?;
                }
            }
            "PM" | "pm" => {
                self.afternoon = Some(
                    self.name(&[["AM", "am"], ["PM", "pm"]].map(|half| half[usize::from(part == "pm")]), false)? == 1,
                )
            }
            "MST" => self.zone_name()?,
            part => self.offset(part)?,
        }

        Ok(())
    }

    /// Parses fractional seconds. A layout with nines accepts any number of digits, including none.
    fn fraction(&mut self, layout: &str) -> Result<(), TimeParseError> {
        let digits = self.rest.strip_prefix(['.', ',']).unwrap_or_default();
        let found = digits.bytes().take_while(u8::is_ascii_digit).count();
        let count = match layout.ends_with('9') {
            true if found == 0 => return Ok(()),
            true => found,
            false => Some(layout.len() - 1).filter(|count| *count <= found).ok_or(Mismatch)?,
        };
        let nanoseconds: String = digits[..count].chars().chain("000000000".chars()).take(9).collect();
        self.nanosecond = nanoseconds.parse().map_err(|_| Mismatch)?;
        self.rest = &digits[count..];
        Ok(())
    }

    /// Parses a zone abbreviation. Only UTC is known, and other names have offset 0 unless the input also gives an
    /// offset.
    fn zone_name(&mut self) -> Result<(), TimeParseError> {
        let letters = self.rest.bytes().take_while(u8::is_ascii_uppercase).count();
        if !(3..=5).contains(&letters) {
            return Err(Mismatch);
        }
        let (name, rest) = self.rest.split_at(letters);
        self.rest = rest;
        self.zone = match (name, self.zone.take()) {
            ("UTC", _) => Some(Zone::Named(Tz::UTC)),
            (name, Some(Zone::Offset { seconds, .. })) => Some(Zone::Offset { seconds, name: Some(name.into()) }),
            (name, _) => Some(Zone::Offset { seconds: 0, name: Some(name.into()) }),
        };
        Ok(())
    }

    fn offset(&mut self, part: &str) -> Result<(), TimeParseError> {
        if part.starts_with('Z') && self.rest.starts_with('Z') {
            self.rest = &self.rest[1..];
            self.zone = Some(Zone::Named(Tz::UTC));
            return Ok(());
        }

        let sign = if self.rest.starts_with('-') { -1 } else { 1 };
        self.rest = self.rest.strip_prefix(['+', '-']).ok_or(Mismatch)?;
        let mut seconds = self.digits(2, 2)? * 3600;
        let numbers = part.bytes().filter(u8::is_ascii_digit).count() / 2;
        for unit in [60, 1].into_iter().take(numbers - 1) {
            if part.contains(':') {
                self.literal(":")?;
            }
            seconds += self.digits(2, 2)? * unit;
        }

        let name: Option<Arc<str>> = match self.zone.take() {
            Some(Zone::Offset { name, .. }) => name,
            _ => None,
        };
        self.zone = Some(match seconds {
            0 => Zone::Named(Tz::UTC),
            seconds => Zone::Offset { seconds: sign * seconds as i32, name },
        });
        Ok(())
    }

    /// Builds the time. Returns `None` if the day does not exist in the month or year.
    fn time(self) -> Option<Time> {
        let date = match self.day_of_year {
            Some(day) => NaiveDate::from_yo_opt(self.year, day)?,
            None => NaiveDate::from_ymd_opt(self.year, self.month.unwrap_or(1), self.day.unwrap_or(1))?,
        };
        let hour = match (self.afternoon, self.hour) {
            (Some(true), 0..12) => self.hour + 12,
            (Some(false), 12) => 0,
            (_, hour) => hour,
        };
        let clock = date.and_hms_nano_opt(hour, self.minute, self.second, self.nanosecond)?;
        let zone = self.zone.unwrap_or(Zone::Named(Tz::UTC));
        let ahead = if let Zone::Offset { seconds, .. } = &zone { *seconds } else { 0 };
        Some(Time { at: (clock - TimeDelta::seconds(i64::from(ahead))).and_utc(), zone })
    }
}

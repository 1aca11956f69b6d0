//! Parsing of time intervals: `{times, weekdays, days_of_month, months, years, location}`.

use std::borrow::Cow;
use std::ops::{Range, RangeInclusive};

use chrono_tz::Tz;
use pharos_yaml::Node;
use pharos_yaml::decode::{Abort, Decode, Decoded, Decoder, section};

use super::print::{ToYamlValue, YamlValue};

/// A time interval. It matches a time if every field that is set matches, and a field matches if any of its ranges
/// does. An empty list never matches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TimeInterval {
    /// Minutes of the day, excluding the end: 22:00 to 24:00 is `1320..1440`. A period that crosses midnight needs two
    /// ranges.
    pub times: Option<Vec<Range<u16>>>,
    /// Days of the week, where Sunday is 0. A range that starts after its end wraps around the end of the week.
    pub weekdays: Option<Vec<RangeInclusive<u8>>>,
    /// Days of the month, counted from 1. Negative days count backwards, and -1 is the last day.
    pub days_of_month: Option<Vec<RangeInclusive<i8>>>,
    /// Months, where January is 1.
    pub months: Option<Vec<RangeInclusive<u8>>>,
    pub years: Option<Vec<RangeInclusive<i32>>>,
    /// The time zone, UTC by default. The time zone database is compiled into the binary.
    pub location: Option<Tz>,
}

section! {
    struct RawTimeInterval as "timeinterval.TimeInterval" {
        "times" times: Option<Vec<Times>>,
        "weekdays" weekdays: Option<Vec<Members<Weekday>>>,
        "days_of_month" days_of_month: Option<Vec<Members<Day>>>,
        "months" months: Option<Vec<Members<Month>>>,
        "years" years: Option<Vec<Members<Year>>>,
        "location" location: Option<Location>,
    }
}

section! {
    struct RawTimeRange as "timeinterval.yamlTimeRange" {
        "start_time" start_time: String,
        "end_time" end_time: String,
    }
}

impl Decode for TimeInterval {
    fn type_name() -> Cow<'static, str> {
        RawTimeInterval::type_name()
    }

    fn decode(decoder: &mut Decoder, node: &Node<'_>) -> Decoded<Self> {
        let Some(written) = RawTimeInterval::decode(decoder, node)? else { return Ok(None) };
        Ok(Some(Self {
            times: written.times.map(|list| list.into_iter().map(|times| times.0).collect()),
            weekdays: ranges(written.weekdays, |day| day as u8),
            days_of_month: ranges(written.days_of_month, |day| day as i8),
            months: ranges(written.months, |month| month as u8),
            years: ranges(written.years, |year| year),
            location: written.location.map(|location| location.0),
        }))
    }
}

fn ranges<K, T>(written: Option<Vec<Members<K>>>, number: impl Fn(i32) -> T) -> Option<Vec<RangeInclusive<T>>> {
    written.map(|list| list.into_iter().map(|range| number(range.first)..=number(range.last)).collect())
}

/// A range of minutes within a day.
#[derive(Debug, Default)]
pub(super) struct Times(Range<u16>);

impl Decode for Times {
    fn type_name() -> Cow<'static, str> {
        RawTimeRange::type_name()
    }

    fn decode(decoder: &mut Decoder, node: &Node<'_>) -> Decoded<Self> {
        let Some(RawTimeRange { start_time, end_time }) = RawTimeRange::decode(decoder, node)? else { return Ok(None) };
        let reject = |message: String| Abort::at(node, message);
        if start_time.is_empty() || end_time.is_empty() {
            return Err(reject("both start and end times must be provided".to_owned()));
        }
        let start = minute(&start_time).map_err(reject)?;
        let end = minute(&end_time).map_err(reject)?;
        if start >= end {
            return Err(reject("start time cannot be equal or greater than end time".to_owned()));
        }
        Ok(Some(Self(start..end)))
    }
}

/// Parses `HH:MM` into the minute of the day.
fn minute(text: &str) -> Result<u16, String> {
    let number =
        |digits: &str| (digits.len() == 2 && digits.bytes().all(|b| b.is_ascii_digit())).then(|| digits.parse().ok());
    let parts = text.split_once(':').and_then(|(hour, minute)| Some((number(hour)??, number(minute)??)));
    match parts {
        Some((hour @ 0..24, minute @ 0..60)) => Ok(hour * 60 + minute),
        Some((24, 0)) => Ok(24 * 60),
        _ => Err(format!("couldn't parse timestamp {text}, invalid format")),
    }
}

/// The unit of a range: weekday, day of the month, month or year.
pub(super) trait Kind: Default {
    fn number(text: &str) -> Result<i32, String>;

    /// Validates a range. `first` may be greater than `last`.
    fn check(first: i32, last: i32, text: &str) -> Result<(), String>;
}

/// A range such as `monday:friday`, or a single value.
#[derive(Debug, Default)]
pub(super) struct Members<K> {
    first: i32,
    last: i32,
    kind: std::marker::PhantomData<K>,
}

impl<K: Kind> Decode for Members<K> {
    fn type_name() -> Cow<'static, str> {
        "string".into()
    }

    fn decode(decoder: &mut Decoder, node: &Node<'_>) -> Decoded<Self> {
        let Some(text) = String::decode(decoder, node)? else { return Ok(None) };
        range::<K>(&text.to_lowercase()).map(Some).map_err(|message| Abort::at(node, message))
    }
}

fn range<K: Kind>(text: &str) -> Result<Members<K>, String> {
    let parts: Vec<&str> = text.split(':').collect();
    let (first, last) = match parts[..] {
        [only] => (K::number(only)?, K::number(only)?),
        [first, last] => (K::number(first)?, K::number(last)?),
        _ => return Err(format!("couldn't parse range {text}, invalid format")),
    };
    K::check(first, last, text)?;
    Ok(Members { first, last, kind: std::marker::PhantomData })
}

fn number(text: &str) -> Result<i32, String> {
    text.parse().map_err(|_| format!("strconv.Atoi: parsing {}: invalid syntax", pharos_model::labels::quote(text)))
}

const WEEKDAYS: [&str; 7] = ["sunday", "monday", "tuesday", "wednesday", "thursday", "friday", "saturday"];
const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

#[derive(Debug, Default)]
pub(super) struct Weekday;

impl Kind for Weekday {
    fn number(text: &str) -> Result<i32, String> {
        let position = WEEKDAYS.iter().position(|day| *day == text);
        position.map(|day| day as i32).ok_or_else(|| format!("{text} is not a valid weekday"))
    }

    fn check(_: i32, _: i32, _: &str) -> Result<(), String> {
        Ok(())
    }
}

#[derive(Debug, Default)]
pub(super) struct Day;

impl Kind for Day {
    fn number(text: &str) -> Result<i32, String> {
        number(text)
    }

    fn check(first: i32, last: i32, _: &str) -> Result<(), String> {
        if let Some(day) = [first, last].into_iter().find(|day| *day == 0 || day.abs() > 31) {
            return Err(format!("{day} is not a valid day of the month: out of range"));
        }
        if first < 0 && last > 0 {
            return Err("end day must be negative if start day is negative".to_owned());
        }
        // Negative days are resolved against the shortest month.
        let counted = |day: i32| if day < 0 { 28 + day } else { day };
        match counted(first) > counted(last) {
            true => Err(format!("end day {last} is always before start day {first}")),
            false => Ok(()),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Month;

impl Kind for Month {
    fn number(text: &str) -> Result<i32, String> {
        let position = MONTHS.iter().position(|month| *month == text).map(|month| month as i32 + 1);
        position.or_else(|| text.parse().ok()).ok_or_else(|| format!("{text} is not a valid month"))
    }

    fn check(first: i32, last: i32, text: &str) -> Result<(), String> {
        // The Alertmanager accepts months such as 13, which never match.
        if !(1..=12).contains(&first) || !(1..=12).contains(&last) {
            return Err(format!("{text} is not a valid month"));
        }
        let name = |month: i32| MONTHS[month as usize - 1];
        match first > last {
            true => Err(format!("end month {} is before start month {}", name(last), name(first))),
            false => Ok(()),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Year;

impl Kind for Year {
    fn number(text: &str) -> Result<i32, String> {
        number(text)
    }

    fn check(first: i32, last: i32, _: &str) -> Result<(), String> {
        if first > last { Err(format!("end year {last} is before start year {first}")) } else { Ok(()) }
    }
}

#[derive(Debug, Default)]
pub(super) struct Location(Tz);

impl Decode for Location {
    fn type_name() -> Cow<'static, str> {
        "string".into()
    }

    fn decode(decoder: &mut Decoder, node: &Node<'_>) -> Decoded<Self> {
        let Some(text) = String::decode(decoder, node)? else { return Ok(None) };
        let zone = match &*text {
            "" => Ok(Tz::UTC),
            "Local" => Ok(pharos_template::local_zone::get()),
            name => name.parse(),
        };
        let reject = |_| Abort::at(node, format!("unknown time zone {text}"));
        zone.map(|zone| Some(Self(zone))).map_err(reject)
    }
}

impl ToYamlValue for TimeInterval {
    fn to_yaml_value(&self) -> YamlValue {
        let text = |text: String| YamlValue::Text(text);
        let mut keys = Vec::new();
        if let Some(times) = &self.times {
            let clock = |minute: u16| text(format!("{:02}:{:02}", minute / 60, minute % 60));
            let shown = times.iter().map(|range| {
                YamlValue::Map(vec![
                    ("start_time".to_owned(), clock(range.start)),
                    ("end_time".to_owned(), clock(range.end)),
                ])
            });
            keys.push(("times".to_owned(), YamlValue::List(shown.collect())));
        }

        let mut list = |key: &str, ranges: Option<Vec<(String, String)>>| {
            let Some(ranges) = ranges else { return };
            let shown = ranges.into_iter().map(|(a, b)| text(if a == b { a } else { format!("{a}:{b}") }));
            keys.push((key.to_owned(), YamlValue::List(shown.collect())));
        };
        list("weekdays", written(&self.weekdays, |day| WEEKDAYS[usize::from(*day)].to_owned()));
        list("days_of_month", written(&self.days_of_month, i8::to_string));
        list("months", written(&self.months, u8::to_string));
        list("years", written(&self.years, i32::to_string));

        if let Some(location) = self.location {
            keys.push(("location".to_owned(), text(location.name().to_owned())));
        }
        YamlValue::Map(keys)
    }

    fn is_zero(&self) -> bool {
        *self == Self::default()
    }
}

fn written<T>(ranges: &Option<Vec<RangeInclusive<T>>>, name: impl Fn(&T) -> String) -> Option<Vec<(String, String)>> {
    ranges.as_ref().map(|ranges| ranges.iter().map(|range| (name(range.start()), name(range.end()))).collect())
}

//! The methods that templates call on times.

use chrono::{Datelike, NaiveDate, TimeDelta, Timelike};
use chrono_tz::OffsetComponents;
use pharos_model::labels::quote;

use super::Value;
use crate::local_zone;
use crate::time::{Time, Zone, has_text};
use crate::time_layout::{self, MONTHS, SECOND_NS};

impl Time {
    /// Calls a method. Returns `None` if there is no such method.
    pub(super) fn method(&self, name: &str, arguments: &[Value]) -> Option<Result<Value, String>> {
        let wall_time = self.wall_time().clock;
        let number = |number: u32| Value::Int(i64::from(number));
        let result = match (name, arguments) {
            ("Format", [Value::Text(layout)]) => Value::text(self.format(layout)),
            ("String", []) => Value::text(self.format(time_layout::DEFAULT)),
            ("Unix", []) => Value::Int(self.at.timestamp()),
            ("UnixMilli", []) => Value::Int(self.at.timestamp_millis()),
            ("UnixMicro", []) => Value::Int(self.at.timestamp_micros()),
            ("UnixNano", []) => {
                let whole = self.at.timestamp().wrapping_mul(SECOND_NS);
                Value::Int(whole.wrapping_add(i64::from(self.at.timestamp_subsec_nanos())))
            }
            ("UTC", []) => Value::Time(Self::utc(self.at)),
            ("Local", []) => Value::Time(Self { at: self.at, zone: Zone::Local }),
            ("In", [Value::Location(zone)]) => Value::Time(Self { at: self.at, zone: zone.clone() }),
            ("Location", []) => Value::Location(self.zone.clone()),
            ("IsDST", []) => Value::Bool(self.is_daylight_saving()),
            ("GoString", []) => Value::text(self.go_string()),
            ("MarshalText", []) => Value::Bytes(self.rfc3339().into()),
            ("MarshalJSON", []) => Value::Bytes(quote(&self.rfc3339()).into()),
            ("AppendFormat", [Value::Missing, Value::Text(layout)]) => Value::Bytes(self.format(layout).into()),
            ("AppendText", [Value::Missing]) => Value::Bytes(self.rfc3339().into()),
            ("Date" | "Clock", []) => {
                return Some(Err(format!("function {name} has 3 return values; should be 1 or 2")));
            }
            ("ISOWeek" | "Zone" | "ZoneBounds", []) => {
                let second = if name == "ZoneBounds" { "time.Time" } else { "int" };
                let error =
                    format!("invalid function signature for {name}: second return value should be error; is {second}");
                return Some(Err(error));
            }
            ("Year", []) => Value::Int(i64::from(wall_time.year())),
            ("Month", []) => Value::Month(wall_time.month()),
            ("Day", []) => number(wall_time.day()),
            ("Weekday", []) => Value::Weekday(wall_time.weekday().num_days_from_sunday()),
            ("YearDay", []) => number(wall_time.ordinal()),
            ("Hour", []) => number(wall_time.hour()),
            ("Minute", []) => number(wall_time.minute()),
            ("Second", []) => number(wall_time.second()),
            ("Nanosecond", []) => number(wall_time.nanosecond()),
            ("IsZero", []) => Value::Bool(self.at == Self::zero().at),
            ("Before", [Value::Time(other)]) => Value::Bool(self.at < other.at),
            ("After", [Value::Time(other)]) => Value::Bool(self.at > other.at),
            ("Equal", [Value::Time(other)]) => Value::Bool(self.at == other.at),
            ("Compare", [Value::Time(other)]) => Value::Int(self.at.cmp(&other.at) as i64),
            ("Sub", [Value::Time(other)]) => Value::Duration(self.since(other)),
            ("Add", [by]) if by.as_duration().is_some() => {
                Value::Time(self.moved(TimeDelta::nanoseconds(by.as_duration()?)))
            }
            ("Truncate", [to]) if to.as_duration().is_some() => {
                Value::Time(self.moved(-self.truncated(to.as_duration()?)))
            }
            ("Round", [to]) if to.as_duration().is_some() => Value::Time(self.rounded(to.as_duration()?)),
            ("AddDate", [Value::Int(years), Value::Int(months), Value::Int(days)]) => {
                Value::Time(self.on_another_day(years.saturating_mul(12).saturating_add(*months), *days))
            }
            (
                "Format" | "Before" | "After" | "Equal" | "Compare" | "Sub" | "Add" | "Truncate" | "Round" | "In",
                [other],
            ) => {
                let wanted = match name {
                    "Format" => "string",
                    "Add" | "Truncate" | "Round" => "time.Duration",
                    "In" => "*time.Location",
                    _ => "time.Time",
                };
                return Some(Err(format!("wrong type for value; expected {wanted}; got {}", other.type_name())));
            }
            _ => return wants(name, arguments.len()),
        };
        Some(Ok(result))
    }

    fn moved(&self, by: TimeDelta) -> Self {
        let moved = self.at.checked_add_signed(by).filter(has_text);
        Self { at: moved.unwrap_or(self.at), zone: self.zone.clone() }
    }

    /// Returns the amount that `Truncate` subtracts: the time since Go's zero time, modulo `to` nanoseconds.
    fn truncated(&self, to: i64) -> TimeDelta {
        let since_zero = self.at - Self::zero().at;
        let nanoseconds =
            i128::from(since_zero.num_seconds()) * i128::from(SECOND_NS) + i128::from(since_zero.subsec_nanos());
        TimeDelta::nanoseconds(nanoseconds.rem_euclid(i128::from(to.max(1))) as i64)
    }

    /// Rounds to the nearest multiple of `to` nanoseconds since Go's zero time, with halves rounded up.
    fn rounded(&self, to: i64) -> Self {
        let rest = self.truncated(to);
        let to = TimeDelta::nanoseconds(to.max(1));
        self.moved(if rest + rest < to { -rest } else { to - rest })
    }

    /// Keeps the time of day in the time's zone. Days beyond the end of a month carry over into the next.
    fn on_another_day(&self, months: i64, days: i64) -> Self {
        let moved = || {
            let clock = self.wall_time().clock;
            let month = (i64::from(clock.year()) * 12 + i64::from(clock.month0())).checked_add(months)?;
            let first =
                NaiveDate::from_ymd_opt(month.div_euclid(12).try_into().ok()?, month.rem_euclid(12) as u32 + 1, 1)?;
            let date = first.checked_add_signed(TimeDelta::try_days(days.checked_add(i64::from(clock.day0()))?)?)?;
            let wanted = Some(date.and_time(clock.time()).and_utc()).filter(has_text)?;
            // The offset is first looked up at the wall time taken as UTC. That settles skipped and repeated hours as
            // in Go.
            let offset_at =
                |at| TimeDelta::seconds(Self { at, zone: self.zone.clone() }.wall_time().ahead_seconds.into());
            Some(wanted - offset_at(wanted - offset_at(wanted)))
        };
        Self { at: moved().unwrap_or(self.at), zone: self.zone.clone() }
    }

    fn is_daylight_saving(&self) -> bool {
        let zone = match self.zone {
            Zone::Named(zone) => zone,
            Zone::Local => local_zone::get(),
            Zone::Offset { .. } => return false,
        };
        !self.at.with_timezone(&zone).offset().dst_offset().is_zero()
    }

    /// Returns the Go expression for this time, which `%#v` prints.
    pub(crate) fn go_string(&self) -> String {
        let clock = self.wall_time().clock;
        let zone = match self.zone.name() {
            name @ ("UTC" | "Local") => format!("time.{name}"),
            name => format!("time.Location({})", quote(name)),
        };
        let date = format!("{}, time.{}, {}", clock.year(), MONTHS[clock.month0() as usize], clock.day());
        let time = format!("{}, {}, {}, {}", clock.hour(), clock.minute(), clock.second(), clock.nanosecond());
        format!("time.Date({date}, {time}, {zone})")
    }
}

/// Returns the error for a call with the wrong number of arguments, or `None` if there is no such method.
fn wants(name: &str, given: usize) -> Option<Result<Value, String>> {
    let wanted = match name {
        "String" | "Unix" | "UnixMilli" | "UnixMicro" | "UnixNano" | "UTC" | "Local" | "Year" | "Month" | "Day"
        | "Weekday" | "YearDay" | "Hour" | "Minute" | "Second" | "Nanosecond" | "IsZero" | "Location" | "IsDST"
        | "GoString" | "MarshalText" | "MarshalJSON" => 0,
        "Format" | "Before" | "After" | "Equal" | "Compare" | "Sub" | "Add" | "Truncate" | "Round" | "In" => 1,
        "AddDate" => 3,
        _ => return None,
    };
    Some(Err(format!("wrong number of args for {name}: want {wanted} got {given}")))
}

//! The methods that templates call on times.

use chrono::{Datelike, Days, Months, TimeDelta, Timelike};

use super::Value;
use crate::time::{Time, Zone, has_text};
use crate::time_layout::{self, SECOND_NS};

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
            ("UnixNano", []) => Value::Int(self.at.timestamp_nanos_opt().unwrap_or(0)),
            ("UTC", []) => Value::Time(Self::utc(self.at)),
            ("Local", []) => Value::Time(Self { at: self.at, zone: Zone::Local }),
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
            ("AddDate", [Value::Int(years), Value::Int(months), Value::Int(days)]) => {
                Value::Time(self.on_another_day(years.saturating_mul(12).saturating_add(*months), *days))
            }
            ("Format" | "Before" | "After" | "Equal" | "Compare" | "Sub" | "Add" | "Truncate", [other]) => {
                let wanted = match name {
                    "Format" => "string",
                    "Add" | "Truncate" => "time.Duration",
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

    fn on_another_day(&self, months: i64, days: i64) -> Self {
        let by = |count: i64| u32::try_from(count.unsigned_abs()).ok();
        let moved = by(months).and_then(|count| match months {
            0.. => self.at.checked_add_months(Months::new(count)),
            _ => self.at.checked_sub_months(Months::new(count)),
        });
        let moved = moved.and_then(|at| match days {
            0.. => at.checked_add_days(Days::new(days.unsigned_abs())),
            _ => at.checked_sub_days(Days::new(days.unsigned_abs())),
        });
        Self { at: moved.filter(has_text).unwrap_or(self.at), zone: self.zone.clone() }
    }
}

/// Returns the error for a call with the wrong number of arguments, or `None` if there is no such method.
fn wants(name: &str, given: usize) -> Option<Result<Value, String>> {
    let wanted = match name {
        "String" | "Unix" | "UnixMilli" | "UnixMicro" | "UnixNano" | "UTC" | "Local" | "Year" | "Month" | "Day"
        | "Weekday" | "YearDay" | "Hour" | "Minute" | "Second" | "Nanosecond" | "IsZero" => 0,
        "Format" | "Before" | "After" | "Equal" | "Compare" | "Sub" | "Add" | "Truncate" => 1,
        "AddDate" => 3,
        _ => return None,
    };
    Some(Err(format!("wrong number of args for {name}: want {wanted} got {given}")))
}

//! The values that templates operate on: the Go types that occur in rules and notifications, with their fields and
//! methods.

pub mod collection;
mod time_methods;

use std::sync::Arc;

use pharos_model::{FloatHistogram, LabelSet};

use super::time::{Time, Zone};
use super::time_layout::SECOND_NS;
use collection::{Extent, List, ListKind, Map, Set, Struct};

/// The amount of copying that counts as one execution step.
const BYTES_A_STEP: usize = 256;
const ITEMS_A_STEP: usize = 16;

/// A template value. [`Value::type_name`] returns the Go type name that errors show.
#[derive(Clone, Debug)]
pub enum Value {
    /// A missing value, which prints as `<no value>`.
    Missing,
    Bool(bool),
    Int(i64),
    Float(f64),
    Text(Arc<str>),
    Histogram(Arc<FloatHistogram>),
    Labels(LabelSet),
    /// An element of a query's result.
    Sample(Arc<Sample>),
    Samples(Arc<[Arc<Sample>]>),
    Map(Map),
    /// The labels or annotations of a notification.
    Set(Arc<Set>),
    List(List),
    Struct(Arc<Struct>),
    /// A string that is marked as safe, and so is not escaped in its kind of HTML context.
    Safe(Safe, Arc<str>),
    Time(Time),
    /// A month, where January is 1.
    Month(u32),
    /// A weekday, where Sunday is 0.
    Weekday(u32),
    /// A duration in nanoseconds.
    Duration(i64),
    /// A time zone.
    Location(Zone),
    /// A byte slice that holds text, as the marshaling methods of times return it.
    Bytes(Arc<str>),
    /// The initial dot of a rule template.
    Alert(Arc<AlertData>),
}

/// The kind of content for which a string is marked as safe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Safe {
    Html,
    Url,
}

#[derive(Debug)]
pub struct Sample {
    pub labels: LabelSet,
    pub value: Value,
}

#[derive(Debug)]
pub struct AlertData {
    pub labels: LabelSet,
    pub external_labels: LabelSet,
    pub external_url: Arc<str>,
    pub value: Value,
}

impl Value {
    pub fn text(text: impl AsRef<str>) -> Self {
        Self::Text(Arc::from(text.as_ref()))
    }

    pub fn type_name(&self) -> &'static str {
        match self {
            Self::Missing => "nil",
            Self::Bool(_) => "bool",
            Self::Int(_) => "int",
            Self::Float(_) => "float64",
            Self::Text(_) => "string",
            Self::Histogram(_) => "*histogram.FloatHistogram",
            Self::Labels(_) => "map[string]string",
            Self::Sample(_) => "*template.sample",
            Self::Samples(_) => "template.queryResult",
            Self::Map(_) => "map[string]interface {}",
            Self::Set(_) => "template.KV",
            Self::List(list) => list.kind.type_name(),
            Self::Struct(value) => value.shape.type_name,
            Self::Safe(Safe::Html, _) => "template.HTML",
            Self::Safe(Safe::Url, _) => "template.URL",
            Self::Time(_) => "time.Time",
            Self::Month(_) => "time.Month",
            Self::Weekday(_) => "time.Weekday",
            Self::Duration(_) => "time.Duration",
            Self::Location(_) => "*time.Location",
            Self::Bytes(_) => "[]uint8",
            Self::Alert(_) => {
                "struct { Labels map[string]string; ExternalLabels map[string]string; ExternalURL string; Value interface {} }"
            }
        }
    }

    /// Returns whether `if` treats the value as true.
    pub fn is_true(&self) -> bool {
        match self {
            Self::Missing => false,
            Self::Bool(value) => *value,
            Self::Int(value) | Self::Duration(value) => *value != 0,
            Self::Float(value) => *value != 0.0,
            Self::Text(text) | Self::Safe(_, text) | Self::Bytes(text) => !text.is_empty(),
            Self::Month(number) | Self::Weekday(number) => *number != 0,
            Self::Labels(labels) => !labels.is_empty(),
            Self::Samples(samples) => !samples.is_empty(),
            Self::Map(map) => !map.entries.is_empty(),
            Self::Set(set) => !set.is_empty(),
            Self::List(list) => !list.items.is_empty(),
            Self::Histogram(_)
            | Self::Sample(_)
            | Self::Struct(_)
            | Self::Time(_)
            | Self::Location(_)
            | Self::Alert(_) => true,
        }
    }

    pub fn extent(&self) -> Extent {
        match self {
            Self::Text(text) | Self::Safe(_, text) => Extent::of_text(text.len()),
            Self::List(list) => list.extent(),
            Self::Map(map) => map.extent(),
            Self::Set(set) => Extent::of_text(set.iter().map(|(name, value)| name.len() + value.len()).sum()),
            Self::Struct(value) => Extent::of(&value.values),
            _ => Extent::of_text(0),
        }
    }

    /// Returns the extra steps that a function is charged for receiving or returning this value. Without them, a loop
    /// that grows a value could run practically forever.
    pub fn copying_steps(&self) -> usize {
        match self {
            Self::Text(text) => text.len() / BYTES_A_STEP,
            Self::List(list) if list.kind == ListKind::Any => list.items.len() / ITEMS_A_STEP,
            Self::Map(map) => map.entries.len() / ITEMS_A_STEP,
            _ => 0,
        }
    }

    /// Returns the value of any integer type. Go compares and formats durations, months and weekdays as integers.
    pub(crate) fn as_integer(&self) -> Option<i64> {
        match self {
            Self::Int(number) | Self::Duration(number) => Some(*number),
            Self::Month(number) | Self::Weekday(number) => Some(i64::from(*number)),
            _ => None,
        }
    }

    /// Returns the value as a duration in nanoseconds. Number constants are accepted too, as in
    /// `.StartsAt.Add 28800e9`.
    pub fn as_duration(&self) -> Option<i64> {
        match self {
            Self::Duration(nanoseconds) | Self::Int(nanoseconds) => Some(*nanoseconds),
            Self::Float(nanoseconds) if nanoseconds.fract() == 0.0 => Some(*nanoseconds as i64),
            _ => None,
        }
    }

    /// Evaluates a field, a map entry or a method call. A missing map entry is the zero value of the map's element
    /// type.
    pub fn field(&self, name: &str, arguments: &[Value]) -> Result<Value, String> {
        if let Some(result) = self.method(name, arguments) {
            return result;
        }

        let value = match (self, name) {
            (Self::Missing, _) => Self::Missing,
            (Self::Labels(_) | Self::Map(_) | Self::Set(_), _) => self.entry(name),
            (Self::Struct(value), _) if value.field(name).is_some() => {
                if !arguments.is_empty() {
                    return Err(format!("{name} has arguments but cannot be invoked as function"));
                }
                value.field(name).cloned().unwrap_or(Self::Missing)
            }
            (Self::Sample(sample), "Labels") => Self::Labels(sample.labels.clone()),
            (Self::Sample(sample), "Value") => sample.value.clone(),
            (Self::Histogram(histogram), "Count") => Self::Float(histogram.count),
            (Self::Histogram(histogram), "Sum") => Self::Float(histogram.sum),
            (Self::Alert(data), "Labels") => Self::Labels(data.labels.clone()),
            (Self::Alert(data), "ExternalLabels") => Self::Labels(data.external_labels.clone()),
            (Self::Alert(data), "ExternalURL") => Self::Text(Arc::clone(&data.external_url)),
            (Self::Alert(data), "Value") => data.value.clone(),
            _ => return Err(format!("can't evaluate field {name} in type {}", self.type_name())),
        };

        match arguments {
            [] => Ok(value),
            _ => Err(format!("{name} is not a method but has arguments")),
        }
    }

    /// Returns the map entry for `name`, or the zero value of the map's element type.
    pub fn entry(&self, name: &str) -> Value {
        match self {
            Self::Labels(labels) => Self::text(labels.get_or_empty(name)),
            Self::Map(map) => map.entries.get(name).cloned().unwrap_or(Self::Missing),
            Self::Set(set) => Self::text(set.get(name).map_or("", String::as_str)),
            _ => Self::Missing,
        }
    }

    /// Calls a method. Returns `None` if the type has no such method.
    fn method(&self, name: &str, arguments: &[Value]) -> Option<Result<Value, String>> {
        let result = match (self, name, arguments) {
            (Self::Time(time), _, _) => return time.method(name, arguments),
            (Self::List(_) | Self::Set(_), _, _) => return collection::method(self, name, arguments),
            (Self::Duration(nanoseconds), "Seconds", []) => Self::Float(in_units(*nanoseconds, SECOND_NS)),
            (Self::Duration(nanoseconds), "Minutes", []) => Self::Float(in_units(*nanoseconds, 60 * SECOND_NS)),
            (Self::Duration(nanoseconds), "Hours", []) => Self::Float(in_units(*nanoseconds, 3600 * SECOND_NS)),
            (Self::Duration(nanoseconds), "Milliseconds", []) => Self::Int(*nanoseconds / 1_000_000),
            (Self::Duration(nanoseconds), "Microseconds", []) => Self::Int(*nanoseconds / 1_000),
            (Self::Duration(nanoseconds), "Nanoseconds", []) => Self::Int(*nanoseconds),
            (Self::Duration(nanoseconds), "Abs", []) => Self::Duration(nanoseconds.saturating_abs()),
            (Self::Duration(nanoseconds), "Truncate", [to]) if to.as_duration().is_some() => {
                Self::Duration(nanoseconds - nanoseconds % to.as_duration()?.max(1))
            }
            (Self::Duration(nanoseconds), "Round", [to]) if to.as_duration().is_some() => {
                Self::Duration(rounded(*nanoseconds, to.as_duration()?))
            }
            (
                Self::Duration(_) | Self::Histogram(_) | Self::Month(_) | Self::Weekday(_) | Self::Location(_),
                "String",
                [],
            ) => Self::text(self.to_string()),
            (Self::Duration(_), "Seconds" | "Minutes" | "Hours" | "String" | "Truncate" | "Round", _) => {
                return Some(Err(format!("wrong arguments for {name}")));
            }
            _ => return None,
        };
        Some(Ok(result))
    }
}

/// Divides the whole units and the remainder separately, which rounds as Go does.
fn in_units(nanoseconds: i64, unit: i64) -> f64 {
    (nanoseconds / unit) as f64 + (nanoseconds % unit) as f64 / unit as f64
}

/// Rounds to the nearest multiple of `to`, with halves rounded away from zero.
fn rounded(nanoseconds: i64, to: i64) -> i64 {
    if to <= 0 {
        return nanoseconds;
    }
    let rest = nanoseconds % to;
    let down = nanoseconds - rest;
    if rest.unsigned_abs() >= to.unsigned_abs() - rest.unsigned_abs() {
        down.saturating_add(to * rest.signum())
    } else {
        down
    }
}

//! The functions that the Alertmanager provides to templates in addition to Go's built-ins.

use std::collections::BTreeMap;

use base64::engine::general_purpose::URL_SAFE;
use base64::{DecodeError, Engine as _};
use chrono::TimeDelta;
use pharos_model::go_duration;

use super::time::{Time, Zone};
use super::value::collection::{List, ListKind, Map, check_bytes};
use super::value::{Safe, Value};
use super::{Environment, Stop, json, rule_functions as rules, time_parse};

type Outcome = Result<Value, Stop>;

fn text(value: &Value) -> &str {
    let Value::Text(text) = value else { unreachable!("types are checked before the call") };
    text
}

fn list_of(value: &Value) -> &List {
    let Value::List(list) = value else { unreachable!("types are checked before the call") };
    list
}

fn time(value: &Value) -> &Time {
    let Value::Time(time) = value else { unreachable!("types are checked before the call") };
    time
}

/// Converts the first letter of each word to upper case and the other letters to lower case.
pub(crate) fn title(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    Ok(Value::text(rules::with_titles(text(&arguments[0]), |c, out| out.extend(c.to_lowercase()))))
}

pub(crate) fn trim_space(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    Ok(Value::text(text(&arguments[0]).trim()))
}

pub(crate) fn join(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let separator = text(&arguments[0]);
    let list = match &arguments[1] {
        Value::List(list) => list,
        Value::Missing => return Ok(Value::text("")),
        other => return Err(Stop::failed(format!("join expects a slice or array, got {}", other.type_name()))),
    };
    check_bytes(separator.len().saturating_mul(list.items.len()))?;
    Ok(Value::text(list.join(separator)))
}

pub(crate) fn safe_html(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    Ok(Value::Safe(Safe::Html, text(&arguments[0]).into()))
}

pub(crate) fn safe_url(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    Ok(Value::Safe(Safe::Url, text(&arguments[0]).into()))
}

/// Decodes a string like Go's `url.QueryUnescape`.
pub(crate) fn url_unescape(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let escaped = text(&arguments[0]);
    let mut bytes = Vec::new();
    let mut rest = escaped.as_bytes();
    while let Some((first, behind)) = rest.split_first() {
        let (byte, length) = match first {
            b'+' => (b' ', 0),
            b'%' => {
                let digits = behind.get(..2).and_then(|digits| std::str::from_utf8(digits).ok());
                let byte = digits.filter(|digits| digits.bytes().all(|c| c.is_ascii_hexdigit()));
                let Some(byte) = byte.and_then(|digits| u8::from_str_radix(digits, 16).ok()) else {
                    let shown = String::from_utf8_lossy(&rest[..rest.len().min(3)]);
                    return Err(Stop::failed(format!("invalid URL escape {}", pharos_model::labels::quote(&shown))));
                };
                (byte, 2)
            }
            other => (*other, 0),
        };

        bytes.push(byte);
        rest = &behind[length..];
    }

    Ok(Value::text(String::from_utf8_lossy(&bytes)))
}

pub(crate) fn string_slice(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    List::checked(ListKind::Texts, arguments.iter().cloned())
}

pub(crate) fn date(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    Ok(Value::text(time(&arguments[1]).format(text(&arguments[0]))))
}

pub(crate) fn tz(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let zone = match text(&arguments[0]) {
        "" => Zone::Named(chrono_tz::UTC),
        "Local" => Zone::Local,
        name => Zone::Named(name.parse().map_err(|_| Stop::failed(format!("unknown time zone {name}")))?),
    };
    Ok(Value::Time(Time { at: time(&arguments[1]).at, zone }))
}

pub(crate) fn now(environment: &Environment<'_>, _: &[Value]) -> Outcome {
    Ok(Value::Time(Time { zone: Zone::Local, ..Time::from_milliseconds(environment.now_ms) }))
}

pub(crate) fn since(environment: &Environment<'_>, arguments: &[Value]) -> Outcome {
    Ok(Value::Duration(Time::from_milliseconds(environment.now_ms).since(time(&arguments[0]))))
}

/// Moves a time by a duration such as `-30m`, and returns it in Unix milliseconds.
pub(crate) fn add_duration(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let by = TimeDelta::nanoseconds(go_duration::parse_ns(text(&arguments[0])).map_err(Stop::Failed)?);
    let moved = time(&arguments[1]).at.checked_add_signed(by).ok_or_else(|| Stop::failed("time is out of range"))?;
    Ok(Value::Int(moved.timestamp_millis()))
}

/// Parses a time, and returns the zero time if the text does not match the layout.
pub(crate) fn to_date(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    Ok(Value::Time(time_parse::parse(text(&arguments[0]), text(&arguments[1])).unwrap_or_else(|_| Time::zero())))
}

pub(crate) fn must_to_date(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    time_parse::parse(text(&arguments[0]), text(&arguments[1])).map(Value::Time).map_err(Stop::Failed)
}

pub(crate) fn to_json(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    json::of(&arguments[0]).map(|value| Value::text(json::written(&value))).map_err(Stop::Failed)
}

pub(crate) fn base64_encode(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    Ok(Value::text(URL_SAFE.encode(text(&arguments[0]))))
}

pub(crate) fn base64_decode(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let encoded: String = text(&arguments[0]).split(['\r', '\n']).collect();
    let bytes = URL_SAFE.decode(&encoded).map_err(|error| {
        let at = match error {
            DecodeError::InvalidByte(at, _) | DecodeError::InvalidLastSymbol { offset: at, .. } => at,
            DecodeError::InvalidLength(_) | DecodeError::InvalidPadding => encoded.len(),
        };
        Stop::failed(format!("illegal base64 data at input byte {at}"))
    })?;
    Ok(Value::text(String::from_utf8_lossy(&bytes)))
}

pub(crate) fn list(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    List::checked(ListKind::Any, arguments.iter().cloned())
}

pub(crate) fn append(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let before = list_of(&arguments[0]).items.iter();
    List::checked(ListKind::Any, before.chain(&arguments[1..]).cloned())
}

pub(crate) fn dict(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    if !arguments.len().is_multiple_of(2) {
        return Err(Stop::failed("dict requires an even number of arguments"));
    }
    let mut entries = BTreeMap::new();
    for [key, value] in arguments.as_chunks().0 {
        let Value::Text(key) = key else { return Err(Stop::failed("dict keys must be strings")) };
        entries.insert(key.to_string(), value.clone());
    }
    Map::checked(entries)
}

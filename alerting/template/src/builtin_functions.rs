//! The built-in functions of Go's templates.

use std::cmp::Ordering;

use pharos_model::labels::quote;

use super::value::Value;
use super::value::collection::{Extent, List};
use super::{Environment, Stop, print};

type Outcome = Result<Value, Stop>;

pub(crate) fn not(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    Ok(Value::Bool(!arguments[0].is_true()))
}

pub(crate) fn len(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let length = match &arguments[0] {
        Value::Text(text) | Value::Bytes(text) => text.len(),
        Value::Labels(labels) => labels.len(),
        Value::Samples(samples) => samples.len(),
        Value::Map(map) => map.entries.len(),
        Value::Set(set) => set.len(),
        Value::List(list) => list.items.len(),
        other => return Err(Stop::failed(format!("len of type {}", other.type_name()))),
    };
    Ok(Value::Int(length as i64))
}

/// Implements `call`, which always fails because no value here is a function.
pub(crate) fn call(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    Err(match &arguments[0] {
        Value::Missing => Stop::failed("call of nil"),
        value => Stop::failed(format!("non-function of type {}", value.type_name())),
    })
}

pub(crate) fn index(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let mut item = arguments[0].clone();
    for at in &arguments[1..] {
        item = match (&item, at) {
            (Value::Missing, _) => return Err(Stop::failed("index of untyped nil")),
            (Value::Labels(_) | Value::Map(_) | Value::Set(_), Value::Text(name)) => item.entry(name),
            (Value::List(list), _) => list.items[position(at, list.items.len(), false)?].clone(),
            (Value::Samples(samples), _) => Value::Sample(samples[position(at, samples.len(), false)?].clone()),
            (Value::Text(text), _) => Value::Int(i64::from(text.as_bytes()[position(at, text.len(), false)?])),
            (Value::Labels(_) | Value::Map(_) | Value::Set(_), at) => {
                return Err(Stop::failed(format!("value has type {}; should be string", at.type_name())));
            }
            (item, _) => return Err(Stop::failed(format!("can't index item of type {}", item.type_name()))),
        };
    }
    Ok(item)
}

/// Validates an index into `length` elements. With `end`, the index just past the last element is allowed too.
fn position(at: &Value, length: usize, end: bool) -> Result<usize, Stop> {
    let Some(at) = at.as_integer() else {
        return Err(Stop::failed(format!("cannot index slice/array with type {}", at.type_name())));
    };
    let position = usize::try_from(at).ok().filter(|at| *at < length || end && *at == length);
    position.ok_or_else(|| Stop::failed(format!("index out of range: {at}")))
}

pub(crate) fn slice(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let length = match &arguments[0] {
        Value::Text(text) => text.len(),
        Value::Samples(samples) => samples.len(),
        Value::List(list) => list.items.len(),
        other => return Err(Stop::failed(format!("can't slice item of type {}", other.type_name()))),
    };

    let bound = |at: usize, default| arguments.get(at).map_or(Ok(default), |at| position(at, length, true));
    let start = bound(1, 0)?;
    let end = bound(2, length)?;
    if arguments.len() > 3 {
        return Err(Stop::failed("cannot 3-index slice a string"));
    }
    if start > end {
        return Err(Stop::failed(format!("invalid slice index: {start} > {end}")));
    }

    Ok(match &arguments[0] {
        Value::Samples(samples) => Value::Samples(samples[start..end].into()),
        Value::List(list) => Value::List(List::new(list.kind, list.items[start..end].iter().cloned())),
        Value::Text(text) => Value::text(String::from_utf8_lossy(&text.as_bytes()[start..end])),
        _ => unreachable!("only these have a length"),
    })
}

/// Formats values as `print` does, after checking the size limit.
fn printed(arguments: &[Value]) -> Result<String, Stop> {
    Extent::of(arguments).check()?;
    Ok(print::print(arguments))
}

pub(crate) fn print(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    printed(arguments).map(Value::text)
}

pub(crate) fn println(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    Extent::of(arguments).check()?;
    let texts: Vec<String> = arguments.iter().map(print::argument).collect();
    Ok(Value::text(texts.join(" ") + "\n"))
}

pub(crate) fn printf(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let Value::Text(format) = &arguments[0] else { unreachable!("the type is checked") };
    print::printf(format, &arguments[1..]).map(Value::text)
}

pub(crate) fn html(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    Ok(Value::text(escape_html(&printed(arguments)?)))
}

pub(crate) fn escape_html(text: &str) -> String {
    let mut out = String::new();
    for c in text.chars() {
        match c {
            '\0' => out.push('\u{fffd}'),
            '"' => out.push_str("&#34;"),
            '\'' => out.push_str("&#39;"),
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            c => out.push(c),
        }
    }
    out
}

pub(crate) fn js(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let mut out = String::new();
    for c in printed(arguments)?.chars() {
        match c {
            '\\' => out.push_str("\\\\"),
            '\'' => out.push_str("\\'"),
            '"' => out.push_str("\\\""),
            '<' | '>' | '&' | '=' => out.push_str(&format!("\\u{:04X}", u32::from(c))),
            c if !is_printable(c) => out.push_str(&format!("\\u{:04X}", u32::from(c))),
            c => out.push(c),
        }
    }
    Ok(Value::text(out))
}

fn is_printable(c: char) -> bool {
    c == '"' || c == '\\' || !quote(c.encode_utf8(&mut [0; 4])).contains('\\')
}

pub(crate) fn urlquery(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    Ok(Value::text(query_escape(&printed(arguments)?)))
}

/// Escapes a string like Go's `url.QueryEscape`.
pub(crate) fn query_escape(text: &str) -> String {
    let escaped: String = form_urlencoded::byte_serialize(text.as_bytes()).collect();
    escaped.replace("%7E", "~").replace('*', "%2A")
}

/// Returns whether the first argument equals any of the others.
pub(crate) fn eq(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let (one, others) = arguments.split_first().expect("one is required");
    if others.is_empty() {
        return Err(Stop::failed("missing argument for comparison"));
    }
    for other in others {
        if equal(one, other)? {
            return Ok(Value::Bool(true));
        }
    }
    Ok(Value::Bool(false))
}

fn equal(one: &Value, other: &Value) -> Result<bool, Stop> {
    match (one, other) {
        (Value::Missing, Value::Missing) => Ok(true),
        (Value::Missing, _) | (_, Value::Missing) => Ok(false),
        (Value::Bool(one), Value::Bool(other)) => Ok(one == other),
        (Value::Time(one), Value::Time(other)) => Ok(one == other),
        (Value::Location(one), Value::Location(other)) => Ok(one == other),
        // NaN equals nothing and is unordered.
        (Value::Float(one), Value::Float(other)) => Ok(one == other),
        _ => Ok(order(one, other)? == Some(Ordering::Equal)),
    }
}

/// Compares two values. Returns `None` if either is NaN.
fn order(one: &Value, other: &Value) -> Result<Option<Ordering>, Stop> {
    if let (Some(one), Some(other)) = (one.as_integer(), other.as_integer()) {
        return Ok(Some(one.cmp(&other)));
    }
    match (one, other) {
        (Value::Float(one), Value::Float(other)) => Ok(one.partial_cmp(other)),
        (Value::Text(one) | Value::Safe(_, one), Value::Text(other) | Value::Safe(_, other)) => {
            Ok(Some(one.cmp(other)))
        }
        (one, other) if is_basic(one) && is_basic(other) && one.type_name() != other.type_name() => {
            let one = one.type_name();
            let other = other.type_name();
            Err(Stop::failed(format!("incompatible types for comparison: {one} and {other}")))
        }
        _ => Err(Stop::failed("invalid type for comparison")),
    }
}

fn is_basic(value: &Value) -> bool {
    value.as_integer().is_some() || matches!(value, Value::Bool(_) | Value::Float(_) | Value::Text(_) | Value::Safe(..))
}

fn compare(arguments: &[Value], holds: fn(Option<Ordering>) -> bool) -> Outcome {
    order(&arguments[0], &arguments[1]).map(|order| Value::Bool(holds(order)))
}

pub(crate) fn ne(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    equal(&arguments[0], &arguments[1]).map(|equal| Value::Bool(!equal))
}

pub(crate) fn lt(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    compare(arguments, |order| order == Some(Ordering::Less))
}

pub(crate) fn le(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    compare(arguments, |order| matches!(order, Some(Ordering::Less | Ordering::Equal)))
}

/// Implements `gt` as the negation of `le`, as Go does, so it is true if an operand is NaN. `ge` is likewise the
/// negation of `lt`.
pub(crate) fn gt(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    compare(arguments, |order| !matches!(order, Some(Ordering::Less | Ordering::Equal)))
}

pub(crate) fn ge(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    compare(arguments, |order| order != Some(Ordering::Less))
}

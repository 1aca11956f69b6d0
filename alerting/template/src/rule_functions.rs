//! The functions that Prometheus provides to rule templates.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use pharos_model::duration;
use pharos_model::labels::quote;
use pharos_model::number::{format_g, parse_float_checked};
use pharos_model::regex::SearchRegex;

use super::builtin_functions::query_escape;
use super::print::general;
use super::time::Time;
use super::value::collection::{Map, TEXT_BYTES_MAX, too_long};
use super::value::{Sample, Value};
use super::{Environment, Stop, time_layout};

type Outcome = Result<Value, Stop>;

/// The number of significant digits in the output of the `humanize` functions.
const DIGITS: usize = 4;
/// The unit prefixes that the `humanize` functions use.
const LARGE: [&str; 8] = ["k", "M", "G", "T", "P", "E", "Z", "Y"];
const SMALL: [&str; 8] = ["m", "u", "n", "p", "f", "a", "z", "y"];
const BINARY: [&str; 8] = ["ki", "Mi", "Gi", "Ti", "Pi", "Ei", "Zi", "Yi"];

fn text(value: &Value) -> &str {
    let Value::Text(text) = value else { unreachable!("types are checked before the call") };
    text
}

fn sample(value: &Value) -> &Sample {
    let Value::Sample(sample) = value else { unreachable!("types are checked before the call") };
    sample
}

fn samples(value: &Value) -> &Arc<[Arc<Sample>]> {
    let Value::Samples(samples) = value else { unreachable!("types are checked before the call") };
    samples
}

/// Converts a value to a float. Strings are parsed as numbers.
fn float(value: &Value) -> Result<f64, Stop> {
    match value {
        Value::Float(number) => Ok(*number),
        Value::Int(number) => Ok(*number as f64),
        Value::Duration(nanoseconds) => Ok(*nanoseconds as f64 / 1e9),
        Value::Text(text) => parse_float_checked(text)
            .map_err(|error| Stop::failed(format!("strconv.ParseFloat: parsing {}: {error}", quote(text)))),
        other => Err(Stop::failed(format!("can't convert {} to float", other.type_name()))),
    }
}

pub(crate) fn query(environment: &Environment<'_>, arguments: &[Value]) -> Outcome {
    match environment.query_results.of(text(&arguments[0])) {
        Some(Ok(samples)) => Ok(Value::Samples(samples)),
        Some(Err(error)) => Err(Stop::Failed(error)),
        None => Err(Stop::NeedsQuery(text(&arguments[0]).to_owned())),
    }
}

pub(crate) fn first(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let first = samples(&arguments[0]).first().cloned();
    first.map(Value::Sample).ok_or_else(|| Stop::failed("first() called on vector with no elements"))
}

pub(crate) fn label(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    Ok(Value::text(sample(&arguments[1]).labels.get_or_empty(text(&arguments[0]))))
}

pub(crate) fn value(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    Ok(sample(&arguments[0]).value.clone())
}

pub(crate) fn strvalue(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    Ok(Value::text(sample(&arguments[0]).labels.get_or_empty("__value__")))
}

pub(crate) fn sort_by_label(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let by = text(&arguments[0]);
    let mut sorted = samples(&arguments[1]).to_vec();
    sorted.sort_by(|one, other| one.labels.get_or_empty(by).cmp(other.labels.get_or_empty(by)));
    Ok(Value::Samples(sorted.into()))
}

pub(crate) fn args(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let named = arguments.iter().enumerate().map(|(i, value)| (format!("arg{i}"), value.clone()));
    Map::checked(named.collect())
}

/// Formats a number with the largest unit that keeps its magnitude at least 1, up to the last of `units`.
fn scaled_up(mut number: f64, base: f64, units: [&'static str; 8]) -> String {
    let mut unit = "";
    for larger in units {
        if number.abs() < base {
            break;
        }
        unit = larger;
        number /= base;
    }
    general(number, DIGITS) + unit
}

fn scaled_down(mut number: f64) -> String {
    let mut unit = "";
    for smaller in SMALL {
        if number.abs() >= 1.0 {
            break;
        }
        unit = smaller;
        number *= 1000.0;
    }
    general(number, DIGITS) + unit
}

pub(crate) fn humanize(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let number = float(&arguments[0])?;
    Ok(Value::text(match number.abs() {
        magnitude if magnitude == 0.0 || !magnitude.is_finite() => general(number, DIGITS),
        magnitude if magnitude >= 1.0 => scaled_up(number, 1000.0, LARGE),
        _ => scaled_down(number),
    }))
}

pub(crate) fn humanize1024(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let number = float(&arguments[0])?;
    let plain = number.abs() <= 1.0 || !number.is_finite();
    Ok(Value::text(if plain { general(number, DIGITS) } else { scaled_up(number, 1024.0, BINARY) }))
}

pub(crate) fn humanize_percentage(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    Ok(Value::text(general(float(&arguments[0])? * 100.0, DIGITS) + "%"))
}

pub(crate) fn humanize_duration(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let seconds = float(&arguments[0])?;
    let magnitude = seconds.abs();
    if !seconds.is_finite() {
        return Ok(Value::text(general(seconds, DIGITS)));
    }
    if magnitude < 1.0 {
        let text = if seconds == 0.0 { general(seconds, DIGITS) } else { scaled_down(seconds) };
        return Ok(Value::text(text + "s"));
    }

    let sign = if seconds < 0.0 { "-" } else { "" };
    let whole = magnitude as i64;
    let days = whole / 86_400;
    let hours = whole / 3600 % 24;
    let minutes = whole / 60 % 60;
    let rest = whole % 60;
    Ok(Value::text(match (days, hours, minutes) {
        (0, 0, 0) => format!("{sign}{}s", general(magnitude, DIGITS)),
        (0, 0, _) => format!("{sign}{minutes}m {rest}s"),
        (0, _, _) => format!("{sign}{hours}h {minutes}m {rest}s"),
        _ => format!("{sign}{days}d {hours}h {minutes}m {rest}s"),
    }))
}

/// Converts Unix seconds to a time, truncated to milliseconds.
fn time(seconds: f64) -> Result<Time, Stop> {
    let nanoseconds = seconds * 1e9;
    if nanoseconds.abs() > i64::MAX as f64 {
        let text = "cannot be represented as a nanoseconds timestamp since it overflows int64";
        return Err(Stop::failed(format!("{} {text}", format_g(seconds))));
    }
    Ok(Time::from_nanoseconds((nanoseconds as i64) / 1_000_000 * 1_000_000))
}

pub(crate) fn humanize_timestamp(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let seconds = float(&arguments[0])?;
    if !seconds.is_finite() {
        return Ok(Value::text(general(seconds, DIGITS)));
    }
    Ok(Value::text(time(seconds)?.format(time_layout::DEFAULT)))
}

pub(crate) fn to_time(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let seconds = float(&arguments[0])?;
    if !seconds.is_finite() {
        return Err(Stop::failed("value is NaN or Inf"));
    }
    time(seconds).map(Value::Time)
}

pub(crate) fn to_duration(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    Ok(Value::Duration((float(&arguments[0])? * 1e9) as i64))
}

pub(crate) fn parse_duration(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let ms = duration::parse_signed_ms(text(&arguments[0])).map_err(|error| Stop::failed(error.to_string()))?;
    Ok(Value::Float(ms as f64 / 1000.0))
}

pub(crate) fn now(environment: &Environment<'_>, _: &[Value]) -> Outcome {
    Ok(Value::Float(environment.now_ms as f64 / 1000.0))
}

/// Converts the first letter of each word to upper case and leaves the other letters unchanged.
pub(crate) fn title(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    Ok(Value::text(with_titles(text(&arguments[0]), |c, out| out.push(c))))
}

/// Converts the first letter of each word to upper case, and passes all other characters to `rest`.
pub(crate) fn with_titles(text: &str, rest: fn(char, &mut String)) -> String {
    let mut out = String::new();
    let mut in_word = false;
    let mut has_title = false;
    for c in text.chars() {
        has_title &= in_word;
        if !has_title && (c.is_lowercase() || c.is_uppercase()) {
            out.extend(c.to_uppercase());
            has_title = true;
        } else {
            rest(c, &mut out);
        }
        // Apostrophes, dots and colons do not end a word.
        in_word = c.is_alphanumeric() || c == '_' || in_word && matches!(c, '\'' | '’' | '.' | ':');
    }
    out
}

/// Converts a character to a single upper-case character, as Go does, so `ß` is unchanged.
fn upper(c: char) -> char {
    let mut upper = c.to_uppercase();
    match (upper.next(), upper.next()) {
        (Some(only), None) => only,
        _ => c,
    }
}

pub(crate) fn to_upper(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    Ok(Value::text(text(&arguments[0]).chars().map(upper).collect::<String>()))
}

pub(crate) fn to_lower(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let lower = |c: char| c.to_lowercase().next().unwrap_or(c);
    Ok(Value::text(text(&arguments[0]).chars().map(lower).collect::<String>()))
}

pub(crate) fn matches(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let pattern = SearchRegex::new(text(&arguments[0])).map_err(|error| Stop::failed(error.to_string()))?;
    Ok(Value::Bool(pattern.is_match(text(&arguments[1]))))
}

pub(crate) fn replace_all(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let pattern = text(&arguments[0]);
    let compiled = SearchRegex::new(pattern).map_err(|error| {
        let plain = !pattern.contains(|c: char| c == '`' || c.is_control() && c != '\t');
        let shown = if plain { format!("`{pattern}`") } else { quote(pattern) };
        Stop::failed(format!("regexp: Compile({shown}): {error}"))
    })?;
    let replacement = text(&arguments[1]);
    let text = text(&arguments[2]);
    compiled.replace_all(text, replacement, TEXT_BYTES_MAX).map(Value::text).ok_or_else(too_long)
}

/// Splits an address into host and port if it has both, removing the brackets of an IPv6 address.
fn split_host_port(address: &str) -> Option<(&str, &str)> {
    let (host, port) = address.rsplit_once(':')?;
    match host.strip_prefix('[') {
        Some(host) => host.strip_suffix(']').map(|host| (host, port)),
        None if host.contains([':', '[', ']']) => None,
        None => Some((host, port)),
    }
}

pub(crate) fn strip_port(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let address = text(&arguments[0]);
    Ok(Value::text(split_host_port(address).map_or(address, |(host, _)| host)))
}

pub(crate) fn strip_domain(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    let address = text(&arguments[0]);
    let (host, port) = split_host_port(address).unwrap_or((address, ""));
    if is_ip_address(host) {
        return Ok(Value::text(address));
    }
    let name = host.split('.').next().unwrap_or_default();
    Ok(Value::text(if port.is_empty() { name.to_owned() } else { format!("{name}:{port}") }))
}

/// An IPv6 address may end with a zone, such as `%eth0.100`.
fn is_ip_address(host: &str) -> bool {
    match host.split_once('%') {
        Some((address, zone)) => !zone.is_empty() && address.parse::<Ipv6Addr>().is_ok(),
        None => host.parse::<IpAddr>().is_ok(),
    }
}

pub(crate) fn graph_link(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    Ok(Value::text(format!("/graph?g0.expr={}&g0.tab=0", query_escape(text(&arguments[0])))))
}

pub(crate) fn table_link(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    Ok(Value::text(super::table_link(text(&arguments[0]))))
}

pub(crate) fn external_url(environment: &Environment<'_>, _: &[Value]) -> Outcome {
    Ok(Value::text(environment.external_url))
}

pub(crate) fn path_prefix(environment: &Environment<'_>, _: &[Value]) -> Outcome {
    let behind_scheme = environment.external_url.split_once("://").map_or("", |(_, rest)| rest);
    Ok(Value::text(behind_scheme.find('/').map_or("", |at| &behind_scheme[at..])))
}

pub(crate) fn url_query_escape(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    Ok(Value::text(query_escape(text(&arguments[0]))))
}

/// Returns its argument unchanged, because rule templates never escape their output.
pub(crate) fn safe_html(_: &Environment<'_>, arguments: &[Value]) -> Outcome {
    Ok(arguments[0].clone())
}

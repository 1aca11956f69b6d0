//! Formatting of values, matching Go's `%v` and `printf`.

use std::fmt;
use std::iter::Peekable;
use std::str::Chars;

use pharos_model::labels::quote;
use pharos_model::number::{format_e_to, format_f, format_g};

use super::Stop;
use super::time_layout::{self, MONTHS, WEEKDAYS};
use super::value::Value;
use super::value::collection::{Extent, ListKind, check_bytes, sorted_pairs};

/// Maximum width and precision in `printf`.
const WIDTH_MAX: usize = 1000;

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing => f.write_str("<no value>"),
            Self::Bool(value) => value.fmt(f),
            Self::Int(value) => value.fmt(f),
            Self::Float(value) => f.write_str(&format_g(*value)),
            Self::Text(text) => f.write_str(text),
            Self::Histogram(histogram) => histogram.fmt(f),
            Self::Labels(labels) => write_map(f, labels.iter().map(|label| (label.name, label.value))),
            Self::Sample(sample) => write!(f, "{{{} {}}}", Self::Labels(sample.labels.clone()), sample.value),
            Self::Samples(samples) => {
                let samples: Vec<String> =
                    samples.iter().map(|sample| Self::Sample(sample.clone()).to_string()).collect();
                write!(f, "[{}]", samples.join(" "))
            }
            Self::Map(map) => write_map(f, map.entries.iter().map(|(name, value)| (name, Inner(value)))),
            Self::Set(set) => write_pairs(f, sorted_pairs(set)),
            Self::List(list) if list.kind == ListKind::Pairs => write_pairs(f, list.items.iter().filter_map(pair)),
            Self::List(list) => write_list(f, "[", &list.items, "]"),
            Self::Struct(value) => {
                write_list(f, "{", &value.values, value.shape.hidden).and_then(|()| f.write_str("}"))
            }
            Self::Safe(_, text) => f.write_str(text),
            Self::Time(time) => f.write_str(&time.format(time_layout::DEFAULT)),
            Self::Month(month) => f.write_str(MONTHS[*month as usize - 1]),
            Self::Weekday(weekday) => f.write_str(WEEKDAYS[*weekday as usize]),
            Self::Duration(nanoseconds) => f.write_str(&time_layout::duration(*nanoseconds)),
            Self::Location(zone) => f.write_str(zone.name()),
            Self::Bytes(text) => write_list(f, "[", &byte_values(text), "]"),
            Self::Alert(data) => {
                let labels = Self::Labels(data.labels.clone());
                let external = Self::Labels(data.external_labels.clone());
                write!(f, "{{{labels} {external} {} {}}}", data.external_url, data.value)
            }
        }
    }
}

fn byte_values(text: &str) -> Vec<Value> {
    text.bytes().map(|byte| Value::Int(i64::from(byte))).collect()
}

/// Formats a value inside a collection, where a missing value prints as `<nil>`.
struct Inner<'a>(&'a Value);

impl fmt::Display for Inner<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if matches!(self.0, Value::Missing) { f.write_str("<nil>") } else { self.0.fmt(f) }
    }
}

fn write_list(f: &mut fmt::Formatter<'_>, open: &str, values: &[Value], close: &str) -> fmt::Result {
    f.write_str(open)?;
    for (i, value) in values.iter().enumerate() {
        write!(f, "{}{}", if i > 0 { " " } else { "" }, Inner(value))?;
    }
    f.write_str(close)
}

fn pair(value: &Value) -> Option<(&str, &str)> {
    let Value::Struct(value) = value else { return None };
    match &value.values[..] {
        [Value::Text(name), Value::Text(value)] => Some((name, value)),
        _ => None,
    }
}

fn write_pairs<'a>(f: &mut fmt::Formatter<'_>, pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> fmt::Result {
    for (i, (name, value)) in pairs.into_iter().enumerate() {
        write!(f, "{}{name}={value}", if i > 0 { ", " } else { "" })?;
    }
    Ok(())
}

fn write_map<N: fmt::Display, V: fmt::Display>(
    f: &mut fmt::Formatter<'_>,
    entries: impl Iterator<Item = (N, V)>,
) -> fmt::Result {
    f.write_str("map[")?;
    for (i, (name, value)) in entries.enumerate() {
        write!(f, "{}{name}:{value}", if i > 0 { " " } else { "" })?;
    }
    f.write_str("]")
}

/// Implements `print`, which adds a space between two values if neither is a string.
pub(crate) fn print(values: &[Value]) -> String {
    let mut out = String::new();
    for (i, value) in values.iter().enumerate() {
        if i > 0 && !matches!((&values[i - 1], value), (Value::Text(_), _) | (_, Value::Text(_))) {
            out.push(' ');
        }
        out.push_str(&argument(value));
    }
    out
}

/// Formats an argument of a print function, where a missing value prints as `<nil>`.
pub(crate) fn argument(value: &Value) -> String {
    if matches!(value, Value::Missing) { "<nil>".to_owned() } else { value.to_string() }
}

/// One verb of a `printf` format, with its flags, width and precision.
#[derive(Clone, Copy, Debug, Default)]
struct Verb {
    minus: bool,
    plus: bool,
    sharp: bool,
    space: bool,
    zero: bool,
    width: usize,
    precision: Option<usize>,
    letter: char,
    /// Whether the verb has an explicit argument index.
    is_reordered: bool,
}

/// Implements `printf`, with Go's markers for mismatched verbs and arguments.
pub(crate) fn printf(format: &str, values: &[Value]) -> Result<String, Stop> {
    // Any verb may print any of the values, so their total size is used as the bound for each verb.
    let longest = Extent::of(values).check()?.bytes();

    let mut out = String::new();
    let mut next = 0;
    let mut is_reordered = false;
    let mut rest = format.chars().peekable();
    while let Some(c) = rest.next() {
        if c != '%' {
            out.push(c);
            continue;
        }

        let Some(verb) = Verb::read(&mut rest, values, &mut next) else {
            out.push_str("%!(NOVERB)");
            break;
        };
        is_reordered |= verb.is_reordered;
        if verb.letter == '%' {
            out.push('%');
            continue;
        }

        match values.get(next) {
            Some(value) => {
                check_bytes(out.len().saturating_add(longest))?;
                out.push_str(&verb.print(value));
            }
            None => out.push_str(&format!("%!{}(MISSING)", verb.letter)),
        }
        next += 1;
    }

    if next < values.len() && !is_reordered {
        let extra: Vec<String> = values[next..].iter().map(typed).collect();
        out.push_str(&format!("%!(EXTRA {})", extra.join(", ")));
    }
    Ok(out)
}

fn typed(value: &Value) -> String {
    match value {
        Value::Missing => "<nil>".to_owned(),
        value => format!("{}={value}", value.type_name()),
    }
}

impl Verb {
    /// Parses a verb. `next` is the index of the next argument, which `%[3]d` sets and `%*d` advances.
    fn read(rest: &mut Peekable<Chars<'_>>, values: &[Value], next: &mut usize) -> Option<Self> {
        let mut verb = Self::default();
        while let Some(flag) = rest.next_if(|c| "-+# 0".contains(*c)) {
            match flag {
                '-' => verb.minus = true,
                '+' => verb.plus = true,
                '#' => verb.sharp = true,
                '0' => verb.zero = true,
                _ => verb.space = true,
            }
        }

        verb.is_reordered |= index(rest, next);
        if rest.next_if_eq(&'*').is_some() {
            let width = from_value(values, next);
            verb.minus |= width < 0;
            verb.width = width.unsigned_abs() as usize;
        } else {
            verb.width = number(rest).unwrap_or(0);
        }

        if rest.next_if_eq(&'.').is_some() {
            verb.is_reordered |= index(rest, next);
            verb.precision = match rest.next_if_eq(&'*') {
                Some(_) => usize::try_from(from_value(values, next)).ok(),
                None => Some(number(rest).unwrap_or(0)),
            };
        }

        verb.is_reordered |= index(rest, next);
        verb.letter = rest.next()?;
        Some(verb)
    }

    fn print(self, value: &Value) -> String {
        let inner = |values: &[Value]| values.iter().map(|value| self.print(value)).collect::<Vec<_>>().join(" ");
        let is_text = "svqxX".contains(self.letter);
        let is_go_syntax = self.sharp && self.letter == 'v';
        match value {
            _ if self.letter == 'T' => {}
            Value::Time(time) if is_go_syntax => return self.pad(time.go_string(), false),
            // These types have a `String` method in Go.
            Value::Time(_) | Value::Duration(_) | Value::Month(_) | Value::Weekday(_) | Value::Location(_)
                if is_text && !is_go_syntax =>
            {
                return self.print(&Value::text(value.to_string()));
            }
            Value::Duration(_) | Value::Month(_) | Value::Weekday(_) => {
                let number = value.as_integer().expect("they are integers");
                if "vdbocU".contains(self.letter) {
                    return self.print(&Value::Int(number));
                }
                return format!(
                    "%!{}({}={})",
                    self.letter,
                    value.type_name(),
                    Self { letter: 'v', ..self }.print(&Value::Int(number))
                );
            }
            Value::Bytes(text) if is_text && self.letter != 'v' => return self.print(&Value::Text(text.clone())),
            Value::Bytes(text) => return format!("[{}]", inner(&byte_values(text))),
            Value::Set(_) if matches!(self.letter, 's' | 'v' | 'q') => {
                return self.print(&Value::text(value.to_string()));
            }
            Value::List(list) if list.kind == ListKind::Pairs && matches!(self.letter, 's' | 'v' | 'q') => {
                return self.print(&Value::text(value.to_string()));
            }
            Value::Safe(_, text) => return self.print(&Value::Text(text.clone())),
            Value::List(list) => return format!("[{}]", inner(&list.items)),
            Value::Struct(value) => {
                return format!("{{{}{}}}", inner(&value.values), value.shape.hidden);
            }
            _ => {}
        }

        let text = match (self.letter, value) {
            ('T', _) => value.type_name().to_owned(),
            ('v' | 'g' | 'G' | 'e' | 'E' | 'f' | 'F', Value::Float(number)) => self.signed(self.float(*number)),
            ('v' | 'd', Value::Int(number)) => self.signed(self.in_base(*number, |n| n.to_string(), "")),
            ('x', Value::Int(number)) => self.signed(self.in_base(*number, |n| format!("{n:x}"), "0x")),
            ('X', Value::Int(number)) => self.signed(self.in_base(*number, |n| format!("{n:X}"), "0X")),
            ('o', Value::Int(number)) => self.signed(self.in_base(*number, |n| format!("{n:o}"), "0")),
            ('b', Value::Int(number)) => self.signed(self.in_base(*number, |n| format!("{n:b}"), "0b")),
            ('c', Value::Int(number)) => {
                u32::try_from(*number).ok().and_then(char::from_u32).unwrap_or(char::REPLACEMENT_CHARACTER).to_string()
            }
            ('U', Value::Int(number)) => format!("U+{number:04X}"),
            ('t', Value::Bool(value)) => value.to_string(),
            ('s' | 'v', Value::Text(text)) if !(self.sharp && self.letter == 'v') => self.cut(text),
            ('q', Value::Text(text)) | ('v', Value::Text(text)) => quote(&self.cut(text)),
            ('x', Value::Text(text)) => self.bytes(text).to_lowercase(),
            ('X', Value::Text(text)) => self.bytes(text),
            ('v', Value::Missing) => "<nil>".to_owned(),
            ('v', value) => value.to_string(),
            ('s', Value::Histogram(_) | Value::Labels(_)) => value.to_string(),
            (letter, value) => format!("%!{letter}({})", typed(value)),
        };

        // Go pads strings with zeros too, and gives a leading sign no special place in them.
        if self.zero && !self.minus && matches!(value, Value::Text(_)) && "svqxX".contains(self.letter) {
            return format!("{text:0>width$}", width = self.width);
        }

        let has_digits = match value {
            Value::Float(number) => number.is_finite(),
            value => matches!(value, Value::Int(_)) && self.precision.is_none(),
        };
        self.pad(text, has_digits)
    }

    fn float(self, number: f64) -> String {
        if !number.is_finite() {
            return format_f(number);
        }
        let lower = match (self.letter, self.precision) {
            ('f' | 'F', precision) => format!("{number:.*}", precision.unwrap_or(6)),
            ('e' | 'E', precision) => format_e_to(number, precision.unwrap_or(6)),
            (_, Some(precision)) => general(number, precision),
            (_, None) => format_g(number),
        };
        if self.letter.is_uppercase() { lower.to_uppercase() } else { lower }
    }

    fn in_base(self, number: i64, digits: impl Fn(u64) -> String, prefix: &str) -> String {
        let sign = if number < 0 { "-" } else { "" };
        let prefix = if self.sharp { prefix } else { "" };
        let digits = digits(number.unsigned_abs());
        format!("{sign}{prefix}{digits:0>width$}", width = self.precision.unwrap_or(0))
    }

    fn signed(self, text: String) -> String {
        match text.strip_prefix('+') {
            // Positive infinity is already formatted with a plus sign.
            Some(infinity) if self.space && !self.plus => format!(" {infinity}"),
            _ if text.starts_with(['-', '+']) => text,
            _ if self.plus => format!("+{text}"),
            _ if self.space => format!(" {text}"),
            _ => text,
        }
    }

    fn bytes(self, text: &str) -> String {
        let bytes: Vec<String> = text.bytes().map(|byte| format!("{byte:02X}")).collect();
        bytes.join(if self.space { " " } else { "" })
    }

    fn cut(self, text: &str) -> String {
        text.chars().take(self.precision.unwrap_or(usize::MAX)).collect()
    }

    fn pad(self, text: String, has_digits: bool) -> String {
        let missing = self.width.saturating_sub(text.chars().count());
        if self.minus {
            return text + &" ".repeat(missing);
        }
        if self.zero && has_digits {
            let (sign, digits) = text.split_at(usize::from(text.starts_with(['-', '+', ' '])));
            return format!("{sign}{}{digits}", "0".repeat(missing));
        }
        " ".repeat(missing) + &text
    }
}

/// Parses an argument index such as `[3]`, counted from 1. Returns whether there was one.
fn index(rest: &mut Peekable<Chars<'_>>, next: &mut usize) -> bool {
    if rest.next_if_eq(&'[').is_none() {
        return false;
    }
    let argument = number(rest).and_then(|argument| argument.checked_sub(1));
    *next = argument.filter(|_| rest.next_if_eq(&']').is_some()).unwrap_or(usize::MAX - 1);
    true
}

/// Reads a width or precision from the next argument.
fn from_value(values: &[Value], next: &mut usize) -> i64 {
    let value = values.get(*next);
    *next += 1;
    if let Some(Value::Int(number)) = value { (*number).clamp(-(WIDTH_MAX as i64), WIDTH_MAX as i64) } else { 0 }
}

fn number(rest: &mut Peekable<Chars<'_>>) -> Option<usize> {
    let mut number = None;
    while let Some(digit) = rest.peek().and_then(|c| c.to_digit(10)) {
        rest.next();
        number = Some((number.unwrap_or(0) * 10 + digit as usize).min(WIDTH_MAX));
    }
    number
}

/// Formats a number like `%.<digits>g`, with at most `digits` significant digits.
pub(crate) fn general(number: f64, digits: usize) -> String {
    if !number.is_finite() || number == 0.0 {
        return format_f(number);
    }
    let digits = digits.max(1);
    let rounded = format_e_to(number, digits - 1);
    let (mantissa, exponent) = rounded.split_once('e').expect("written with one");
    let magnitude: i32 = exponent.parse().expect("a sign and digits");
    match usize::try_from(digits as i32 - 1 - magnitude) {
        Ok(decimals) if magnitude >= -4 => without_end_zeros(&format!("{number:.decimals$}")).to_owned(),
        _ => format!("{}e{exponent}", without_end_zeros(mantissa)),
    }
}

/// Removes the trailing zeros of a fraction.
fn without_end_zeros(text: &str) -> &str {
    if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text }
}

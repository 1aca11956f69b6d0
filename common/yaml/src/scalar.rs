//! Resolution of scalars as in Go's `yaml.v2`, which follows YAML 1.1: `on` is true, `010` is 8, and `1_000` is 1000.

use std::borrow::Cow;
use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use regex::Regex;

#[derive(Debug)]
pub struct Scalar<'t> {
    pub(crate) text: Cow<'t, str>,
    pub(crate) tag: Tag,
}

/// The type that the file declares for a scalar.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tag {
    /// No tag, so the type is inferred from the text.
    None,
    /// A string: the scalar is quoted, is tagged as a string, or has an unknown tag.
    Text,
    Binary,
    Null,
    Bool,
    Int,
    Float,
}

impl Tag {
    /// Returns the tag for a name in YAML's standard namespace.
    pub(super) fn named(name: &str) -> Self {
        match name {
            "binary" => Self::Binary,
            "null" => Self::Null,
            "bool" => Self::Bool,
            "int" => Self::Int,
            "float" => Self::Float,
            _ => Self::Text,
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum Value<'s> {
    Null,
    Bool(bool),
    Int(i64),
    /// An integer that is too large for [`Self::Int`].
    Uint(u64),
    Float(f64),
    Text(Cow<'s, str>),
}

impl Value<'_> {
    /// Converts a number to a signed integer. A float is truncated, as in Go: `1.5` becomes 1.
    pub(crate) fn to_int(&self) -> Option<i64> {
        match *self {
            Self::Int(int) => Some(int),
            Self::Float(float) if float.abs() < i64::MAX as f64 => Some(float as i64),
            _ => None,
        }
    }

    /// Converts a number that is not negative to an unsigned integer. A float is truncated.
    pub(crate) fn to_uint(&self) -> Option<u64> {
        match *self {
            Self::Int(int) => u64::try_from(int).ok(),
            Self::Uint(uint) => Some(uint),
            Self::Float(float) if (0.0..u64::MAX as f64).contains(&float) => Some(float as u64),
            _ => None,
        }
    }

    pub(crate) fn to_float(&self) -> Option<f64> {
        match *self {
            Self::Int(int) => Some(int as f64),
            Self::Uint(uint) => Some(uint as f64),
            Self::Float(float) => Some(float),
            _ => None,
        }
    }

    pub(crate) fn to_bool(&self) -> Option<bool> {
        if let Self::Bool(bool) = *self { Some(bool) } else { None }
    }

    /// Returns the YAML tag of the value's type, for error messages.
    pub fn tag(&self) -> &'static str {
        match self {
            Self::Null => "!!null",
            Self::Bool(_) => "!!bool",
            Self::Int(_) | Self::Uint(_) => "!!int",
            Self::Float(_) => "!!float",
            Self::Text(_) => "!!str",
        }
    }
}

impl Scalar<'_> {
    pub fn is_null(&self) -> bool {
        self.tag == Tag::Null || (self.tag == Tag::None && is_null_word(&self.text))
    }

    /// Returns whether nothing is written where the scalar stands. The parser reports that as `~`.
    pub fn is_omitted(&self) -> bool {
        self.tag == Tag::None && self.text == "~"
    }

    /// Returns whether this is the merge key `<<`.
    pub fn is_merge(&self) -> bool {
        self.tag == Tag::None && self.text == "<<"
    }

    /// Returns the typed value. Fails if it does not match an explicit tag.
    pub fn value(&self) -> Result<Value<'_>, String> {
        let found = match self.tag {
            Tag::Text => return Ok(Value::Text(Cow::Borrowed(&self.text))),
            Tag::Binary => return binary(&self.text).map(|text| Value::Text(Cow::Owned(text))),
            _ => plain(&self.text),
        };
        match (self.tag, found) {
            (Tag::Float, Value::Int(int)) => Ok(Value::Float(int as f64)),
            (Tag::Null, found) if found != Value::Null => Err(mistagged(&found, "!!null")),
            (Tag::Bool, found) if !matches!(found, Value::Bool(_)) => Err(mistagged(&found, "!!bool")),
            (Tag::Int, found) if found.tag() != "!!int" => Err(mistagged(&found, "!!int")),
            (Tag::Float, found) if !matches!(found, Value::Float(_)) => Err(mistagged(&found, "!!float")),
            (_, found) => Ok(found),
        }
    }

    /// Returns the scalar as a string, as it is written, regardless of its inferred type.
    pub fn text(&self) -> Result<Cow<'_, str>, String> {
        match self.tag {
            _ if self.is_null() => Ok(Cow::Borrowed("")),
            Tag::Binary => binary(&self.text).map(Cow::Owned),
            _ => Ok(Cow::Borrowed(&self.text)),
        }
    }
}

fn mistagged(found: &Value<'_>, tag: &str) -> String {
    format!("cannot decode {} as a {tag}", found.tag())
}

fn binary(text: &str) -> Result<String, String> {
    let bare: String = text.split_ascii_whitespace().collect();
    let bytes = BASE64.decode(bare).map_err(|_| "!!binary value contains invalid base64 data".to_owned())?;
    String::from_utf8(bytes).map_err(|_| "!!binary value is not valid UTF-8".to_owned())
}

fn is_null_word(text: &str) -> bool {
    matches!(text, "" | "~" | "null" | "Null" | "NULL")
}

/// Infers the value of a scalar without quotes or a tag.
fn plain(text: &str) -> Value<'_> {
    let infinity = |text: &str| matches!(text, ".inf" | ".Inf" | ".INF");
    match text {
        _ if is_null_word(text) => return Value::Null,
        "y" | "Y" | "yes" | "Yes" | "YES" | "true" | "True" | "TRUE" | "on" | "On" | "ON" => return Value::Bool(true),
        "n" | "N" | "no" | "No" | "NO" | "false" | "False" | "FALSE" | "off" | "Off" | "OFF" => {
            return Value::Bool(false);
        }
        ".nan" | ".NaN" | ".NAN" => return Value::Float(f64::NAN),
        _ if infinity(text.strip_prefix('+').unwrap_or(text)) => return Value::Float(f64::INFINITY),
        _ if text.strip_prefix('-').is_some_and(infinity) => return Value::Float(f64::NEG_INFINITY),
        _ => {}
    }
    number(text).unwrap_or(Value::Text(Cow::Borrowed(text)))
}

fn number(text: &str) -> Option<Value<'static>> {
    static FLOAT: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"^[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?$").expect("the pattern compiles")
    });
    if !text.starts_with(|first: char| first.is_ascii_digit() || "+-.".contains(first)) {
        return None;
    }
    let text = if text.starts_with('.') { Cow::Borrowed(text) } else { Cow::Owned(text.replace('_', "")) };
    integer(&text).or_else(|| {
        let float = FLOAT.is_match(&text).then(|| text.parse::<f64>().ok())??;
        float.is_finite().then_some(Value::Float(float))
    })
}

/// Parses an integer with an optional base prefix: `0x`, `0b`, `0o`, or a bare `0` for octal.
fn integer(text: &str) -> Option<Value<'static>> {
    let (sign, digits) = match text.as_bytes().first()? {
        b'-' => ("-", &text[1..]),
        b'+' => ("", &text[1..]),
        _ => ("", text),
    };

    let lower = digits.to_ascii_lowercase();
    let (digits, base) = match lower.as_bytes() {
        [b'0', b'x', ..] => (&lower[2..], 16),
        [b'0', b'b', ..] => (&lower[2..], 2),
        [b'0', b'o', ..] => (&lower[2..], 8),
        [b'0', _, ..] => (&lower[1..], 8),
        _ => (lower.as_str(), 10),
    };

    if !digits.starts_with(|first: char| first.is_ascii_alphanumeric()) {
        return None;
    }
    let int = i64::from_str_radix(&format!("{sign}{digits}"), base).map(Value::Int);
    let uint = || u64::from_str_radix(digits, base).ok().filter(|_| sign.is_empty()).map(Value::Uint);
    int.ok().or_else(uint)
}

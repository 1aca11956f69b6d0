//! OTLP attribute values and their conversion to label values.

use std::borrow::Cow;
use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use pharos_model::number::format_json;

use crate::wire::{BYTES, FIXED64, Reader, VARINT, WireError};

/// Maximum nesting depth of lists and maps. Deeper values are rendered as `null`.
const DEPTH_MAX: usize = 32;

/// An `AnyValue`.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::otlp) enum Value<'a> {
    #[default]
    Empty,
    Text(&'a [u8]),
    Bool(bool),
    Integer(i64),
    Double(f64),
    List(Reader<'a>),
    Map(Reader<'a>),
    Bytes(&'a [u8]),
}

impl<'a> Value<'a> {
    pub(in crate::otlp) fn read(mut fields: Reader<'a>) -> Result<Self, WireError> {
        let mut value = Self::Empty;
        while let Some(tag) = fields.tag()? {
            let expected = match tag.field {
                1 | 5 | 6 | 7 => BYTES,
                2 | 3 => VARINT,
                4 => FIXED64,
                _ => {
                    fields.skip(tag)?;
                    continue;
                }
            };
            tag.expect(expected)?;

            value = match tag.field {
                1 => Self::Text(fields.bytes(1)?),
                2 => Self::Bool(fields.varint()? != 0),
                3 => Self::Integer(fields.varint()? as i64),
                4 => Self::Double(f64::from_bits(fields.fixed64()?)),
                5 => Self::List(fields.message(5)?),
                6 => Self::Map(fields.message(6)?),
                _ => Self::Bytes(fields.bytes(7)?),
            };
        }

        Ok(value)
    }

    /// Formats the value as a label value. Lists and maps become JSON.
    pub(in crate::otlp) fn text(self) -> Result<Cow<'a, [u8]>, WireError> {
        let text = match self {
            Self::Empty => return Ok(Cow::Borrowed(b"")),
            Self::Text(text) => return Ok(Cow::Borrowed(text)),
            Self::Bool(value) => value.to_string(),
            Self::Integer(value) => value.to_string(),
            Self::Double(f64::INFINITY) => "Infinity".into(),
            Self::Double(f64::NEG_INFINITY) => "-Infinity".into(),
            // Go pads small exponents to two digits. This format, like JavaScript, does not.
            Self::Double(value) => format_json(value).replace("e-0", "e-"),
            Self::Bytes(bytes) => BASE64.encode(bytes),
            Self::List(_) | Self::Map(_) => self.json(0)?.unwrap_or_default(),
        };
        Ok(Cow::Owned(text.into_bytes()))
    }

    /// Formats the value as JSON. Returns `None` if it contains a value that JSON cannot represent.
    fn json(self, depth: usize) -> Result<Option<String>, WireError> {
        Ok(Some(match self {
            Self::Empty => "null".into(),
            Self::Text(text) => quoted(text),
            Self::Bytes(bytes) => quoted(BASE64.encode(bytes).as_bytes()),
            Self::Double(value) if !value.is_finite() => return Ok(None),
            Self::Bool(_) | Self::Integer(_) | Self::Double(_) => String::from_utf8_lossy(&self.text()?).into_owned(),
            Self::List(_) | Self::Map(_) if depth == DEPTH_MAX => "null".into(),
            Self::List(list) => return list_json(list, depth),
            Self::Map(map) => return map_json(map, depth),
        }))
    }
}

fn list_json(mut list: Reader<'_>, depth: usize) -> Result<Option<String>, WireError> {
    let mut items = String::new();
    while let Some(tag) = list.tag()? {
        if tag.field != 1 {
            list.skip(tag)?;
            continue;
        }
        tag.expect(BYTES)?;
        let Some(item) = Value::read(list.message(1)?)?.json(depth + 1)? else { return Ok(None) };
        items.push_str(if items.is_empty() { "" } else { "," });
        items.push_str(&item);
    }
    Ok(Some(format!("[{items}]")))
}

fn map_json(map: Reader<'_>, depth: usize) -> Result<Option<String>, WireError> {
    let mut entries = BTreeMap::new();
    for (key, value) in super::read(map, 1)? {
        let Some(value) = value.json(depth + 1)? else { return Ok(None) };
        entries.insert(key, value);
    }
    let entries: Vec<_> = entries.iter().map(|(key, value)| format!("{}:{value}", quoted(key))).collect();
    Ok(Some(format!("{{{}}}", entries.join(","))))
}

/// Quotes a JSON string as Go does, which also escapes the JavaScript line terminators.
fn quoted(text: &[u8]) -> String {
    let quoted = serde_json::Value::from(String::from_utf8_lossy(text)).to_string();
    quoted.replace('\u{2028}', "\\u2028").replace('\u{2029}', "\\u2029")
}

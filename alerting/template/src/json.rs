//! JSON encoding of template values, matching Go's `encoding/json`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value as Json};

use super::value::Value;

/// Converts a value to JSON. Fails if JSON cannot represent it.
pub fn of(value: &Value) -> Result<Json, String> {
    Ok(match value {
        Value::Missing => Json::Null,
        Value::Bool(value) => Json::from(*value),
        Value::Int(value) | Value::Duration(value) => Json::from(*value),
        Value::Month(value) | Value::Weekday(value) => Json::from(*value),
        Value::Float(value) if value.is_finite() => Json::from(*value),
        Value::Float(_) => return Err(format!("json: unsupported value: {value}")),
        Value::Text(text) | Value::Safe(_, text) => Json::from(&**text),
        Value::Bytes(text) => Json::from(STANDARD.encode(text.as_bytes())),
        Value::Location(_) => Json::Object(Map::new()),
        Value::Time(time) => Json::from(time.rfc3339()),
        Value::Set(set) => set.iter().map(|(name, value)| (name.clone(), Json::from(&**value))).collect(),
        Value::List(list) => list.items.iter().map(of).collect::<Result<_, _>>()?,
        Value::Map(map) => {
            let entries = map.entries.iter().map(|(name, value)| Ok((name.clone(), of(value)?)));
            Json::Object(entries.collect::<Result<_, String>>()?)
        }
        Value::Struct(value) => {
            let mut fields = Map::new();
            for ((_, name), value) in value.shape.fields.iter().zip(&value.values) {
                fields.insert((*name).to_owned(), of(value)?);
            }
            Json::Object(fields)
        }
        other => return Err(format!("json: unsupported type: {}", other.type_name())),
    })
}

/// Serializes JSON, escaping `<`, `>` and `&` so that the result can be embedded in HTML.
pub fn written(value: &Json) -> String {
    let mut out = String::new();
    write(&mut out, value);
    out
}

fn write(out: &mut String, value: &Json) {
    match value {
        Json::String(text) => write_text(out, text),
        Json::Number(number) => match number.as_f64().filter(|_| number.is_f64()) {
            Some(float) => out.push_str(&float_text(float)),
            None => out.push_str(&number.to_string()),
        },
        Json::Array(items) => {
            out.push('[');
            for (i, item) in items.iter().enumerate() {
                out.push_str(if i > 0 { "," } else { "" });
                write(out, item);
            }
            out.push(']');
        }
        Json::Object(fields) => {
            out.push('{');
            for (i, (name, value)) in fields.iter().enumerate() {
                out.push_str(if i > 0 { "," } else { "" });
                write_text(out, name);
                out.push(':');
                write(out, value);
            }
            out.push('}');
        }
        Json::Null | Json::Bool(_) => out.push_str(&value.to_string()),
    }
}

fn write_text(out: &mut String, text: &str) {
    out.push('"');
    for c in text.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\u{8}' => out.push_str("\\b"),
            '\u{c}' => out.push_str("\\f"),
            '\0'..' ' | '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => {
                out.push_str(&format!("\\u{:04x}", u32::from(c)));
            }
            c => out.push(c),
        }
    }
    out.push('"');
}

/// Formats a float, using an exponent only for very small or very large numbers.
fn float_text(number: f64) -> String {
    let magnitude = number.abs();
    if magnitude != 0.0 && !(1e-6..1e21).contains(&magnitude) {
        return pharos_model::number::format_g(number).replace("e-0", "e-");
    }
    pharos_model::number::format_f(number)
}

//! Rendering of templates in arbitrary YAML: a webhook's `payload`, and the `details` and `fields` of other
//! integrations.

use pharos_yaml::{Content, Edge, Value as Scalar, Work, first_document};
use serde_json::{Map, Value as Json};

use crate::yaml_value::Value;

/// Converts `value` to JSON, rendering its keys and strings with `print`.
pub(super) fn printed(value: &Value, print: &impl Fn(&str) -> Result<String, String>) -> Result<Json, String> {
    Ok(match value {
        Value::Null => Json::Null,
        Value::Bool(value) => (*value).into(),
        Value::Int(value) => (*value).into(),
        Value::Uint(value) => (*value).into(),
        Value::Float(value) => (*value).into(),
        Value::Text(template) => parse_rendered(print(template)?),
        Value::List(items) => items.iter().map(|item| printed(item, print)).collect::<Result<_, _>>()?,
        Value::Map(entries) => {
            let mut map = Map::new();
            for (key, value) in entries {
                map.insert(print(key)?, printed(value, print)?);
            }
            // Go writes map keys in sorted order.
            map.sort_keys();
            Json::Object(map)
        }
    })
}

/// Converts rendered text to a value. A JSON string, such as one from `toJson`, is decoded. Text that parses as a YAML
/// value other than a string becomes that value, and is not rendered again. Other text stays as it is.
fn parse_rendered(text: String) -> Json {
    if let Ok(decoded) = serde_json::from_str(&text) {
        return Json::String(decoded);
    }
    let read = first_document(&text).ok().and_then(|(root, _)| match root {
        Some(root) => of_yaml(&root, false, &Work::default()),
        None => Some(Json::Null),
    });
    match read {
        None | Some(Json::String(_)) => Json::String(text),
        Some(value) => value,
    }
}

/// Converts YAML to JSON. Returns `None` if a scalar is invalid or aliases expand to too much data.
fn of_yaml(edge: &Edge<'_>, is_aliased: bool, work: &Work) -> Option<Json> {
    let is_aliased = is_aliased || edge.is_alias;
    work.count(is_aliased).ok()?;
    Some(match &edge.node.content {
        Content::Scalar(scalar) => match scalar.value().ok()? {
            Scalar::Null => Json::Null,
            Scalar::Bool(value) => value.into(),
            Scalar::Int(value) => value.into(),
            Scalar::Uint(value) => value.into(),
            Scalar::Float(value) => value.into(),
            Scalar::Text(text) => text.into_owned().into(),
        },
        Content::Sequence(items) => items.iter().map(|item| of_yaml(item, is_aliased, work)).collect::<Option<_>>()?,
        Content::Mapping(entries) => {
            let mut map = Map::new();
            for (key, value) in entries {
                let value = of_yaml(value, is_aliased, work)?;
                // JSON allows only strings as keys, so other keys are dropped.
                if let Json::String(key) = of_yaml(key, is_aliased, work)? {
                    map.insert(key, value);
                }
            }
            map.sort_keys();
            Json::Object(map)
        }
    })
}

//! Helpers that extract the relevant fields from API responses and ignore the rest. Fields are either deserialized into
//! structs or looked up by JSON pointer (RFC 6901).

use serde::de::{Deserialize, Deserializer};
use serde_json::Value;

use super::labels::{MetaLabels, sanitized};

/// Defines structs to deserialize JSON into. The first argument is the case convention of the JSON field names.
macro_rules! fields {
    ($case:tt $( $(#[$meta:meta])* struct $name:ident { $( $(#[$fmeta:meta])* $field:ident: $ty:ty, )* } )*) => {
        $(
            $(#[$meta])*
            #[derive(Clone, Debug, Default, PartialEq, serde::Deserialize)]
            #[serde(default, rename_all = $case)]
            pub(super) struct $name {
                $( $(#[$fmeta])* #[serde(deserialize_with = "crate::fields::or_default")] pub(super) $field: $ty, )*
            }
        )*
    };
}

pub(crate) use fields;

/// Deserializes `null` as the default value, like an absent field.
pub(crate) fn or_default<'de, T: Deserialize<'de> + Default, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

/// Returns a field as a string, which is empty if the field is absent or not a scalar.
pub(crate) fn text(of: &Value, pointer: &str) -> String {
    match of.pointer(pointer) {
        Some(Value::String(text)) => text.clone(),
        Some(value @ (Value::Bool(_) | Value::Number(_))) => value.to_string(),
        _ => String::new(),
    }
}

pub(crate) fn items<'a>(of: &'a Value, pointer: &str) -> &'a [Value] {
    of.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

pub(crate) fn texts(of: &Value, pointer: &str) -> Vec<String> {
    items(of, pointer).iter().map(|item| text(item, "")).collect()
}

/// Returns the keys and values of the object at `pointer`.
pub(crate) fn pairs<'a>(of: &'a Value, pointer: &str) -> impl Iterator<Item = (&'a String, String)> {
    of.pointer(pointer).and_then(Value::as_object).into_iter().flatten().map(|(key, value)| (key, text(value, "")))
}

/// Sets one label for each pair of label name and JSON pointer in `fields`.
pub(crate) fn fill(labels: &mut MetaLabels, of: &Value, fields: &[(&str, &str)]) {
    fields.iter().for_each(|(name, pointer)| labels.set(name, text(of, pointer)));
}

/// Sets one label for each tag. Some services spell `Key` and `Value` in lower case.
pub(crate) fn fill_tags(labels: &mut MetaLabels, name: &str, tags: &[Value]) {
    let part = |tag: &Value, names: [&str; 2]| names.map(|name| text(tag, name)).concat();
    let tags = tags.iter().map(|tag| (part(tag, ["/Key", "/key"]), part(tag, ["/Value", "/value"])));
    for (key, value) in tags.filter(|(key, _)| !key.is_empty()) {
        labels.set(&format!("{name}{}", sanitized(&key)), value);
    }
}

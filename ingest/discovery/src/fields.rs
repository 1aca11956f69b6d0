//! The fields of an API's answers that matter. All else in them is passed over. They are read into structs, or found by their place
//! in an answer (RFC 6901).

use serde::de::{Deserialize, Deserializer};
use serde_json::Value;

use super::labels::{MetaLabels, sanitized};

/// Defines structs to read JSON into. First comes how their fields are written there.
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

/// `null` is as good as absent.
pub(crate) fn or_default<'de, T: Deserialize<'de> + Default, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

/// A field as text. What is absent, or no single value, is empty.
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

/// Names and their values.
pub(crate) fn pairs<'a>(of: &'a Value, pointer: &str) -> impl Iterator<Item = (&'a String, String)> {
    of.pointer(pointer).and_then(Value::as_object).into_iter().flatten().map(|(key, value)| (key, text(value, "")))
}

/// A label for each pair of a name and the field that it has.
pub(crate) fn fill(labels: &mut MetaLabels, of: &Value, fields: &[(&str, &str)]) {
    fields.iter().for_each(|(name, pointer)| labels.set(name, text(of, pointer)));
}

/// A label for each tag. Some services write its parts in lower case.
pub(crate) fn fill_tags(labels: &mut MetaLabels, name: &str, tags: &[Value]) {
    let part = |tag: &Value, names: [&str; 2]| names.map(|name| text(tag, name)).concat();
    let tags = tags.iter().map(|tag| (part(tag, ["/Key", "/key"]), part(tag, ["/Value", "/value"])));
    for (key, value) in tags.filter(|(key, _)| !key.is_empty()) {
        labels.set(&format!("{name}{}", sanitized(&key)), value);
    }
}

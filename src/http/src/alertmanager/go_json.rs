//! Decodes JSON as leniently as Go does, because scripts that post to an Alertmanager rely on that. Keys match in any
//! letter case, a repeated key overrides the earlier one, and invalid Unicode becomes the replacement character.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};

/// A JSON object with known keys: an alert, a silence or a matcher.
pub(super) trait Object: Default {
    /// Reads the value of a key, which is given in lower case, from `map`. An unknown key is passed to [`skip`].
    fn set<'de, A: MapAccess<'de>>(&mut self, key: &str, map: &mut A) -> Result<(), A::Error>;
}

/// Implements `Deserialize` for an [`Object`].
macro_rules! deserialize_object {
    ($name:ty) => {
        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                super::go_json::object(deserializer)
            }
        }
    };
}
pub(super) use deserialize_object;

pub(super) fn object<'de, D: Deserializer<'de>, T: Object>(deserializer: D) -> Result<T, D::Error> {
    deserializer.deserialize_map(ObjectVisitor(PhantomData))
}

struct ObjectVisitor<T>(PhantomData<T>);

impl<'de, T: Object> Visitor<'de> for ObjectVisitor<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<T, A::Error> {
        let mut object = T::default();
        while let Some(key) = map.next_key::<String>()? {
            object.set(&key.to_lowercase(), &mut map)?;
        }
        Ok(object)
    }
}

pub(super) fn skip<'de, A: MapAccess<'de>>(map: &mut A) -> Result<(), A::Error> {
    map.next_value::<IgnoredAny>().map(drop)
}

/// Labels or annotations. A `null` value counts as empty.
pub(super) type Texts = BTreeMap<String, Option<String>>;

/// Reads labels or annotations. If their key is repeated, the entries are merged.
pub(super) fn merge<'de, A: MapAccess<'de>>(texts: &mut Option<Texts>, map: &mut A) -> Result<(), A::Error> {
    match (texts.as_mut(), map.next_value::<Option<Texts>>()?) {
        (Some(known), Some(more)) => known.extend(more),
        (_, read) => *texts = read,
    }
    Ok(())
}

/// Replaces invalid UTF-8 and escapes of unpaired surrogates with the replacement character.
pub(super) fn repaired(json: &[u8]) -> Cow<'_, str> {
    let mut text = String::from_utf8_lossy(json);
    let mut at = 0;
    while let Some(found) = text.as_bytes().get(at..).and_then(|rest| rest.iter().position(|byte| *byte == b'\\')) {
        at += found;
        let unit = |at: usize| u16::from_str_radix(text.get(at..at + 6)?.strip_prefix("\\u")?, 16).ok();
        at += match (unit(at), unit(at + 6)) {
            (Some(0xd800..0xdc00), Some(0xdc00..0xe000)) => 12,
            (Some(0xd800..0xe000), _) => {
                text.to_mut().replace_range(at..at + 6, "\\ufffd");
                6
            }
            _ => 2,
        };
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_unicode_is_replaced() {
        let read = |json: &[u8]| serde_json::from_str::<String>(&repaired(json)).unwrap();
        assert_eq!(read(b"\"caf\xe9\""), "caf\u{fffd}");
        assert_eq!(read(br#""\ud83d\ude00 \ud83d \ude00 \\ud83d""#), "\u{1f600} \u{fffd} \u{fffd} \\ud83d");
    }
}

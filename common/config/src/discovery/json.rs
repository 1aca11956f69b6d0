//! Parses target groups in JSON, as used by file and HTTP discovery. As in Go, keys are case-insensitive: `Targets`
//! matches `targets`.

use std::fmt;

use serde::de::{Deserialize, Deserializer, Error as _, MapAccess, Visitor};

use super::{GroupText, TargetGroup};
use crate::ParseError;

/// Reads a list of groups, and [packs](TargetGroup::pack_labels) their labels.
pub fn groups_from_json(text: &str) -> Result<Vec<TargetGroup>, ParseError> {
    if text.trim().is_empty() {
        return Err(ParseError::new(None, "unexpected end of JSON input: without targets it is []".to_owned(), text));
    }
    let groups: Option<Vec<JsonGroup>> = serde_json::from_str(text).map_err(|error| {
        let message = error.to_string();
        // Strip the position from the message, because `ParseError` prints it as a prefix.
        let message = message.rsplit_once(" at line ").map_or(message.as_str(), |(message, _)| message);
        ParseError::new(Some((error.line(), error.column().max(1))), message.to_owned(), text)
    })?;
    Ok(groups.unwrap_or_default().into_iter().map(|group| group.0).collect())
}

struct JsonGroup(TargetGroup);

impl<'de> Deserialize<'de> for JsonGroup {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(GroupVisitor)
    }
}

struct GroupVisitor;

impl<'de> Visitor<'de> for GroupVisitor {
    type Value = JsonGroup;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a group with `targets` and `labels`")
    }

    fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<JsonGroup, M::Error> {
        let mut group = GroupText::default();
        while let Some(key) = map.next_key::<String>()? {
            match key.to_ascii_lowercase().as_str() {
                "targets" => group.targets = map.next_value()?,
                "labels" => group.labels = map.next_value()?,
                _ => return Err(M::Error::custom(format!("json: unknown field {key:?}"))),
            }
        }

        // If the maps of all groups existed at once, what outlives them would keep most of their pages resident.
        let mut group = group.into_group::<M::Error>()?;
        group.pack_labels();
        Ok(JsonGroup(group))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_found_in_any_case() {
        let groups = groups_from_json(r#"[{"Targets": ["a:1"], "LABELS": {"Zone": "x"}}, {"targets": null}]"#).unwrap();
        assert_eq!(groups[0].targets, ["a:1"]);
        assert_eq!(groups[0].common.get("Zone"), Some("x"));
        assert_eq!(groups[1], TargetGroup::default());
        assert_eq!(groups_from_json("null").unwrap(), []);
    }

    #[test]
    fn a_label_that_no_label_set_can_hold_is_refused() {
        let text = format!(r#"[{{"labels": {{"a": "{}"}}}}]"#, "x".repeat(1 << 24));
        let error = groups_from_json(&text).unwrap_err().to_string();
        assert!(error.contains("a target or label is longer than 16777215 bytes"));
    }

    #[test]
    fn an_error_far_into_one_line_has_no_excerpt() {
        let error = groups_from_json(&format!("[{}{{\"target\": []}}]", " ".repeat(70_000))).unwrap_err().to_string();
        assert_eq!(error, "line 1, column 70010: json: unknown field \"target\"");
    }

    #[test]
    fn other_keys_are_refused_with_their_line() {
        let error = groups_from_json("[\n{\"target\": []}]").unwrap_err().to_string();
        assert!(error.starts_with("line 2, column 9: json: unknown field \"target\"\n"), "{error}");
        let error = groups_from_json("\n").unwrap_err().to_string();
        assert_eq!(error, "unexpected end of JSON input: without targets it is []");
    }
}

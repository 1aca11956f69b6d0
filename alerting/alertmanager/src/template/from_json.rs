//! Parsing of template data from JSON, the input of `amtool template render`.

use std::sync::Arc;

use chrono::DateTime;
use pharos_template::time::Time;
use pharos_template::value::Value;
use pharos_template::value::collection::{List, ListKind, Set, Shape, Struct};
use serde_json::Value as Json;

use super::data::{ALERT, READ_DATA};

/// Returns the template data and the route labels in `json`. Field names are case-insensitive, and missing fields are
/// empty.
pub(super) fn data(json: &Json) -> Result<(Value, Set), String> {
    let route_labels = json_field(json, "routeLabels").map_or_else(|| Ok(Set::new()), set_of_json)?;
    let value = struct_of_json(&READ_DATA, json, |name, field| match name {
        "Alerts" => {
            let alerts =
                field.map_or_else(|| Ok(&[][..]), |field| field.as_array().map(|list| &**list).ok_or("a list"));
            let alerts = alerts.map_err(|wanted| format!("alerts: expected {wanted}"))?;
            let alerts: Result<Vec<_>, _> =
                alerts.iter().map(|alert| struct_of_json(&ALERT, alert, alert_field)).collect();
            Ok(Value::List(List::new(ListKind::Alerts, alerts?)))
        }
        name if name.ends_with("Labels") || name.ends_with("Annotations") => set_field(field),
        _ => text_field(field),
    })?;
    Ok((value, route_labels))
}

fn alert_field(name: &str, field: Option<&Json>) -> Result<Value, String> {
    match (name, field) {
        ("Labels" | "Annotations", _) => set_field(field),
        ("StartsAt" | "EndsAt", Some(Json::String(text))) => {
            let at = DateTime::parse_from_rfc3339(text).map_err(|error| format!("{name}: {error}"))?;
            Ok(Value::Time(Time::utc(at.to_utc())))
        }
        ("StartsAt" | "EndsAt", _) => Ok(Value::Time(Time::zero())),
        _ => text_field(field),
    }
}

fn struct_of_json(
    shape: &'static Shape,
    json: &Json,
    read: impl Fn(&str, Option<&Json>) -> Result<Value, String>,
) -> Result<Value, String> {
    if !json.is_object() {
        return Err(format!("expected an object for {}", shape.type_name));
    }
    let values = shape.fields.iter().map(|(name, written)| read(name, json_field(json, written)));
    Ok(Value::Struct(Arc::new(Struct { shape, values: values.collect::<Result<_, _>>()? })))
}

fn json_field<'j>(json: &'j Json, name: &str) -> Option<&'j Json> {
    let (_, value) = json.as_object()?.iter().find(|(key, _)| key.eq_ignore_ascii_case(name))?;
    Some(value).filter(|value| !value.is_null())
}

fn text_field(field: Option<&Json>) -> Result<Value, String> {
    match field {
        None => Ok(Value::text("")),
        Some(Json::String(text)) => Ok(Value::text(text)),
        Some(other) => Err(format!("expected a string, got {other}")),
    }
}

fn set_field(field: Option<&Json>) -> Result<Value, String> {
    field.map_or_else(|| Ok(Set::new()), set_of_json).map(|set| Value::Set(Arc::new(set)))
}

fn set_of_json(json: &Json) -> Result<Set, String> {
    let entries = json.as_object().ok_or_else(|| format!("expected an object with string values, got {json}"))?;
    let text = |(name, value): (&String, &Json)| match value {
        Json::String(text) => Ok((name.clone(), text.clone())),
        other => Err(format!("{name}: expected a string, got {other}")),
    };
    entries.iter().map(text).collect()
}

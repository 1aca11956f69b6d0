//! The fields of routes, inhibit rules and time intervals.

use pharos_model::duration;
use serde_json::Value;

use crate::fields::Rule::*;
use crate::fields::{Fields, Rule, items, text};

pub(super) static SPEC: &Fields = &[
    ("route", Nested(&ROUTE)),
    ("inhibitRules", Nested(INHIBIT_RULE)),
    ("muteTimeIntervals=time_intervals", Nested(&[("name", Scoped), ("timeIntervals", Nested(TIME_INTERVAL))])),
    ("receivers", Handled),
];

static ROUTE: [(&str, Rule); 6] = [
    ("receiver muteTimeIntervals activeTimeIntervals", Scoped),
    ("groupBy groupWait continue", Plain),
    ("groupInterval", When(|route| !is_zero(&route["groupInterval"]), &Interval)),
    ("repeatInterval", When(|route| !is_zero(&route["repeatInterval"]), &Interval)),
    ("matchers", Mapped(matchers)),
    ("routes", Nested(&ROUTE)),
];

const INHIBIT_RULE: &Fields =
    &[("sourceMatch=source_matchers targetMatch=target_matchers", Mapped(matchers)), ("equal", Plain)];

const TIME_INTERVAL: &Fields = &[
    ("times", Nested(&[("startTime endTime", Plain)])),
    ("weekdays months years", Plain),
    ("daysOfMonth", Mapped(|days| items(days).map(day_range).collect())),
];

/// The operator lets a route inherit an interval that is zero, which Alertmanager would reject.
fn is_zero(interval: &Value) -> bool {
    text(interval).and_then(|written| duration::parse_ms(written).ok()) == Some(0)
}

fn matchers(list: &Value) -> Value {
    // Child routes have no schema. The parser rejects another shape, whereas no matchers would match every alert.
    let Some(list) = list.as_array() else { return list.clone() };
    let convert = |written: &Value| {
        let operator = text(&written["matchType"]).unwrap_or(if written["regex"] == true { "=~" } else { "=" });
        match (text(&written["name"]), &written["value"]) {
            (Some(name), Value::Null) => matcher(name, operator, ""),
            (Some(name), Value::String(value)) => matcher(name, operator, value),
            _ => written.clone(),
        }
    };
    list.iter().map(convert).collect()
}

pub(super) fn matcher(name: &str, operator: &str, value: &str) -> Value {
    let escaped = value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
    format!("{name}{operator}\"{escaped}\"").into()
}

fn day_range(days: &Value) -> String {
    let [start, end] = ["start", "end"].map(|bound| days[bound].as_i64().unwrap_or(0));
    format!("{start}:{end}")
}

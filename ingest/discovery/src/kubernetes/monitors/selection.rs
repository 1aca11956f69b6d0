//! Translates a monitor's label selector to relabelling steps or to a selector for the Kubernetes API.

use serde_json::{Value, json};

use super::super::labels::sanitized;

/// Returns relabelling steps that keep the targets that match `selector`. `of` is `service`, `pod` or `ingress`.
pub(super) fn steps(of: &str, selector: &Value) -> Vec<Value> {
    let value = |key: &str| format!("__meta_kubernetes_{of}_label_{}", sanitized(key));
    let present = |key: &str| format!("__meta_kubernetes_{of}_labelpresent_{}", sanitized(key));
    let has = |action: &str, key: &str, values: &str| json!({"action": action, "source_labels": [value(key), present(key)], "regex": format!("({values});true")});
    let is = |action: &str, key: &str| json!({"action": action, "source_labels": [present(key)], "regex": "true"});
    let exact = labels(selector).into_iter().map(|(key, wanted)| has("keep", key, wanted));
    let sets = expressions(selector).map(|(key, operator, values)| match operator {
        "In" => has("keep", key, &values.join("|")),
        "NotIn" => has("drop", key, &values.join("|")),
        "Exists" => is("keep", key),
        _ => is("drop", key),
    });
    exact.chain(sets).collect()
}

/// Formats a selector for the API's `labelSelector` parameter.
pub(super) fn text(selector: &Value) -> String {
    let exact = labels(selector).into_iter().map(|(key, value)| (key, format!("{key}={value}")));
    let sets = expressions(selector).map(|(key, operator, mut values)| {
        values.sort_unstable();
        let values = values.join(",");
        let text = match operator {
            "In" => format!("{key} in ({values})"),
            "NotIn" => format!("{key} notin ({values})"),
            "Exists" => key.to_owned(),
            _ => format!("!{key}"),
        };
        (key, text)
    });
    let mut all: Vec<(&str, String)> = exact.chain(sets).collect();
    all.sort_by_key(|(key, _)| *key);
    all.into_iter().map(|(_, text)| text).collect::<Vec<_>>().join(",")
}

fn labels(selector: &Value) -> Vec<(&str, &str)> {
    let pairs = selector["matchLabels"].as_object().into_iter().flatten();
    let mut pairs: Vec<_> = pairs.map(|(key, value)| (key.as_str(), value.as_str().unwrap_or_default())).collect();
    pairs.sort_unstable();
    pairs
}

/// Returns the key, operator and values of each match expression.
fn expressions(selector: &Value) -> impl Iterator<Item = (&str, &str, Vec<&str>)> {
    selector["matchExpressions"].as_array().into_iter().flatten().map(|expression| {
        let [key, operator] = ["key", "operator"].map(|field| expression[field].as_str().unwrap_or_default());
        let values = expression["values"].as_array().into_iter().flatten().filter_map(Value::as_str);
        (key, operator, values.collect())
    })
}

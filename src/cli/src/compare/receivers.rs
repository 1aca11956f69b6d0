//! Compares the receivers of two Alertmanagers with their integrations, as far as the settings are not masked.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use pharos_alertmanager::config::Config;
use pharos_alertmanager::matcher::Grammar;
use pharos_config::error::MASK;
use pharos_config::load::parse;
use serde_json::{Value, json};

use super::report::{Findings, some_of};
use crate::fields::{items, text};

/// The defaults that differ between releases, and do not call a default template.
const CHANGED_DEFAULTS: [&str; 3] = [
    r#"{{ if eq .Status "firing" }}danger{{ else }}good{{ end }}"#,
    "{{ .Alerts.Firing | toJson }}",
    "{{ .Alerts.Resolved | toJson }}",
];

/// The values of a receiver by their paths, such as `slack_configs[0].channel`.
type Settings = BTreeMap<String, Value>;

pub(super) fn compare(old: &Value, new: &Value, remedy: &'static str, found: &mut Findings) {
    let mut hidden = BTreeSet::new();
    for theirs in items(&old["receivers"]) {
        let name = text(&theirs["name"]);
        let Some(ours) = items(&new["receivers"]).iter().find(|ours| ours["name"] == theirs["name"]) else {
            found.differ(format!("only the old Alertmanager has the receiver {name}"), remedy);
            continue;
        };

        let difference = match ([theirs, ours].map(integrations), settings(old, theirs), settings(new, ours)) {
            ([old, new], ..) if old != new => Some(format!("it has {new} in Pharos, but {old} in the old system")),
            (_, Some(old), Some(new)) => {
                if old.values().chain(new.values()).any(|value| value == MASK) {
                    hidden.insert(name);
                }
                first_difference(&old, &new)
            }
            _ => {
                found.not_checked.push(format!("the settings of the receiver {name}: they are invalid when masked"));
                continue;
            }
        };
        found.count(difference.map(|text| format!("the receiver {name}: {text}")), remedy);
    }
    if !hidden.is_empty() {
        found.not_checked.push(format!("the secrets and secret URLs of {}: they are masked", some_of(hidden)));
    }
}

/// Describes the kinds of integrations and their numbers.
fn integrations(receiver: &Value) -> String {
    let lists = receiver.as_object().into_iter().flatten().filter(|(_, list)| !items(list).is_empty());
    let counts = BTreeSet::from_iter(lists.map(|(kind, list)| format!("{} of {kind}", items(list).len())));
    if counts.is_empty() { "no integration".to_owned() } else { Vec::from_iter(counts).join(" and ") }
}

/// Prints a receiver as Pharos would, which fills in the keys that an older release lacks and masks its URLs.
fn settings(config: &Value, receiver: &Value) -> Option<Settings> {
    let alone = json!({"global": config["global"], "route": {"receiver": receiver["name"]}, "receivers": [receiver]});
    let printed = Config::parse(&alone.to_string(), Path::new(""), Grammar::default()).ok()?.to_yaml();
    let mut printed = parse::<Value>(&printed).ok()??;

    let receiver = printed.pointer_mut("/receivers/0")?;
    for email in receiver.get_mut("email_configs").and_then(Value::as_array_mut).into_iter().flatten() {
        forget_default_headers(email);
    }
    let mut settings = Settings::new();
    for (key, value) in receiver.as_object()? {
        flatten(key.clone(), value, &mut settings);
    }
    Some(settings)
}

/// The Alertmanager copies the addresses into the headers before it prints them.
fn forget_default_headers(email: &mut Value) {
    let defaults = [("To", email["to"].clone()), ("From", email["from"].clone())];
    if let Some(headers) = email.get_mut("headers").and_then(Value::as_object_mut) {
        headers.retain(|name, value| !defaults.iter().any(|(header, address)| header == name && address == &*value));
    }
}

fn flatten(path: String, value: &Value, settings: &mut Settings) {
    match value {
        Value::Object(fields) => {
            fields.iter().for_each(|(key, value)| flatten(format!("{path}.{key}"), value, settings))
        }
        Value::Array(list) => {
            list.iter().enumerate().for_each(|(at, value)| flatten(format!("{path}[{at}]"), value, settings));
        }
        Value::Null => {}
        Value::String(text) if text.is_empty() || is_default(text) => {}
        _ => match path.strip_suffix("_file") {
            // The path of a file may differ, and its content is as hidden as the secret that it replaces.
            Some(secret) => drop(settings.insert(secret.to_owned(), MASK.into())),
            None => drop(settings.insert(path, value.clone())),
        },
    }
}

fn is_default(template: &str) -> bool {
    let is_one_action = template.starts_with("{{ template \"") && template.find("}}") == Some(template.len() - 2);
    (is_one_action && template.contains(".default.")) || CHANGED_DEFAULTS.contains(&template)
}

fn first_difference(old: &Settings, new: &Settings) -> Option<String> {
    let differs = |path: &&String| match (old.get(*path), new.get(*path)) {
        (Some(old), Some(new)) => old != new && old != MASK && new != MASK,
        _ => true,
    };
    let path = old.keys().chain(new.keys()).find(differs)?;
    // A header can be a credential, and the report often ends up in a log.
    if path.contains("http_headers") {
        return Some(format!("{path} is different"));
    }

    let [old, new] = [old, new].map(|all| all.get(path).map_or_else(|| "the default".to_owned(), Value::to_string));
    Some(format!("{path} is {new} in Pharos, but {old} in the old system"))
}

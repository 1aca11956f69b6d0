//! The objects that were read: monitors, rules, and the Secrets and ConfigMaps that they refer to.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use pharos_config::ParseError;
use pharos_config::load::parse;
use serde_json::Value;

use super::Problem;

/// A set of Kubernetes objects, which are converted in order of their names.
#[derive(Clone, Debug, Default)]
pub struct MonitorObjects(Vec<Value>);

/// A reference to a Secret or ConfigMap.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reference {
    pub(super) kind: &'static str,
    pub(super) namespace: String,
    pub(super) name: String,
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}/{}", self.kind, self.namespace, self.name)
    }
}

impl MonitorObjects {
    /// Parses objects and lists of objects from JSON or YAML, in one or more documents.
    pub fn read(&mut self, text: &str) -> Result<(), ParseError> {
        // In YAML, a line that starts with `---` always separates documents, even inside a string.
        for document in text.split("\n---") {
            self.add(parse::<Value>(document.strip_prefix("---").unwrap_or(document))?.unwrap_or_default());
        }
        Ok(())
    }

    pub(super) fn add(&mut self, mut object: Value) {
        let items = object.get_mut("items").map(Value::take);
        let Some(kind) = object["kind"].as_str() else { return };
        let Some(of_items) = kind.strip_suffix("List") else { return self.0.push(object) };
        for mut item in items.as_ref().and_then(Value::as_array).into_iter().flatten().cloned() {
            // The items of a single-kind list omit their `kind`.
            if let Some(fields) = item.as_object_mut() {
                fields.entry("kind").or_insert_with(|| of_items.into());
            }
            self.add(item);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn of_kind(&self, kind: &str) -> Vec<&Value> {
        let mut found: Vec<&Value> = self.0.iter().filter(|object| object["kind"] == kind).collect();
        found.sort_by_cached_key(|object| title(object));
        found
    }

    /// Returns the value that a `{name: …, key: …}` selector refers to, in a Secret or ConfigMap of `namespace`.
    pub(super) fn referred(&self, kind: &'static str, namespace: &str, selector: &Value) -> Result<String, Problem> {
        let [name, key] = ["name", "key"].map(|field| selector[field].as_str().unwrap_or_default());
        let reference = Reference { kind, namespace: namespace.to_owned(), name: name.to_owned() };
        let is_it = |object: &&Value| {
            let meta = &object["metadata"];
            object["kind"] == kind && meta["name"] == name && meta["namespace"] == namespace
        };
        let Some(object) = self.0.iter().find(is_it) else { return Err(Problem::Missing(reference)) };
        let plain = if kind == "Secret" { &object["stringData"][key] } else { &object["data"][key] };
        let text = match (plain.as_str(), object["data"][key].as_str()) {
            (Some(text), _) => Some(text.to_owned()),
            (None, Some(encoded)) => STANDARD.decode(encoded).ok().and_then(|bytes| String::from_utf8(bytes).ok()),
            (None, None) => None,
        };
        text.ok_or_else(|| Problem::NoKey(reference, key.to_owned()))
    }
}

/// Returns a human-readable name for an object, such as `ServiceMonitor shop/web`.
pub(super) fn title(object: &Value) -> String {
    let [namespace, name] = ["namespace", "name"].map(|key| object["metadata"][key].as_str().unwrap_or_default());
    format!("{} {namespace}/{name}", object["kind"].as_str().unwrap_or_default())
}

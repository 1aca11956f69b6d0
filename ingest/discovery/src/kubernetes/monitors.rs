//! Objects of the Prometheus operator as files that a `prometheus.yml` can name: a `ServiceMonitor`, `PodMonitor` or `Probe` becomes
//! `scrape_configs`, a `PrometheusRule` a rule file. They are what the operator itself makes for a `Prometheus` without settings that
//! change them, but for sharding, which Pharos does by itself, and for certificates, which are within the text.
//!
//! [`objects`] has what was read, from files or by [`cluster`]; [`job`] and [`probe`] with their parts are pure translation.
//! Invariant: an object is translated whole or left out with a reason.

mod client;
mod cluster;
mod job;
mod objects;
mod probe;
mod selection;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use pharos_config::load::{ConfigText, Defaults, load_text, print};
use pharos_fs::InMemory;
use serde_json::{Map, Value, json};

pub use cluster::{MonitorCluster, MonitorClusterError};
use job::Monitor;
pub use objects::{MonitorObjects, Reference};

/// What became of the objects.
#[derive(Debug, Default)]
pub struct Converted {
    /// A configuration with `scrape_configs` alone, for `scrape_config_files`.
    pub scrape_configs: String,
    /// Texts of rule files by their names.
    pub rule_files: BTreeMap<String, String>,
    /// Objects that are left out, each with the reason.
    pub problems: Vec<String>,
    /// What they refer to and is not there.
    pub missing: BTreeSet<Reference>,
}

/// Why an object is left out.
#[derive(Debug, thiserror::Error)]
enum Problem {
    #[error("{0}")]
    Invalid(String),
    #[error("{0} is not there, or may not be read")]
    Missing(Reference),
    #[error("{0} has no key {1:?}")]
    NoKey(Reference, String),
}

type Translate = fn(&Value, &MonitorObjects) -> Result<Vec<Value>, Problem>;

/// In the order in which the operator has their jobs.
const KINDS: [(&str, Translate); 3] = [
    ("ServiceMonitor", |object, all| Monitor::Service.jobs(object, all)),
    ("PodMonitor", |object, all| Monitor::Pod.jobs(object, all)),
    ("Probe", |object, all| Ok(vec![probe::job(object, all)?])),
];

/// Translates all monitors and rules among the objects.
pub fn convert(objects: &MonitorObjects) -> Converted {
    let mut converted = Converted::default();
    let mut jobs = Vec::new();
    for (kind, translate) in KINDS {
        for object in objects.of_kind(kind) {
            match without_class(object).and_then(|()| translate(object, objects)).and_then(checked) {
                Ok(of_monitor) => jobs.extend(of_monitor),
                Err(problem) => converted.leave_out(object, problem),
            }
        }
    }
    for object in objects.of_kind("PrometheusRule") {
        let meta = &object["metadata"];
        let [namespace, name, uid] = ["namespace", "name", "uid"].map(|key| meta[key].as_str().unwrap_or_default());
        match text(&json!({"groups": rule_groups(&object["spec"]["groups"])})) {
            Ok(text) => drop(converted.rule_files.insert(format!("{namespace}-{name}-{uid}.yaml"), text)),
            Err(problem) => converted.leave_out(object, problem),
        }
    }
    converted.scrape_configs = text(&json!({"scrape_configs": jobs})).unwrap_or_default();
    converted
}

impl Converted {
    fn leave_out(&mut self, object: &Value, problem: Problem) {
        self.problems.push(format!("{}: {problem}", objects::title(object)));
        if let Problem::Missing(reference) = problem {
            self.missing.insert(reference);
        }
    }
}

fn text(value: &Value) -> Result<String, Problem> {
    print(value).map_err(|error| Problem::Invalid(error.to_string()))
}

fn without_class(object: &Value) -> Result<(), Problem> {
    match object["spec"]["scrapeClass"].as_str() {
        None | Some("") => Ok(()),
        Some(class) => {
            Err(Problem::Invalid(format!("there is no scrape class {class:?}, for these are settings of the operator")))
        }
    }
}

/// One job that is refused would keep a server from loading all of them.
fn checked(jobs: Vec<Value>) -> Result<Vec<Value>, Problem> {
    let text = text(&json!({"scrape_configs": jobs}))?;
    let config = ConfigText { name: Path::new("it"), dir: Path::new("/"), text };
    load_text(config, &InMemory::default(), &|_| None, Defaults::default())
        .map_err(|error| Problem::Invalid(error.to_string()))?;
    Ok(jobs)
}

/// What Prometheus does not know is for Thanos alone, and an empty duration is none.
fn rule_groups(groups: &Value) -> Value {
    let mut groups = groups.clone();
    for group in groups.as_array_mut().into_iter().flatten() {
        let Some(fields) = group.as_object_mut() else { continue };
        fields.retain(|key, value| key != "partial_response_strategy" && value != "");
        for rule in fields.get_mut("rules").and_then(Value::as_array_mut).into_iter().flatten() {
            let Some(fields) = rule.as_object_mut() else { continue };
            fields.retain(|key, value| key == "expr" || value != "");
        }
    }
    groups
}

/// Copies what is there. Empty texts and lists are as good as absent.
fn copy(to: &mut Map<String, Value>, from: &Value, keys: &[(&str, &str)]) {
    for (theirs, ours) in keys {
        let value = &from[theirs];
        if !value.is_null() && value != "" && value != &json!([]) && value != &json!({}) {
            to.insert((*ours).to_owned(), value.clone());
        }
    }
}

//! Converts Prometheus Operator objects to files that a `prometheus.yml` can reference. A `ServiceMonitor`,
//! `PodMonitor` or `Probe` becomes `scrape_configs`, and a `PrometheusRule` becomes a rule file.
//!
//! The output matches what the operator generates for a `Prometheus` object with default settings, with two exceptions.
//! There is no sharding, which Pharos does itself, and certificates are inlined.
//!
//! `objects` holds the objects, read from files or by `cluster`. `job`, `probe` and their helpers are pure
//! translation.
//!
//! Invariant: an object is either translated completely or skipped with a reason.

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
use pharos_model::duration;
use serde_json::{Map, Value, json};
use twox_hash::XxHash64;

pub use cluster::{MonitorCluster, MonitorClusterError};
use job::Monitor;
pub use objects::{MonitorObjects, Reference};

const FILE_NAME_BYTES_MAX: usize = 255;

/// The result of the conversion.
#[derive(Debug, Default)]
pub struct Converted {
    /// A configuration that contains only `scrape_configs`, for use in `scrape_config_files`.
    pub scrape_configs: String,
    /// The contents of the rule files, by file name.
    pub rule_files: BTreeMap<String, String>,
    /// The objects that were skipped, each with the reason.
    pub problems: Vec<String>,
    /// The Secrets and ConfigMaps that skipped objects refer to and that were not found.
    pub missing: BTreeSet<Reference>,
}

/// The reason why an object is skipped.
#[derive(Debug, thiserror::Error)]
enum Problem {
    #[error("{0}")]
    Invalid(String),
    #[error("{0} does not exist or is not readable")]
    Missing(Reference),
    #[error("{0} has no key {1:?}")]
    NoKey(Reference, String),
}

type Translate = fn(&Value, &MonitorObjects) -> Result<Vec<Value>, Problem>;

/// The monitor kinds, in the order in which the operator emits their jobs.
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
            Ok(text) => drop(converted.rule_files.insert(file_name(&format!("{namespace}-{name}-{uid}")), text)),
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
        Some(class) => Err(Problem::Invalid(format!(
            "scrape class {class:?} is not supported, because scrape classes are defined in the operator's settings"
        ))),
    }
}

/// Validates the jobs, because one invalid job would prevent a server from loading any of them.
fn checked(mut jobs: Vec<Value>) -> Result<Vec<Value>, Problem> {
    jobs.iter_mut().for_each(fit_interval_to_timeout);
    let text = text(&json!({"scrape_configs": jobs}))?;
    let config = ConfigText { name: Path::new("it"), dir: Path::new("/"), text };
    load_text(config, &InMemory::default(), &|_| None, Defaults::default())
        .map_err(|error| Problem::Invalid(error.to_string()))?;
    Ok(jobs)
}

/// A job with a timeout cannot inherit the global interval, which may be shorter. It gets the operator's default, or
/// that of Prometheus if the timeout is longer.
fn fit_interval_to_timeout(job: &mut Value) {
    let timeout_ms = job["scrape_timeout"].as_str().and_then(|text| duration::parse_ms(text).ok());
    if let Some(timeout_ms) = timeout_ms.filter(|_| job["scrape_interval"].is_null()) {
        job["scrape_interval"] = json!(if timeout_ms <= 30_000 { "30s" } else { "1m" });
    }
}

/// The name of an object can be longer than that of a file.
fn file_name(stem: &str) -> String {
    let name = format!("{stem}.yaml");
    if name.len() <= FILE_NAME_BYTES_MAX {
        return name;
    }
    let suffix = format!("-{:016x}.yaml", XxHash64::oneshot(0, stem.as_bytes()));
    format!("{}{suffix}", &stem[..stem.floor_char_boundary(FILE_NAME_BYTES_MAX - suffix.len())])
}

/// Removes `partial_response_strategy`, which only Thanos supports, and empty strings, since an empty duration means
/// unset.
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

/// Copies the fields listed in `keys` under their new names. Empty strings, lists and objects are treated as absent.
fn copy(to: &mut Map<String, Value>, from: &Value, keys: &[(&str, &str)]) {
    for (theirs, ours) in keys {
        let value = &from[theirs];
        if !value.is_null() && value != "" && value != &json!([]) && value != &json!({}) {
            to.insert((*ours).to_owned(), value.clone());
        }
    }
}

//! Builds one scrape job for each endpoint of a `ServiceMonitor` or `PodMonitor`.

use serde_json::{Map, Value, json};

use super::super::labels::sanitized;
use super::client::{self, Assets};
use super::objects::MonitorObjects;
use super::{Problem, copy, selection};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Monitor {
    Service,
    Pod,
}

/// The keys of an endpoint, and their names in a scrape job.
pub(super) const OF_ENDPOINT: [(&str, &str); 6] = [
    ("honorTimestamps", "honor_timestamps"),
    ("trackTimestampsStaleness", "track_timestamps_staleness"),
    ("interval", "scrape_interval"),
    ("scrapeTimeout", "scrape_timeout"),
    ("path", "metrics_path"),
    ("params", "params"),
];

/// The keys of a monitor that apply to all of its endpoints, and their names in a scrape job.
pub(super) const OF_MONITOR: [(&str, &str); 14] = [
    ("sampleLimit", "sample_limit"),
    ("targetLimit", "target_limit"),
    ("labelLimit", "label_limit"),
    ("labelNameLengthLimit", "label_name_length_limit"),
    ("labelValueLengthLimit", "label_value_length_limit"),
    ("keepDroppedTargets", "keep_dropped_targets"),
    ("scrapeNativeHistograms", "scrape_native_histograms"),
    ("nativeHistogramBucketLimit", "native_histogram_bucket_limit"),
    ("scrapeClassicHistograms", "always_scrape_classic_histograms"),
    ("convertClassicHistogramsToNHCB", "convert_classic_histograms_to_nhcb"),
    ("scrapeProtocols", "scrape_protocols"),
    ("fallbackScrapeProtocol", "fallback_scrape_protocol"),
    ("bodySizeLimit", "body_size_limit"),
    ("nativeHistogramMinBucketFactor", "native_histogram_min_bucket_factor"),
];

impl Monitor {
    pub(super) fn jobs(self, object: &Value, objects: &MonitorObjects) -> Result<Vec<Value>, Problem> {
        let endpoints = match self {
            Self::Service => &object["spec"]["endpoints"],
            Self::Pod => &object["spec"]["podMetricsEndpoints"],
        };
        let endpoints = endpoints.as_array().into_iter().flatten().enumerate();
        endpoints.map(|(number, endpoint)| self.job(object, number, endpoint, objects)).collect()
    }

    fn job(self, object: &Value, number: usize, endpoint: &Value, objects: &MonitorObjects) -> Result<Value, Problem> {
        let spec = &object["spec"];
        let [namespace, name] = ["namespace", "name"].map(|key| object["metadata"][key].as_str().unwrap_or_default());
        let (prefix, role) = match (self, spec["serviceDiscoveryRole"].as_str()) {
            (Self::Pod, _) => ("podMonitor", "pod"),
            (Self::Service, Some("EndpointSlice")) => ("serviceMonitor", "endpointslice"),
            (Self::Service, _) => ("serviceMonitor", "endpoints"),
        };
        let mut job = Map::new();
        job.insert("job_name".into(), format!("{prefix}/{namespace}/{name}/{number}").into());
        job.insert("honor_labels".into(), (endpoint["honorLabels"] == true).into());
        job.insert("kubernetes_sd_configs".into(), json!([discovery(role, namespace, spec)]));
        copy(&mut job, endpoint, &OF_ENDPOINT);
        if let Some(scheme) = endpoint["scheme"].as_str() {
            job.insert("scheme".into(), scheme.to_lowercase().into());
        }
        client::add(&mut job, endpoint, Assets { objects, namespace })?;
        let mut steps = vec![json!({"source_labels": ["job"], "target_label": "__tmp_prometheus_job_name"})];
        let filter = (endpoint["filterRunning"] != false).then(|| {
            json!({"action": "drop", "source_labels": ["__meta_kubernetes_pod_phase"], "regex": "(Failed|Succeeded)"})
        });
        let selected =
            if has_role_selector(spec) { Vec::new() } else { selection::steps(self.labels_of(), &spec["selector"]) };
        match self {
            Self::Service => {
                steps.extend(selected);
                steps.extend(service_steps(role, endpoint));
                steps.extend(filter);
                steps.extend(texts(&spec["targetLabels"]).map(|label| keep_label("service", label, label)));
            }
            Self::Pod => {
                steps.extend(filter);
                steps.extend(selected);
                steps.extend(pod_steps(endpoint));
            }
        }
        steps.extend(texts(&spec["podTargetLabels"]).map(|label| keep_label("pod", label, label)));
        steps.push(match self {
            Self::Service => rename("__meta_kubernetes_service_name", "job", Some("${1}")),
            Self::Pod => json!({"target_label": "job", "replacement": format!("{namespace}/{name}")}),
        });
        let job_label = spec["jobLabel"].as_str().filter(|label| !label.is_empty());
        steps.extend(job_label.map(|label| keep_label(self.labels_of(), label, "job")));
        if let Some(port) = given(&endpoint["port"]).or_else(|| given(&endpoint["targetPort"])) {
            steps.push(json!({"target_label": "endpoint", "replacement": port}));
        }
        steps.extend(relabelling(&endpoint["relabelings"]));
        job.insert("relabel_configs".into(), steps.into());
        copy(&mut job, spec, &OF_MONITOR);
        // This is a Kubernetes quantity, which is usually a string.
        if let Some(factor) = spec["nativeHistogramMinBucketFactor"].as_str() {
            let factor = factor
                .parse::<f64>()
                .map_err(|_| Problem::Invalid(format!("nativeHistogramMinBucketFactor {factor:?} is not a number")))?;
            job.insert("native_histogram_min_bucket_factor".into(), factor.into());
        }
        let metric_steps = relabelling(&endpoint["metricRelabelings"]);
        if !metric_steps.is_empty() {
            job.insert("metric_relabel_configs".into(), metric_steps.into());
        }
        Ok(job.into())
    }

    fn labels_of(self) -> &'static str {
        match self {
            Self::Service => "service",
            Self::Pod => "pod",
        }
    }
}

/// Returns whether the API server does the selection, instead of relabelling.
fn has_role_selector(spec: &Value) -> bool {
    spec["selectorMechanism"] == "RoleSelector"
}

pub(super) fn discovery(role: &str, namespace: &str, spec: &Value) -> Value {
    let mut discovery = Map::new();
    discovery.insert("role".into(), role.into());
    let wanted = &spec["namespaceSelector"];
    if wanted["any"] != true {
        let names = wanted["matchNames"].as_array().filter(|names| !names.is_empty()).cloned();
        discovery.insert("namespaces".into(), json!({"names": names.unwrap_or_else(|| vec![namespace.into()])}));
    }
    if !spec["attachMetadata"].is_null() {
        discovery.insert("attach_metadata".into(), json!({"node": spec["attachMetadata"]["node"] == true}));
    }
    if has_role_selector(spec) {
        let label = selection::text(&spec["selector"]);
        let roles = if role == "pod" { vec![role] } else { vec![role, "service"] };
        let selectors: Vec<Value> = roles.into_iter().map(|role| json!({"role": role, "label": label})).collect();
        discovery.insert("selectors".into(), selectors.into());
    }
    discovery.into()
}

/// Returns the relabelling steps that select the service's port and set the standard target labels.
fn service_steps(role: &str, endpoint: &Value) -> Vec<Value> {
    let of_endpoint =
        if role == "endpointslice" { "__meta_kubernetes_endpointslice" } else { "__meta_kubernetes_endpoint" };
    let mut steps = Vec::new();
    match (given(&endpoint["port"]), &endpoint["targetPort"]) {
        (Some(port), _) => steps.push(keep_port(&format!("{of_endpoint}_port_name"), port)),
        (None, target) => steps.extend(container_port(target)),
    }
    let target = [format!("{of_endpoint}_address_target_kind"), format!("{of_endpoint}_address_target_name")];
    for (kind, label) in [("Node", "node"), ("Pod", "pod")] {
        steps.push(json!({"source_labels": target, "separator": ";", "regex": format!("{kind};(.*)"), "replacement": "${1}", "target_label": label}));
    }
    let names = [
        ("namespace", "namespace"),
        ("service_name", "service"),
        ("pod_name", "pod"),
        ("pod_container_name", "container"),
    ];
    steps.extend(names.map(|(from, to)| rename(&format!("__meta_kubernetes_{from}"), to, None)));
    steps
}

fn pod_steps(endpoint: &Value) -> Vec<Value> {
    let number = endpoint["portNumber"].as_i64().filter(|number| *number != 0);
    let mut steps = Vec::new();
    match (given(&endpoint["port"]), number) {
        (Some(port), _) => steps.push(keep_port("__meta_kubernetes_pod_container_port_name", port)),
        (None, Some(number)) => {
            steps.push(keep_port("__meta_kubernetes_pod_container_port_number", number.to_string()))
        }
        (None, None) => steps.extend(container_port(&endpoint["targetPort"])),
    }
    let names = [("namespace", "namespace"), ("pod_container_name", "container"), ("pod_name", "pod")];
    steps.extend(names.map(|(from, to)| rename(&format!("__meta_kubernetes_{from}"), to, None)));
    steps
}

/// Returns the relabelling step that selects a container port by name or number.
fn container_port(port: &Value) -> Option<Value> {
    let label = if port.is_string() { "name" } else { "number" };
    Some(keep_port(&format!("__meta_kubernetes_pod_container_port_{label}"), given(port)?))
}

/// Returns a port's name or number, or `None` if it is empty or 0.
fn given(port: &Value) -> Option<String> {
    match port {
        Value::String(name) if !name.is_empty() => Some(name.clone()),
        Value::Number(number) if number.as_i64() != Some(0) => Some(number.to_string()),
        _ => None,
    }
}

fn keep_port(label: &str, port: String) -> Value {
    json!({"action": "keep", "source_labels": [label], "regex": port})
}

pub(super) fn rename(from: &str, to: &str, replacement: Option<&str>) -> Value {
    let mut step = json!({"source_labels": [from], "target_label": to});
    if let Some(replacement) = replacement {
        step["replacement"] = replacement.into();
    }
    step
}

/// Returns the relabelling step that copies a service or pod label to the target, if the label is present.
fn keep_label(of: &str, label: &str, to: &str) -> Value {
    let from = format!("__meta_kubernetes_{of}_label_{}", sanitized(label));
    json!({"source_labels": [from], "target_label": sanitized(to), "regex": "(.+)", "replacement": "${1}"})
}

fn texts(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str)
}

/// Translates the relabelling steps that are written in the monitor.
pub(super) fn relabelling(steps: &Value) -> Vec<Value> {
    let keys = [
        ("sourceLabels", "source_labels"),
        ("targetLabel", "target_label"),
        ("regex", "regex"),
        ("modulus", "modulus"),
    ];
    let translated = steps.as_array().into_iter().flatten().map(|step| {
        let mut to = Map::new();
        copy(&mut to, step, &keys);
        // For these keys, an empty value is significant.
        for key in ["separator", "replacement"] {
            if !step[key].is_null() {
                to.insert(key.into(), step[key].clone());
            }
        }
        if let Some(action) = step["action"].as_str().filter(|action| !action.is_empty()) {
            to.insert("action".into(), action.to_lowercase().into());
        }
        to.into()
    });
    translated.collect()
}

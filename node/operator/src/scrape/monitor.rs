//! Makes one job for each endpoint of a `ServiceMonitor` or `PodMonitor`. Dashboards depend on the labels that its
//! steps set, which are the operator's.

use serde_json::{Value, json};

use super::draft::{Draft, class};
use super::job::Filter;
use super::kubelet;
use super::steps::{self, copy_label, rename, set};
use super::tables::{RELABELINGS, SPEC};
use crate::client::CLIENT;
use crate::fields::Rule::*;
use crate::fields::{Fields, Keys, Translator, items, text};
use crate::kind::Kind;
use crate::rejection::Rejection;
use crate::selector::Selector;

const MONITOR: &Fields = &[
    ("", Include(SPEC)),
    ("endpoints podMetricsEndpoints selector selectorMechanism namespaceSelector attachMetadata", Handled),
    ("serviceDiscoveryRole jobLabel targetLabels podTargetLabels", Handled),
];

const ENDPOINT: &Fields = &[
    ("honorLabels", Or(|| false.into())),
    ("honorTimestamps trackTimestampsStaleness scrapeTimeout path=metrics_path params", Plain),
    ("interval=scrape_interval", Interval),
    ("scheme", Lowercase),
    ("", Include(CLIENT)),
    ("", Include(RELABELINGS)),
    ("port portNumber targetPort filterRunning", Handled),
];

/// What the endpoints of a monitor share.
struct Monitor<'a> {
    spec: &'a Value,
    class: &'a Value,
    keys: Keys,
    role: &'static str,
    discovery: Value,
    selector: Selector,
}

pub(super) fn drafts(translator: &mut Translator<'_>, spec: &Value) -> Result<Vec<Draft>, Rejection> {
    let policy = translator.policy;
    let flavor = text(&spec["serviceDiscoveryRole"]).or(text(policy.adopted_field("serviceDiscoveryRole")));
    let (role, field) = match (translator.id.kind, flavor) {
        (Kind::PodMonitor, _) => ("pod", "podMetricsEndpoints"),
        (_, Some("EndpointSlice")) => ("endpointslice", "endpoints"),
        _ => ("endpoints", "endpoints"),
    };
    let class = class(policy, spec)?;
    let selector = steps::selector(translator, "spec", spec)?;

    let mut discovery = steps::discovery(translator, "spec", role, spec);
    if let Some(attach) = [&spec["attachMetadata"], &class["attachMetadata"]].into_iter().find(|it| !it.is_null()) {
        discovery["attach_metadata"] = json!({"node": attach["node"] == true});
    }
    if spec["selectorMechanism"] == "RoleSelector" {
        let roles = [role].into_iter().chain((role != "pod").then_some("service"));
        discovery["selectors"] = roles.map(|role| json!({"role": role, "label": selector.to_string()})).collect();
    }

    let monitor = Monitor { spec, class, keys: translator.convert("spec", spec, MONITOR)?, role, discovery, selector };
    let draft = |(at, endpoint)| {
        let path = format!("spec.{field}[{at}]");
        let name = format!("{}/{at}", translator.id.path());
        let keys = translator.convert(&path, endpoint, ENDPOINT)?;
        monitor.complete(translator, Draft::new(path, name, keys), endpoint)
    };
    items(&spec[field]).enumerate().map(draft).collect()
}

impl Monitor<'_> {
    fn complete(
        &self,
        translator: &mut Translator<'_>,
        mut draft: Draft,
        endpoint: &Value,
    ) -> Result<Draft, Rejection> {
        let is_pod = self.role == "pod";
        let (of, candidate) = if is_pod { ("pod", "running pod") } else { ("service", "Service with endpoints") };
        let prefix = format!("__meta_kubernetes_{}", self.role.trim_end_matches('s'));
        let running = (endpoint["filterRunning"] != false).then(|| {
            json!({"action": "drop", "source_labels": ["__meta_kubernetes_pod_phase"], "regex": "(Failed|Succeeded)"})
        });

        let mut steps = vec![steps::first()];
        let mut discoveries = vec![self.discovery.clone()];
        let port_name = text(&endpoint["port"]).unwrap_or_default();
        if is_pod {
            steps.extend(running.clone());
        } else if let Some(of_nodes) = kubelet::steps(translator, &self.discovery, &self.selector, &prefix, port_name) {
            steps.extend(of_nodes);
            discoveries.push(json!({"role": "node"}));
        }
        if self.discovery["selectors"].is_null() {
            steps.extend(steps::selecting(of, &self.selector));
        }

        let labels_end = steps.len();
        let port = port_filter(is_pod, &prefix, endpoint);
        steps.extend(
            port.iter().map(|(label, port)| json!({"action": "keep", "source_labels": [label], "regex": port})),
        );
        let port = port.map(|(label, port)| match label.ends_with("name") {
            true => format!("a port named {port:?}"),
            false => format!("the container port {port}"),
        });
        let selector = self.selector.to_string();
        let port = port.unwrap_or_default();
        draft.filter = Filter { labels_end, port_end: steps.len(), candidate, selector, port, mechanisms: 1 };

        if is_pod {
            steps.extend(renamed(&[
                ("namespace", "namespace"),
                ("pod_container_name", "container"),
                ("pod_name", "pod"),
            ]));
        } else {
            steps.extend(service_labels(&prefix).into_iter().chain(running));
            steps.extend(texts(&self.spec["targetLabels"]).map(|label| copy_label("service", label, label)));
        }
        steps.extend(self.common_labels(translator, of, endpoint));

        draft.keys.extend(self.keys.clone());
        draft.keys.insert("kubernetes_sd_configs".to_owned(), discoveries.into());
        draft.finish(translator, self.class, steps)
    }

    /// Returns the steps that set `job`, `endpoint` and the labels from pods.
    fn common_labels(&self, translator: &Translator<'_>, of: &str, endpoint: &Value) -> Vec<Value> {
        let of_pods =
            texts(&self.spec["podTargetLabels"]).chain(texts(translator.policy.adopted_field("podTargetLabels")));
        let mut steps: Vec<Value> = of_pods.map(|label| copy_label("pod", label, label)).collect();
        steps.push(match of {
            "pod" => set("job", &format!("{}/{}", translator.id.namespace, translator.id.name)),
            _ => json!({"source_labels": ["__meta_kubernetes_service_name"], "target_label": "job", "replacement": "${1}"}),
        });
        steps.extend(text(&self.spec["jobLabel"]).map(|label| copy_label(of, label, "job")));
        steps.extend(given(&endpoint["port"]).or(given(&endpoint["targetPort"])).map(|port| set("endpoint", &port)));
        steps
    }
}

/// Returns the label that selects the port of an endpoint, and its value.
fn port_filter(is_pod: bool, prefix: &str, endpoint: &Value) -> Option<(String, String)> {
    if let Some(name) = given(&endpoint["port"]).filter(|_| !is_pod) {
        return Some((format!("{prefix}_port_name"), name));
    }
    let of_target = if endpoint["targetPort"].is_string() { "name" } else { "number" };
    let fields = [("port", "name"), ("portNumber", "number"), ("targetPort", of_target)];
    fields.into_iter().find_map(|(field, part)| {
        Some((format!("__meta_kubernetes_pod_container_port_{part}"), given(&endpoint[field])?))
    })
}

fn service_labels(prefix: &str) -> Vec<Value> {
    let target = [format!("{prefix}_address_target_kind"), format!("{prefix}_address_target_name")];
    let of_address = [("Node", "node"), ("Pod", "pod")].map(|(kind, label)| {
        json!({"source_labels": target, "separator": ";", "regex": format!("{kind};(.*)"), "replacement": "${1}", "target_label": label})
    });
    let names = [
        ("namespace", "namespace"),
        ("service_name", "service"),
        ("pod_name", "pod"),
        ("pod_container_name", "container"),
    ];
    of_address.into_iter().chain(renamed(&names)).collect()
}

fn renamed(names: &[(&str, &str)]) -> Vec<Value> {
    names.iter().map(|(from, to)| rename(&format!("__meta_kubernetes_{from}"), to)).collect()
}

/// Returns a port's name or number, or `None` if it is empty or 0.
fn given(port: &Value) -> Option<String> {
    match port {
        Value::Number(number) if number.as_i64() != Some(0) => Some(number.to_string()),
        other => text(other).map(str::to_owned),
    }
}

fn texts(list: &Value) -> impl Iterator<Item = &str> {
    items(list).filter_map(Value::as_str)
}

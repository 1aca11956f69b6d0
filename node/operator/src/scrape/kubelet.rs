//! Takes the targets of the kubelet monitor from Node objects. The operator lists the machines in the endpoints of a
//! Service, which no longer change once the operator is removed.

use serde_json::{Value, json};

use super::steps::{is_confined, meta_label};
use crate::fields::{Translator, items};
use crate::selector::{Labels, Selector};

const SERVICE_LABELS: [(&str, &str); 3] = [
    ("k8s-app", "kubelet"),
    ("app.kubernetes.io/name", "kubelet"),
    ("app.kubernetes.io/managed-by", "prometheus-operator"),
];
const NAMESPACE: &str = "__meta_kubernetes_namespace";

/// Returns the steps that make Node targets look like the Service's and drop the real ones, if an endpoint with this
/// discovery, selector and port selects the Service. `prefix` begins the names of the role's labels.
pub(super) fn steps(
    translator: &Translator<'_>,
    discovery: &Value,
    selector: &Selector,
    prefix: &str,
    port: &str,
) -> Option<Vec<Value>> {
    let (namespace, name) = translator.policy.kubelet_service.as_ref().filter(|_| !is_confined(translator))?;
    let names = &discovery["namespaces"]["names"];
    let labels = Labels::from(SERVICE_LABELS.map(|(name, value)| (name.to_owned(), value.to_owned())));
    // A selector that any Service satisfies was not written for the kubelets.
    let is_selected = selector.matches(&labels) && !selector.matches(&Labels::new());
    if !is_selected || !(names.is_null() || items(names).any(|name| name == namespace)) {
        return None;
    }

    let address = match port {
        "https-metrics" => "${1}:${2}",
        "http-metrics" => "${1}:10255",
        "cadvisor" => "${1}:4194",
        _ => return None,
    };

    let kind = format!("{prefix}_address_target_kind");
    let of_service = [meta_label("service", "label", "k8s-app"), kind.clone()];
    let mut steps = vec![
        json!({"action": "drop", "source_labels": of_service, "regex": "kubelet;Node"}),
        // The machine that has taken over the address of a lost one would be scraped under both names.
        json!({"action": "drop", "source_labels": ["__meta_kubernetes_node_replaced"], "regex": "true"}),
        json!({"source_labels": [NAMESPACE, "__address__"], "regex": ";(.+):([0-9]+)", "target_label": "__address__", "replacement": address}),
    ];

    // Only the targets of the role `node` lack a namespace, so it is set last.
    let mut set = |label: &str, value: &str| {
        let sources = [NAMESPACE, "__meta_kubernetes_node_name"];
        steps.push(json!({"source_labels": sources, "regex": ";(.+)", "target_label": label, "replacement": value}));
    };
    for (name, value) in SERVICE_LABELS {
        set(&meta_label("service", "label", name), value);
        set(&meta_label("service", "labelpresent", name), "true");
    }

    set("__meta_kubernetes_service_name", if name.is_empty() { &translator.id.name } else { name });
    set(&format!("{prefix}_port_name"), port);
    set(&kind, "Node");
    set(&format!("{prefix}_address_target_name"), "${1}");
    set(&format!("{}_endpoint_node_name", prefix.trim_end_matches("_endpoint")), "${1}");
    set("instance", "");
    set(NAMESPACE, namespace);
    Some(steps)
}

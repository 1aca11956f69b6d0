//! Makes the job of a `Probe`, whose targets are checked by a prober such as the blackbox exporter.

use serde_json::{Value, json};

use super::draft::{Draft, class};
use super::job::Filter;
use super::steps::{self, rename, set};
use super::tables::{SPEC, STEP};
use crate::client::{CLIENT, PROXY};
use crate::fields::Rule::*;
use crate::fields::{Fields, Keys, Translator, items, text};
use crate::rejection::Rejection;

const PROBE: &Fields = &[
    ("honorTimestamps", Or(|| true.into())),
    ("interval=scrape_interval", Interval),
    ("scrapeTimeout", Plain),
    ("", Include(SPEC)),
    ("", Include(CLIENT)),
    ("metricRelabelings=metric_relabel_configs", Nested(STEP)),
    ("jobName module params prober targets", Handled),
];
const PROBER: &Fields =
    &[("path=metrics_path", Or(|| "/probe".into())), ("scheme", Lowercase), ("", Include(PROXY)), ("url", Handled)];
const TARGETS: &Fields =
    &[("relabelingConfigs=relabel_configs", Nested(STEP)), ("static labels selector namespaceSelector", Handled)];

pub(super) fn draft(translator: &mut Translator<'_>, spec: &Value) -> Result<Draft, Rejection> {
    let class = class(translator.policy, spec)?;
    let mut draft = Draft::new("spec".to_owned(), translator.id.path(), translator.convert("spec", spec, PROBE)?);
    draft.keys.extend(translator.convert("spec.prober", &spec["prober"], PROBER)?);
    draft.keys.extend(parameters(spec).map(|parameters| ("params".to_owned(), parameters.into())));

    let prober = spec["prober"]["url"].as_str().unwrap_or_default();
    if translator.is_strict && !is_host_and_port(prober) {
        return Err(Rejection::at("spec.prober.url", "it must be a host or host:port, without a scheme or path"));
    }

    let mut steps = vec![steps::first()];
    steps.extend(text(&spec["jobName"]).map(|name| set("job", name)));
    let (path, targets) = match (&spec["targets"]["staticConfig"], &spec["targets"]["ingress"]) {
        (Value::Null, Value::Null) => return Err(Rejection::at("spec.targets", "it needs staticConfig or ingress")),
        (Value::Null, ingress) => {
            let path = "spec.targets.ingress";
            let selector = steps::selector(translator, path, ingress)?;
            steps.extend(steps::selecting("ingress", &selector));
            let end = steps.len();
            let selector = selector.to_string();
            draft.filter =
                Filter { labels_end: end, port_end: end, candidate: "Ingress", selector, ..Filter::default() };

            steps.extend(ingress_steps());
            let discovery = steps::discovery(translator, path, "ingress", ingress);
            draft.keys.insert("kubernetes_sd_configs".to_owned(), json!([discovery]));
            (path, ingress)
        }
        (fixed, _) => {
            let mut labels = fixed["labels"].as_object().cloned().unwrap_or_default();
            labels.entry("namespace").or_insert_with(|| translator.id.namespace.as_str().into());
            draft.keys.insert("static_configs".to_owned(), json!([{"targets": fixed["static"], "labels": labels}]));
            steps.push(rename("__address__", "__param_target"));
            ("spec.targets.staticConfig", fixed)
        }
    };

    steps.extend([rename("__param_target", "instance"), set("__address__", prober)]);
    draft.keys.extend(translator.convert(path, targets, TARGETS)?);
    draft.finish(translator, class, steps)
}

fn parameters(spec: &Value) -> Option<Keys> {
    let mut parameters = Keys::from_iter(text(&spec["module"]).map(|module| ("module".to_owned(), json!([module]))));
    for parameter in items(&spec["params"]) {
        let name = parameter["name"].as_str().unwrap_or_default();
        parameters.entry(name).or_insert_with(|| items(&parameter["values"]).cloned().collect());
    }
    (!parameters.is_empty()).then_some(parameters)
}

fn is_host_and_port(address: &str) -> bool {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "80"));
    let is_host = !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._:[]".contains(c));
    is_host && port.parse::<u16>().is_ok_and(|port| port > 0)
}

/// Returns the steps that probe the external URL of an ingress.
fn ingress_steps() -> [Value; 4] {
    let parts = ["__meta_kubernetes_ingress_scheme", "__address__", "__meta_kubernetes_ingress_path"];
    [
        json!({"source_labels": parts, "separator": ";", "regex": "(.+);(.+);(.+)", "target_label": "__param_target", "replacement": "${1}://${2}${3}", "action": "replace"}),
        rename("__meta_kubernetes_namespace", "namespace"),
        rename("__meta_kubernetes_ingress_name", "ingress"),
        json!({"source_labels": ["__address__"], "separator": ";", "regex": "(.*)", "target_label": "__tmp_ingress_address", "replacement": "$1", "action": "replace"}),
    ]
}

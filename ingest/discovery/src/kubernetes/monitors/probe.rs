//! Builds the scrape job for a `Probe`, whose targets are checked by a prober such as the blackbox exporter.

use serde_json::{Map, Value, json};

use super::client::{self, Assets};
use super::job::{OF_ENDPOINT, OF_MONITOR, discovery, relabelling, rename};
use super::objects::MonitorObjects;
use super::{Problem, copy, selection};

pub(super) fn job(object: &Value, objects: &MonitorObjects) -> Result<Value, Problem> {
    let spec = &object["spec"];
    let assets = Assets { objects, namespace: object["metadata"]["namespace"].as_str().unwrap_or_default() };
    let (prober, targets) = (&spec["prober"], &spec["targets"]);
    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    let mut job = Map::new();
    job.insert("job_name".into(), format!("probe/{}/{name}", assets.namespace).into());
    job.insert("honor_timestamps".into(), true.into());
    job.insert("metrics_path".into(), prober["path"].as_str().unwrap_or("/probe").into());
    copy(&mut job, spec, &OF_ENDPOINT);
    if let Some(scheme) = prober["scheme"].as_str() {
        job.insert("scheme".into(), scheme.to_lowercase().into());
    }
    let parameters = parameters(spec);
    if parameters.is_empty() {
        job.remove("params")
    } else {
        job.insert("params".into(), parameters.into())
    };
    copy(&mut job, spec, &OF_MONITOR);
    client::add_proxy(&mut job, prober, assets)?;
    client::add(&mut job, spec, assets)?;

    let mut steps = vec![json!({"source_labels": ["job"], "target_label": "__tmp_prometheus_job_name"})];
    if let Some(name) = spec["jobName"].as_str().filter(|name| !name.is_empty()) {
        steps.push(json!({"target_label": "job", "replacement": name}));
    }
    let address_of_prober = json!({"target_label": "__address__", "replacement": prober["url"]});
    let own = match (&targets["staticConfig"], &targets["ingress"]) {
        (Value::Null, Value::Null) => return Err(Problem::Invalid("it has no targets".into())),
        (Value::Null, ingress) => {
            steps.extend(selection::steps("ingress", &ingress["selector"]));
            job.insert("kubernetes_sd_configs".into(), json!([discovery("ingress", assets.namespace, ingress)]));
            steps.extend(ingress_steps());
            ingress
        }
        (fixed, _) => {
            let mut labels = fixed["labels"].as_object().cloned().unwrap_or_default();
            labels.entry("namespace").or_insert_with(|| assets.namespace.into());
            job.insert("static_configs".into(), json!([{"targets": fixed["static"], "labels": labels}]));
            steps.push(rename("__address__", "__param_target", None));
            fixed
        }
    };
    steps.extend([rename("__param_target", "instance", None), address_of_prober]);
    steps.extend(relabelling(&own["relabelingConfigs"]));
    job.insert("relabel_configs".into(), steps.into());
    let metric_steps = relabelling(&spec["metricRelabelings"]);
    if !metric_steps.is_empty() {
        job.insert("metric_relabel_configs".into(), metric_steps.into());
    }
    Ok(job.into())
}

fn parameters(spec: &Value) -> Map<String, Value> {
    let module = spec["module"].as_str().filter(|module| !module.is_empty());
    let mut parameters = Map::from_iter(module.map(|module| ("module".to_owned(), json!([module]))));
    for parameter in spec["params"].as_array().into_iter().flatten() {
        let name = parameter["name"].as_str().unwrap_or_default();
        parameters.entry(name).or_insert_with(|| parameter["values"].clone());
    }
    parameters
}

/// Returns the relabelling steps that probe the external URL of an ingress.
fn ingress_steps() -> [Value; 4] {
    let parts = ["__meta_kubernetes_ingress_scheme", "__address__", "__meta_kubernetes_ingress_path"];
    [
        json!({"source_labels": parts, "separator": ";", "regex": "(.+);(.+);(.+)", "target_label": "__param_target", "replacement": "${1}://${2}${3}", "action": "replace"}),
        rename("__meta_kubernetes_namespace", "namespace", None),
        rename("__meta_kubernetes_ingress_name", "ingress", None),
        json!({"source_labels": ["__address__"], "separator": ";", "regex": "(.*)", "target_label": "__tmp_ingress_address", "replacement": "$1", "action": "replace"}),
    ]
}

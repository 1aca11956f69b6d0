//! Discovers the nodes whose resources match a PuppetDB query.

use pharos_config::discovery::PuppetDbSdConfig;
use pharos_model::number::format_g;
use serde_json::{Map, Value, json};

use super::discoverer::RefreshError;
use super::fields::{fill, text, texts};
use super::inventory::{Api, Inventory, Target, inventories};
use super::labels::{MetaLabels, address, sanitized};

const FIELDS: &[(&str, &str)] = &[
    ("certname", "/certname"),
    ("resource", "/resource"),
    ("type", "/type"),
    ("title", "/title"),
    ("exported", "/exported"),
    ("file", "/file"),
    ("environment", "/environment"),
];

inventories! { PuppetDbDiscovery: PuppetDbSdConfig, "puppetdb"; }

impl Inventory for PuppetDbSdConfig {
    async fn targets(&self, api: &Api) -> Result<Vec<Target>, RefreshError> {
        let url = api.clouds.url(&format!("{}/pdb/query/v4", self.url.trim_end_matches('/')))?;
        let resources: Vec<Value> = api.client.post_json(&url, &json!({ "query": self.query })).await?.json()?;
        let target = |resource: &Value| {
            let mut labels = MetaLabels::new("__meta_puppetdb_");
            fill(&mut labels, resource, FIELDS);
            labels.set("query", &self.query);
            labels.list("tags", ",", &texts(resource, "/tags"));
            let parameters = resource.get("parameters").and_then(Value::as_object);
            if let Some(parameters) = parameters.filter(|_| self.include_parameters) {
                fill_parameters(&mut labels, "parameter_", parameters);
            }
            (address(&text(resource, "/certname"), self.port), labels.build())
        };
        Ok(resources.iter().map(target).collect())
    }
}

/// Sets a label for each parameter. Nested parameters are prefixed with the name of their parent.
fn fill_parameters(labels: &mut MetaLabels, prefix: &str, parameters: &Map<String, Value>) {
    for (key, value) in parameters {
        let name = format!("{prefix}{}", sanitized(key));
        match value {
            Value::Object(inner) => fill_parameters(labels, &format!("{name}_"), inner),
            Value::Array(items) => labels.set(&name, items.iter().map(single).collect::<Vec<_>>().join(",")),
            value => labels.set(&name, single(value)),
        }
    }
}

fn single(value: &Value) -> String {
    value.as_f64().map_or_else(|| text(value, ""), format_g)
}

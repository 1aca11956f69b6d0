//! Discovers Outscale virtual machines. Requests are signed like AWS requests.

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method};
use pharos_config::discovery::OutscaleSdConfig;
use pharos_http_client::cloud::CloudError;
use pharos_http_client::cloud::aws::{Keys, Scope, sign};
use serde_json::{Value, json};

use super::super::discoverer::RefreshError;
use super::super::fields::{fill, fill_tags, items, text};
use super::super::inventory::{Api, Inventory, PAGES_MAX, Target, too_many_pages};
use super::super::labels::{MetaLabels, address};

const FIELDS: &[(&str, &str)] = &[
    ("instance_id", "/VmId"),
    ("state", "/State"),
    ("subregion", "/Placement/SubregionName"),
    ("private_ip", "/PrivateIp"),
    ("public_ip", "/PublicIp"),
];

impl Inventory for OutscaleSdConfig {
    async fn targets(&self, api: &Api) -> Result<Vec<Target>, RefreshError> {
        let secret = api.secret(&self.secret_key, &self.secret_key_file)?;
        let keys = Keys { id: self.access_key.clone(), secret, ..Keys::default() };
        let url = api.clouds.url(&format!("{}/ReadVms", self.endpoint.trim_end_matches('/')))?;

        let mut wanted = json!({});
        let mut targets = Vec::new();
        for _ in 0..PAGES_MAX {
            let body = Bytes::from(wanted.to_string());
            let mut headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
            let scope = Scope { region: &self.region, service: "oapi", at: api.context.clock.now_ms() };
            sign(&Method::POST, &url, &body, &mut headers, &keys, scope).map_err(CloudError::from)?;

            let page: Value = api.client.send(Method::POST, &url, &headers, body).await?.json()?;
            targets.extend(items(&page, "/Vms").iter().filter_map(|machine| target(self, machine)));
            let next = text(&page, "/NextPageToken");
            if next.is_empty() {
                return Ok(targets);
            }
            wanted = json!({ "NextPageToken": next });
        }

        Err(too_many_pages(url.as_str()))
    }
}

/// Returns the target for a machine, or `None` if it has no address.
fn target(config: &OutscaleSdConfig, machine: &Value) -> Option<Target> {
    let mut labels = MetaLabels::new("__meta_outscale_vm_");
    fill_tags(&mut labels, "tag_", items(machine, "/Tags"));
    fill(&mut labels, machine, FIELDS);
    labels.set("region", &config.region);
    let hosts = ["/PrivateIp", "/PublicIp"].map(|pointer| text(machine, pointer));
    let host = hosts.iter().find(|host| !host.is_empty())?;
    Some((address(host, config.port), labels.build()))
}

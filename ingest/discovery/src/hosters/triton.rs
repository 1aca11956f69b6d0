//! Discovers Triton containers, or the compute nodes that they run on.

use pharos_config::discovery::TritonSdConfig;
use serde_json::Value;

use super::super::discoverer::RefreshError;
use super::super::fields::{fill, text, texts};
use super::super::inventory::{Api, Inventory, List, Target, form};
use super::super::labels::MetaLabels;

const CONTAINER: &[(&str, &str)] = &[
    ("machine_id", "/vm_uuid"),
    ("machine_alias", "/vm_alias"),
    ("machine_brand", "/vm_brand"),
    ("machine_image", "/vm_image_uuid"),
    ("server_id", "/server_uuid"),
];
const NODE: &[(&str, &str)] = &[("machine_id", "/server_uuid"), ("machine_alias", "/server_hostname")];

impl Inventory for TritonSdConfig {
    async fn targets(&self, api: &Api) -> Result<Vec<Target>, RefreshError> {
        let Self { endpoint, port, version, dns_suffix, .. } = self;
        let (path, items, fields) =
            if self.role == "cn" { ("gz/discover", "/cns", NODE) } else { ("discover", "/containers", CONTAINER) };
        let mut url = format!("https://{endpoint}:{port}/v{version}/{path}");
        if !self.groups.is_empty() {
            url = format!("{url}?{}", &form(&[("groups", &self.groups.join(","))])[1..]);
        }
        let found = api.list(List { url: &url, headers: Default::default(), items, next: None }).await?;
        let target = |machine: &Value| {
            let mut labels = MetaLabels::new("__meta_triton_");
            fill(&mut labels, machine, fields);
            labels.list("groups", ",", &texts(machine, "/groups"));
            (format!("{}.{dns_suffix}:{port}", text(machine, fields[0].1)), labels.build())
        };
        Ok(found.iter().map(target).collect())
    }
}

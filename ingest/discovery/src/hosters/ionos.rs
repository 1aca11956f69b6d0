//! Discovers the servers of one IONOS datacenter.

use std::collections::BTreeMap;

use pharos_config::discovery::IonosSdConfig;
use serde_json::Value;

use super::super::discoverer::RefreshError;
use super::super::fields::{fill, items, texts};
use super::super::inventory::{Api, Inventory, List, Target};
use super::super::labels::{MetaLabels, address, surrounded};

const FIELDS: &[(&str, &str)] = &[
    ("server_id", "/id"),
    ("server_availability_zone", "/properties/availabilityZone"),
    ("server_cpu_family", "/properties/cpuFamily"),
    ("server_name", "/properties/name"),
    ("server_state", "/properties/vmState"),
    ("server_type", "/properties/type"),
    ("server_lifecycle", "/metadata/state"),
    ("server_boot_cdrom_id", "/properties/bootCdrom/id"),
    ("server_boot_volume_id", "/properties/bootVolume/id"),
    ("server_boot_image_id", "/entities/volumes/items/0/properties/image"),
];

impl Inventory for IonosSdConfig {
    async fn targets(&self, api: &Api) -> Result<Vec<Target>, RefreshError> {
        let list = format!("{}/servers", self.datacenter_id);
        let url = format!("https://api.ionos.com/cloudapi/v6/datacenters/{list}?depth=3");
        let servers = api.list(List { url: &url, headers: Default::default(), items: "/items", next: None }).await?;
        // The ID of the server list is its path.
        let list = format!("datacenters/{list}");
        Ok(servers.iter().filter_map(|server| target(server, &list, self.port)).collect())
    }
}

/// Returns the target for a server, or `None` if it has no addresses. The addresses of its last interface come first.
fn target(server: &Value, list: &str, port: i64) -> Option<Target> {
    let mut all = Vec::new();
    let mut by_interface = BTreeMap::<String, Vec<String>>::new();
    for interface in items(server, "/entities/nics/items").iter().filter(|of| of.get("properties").is_some()) {
        let ips = texts(interface, "/properties/ips");
        let name = interface.pointer("/properties/name").and_then(Value::as_str).unwrap_or("unnamed");
        by_interface.entry(name.to_owned()).or_default().splice(0..0, ips.iter().cloned());
        all.splice(0..0, ips);
    }
    let first = all.first()?;
    let mut labels = MetaLabels::new("__meta_ionos_");
    labels.pairs("server_nic_ip_", by_interface.iter().map(|(name, ips)| (name, surrounded(",", ips))));
    fill(&mut labels, server, FIELDS);
    labels.set("server_servers_id", list);
    labels.set("server_ip", surrounded(",", &all));
    Some((address(first, port), labels.build()))
}

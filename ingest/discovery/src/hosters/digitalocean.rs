//! Discovers DigitalOcean droplets or databases.

use pharos_config::discovery::{DigitalOceanRole, DigitalOceanSdConfig};
use serde_json::Value;

use super::super::discoverer::RefreshError;
use super::super::fields::{fill, items, text, texts};
use super::super::inventory::{Api, Inventory, List, Target, while_full};
use super::super::labels::{MetaLabels, address};

const PREFIX: &str = "__meta_digitalocean_";
const DROPLET: &[(&str, &str)] = &[
    ("droplet_id", "/id"),
    ("droplet_name", "/name"),
    ("image", "/image/slug"),
    ("image_name", "/image/name"),
    ("region", "/region/slug"),
    ("size", "/size_slug"),
    ("status", "/status"),
    ("vpc", "/vpc_uuid"),
];
const DATABASE: &[(&str, &str)] = &[
    ("db_id", "/id"),
    ("db_name", "/name"),
    ("db_engine", "/engine"),
    ("db_version", "/version"),
    ("db_status", "/status"),
    ("db_region", "/region"),
    ("db_size", "/size"),
    ("db_num_nodes", "/num_nodes"),
    ("db_host", "/connection/host"),
    ("db_private_host", "/private_connection/host"),
];

impl Inventory for DigitalOceanSdConfig {
    async fn targets(&self, api: &Api) -> Result<Vec<Target>, RefreshError> {
        let (url, items, target): (_, _, fn(&Value, i64) -> Option<Target>) =
            if self.role == Some(DigitalOceanRole::Databases) {
                ("https://api.digitalocean.com/v2/databases?per_page=100", "/databases", database)
            } else {
                ("https://api.digitalocean.com/v2/droplets?per_page=100", "/droplets", droplet)
            };
        let list = List { url, headers: Default::default(), items, next: Some(("page", while_full::<100>)) };
        Ok(api.list(list).await?.iter().filter_map(|found| target(found, self.port)).collect())
    }
}

/// Returns the target for a droplet, or `None` if it has no IPv4 address.
fn droplet(droplet: &Value, port: i64) -> Option<Target> {
    items(droplet, "/networks/v4").first()?;
    let ip = |family: &str, kind: &str| {
        let found = items(droplet, family).iter().find(|ip| text(ip, "/type") == kind);
        found.map(|ip| text(ip, "/ip_address")).unwrap_or_default()
    };
    let public = ip("/networks/v4", "public");
    let mut labels = MetaLabels::new(PREFIX);
    fill(&mut labels, droplet, DROPLET);
    labels.set("private_ipv4", ip("/networks/v4", "private"));
    labels.set("public_ipv4", &public);
    labels.set("public_ipv6", ip("/networks/v6", "public"));
    labels.list("features", ",", &texts(droplet, "/features"));
    labels.list("tags", ",", &texts(droplet, "/tags"));
    Some((address(&public, port), labels.build()))
}

/// Returns the target for a database cluster, or `None` if it has no host.
fn database(cluster: &Value, port: i64) -> Option<Target> {
    let mut labels = MetaLabels::new(PREFIX);
    fill(&mut labels, cluster, DATABASE);
    // Tags become part of the label names without being sanitized.
    texts(cluster, "/tags").iter().for_each(|tag| labels.set(&format!("db_tag_{tag}"), true));
    let hosts = ["/private_connection/host", "/connection/host"].map(|pointer| text(cluster, pointer));
    let host = hosts.iter().find(|host| !host.is_empty())?;
    Some((address(host, port), labels.build()))
}

//! Discovers Scaleway instances or bare-metal servers.

use std::collections::BTreeMap;

use http::{HeaderMap, HeaderName};
use pharos_config::discovery::{ScalewayRole, ScalewaySdConfig};
use serde_json::Value;

use super::super::discoverer::RefreshError;
use super::super::fields::{fill, items, text, texts};
use super::super::inventory::{Api, Inventory, List, Target, form, secret_header, while_full};
use super::super::labels::{MetaLabels, address};

const PREFIX: &str = "__meta_scaleway_";
const TOKEN: HeaderName = HeaderName::from_static("x-auth-token");
/// Maximum number of network interfaces whose addresses are fetched in one request.
const INTERFACES_AT_ONCE: usize = 50;
const INSTANCE: &[(&str, &str)] = &[
    ("instance_boot_type", "/boot_type"),
    ("instance_hostname", "/hostname"),
    ("instance_id", "/id"),
    ("instance_name", "/name"),
    ("instance_organization_id", "/organization"),
    ("instance_project_id", "/project"),
    ("instance_status", "/state"),
    ("instance_type", "/commercial_type"),
    ("instance_zone", "/zone"),
    ("instance_image_arch", "/image/arch"),
    ("instance_image_id", "/image/id"),
    ("instance_image_name", "/image/name"),
    ("instance_location_cluster_id", "/location/cluster_id"),
    ("instance_location_hypervisor_id", "/location/hypervisor_id"),
    ("instance_location_node_id", "/location/node_id"),
    ("instance_security_group_id", "/security_group/id"),
    ("instance_security_group_name", "/security_group/name"),
    ("instance_public_ipv6", "/ipv6/address"),
];
const MACHINE: &[(&str, &str)] = &[
    ("baremetal_id", "/id"),
    ("baremetal_name", "/name"),
    ("baremetal_zone", "/zone"),
    ("baremetal_status", "/status"),
    ("baremetal_project_id", "/project_id"),
];

impl Inventory for ScalewaySdConfig {
    async fn targets(&self, api: &Api) -> Result<Vec<Target>, RefreshError> {
        let secret = api.secret(&self.secret_key, &self.secret_key_file)?;
        let headers = HeaderMap::from_iter([(TOKEN, secret_header(secret.expose())?)]);
        let list = Lists { config: self, headers, api };
        if self.role == Some(ScalewayRole::Baremetal) { list.machines().await } else { list.instances().await }
    }
}

struct Lists<'a> {
    config: &'a ScalewaySdConfig,
    headers: HeaderMap,
    api: &'a Api,
}

impl Lists<'_> {
    /// Lists all items at `path`, which includes the query string. Pages must be requested with a size of 100.
    async fn all(&self, path: &str, items: &'static str) -> Result<Vec<Value>, RefreshError> {
        let url = format!("{}{path}", self.config.api_url.trim_end_matches('/'));
        let next = Some(("page", while_full::<100> as _));
        self.api.list(List { url: &url, headers: self.headers.clone(), items, next }).await
    }

    async fn instances(&self) -> Result<Vec<Target>, RefreshError> {
        let ScalewaySdConfig { zone, name_filter, tags_filter, port, .. } = self.config;
        let wanted = form(&[("name", name_filter), ("tags", &tags_filter.join(","))]);
        let servers = self.all(&format!("/instance/v1/zones/{zone}/servers?per_page=100{wanted}"), "/servers").await?;
        let private = self.private_addresses(&servers).await?;
        Ok(servers.iter().filter_map(|server| instance(server, &private, *port)).collect())
    }

    /// Fetches the private interface addresses of the servers that have no other address, keyed by interface ID.
    async fn private_addresses(&self, servers: &[Value]) -> Result<BTreeMap<String, String>, RefreshError> {
        let without = servers.iter().filter(|server| host(server).is_empty());
        let ids = without.flat_map(|server| items(server, "/private_nics")).map(|interface| text(interface, "/id"));
        let ids: Vec<String> = ids.filter(|id| !id.is_empty()).collect();
        let mut found = BTreeMap::new();
        for ids in ids.chunks(INTERFACES_AT_ONCE) {
            let ids: Vec<_> = ids.iter().map(|id| ("resource_ids", &**id)).collect();
            let region = region(&self.config.zone);
            let ids = form(&ids);
            let path = format!("/ipam/v1/regions/{region}/ips?page_size=100&resource_types=instance_private_nic{ids}");
            for ip in self.all(&path, "/ips").await?.iter().filter(|ip| text(ip, "/is_ipv6") != "true") {
                let address = text(ip, "/address");
                let address = address.split('/').next().unwrap_or_default();
                found.insert(text(ip, "/resource/id"), address.to_owned());
            }
        }
        Ok(found)
    }

    async fn machines(&self) -> Result<Vec<Target>, RefreshError> {
        let ScalewaySdConfig { zone, name_filter, tags_filter, port, .. } = self.config;
        let tags: Vec<_> = tags_filter.iter().map(|tag| ("tags", &**tag)).collect();
        let wanted = form(&[("name", name_filter)]) + &form(&tags);
        let at = format!("/baremetal/v1/zones/{zone}");
        let servers = self.all(&format!("{at}/servers?page_size=100{wanted}"), "/servers").await?;
        let offers = self.all(&format!("{at}/offers?page_size=100"), "/offers").await?;
        let systems = self.all(&format!("{at}/os?page_size=100"), "/os").await?;
        Ok(servers.iter().map(|server| machine(server, &offers, &systems, *port)).collect())
    }
}

/// Returns the region of a zone: `fr-par-1` is in `fr-par`.
fn region(zone: &str) -> &str {
    zone.rsplit_once('-').map_or(zone, |(region, _)| region)
}

/// Returns the first address in the server's own record, or an empty string.
fn host(server: &Value) -> String {
    let pointers = ["/private_ip", "/public_ip/address", "/ipv6/address"];
    pointers.into_iter().map(|pointer| text(server, pointer)).find(|host| !host.is_empty()).unwrap_or_default()
}

/// Returns the target for an instance, or `None` if it has no address.
fn instance(server: &Value, private: &BTreeMap<String, String>, port: i64) -> Option<Target> {
    let mut labels = MetaLabels::new(PREFIX);
    fill(&mut labels, server, INSTANCE);
    labels.set("instance_region", region(&text(server, "/zone")));
    labels.list("instance_tags", ",", &texts(server, "/tags"));

    for (family, name) in [("inet", "instance_public_ipv4_addresses"), ("inet6", "instance_public_ipv6_addresses")] {
        let ips = items(server, "/public_ips").iter().filter(|ip| text(ip, "/family") == family);
        labels.list(name, ",", &ips.map(|ip| text(ip, "/address")).collect::<Vec<_>>());
    }
    if text(server, "/public_ip/family") != "inet6" {
        labels.set("instance_public_ipv4", text(server, "/public_ip/address"));
    }
    labels.set("instance_private_ipv4", text(server, "/private_ip"));

    let mut host = host(server);
    if host.is_empty() {
        let interfaces = items(server, "/private_nics").iter();
        host = interfaces.filter_map(|interface| private.get(&text(interface, "/id"))).next()?.clone();
        labels.set("instance_private_ipv4", &host);
    }

    Some((address(&host, port), labels.build()))
}

fn machine(server: &Value, offers: &[Value], systems: &[Value], port: i64) -> Target {
    let mut labels = MetaLabels::new(PREFIX);
    fill(&mut labels, server, MACHINE);
    let named =
        |all: &[Value], id: String| all.iter().find(|known| text(known, "/id") == id).cloned().unwrap_or_default();
    labels.set("baremetal_type", text(&named(offers, text(server, "/offer_id")), "/name"));
    let system = named(systems, text(server, "/install/os_id"));
    fill(&mut labels, &system, &[("baremetal_os_name", "/name"), ("baremetal_os_version", "/version")]);
    labels.list("baremetal_tags", ",", &texts(server, "/tags"));
    let ip = |version: &str| {
        let found = items(server, "/ips").iter().find(|ip| text(ip, "/version") == version);
        found.map(|ip| text(ip, "/address")).unwrap_or_default()
    };
    let ipv4 = ip("IPv4");
    let ipv6 = ip("IPv6");
    labels.set("baremetal_public_ipv4", &ipv4);
    labels.set("baremetal_public_ipv6", &ipv6);
    (address(if ipv4.is_empty() { &ipv6 } else { &ipv4 }, port), labels.build())
}

//! Discovers servers in Hetzner Cloud or in the older Hetzner Robot.

use std::collections::BTreeMap;

use pharos_config::discovery::{HetznerRole, HetznerSdConfig};
use serde_json::Value;

use super::super::discoverer::RefreshError;
use super::super::fields::{fill, items, text};
use super::super::inventory::{Api, Inventory, List, Target, form};
use super::super::labels::{MetaLabels, address, sanitized};

const CLOUD: &[(&str, &str)] = &[
    ("server_id", "/id"),
    ("server_name", "/name"),
    ("server_status", "/status"),
    ("public_ipv4", "/public_net/ipv4/ip"),
    ("public_ipv6_network", "/public_net/ipv6/ip"),
    ("hcloud_server_type", "/server_type/name"),
    ("hcloud_cpu_cores", "/server_type/cores"),
    ("hcloud_cpu_type", "/server_type/cpu_type"),
    ("hcloud_disk_size_gb", "/server_type/disk"),
    ("hcloud_image_name", "/image/name"),
    ("hcloud_image_description", "/image/description"),
    ("hcloud_image_os_version", "/image/os_version"),
    ("hcloud_image_os_flavor", "/image/os_flavor"),
];
const ROBOT: &[(&str, &str)] = &[
    ("server_id", "/server/server_number"),
    ("server_name", "/server/server_name"),
    ("server_status", "/server/status"),
    ("public_ipv4", "/server/server_ip"),
    ("robot_product", "/server/product"),
    ("robot_cancelled", "/server/cancelled"),
];

impl Inventory for HetznerSdConfig {
    async fn targets(&self, api: &Api) -> Result<Vec<Target>, RefreshError> {
        if self.role == Some(HetznerRole::Robot) {
            let url = "https://robot-ws.your-server.de/server";
            let servers = api.list(List { url, headers: Default::default(), items: "", next: None }).await?;
            return Ok(servers.iter().map(|server| robot(server, self.port)).collect());
        }
        let selected = form(&[("label_selector", &self.label_selector)]);
        let url = format!("https://api.hetzner.cloud/v1/servers?per_page=50{selected}");
        let servers = api.list(cloud(&url, "/servers")).await?;
        let networks = api.list(cloud("https://api.hetzner.cloud/v1/networks?per_page=50", "/networks")).await?;
        let networks = networks.iter().map(|network| (text(network, "/id"), text(network, "/name"))).collect();
        Ok(servers.iter().map(|server| of_cloud(server, &networks, self.port)).collect())
    }
}

fn cloud<'a>(url: &'a str, items: &'static str) -> List<'a> {
    let next = |page: &Value, _, _| Some(text(page, "/meta/pagination/next_page")).filter(|next| !next.is_empty());
    List { url, headers: Default::default(), items, next: Some(("page", next)) }
}

fn of_cloud(server: &Value, networks: &BTreeMap<String, String>, port: i64) -> Target {
    let mut labels = MetaLabels::new("__meta_hetzner_");
    fill(&mut labels, server, CLOUD);
    labels.set("role", "hcloud");

    // Older responses nest the location in the datacenter. The datacenter labels keep their names either way.
    for path in ["/datacenter/location", "/location"].into_iter().filter(|path| server.pointer(path).is_some()) {
        for name in ["hcloud_location", "hcloud_datacenter_location"] {
            labels.set(name, text(server, &format!("{path}/name")));
            labels.set(&format!("{name}_network_zone"), text(server, &format!("{path}/network_zone")));
        }
    }

    let memory = server.pointer("/server_type/memory").and_then(Value::as_f64);
    labels.set_if("hcloud_memory_size_gb", memory.map(|memory| memory as i64));
    let private: Vec<_> =
        items(server, "/private_net").iter().map(|of| (text(of, "/network"), text(of, "/ip"))).collect();
    let named = private.iter().filter_map(|(network, ip)| Some((networks.get(network)?, ip)));
    labels.pairs("hcloud_private_ipv4_", named);

    for (key, value) in server.pointer("/labels").and_then(Value::as_object).into_iter().flatten() {
        labels.set(&format!("hcloud_labelpresent_{}", sanitized(key)), true);
        labels.set(&format!("hcloud_label_{}", sanitized(key)), text(value, ""));
    }

    // Prometheus uses `<nil>` as the address of a server without a public IP. The first private IP is used here
    // instead.
    let public = text(server, "/public_net/ipv4/ip");
    let host = if public.is_empty() { private.first().map_or("", |(_, ip)| ip) } else { &public };
    (address(host, port), labels.build())
}

fn robot(server: &Value, port: i64) -> Target {
    let mut labels = MetaLabels::new("__meta_hetzner_");
    fill(&mut labels, server, ROBOT);
    labels.set("role", "robot");
    let datacenter = text(server, "/server/dc").to_lowercase();
    labels.set("datacenter", &datacenter);
    labels.set("robot_datacenter", &datacenter);
    let subnets = items(server, "/server/subnet").iter().map(|subnet| (text(subnet, "/ip"), text(subnet, "/mask")));
    let ipv6 = subnets.into_iter().find(|(ip, _)| ip.contains(':'));
    labels.set_if("public_ipv6_network", ipv6.map(|(ip, mask)| format!("{ip}/{mask}")));
    (address(&text(server, "/server/server_ip"), port), labels.build())
}

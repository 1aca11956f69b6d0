//! Discovers Linode instances. IP addresses are listed separately from instances.

use http::{HeaderMap, HeaderName, HeaderValue};
use pharos_config::discovery::LinodeSdConfig;
use serde_json::{Value, json};

use super::super::discoverer::RefreshError;
use super::super::fields::{fill, text, texts};
use super::super::inventory::{Api, Inventory, List, Target};
use super::super::labels::{MetaLabels, address};

const FILTER: HeaderName = HeaderName::from_static("x-filter");
const FIELDS: &[(&str, &str)] = &[
    ("instance_id", "/id"),
    ("instance_label", "/label"),
    ("image", "/image"),
    ("region", "/region"),
    ("type", "/type"),
    ("status", "/status"),
    ("group", "/group"),
    ("gpus", "/specs/gpus"),
    ("hypervisor", "/hypervisor"),
    ("specs_vcpus", "/specs/vcpus"),
];

impl Inventory for LinodeSdConfig {
    async fn targets(&self, api: &Api) -> Result<Vec<Target>, RefreshError> {
        let mut headers = HeaderMap::new();
        if !self.region.is_empty() {
            let filter = json!({ "region": self.region }).to_string();
            let filter = HeaderValue::try_from(filter).map_err(|_| RefreshError::Http("invalid region".into()))?;
            headers.insert(FILTER, filter);
        }
        let next = |page: &Value, _, number: u32| {
            let pages = page.pointer("/pages").and_then(Value::as_u64).unwrap_or(1);
            (u64::from(number) < pages).then(|| (number + 1).to_string())
        };
        let list = |url| List { url, headers: headers.clone(), items: "/data", next: Some(("page", next)) };
        let instances = api.list(list("https://api.linode.com/v4/linode/instances?page_size=500")).await?;
        let ips = api.list(list("https://api.linode.com/v4/networking/ips?page_size=500")).await?;
        let ranges = api.list(list("https://api.linode.com/v4/networking/ipv6/ranges?page_size=500")).await?;
        Ok(instances.iter().filter_map(|instance| target(self, instance, &ips, &ranges)).collect())
    }
}

/// An IP address and its reverse DNS name.
#[derive(Default)]
struct Named {
    ip: String,
    name: String,
}

impl Named {
    fn of(ip: &Value) -> Self {
        let name = text(ip, "/rdns");
        Self { ip: text(ip, "/address"), name: if name == "null" { String::new() } else { name } }
    }
}

/// Returns the target for an instance, or `None` if it has no IPv4 address.
fn target(config: &LinodeSdConfig, instance: &Value, ips: &[Value], ranges: &[Value]) -> Option<Target> {
    let mut public = Named::default();
    let mut private = Named::default();
    let mut extra = Vec::new();
    let own = texts(instance, "/ipv4");
    own.first()?;
    for ip in own.iter().flat_map(|own| ips.iter().filter(move |ip| text(ip, "/address") == *own)) {
        match ip.pointer("/public").and_then(Value::as_bool).unwrap_or_default() {
            true if public.ip.is_empty() => public = Named::of(ip),
            false if private.ip.is_empty() => private = Named::of(ip),
            _ => extra.push(text(ip, "/address")),
        }
    }

    let ipv6 = text(instance, "/ipv6");
    let ipv6 = ipv6.split('/').next().unwrap_or_default();
    let is_own = |of: &&Value, field: &str| !ipv6.is_empty() && text(of, field) == ipv6;
    let public_ipv6 = ips.iter().rfind(|ip| is_own(ip, "/address")).map(Named::of).unwrap_or_default();
    let ranges = ranges.iter().filter(|range| is_own(range, "/route_target"));
    let ranges: Vec<_> = ranges.map(|of| format!("{}/{}", text(of, "/range"), text(of, "/prefix"))).collect();

    let mut labels = MetaLabels::new("__meta_linode_");
    fill(&mut labels, instance, FIELDS);
    let addresses = [("private_ipv4", &private), ("public_ipv4", &public), ("public_ipv6", &public_ipv6)];
    for (name, address) in addresses {
        labels.set(name, &address.ip);
        labels.set(&format!("{name}_rdns"), &address.name);
    }

    // The API reports the transfer quota in GB, and the other sizes in MB.
    for (name, unit_bytes) in [("disk", 1 << 20), ("memory", 1 << 20), ("transfer", 1 << 30)] {
        let size = instance.pointer(&format!("/specs/{name}")).and_then(Value::as_u64).unwrap_or(0);
        labels.set(&format!("specs_{name}_bytes"), size.saturating_mul(unit_bytes));
    }

    let has_backups = text(instance, "/backups/enabled") == "true";
    labels.set("backups", if has_backups { "enabled" } else { "disabled" });
    labels.list("tags", &config.tag_separator, &texts(instance, "/tags"));
    labels.list("extra_ips", &config.tag_separator, &extra);
    labels.list("ipv6_ranges", &config.tag_separator, &ranges);

    Some((address(&public.ip, config.port), labels.build()))
}

//! Discovers Vultr instances.

use pharos_config::discovery::VultrSdConfig;

use super::super::discoverer::RefreshError;
use super::super::fields::{fill, text, texts};
use super::super::inventory::{Api, Inventory, List, Target};
use super::super::labels::{MetaLabels, address};

const FIELDS: &[(&str, &str)] = &[
    ("instance_id", "/id"),
    ("instance_label", "/label"),
    ("instance_os", "/os"),
    ("instance_os_id", "/os_id"),
    ("instance_region", "/region"),
    ("instance_plan", "/plan"),
    ("instance_main_ip", "/main_ip"),
    ("instance_main_ipv6", "/v6_main_ip"),
    ("instance_internal_ip", "/internal_ip"),
    ("instance_hostname", "/hostname"),
    ("instance_server_status", "/server_status"),
    ("instance_vcpu_count", "/vcpu_count"),
    ("instance_ram_mb", "/ram"),
    ("instance_allowed_bandwidth_gb", "/allowed_bandwidth"),
    ("instance_disk_gb", "/disk"),
];

impl Inventory for VultrSdConfig {
    async fn targets(&self, api: &Api) -> Result<Vec<Target>, RefreshError> {
        let instances = api.list(List {
            url: "https://api.vultr.com/v2/instances?per_page=100",
            headers: Default::default(),
            items: "/instances",
            next: Some(("cursor", |page, _, _| Some(text(page, "/meta/links/next")).filter(|next| !next.is_empty()))),
        });
        let target = |instance: &_| {
            let mut labels = MetaLabels::new("__meta_vultr_");
            fill(&mut labels, instance, FIELDS);
            labels.list("instance_features", ",", &texts(instance, "/features"));
            labels.list("instance_tags", ",", &texts(instance, "/tags"));
            (address(&text(instance, "/main_ip"), self.port), labels.build())
        };
        Ok(instances.await?.iter().map(target).collect())
    }
}

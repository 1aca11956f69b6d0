//! Discovers the application instances that are registered in Eureka.

use http::HeaderMap;
use pharos_config::discovery::EurekaSdConfig;
use serde_json::Value;

use super::discoverer::RefreshError;
use super::fields::{fill, pairs, text};
use super::inventory::{Api, Inventory, Target, inventories};
use super::labels::{MetaLabels, address};
use super::xml::items;

const FIELDS: &[(&str, &str)] = &[
    ("hostname", "/hostName"),
    ("homepage_url", "/homePageUrl"),
    ("statuspage_url", "/statusPageUrl"),
    ("healthcheck_url", "/healthCheckUrl"),
    ("ip_addr", "/ipAddr"),
    ("vip_address", "/vipAddress"),
    ("secure_vip_address", "/secureVipAddress"),
    ("status", "/status"),
    ("port", "/port"),
    ("port_enabled", "/port@enabled"),
    ("secure_port", "/securePort"),
    ("secure_port_enabled", "/securePort@enabled"),
    ("datacenterinfo_name", "/dataCenterInfo/name"),
    ("country_id", "/countryId"),
    ("id", "/instanceId"),
];

inventories! { EurekaDiscovery: EurekaSdConfig, "eureka"; }

impl Inventory for EurekaSdConfig {
    async fn targets(&self, api: &Api) -> Result<Vec<Target>, RefreshError> {
        let url = api.clouds.url(&format!("{}/apps", self.server))?;
        let found = api.client.get(&url, &HeaderMap::new()).await?.xml("applications", "metadata")?;
        let instances = items(&found, "/application").iter().flat_map(|application| {
            let name = text(application, "/name");
            items(application, "/instance").iter().map(move |instance| target(&name, instance))
        });
        Ok(instances.collect())
    }
}

fn target(application: &str, instance: &Value) -> Target {
    let mut labels = MetaLabels::new("__meta_eureka_app_instance_");
    labels.pairs("metadata_", pairs(instance, "/metadata"));
    labels.pairs("datacenterinfo_metadata_", pairs(instance, "/dataCenterInfo/metadata"));
    fill(&mut labels, instance, FIELDS);
    labels.set_plain("__meta_eureka_app_name", application);
    labels.set_plain("instance", text(instance, "/instanceId"));
    let port = text(instance, "/port");
    (address(&text(instance, "/hostName"), if port.is_empty() { "80" } else { &port }), labels.build())
}

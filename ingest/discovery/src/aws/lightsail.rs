//! Discovers Lightsail instances.

use pharos_config::discovery::AwsTargets;
use serde_json::json;

use super::super::discoverer::RefreshError;
use super::super::fields::{fill, fill_tags, items, text, texts};
use super::super::inventory::Target;
use super::super::labels::{MetaLabels, address};
use super::service::{Pages, Service};

const FIELDS: &[(&str, &str)] = &[
    ("private_ip", "/privateIpAddress"),
    ("public_ip", "/publicIpAddress"),
    ("availability_zone", "/location/availabilityZone"),
    ("blueprint_id", "/blueprintId"),
    ("bundle_id", "/bundleId"),
    ("instance_name", "/name"),
    ("instance_state", "/state/name"),
    ("instance_support_code", "/supportCode"),
];

pub(super) async fn targets(service: &Service, wanted: &AwsTargets) -> Result<Vec<Target>, RefreshError> {
    let region = service.region().await?;
    let pages = Pages { items: "/instances", next: ("pageToken", "/nextPageToken") };
    let instances = service.list("GetInstances", json!({}), &pages).await?;
    let with_address = instances.iter().filter(|instance| !text(instance, "/privateIpAddress").is_empty());
    let targets = with_address.map(|instance| {
        let mut labels = MetaLabels::new("__meta_lightsail_");
        fill_tags(&mut labels, "tag_", items(instance, "/tags"));
        fill(&mut labels, instance, FIELDS);
        labels.set("region", &region);
        labels.list("ipv6_addresses", ",", &texts(instance, "/ipv6Addresses"));
        (address(&text(instance, "/privateIpAddress"), wanted.port), labels.build())
    });
    Ok(targets.collect())
}

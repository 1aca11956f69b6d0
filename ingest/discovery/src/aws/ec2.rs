//! Discovers EC2 instances. Stopped instances are targets too, unless a filter excludes them.

use std::collections::BTreeMap;

use pharos_config::discovery::AwsTargets;
use serde_json::{Value, json};
use tracing::debug;

use super::super::discoverer::RefreshError;
use super::super::fields::{fill, fill_tags, text};
use super::super::inventory::Target;
use super::super::labels::{MetaLabels, address, surrounded};
use super::super::xml::items;
use super::service::{Pages, Protocol, Service};

pub(super) const PROTOCOL: Protocol = Protocol::Query("2016-11-15");
pub(super) const NEXT: (&str, &str) = ("NextToken", "/nextToken");
const FIELDS: &[(&str, &str)] = &[
    ("instance_id", "/instanceId"),
    ("ami", "/imageId"),
    ("instance_state", "/instanceState/name"),
    ("instance_type", "/instanceType"),
    ("instance_lifecycle", "/instanceLifecycle"),
    ("architecture", "/architecture"),
    ("platform", "/platform"),
    ("private_ip", "/privateIpAddress"),
    ("private_dns_name", "/privateDnsName"),
    ("availability_zone", "/placement/availabilityZone"),
];
const PUBLIC: &[(&str, &str)] = &[("public_ip", "/ipAddress"), ("public_dns_name", "/dnsName")];
const NETWORK: &[(&str, &str)] = &[("vpc_id", "/vpcId"), ("primary_subnet_id", "/subnetId")];

pub(super) struct Instances {
    service: Service,
    /// Availability zone IDs by zone name, which differs between accounts. Requested on each refresh until a request
    /// succeeds.
    zones: Option<BTreeMap<String, String>>,
}

impl Instances {
    pub(super) fn new(service: Service) -> Self {
        Self { service, zones: None }
    }

    pub(super) async fn targets(&mut self, wanted: &AwsTargets) -> Result<Vec<Target>, RefreshError> {
        if self.zones.is_none() {
            match self.service.request("DescribeAvailabilityZones", &json!({})).await {
                Ok(zones) => {
                    let zones = items(&zones, "/availabilityZoneInfo/item").iter();
                    self.zones = Some(zones.map(|zone| (text(zone, "/zoneName"), text(zone, "/zoneId"))).collect());
                }
                Err(error) => debug!(%error, "unable to describe availability zones"),
            }
        }

        let region = self.service.region().await?;
        let filters = wanted.filters.iter().map(|filter| json!({ "Name": filter.name, "Value": filter.values }));
        // 1000 is the maximum page size.
        let parameters = json!({ "MaxResults": 1000, "Filter": filters.collect::<Vec<_>>() });
        let pages = Pages { items: "/reservationSet/item", next: NEXT };
        let reservations = self.service.list("DescribeInstances", parameters, &pages).await?;

        let mut targets = Vec::new();
        for reservation in &reservations {
            for instance in items(reservation, "/instancesSet/item") {
                let Some((host, mut labels)) = self.target(instance) else { continue };
                labels.set("region", &region);
                labels.set("owner_id", text(reservation, "/ownerId"));
                targets.push((address(&host, wanted.port), labels.build()));
            }
        }
        Ok(targets)
    }

    /// Returns the host and labels of an instance, or `None` if it has no address.
    fn target(&self, instance: &Value) -> Option<(String, MetaLabels)> {
        let is_in_network = !text(instance, "/vpcId").is_empty();
        let (ipv6, primary_ipv6) = if is_in_network { ipv6_addresses(instance) } else { Default::default() };
        let default_ipv6 = primary_ipv6.iter().chain(&ipv6).find(|ip| !ip.is_empty());
        let private = text(instance, "/privateIpAddress");
        let host = Some(&private).filter(|ip| !ip.is_empty()).or(default_ipv6)?.clone();

        let mut labels = MetaLabels::new("__meta_ec2_");
        fill_tags(&mut labels, "tag_", items(instance, "/tagSet/item"));
        fill(&mut labels, instance, FIELDS);
        if !text(instance, "/ipAddress").is_empty() {
            fill(&mut labels, instance, PUBLIC);
        }

        let zone = text(instance, "/placement/availabilityZone");
        labels.set_if("availability_zone_id", self.zones.as_ref().and_then(|zones| zones.get(&zone)));
        labels.set_if("default_ipv6_address", default_ipv6);
        labels.list("ipv6_addresses", ",", &ipv6);
        labels.list("primary_ipv6_addresses", ",", &primary_ipv6);

        if is_in_network {
            fill(&mut labels, instance, NETWORK);
            let mut subnets: Vec<String> = Vec::new();
            for interface in items(instance, "/networkInterfaceSet/item") {
                let subnet = text(interface, "/subnetId");
                if !subnet.is_empty() && !subnets.contains(&subnet) {
                    subnets.push(subnet);
                }
            }
            labels.set("subnet_id", surrounded(",", &subnets));
        }

        Some((host, labels))
    }
}

/// Returns all IPv6 addresses of an instance, and its primary IPv6 addresses. The primary addresses are indexed by
/// device number, with empty strings in the gaps.
fn ipv6_addresses(instance: &Value) -> (Vec<String>, Vec<String>) {
    /// Upper bound on the device index. AWS currently allows at most 15 devices per instance.
    const DEVICES_MAX: usize = 256;

    let mut all = Vec::new();
    let mut primary = Vec::<String>::new();
    let interfaces = items(instance, "/networkInterfaceSet/item").iter();
    for interface in interfaces.filter(|interface| !text(interface, "/subnetId").is_empty()) {
        for found in items(interface, "/ipv6AddressesSet/item") {
            let ip = text(found, "/ipv6Address");
            if ip.is_empty() {
                continue;
            }

            let device =
                text(interface, "/attachment/deviceIndex").parse::<usize>().ok().filter(|device| *device < DEVICES_MAX);
            if let Some(device) = device.filter(|_| text(found, "/isPrimaryIpv6") == "true") {
                primary.resize(primary.len().max(device + 1), String::new());
                primary[device].clone_from(&ip);
            }
            all.push(ip);
        }
    }

    (all, primary)
}

//! Builds the target group and labels for the instances of a Consul service.

use std::collections::BTreeMap;

use pharos_config::TargetGroup;

use super::super::fields::fields;
use super::super::labels::{MetaLabels, address, group as group_of, surrounded};

const PREFIX: &str = "__meta_consul_";

fields! { "PascalCase"
    struct Instance { node: Node, service: Service, checks: Vec<Check>, }
    struct Node {
        node: String,
        address: String,
        meta: BTreeMap<String, String>,
        tagged_addresses: BTreeMap<String, String>,
    }
    struct Service {
        #[serde(rename = "ID")]
        id: String,
        address: String,
        port: i64,
        tags: Vec<String>,
        meta: BTreeMap<String, String>,
        namespace: String,
        partition: String,
    }
    struct Check {
        #[serde(rename = "CheckID")]
        check_id: String,
        status: String,
    }
}

pub(super) fn group(name: &str, datacenter: &str, separator: &str, instances: &[Instance]) -> TargetGroup {
    let mut common = MetaLabels::new(PREFIX);
    common.set("service", name);
    common.set("dc", datacenter);
    let targets = instances.iter().map(|instance| target(instance, separator)).collect();
    TargetGroup { common: common.build(), ..group_of(name, targets) }
}

fn target(Instance { node, service, checks }: &Instance, separator: &str) -> (String, pharos_model::LabelSet) {
    let mut labels = MetaLabels::new(PREFIX);
    labels.pairs("metadata_", &node.meta);
    labels.pairs("service_metadata_", &service.meta);
    labels.pairs("tagged_address_", &node.tagged_addresses);
    labels.set("address", &node.address);
    labels.set("node", &node.node);
    labels.set("namespace", &service.namespace);
    labels.set("partition", &service.partition);
    labels.set("service_address", &service.address);
    labels.set("service_port", service.port);
    labels.set("service_id", &service.id);
    // The label is set even if there are no tags.
    labels.set("tags", surrounded(separator, &service.tags));
    labels.set("health", health(checks));
    // A service may be registered through a node other than the one it runs on.
    let host = if service.address.is_empty() { &node.address } else { &service.address };
    (address(host, service.port), labels.build())
}

/// Returns the worst status of all checks, or an empty string if a check has an unknown status.
fn health(checks: &[Check]) -> &'static str {
    let is_maintenance =
        |check: &&Check| check.check_id == "_node_maintenance" || check.check_id.starts_with("_service_maintenance:");
    let states = ["passing", "warning", "critical"];
    let rank = |check: &Check| states.iter().position(|state| *state == check.status);
    let ranks: Option<Vec<usize>> = checks.iter().filter(|check| !is_maintenance(check)).map(rank).collect();
    match ranks {
        None => "",
        Some(_) if checks.iter().any(|check| is_maintenance(&check)) => "maintenance",
        Some(ranks) => states[ranks.into_iter().max().unwrap_or(0)],
    }
}

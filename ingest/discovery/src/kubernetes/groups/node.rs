//! The `node` role: one target for the kubelet of each node.

use std::collections::BTreeMap;

use pharos_config::TargetGroup;
use tracing::warn;

use super::super::labels::{MetaLabels, address, sanitized};
use super::super::object::Node;
use super::{add, empty};

/// Node address types in order of preference. The target uses the first address of the most preferred type that the
/// node has.
const PREFERRED: [&str; 6] = ["InternalIP", "InternalDNS", "ExternalIP", "ExternalDNS", "LegacyHostIP", "Hostname"];

pub(super) fn group(node: &Node) -> TargetGroup {
    let name = &node.metadata.name;
    let mut group = empty("node", name);
    let mut addresses: BTreeMap<&str, &str> = BTreeMap::new();
    for found in &node.status.addresses {
        addresses.entry(&found.address_type).or_insert(&found.address);
    }
    let Some(host) = PREFERRED.iter().find_map(|wanted| addresses.get(wanted)) else {
        warn!(node = &**name, "no node address found");
        return group;
    };
    let mut labels = MetaLabels::default();
    labels.set("node_provider_id", &node.spec.provider_id);
    for condition in &node.status.conditions {
        let condition_type = sanitized(&condition.condition_type.to_lowercase());
        labels.set(&format!("node_condition_{condition_type}"), &condition.status.to_lowercase());
    }
    labels.object("node", &node.metadata);
    group.common = labels.build();
    let mut target = MetaLabels::default();
    target.set_plain("instance", name);
    for (address_type, address) in &addresses {
        target.set(&format!("node_address_{}", sanitized(address_type)), address);
    }
    add(&mut group, address(host, node.status.daemon_endpoints.kubelet_endpoint.port), &target);
    group
}

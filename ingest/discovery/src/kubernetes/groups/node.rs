//! The `node` role: one target for the kubelet of each node.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use pharos_config::TargetGroup;
use tracing::warn;

use super::super::labels::{MetaLabels, address, sanitized};
use super::super::object::Node;
use super::{add, empty};

/// Node address types in order of preference. The target uses the first address of the most preferred type that the
/// node has.
const PREFERRED: [&str; 6] = ["InternalIP", "InternalDNS", "ExternalIP", "ExternalDNS", "LegacyHostIP", "Hostname"];
const READY_LABEL: &str = "__meta_kubernetes_node_condition_ready";
const REPLACED_LABEL: &str = "__meta_kubernetes_node_replaced";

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

/// Labels each node whose readiness is unknown, if a node that reports its readiness has its address. The jobs for
/// kubelets drop such nodes, and relabelling alone cannot compare targets.
pub(in super::super) fn mark_replaced(groups: &mut [Arc<TargetGroup>]) {
    let is_lost = |group: &TargetGroup| group.common.get(READY_LABEL).is_none_or(|ready| ready == "unknown");
    let host = |group: &TargetGroup| Some(group.targets.first()?.rsplit_once(':')?.0.to_owned());
    let in_use: HashSet<String> = groups.iter().filter(|it| !is_lost(it)).filter_map(|it| host(it)).collect();
    for group in groups {
        if is_lost(group) && host(group).is_some_and(|host| in_use.contains(&host)) {
            let group = Arc::make_mut(group);
            group.common = group.common.with(REPLACED_LABEL, "true");
        }
    }
}

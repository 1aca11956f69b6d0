//! The `endpointslice` role: like `endpoints`, but for the EndpointSlice objects that superseded Endpoints.

use pharos_config::TargetGroup;

use super::super::labels::{MetaLabels, address};
use super::super::object::{Endpoint, EndpointSlice, Service, SlicePort};
use super::endpoints::Pods;
use super::{Reader, add, empty, service};

/// The label of a slice that names its service.
const SERVICE_NAME: &str = "kubernetes.io/service-name";

pub(super) fn group(slice: &EndpointSlice, reader: &Reader<'_>) -> TargetGroup {
    let meta = &slice.metadata;
    let mut group = empty("endpointslice", &meta.key());

    let mut labels = MetaLabels::default();
    labels.set("namespace", &meta.namespace);
    labels.set("endpointslice_address_type", &slice.address_type);
    labels.object("endpointslice", meta);
    let service = meta.labels.get(SERVICE_NAME).and_then(|name| reader.service(&meta.namespace, name));
    if let Some(service) = service {
        labels.merge(&service::common_labels(service));
    }
    reader.attach_namespace(&mut labels, &meta.namespace);
    group.common = labels.build();

    if service.is_some_and(|service| is_second_family(service, &slice.address_type)) {
        return group;
    }

    let mut pods = Pods::default();
    for endpoint in &slice.endpoints {
        for port in &slice.ports {
            for ip in &endpoint.addresses {
                let mut target = endpoint_labels(endpoint, port, reader);
                if let Some(found) = pods.find(endpoint.target_ref.as_ref(), reader) {
                    match port.port {
                        Some(port) => found.add_to(&mut target, port, None),
                        None => found.add_without_port(&mut target),
                    }
                }
                add(&mut group, port.port.map_or(ip.to_string(), |port| address(ip, port)), &target);
            }
        }
    }

    pods.add_other_ports(&mut group);
    group
}

/// Returns whether `address_type` is the secondary IP family of a dual-stack service. Such endpoints are already
/// targets under their primary address.
fn is_second_family(service: &Service, address_type: &str) -> bool {
    let is_dual = matches!(&*service.spec.ip_family_policy, "PreferDualStack" | "RequireDualStack");
    is_dual && service.spec.ip_families.first().is_some_and(|first| &**first != address_type)
}

fn endpoint_labels(endpoint: &Endpoint, port: &SlicePort, reader: &Reader<'_>) -> MetaLabels {
    let mut labels = MetaLabels::default();
    labels.set_if("endpointslice_port_name", port.name.as_deref());
    labels.set_if("endpointslice_port_protocol", port.protocol.as_deref());
    labels.set_if("endpointslice_port", port.port.map(|port| port.to_string()).as_deref());
    labels.set_if("endpointslice_port_app_protocol", port.app_protocol.as_deref());

    let conditions = &endpoint.conditions;
    for (name, holds) in
        [("ready", conditions.ready), ("serving", conditions.serving), ("terminating", conditions.terminating)]
    {
        let holds = holds.map(|holds| if holds { "true" } else { "false" });
        labels.set_if(&format!("endpointslice_endpoint_conditions_{name}"), holds);
    }

    labels.set_if("endpointslice_endpoint_hostname", endpoint.hostname.as_deref());
    if let Some(target) = &endpoint.target_ref {
        labels.set("endpointslice_address_target_kind", &target.kind);
        labels.set("endpointslice_address_target_name", &target.name);
    }
    labels.set_if("endpointslice_endpoint_node_name", endpoint.node_name.as_deref());
    labels.set_if("endpointslice_endpoint_zone", endpoint.zone.as_deref());
    let topology = "endpointslice_endpoint_topology_";
    labels.pairs(topology, &format!("{topology}present_"), &endpoint.deprecated_topology);

    let itself = endpoint.target_ref.as_ref().filter(|target| &*target.kind == "Node").map(|target| &*target.name);
    reader.attach_node(&mut labels, itself.or(endpoint.node_name.as_deref()));
    labels
}

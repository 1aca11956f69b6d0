//! The `endpoints` role: one target for each endpoint address and port of a service, and one for every other port of
//! the backing pods.

use std::collections::BTreeMap;

use pharos_config::TargetGroup;

use super::super::labels::{MetaLabels, address};
use super::super::object::{EndpointAddress, Endpoints, Meta, Pod, Reference, ServicePort};
use super::pod::{POD, common_labels, container_labels, containers, port_labels};
use super::{Reader, add, empty, service};

/// The annotation that marks an Endpoints object as truncated.
const OVER_CAPACITY: &str = "endpoints.kubernetes.io/over-capacity";

pub(super) fn group(endpoints: &Endpoints, reader: &Reader<'_>) -> TargetGroup {
    let meta = &endpoints.metadata;
    let mut group = empty("endpoints", &meta.key());

    let mut labels = MetaLabels::default();
    labels.set("namespace", &meta.namespace);
    if let Some(service) = reader.service(&meta.namespace, &meta.name) {
        labels.merge(&service::common_labels(service));
    }
    labels.object("endpoints", meta);
    reader.attach_namespace(&mut labels, &meta.namespace);
    group.common = labels.build();

    let mut pods = Pods::default();
    for subset in &endpoints.subsets {
        for port in &subset.ports {
            let ready = subset.addresses.iter().map(|address| (address, "true"));
            let not_ready = subset.not_ready_addresses.iter().map(|address| (address, "false"));
            for (at, is_ready) in ready.chain(not_ready) {
                let mut target = address_labels(at, port, is_ready, reader);
                if let Some(found) = pods.find(at.target_ref.as_ref(), reader) {
                    found.add_to(&mut target, port.port, Some(&port.protocol));
                }
                add(&mut group, address(&at.ip, port.port), &target);
            }
        }
    }

    pods.add_other_ports(&mut group);
    group
}

/// Returns whether the object is truncated because there are more endpoints than it can hold.
pub(in super::super) fn is_over_capacity(endpoints: &Endpoints) -> bool {
    let Meta { annotations, labels, .. } = &endpoints.metadata;
    annotations.get(OVER_CAPACITY).or_else(|| labels.get(OVER_CAPACITY)).is_some()
}

fn address_labels(at: &EndpointAddress, port: &ServicePort, is_ready: &str, reader: &Reader<'_>) -> MetaLabels {
    let mut labels = MetaLabels::default();
    labels.set("endpoint_port_name", &port.name);
    labels.set("endpoint_port_protocol", &port.protocol);
    labels.set("endpoint_ready", is_ready);
    if let Some(target) = &at.target_ref {
        labels.set("endpoint_address_target_kind", &target.kind);
        labels.set("endpoint_address_target_name", &target.name);
    }
    labels.set_if("endpoint_node_name", at.node_name.as_deref());
    labels.set("endpoint_hostname", &at.hostname);
    let itself = at.target_ref.as_ref().filter(|target| &*target.kind == "Node").map(|target| &*target.name);
    reader.attach_node(&mut labels, at.node_name.as_deref().or(itself));
    labels
}

/// The pods that a group's endpoints refer to, sorted by name.
#[derive(Default)]
pub(super) struct Pods<'a>(BTreeMap<String, EndpointPod<'a>>);

/// A pod behind an endpoint.
pub(super) struct EndpointPod<'a> {
    pod: &'a Pod,
    labels: MetaLabels,
    /// The ports that already have a target.
    ports: Vec<i32>,
}

impl<'a> Pods<'a> {
    /// Returns the pod that `target` refers to, or `None` if it is not a pod or is unknown.
    pub(super) fn find(&mut self, target: Option<&Reference>, reader: &Reader<'a>) -> Option<&mut EndpointPod<'a>> {
        let target = target.filter(|target| &*target.kind == POD)?;
        let key = format!("{}/{}", target.namespace, target.name);
        if !self.0.contains_key(&key) {
            let pod = reader.pod(&target.namespace, &target.name)?;
            self.0.insert(key.clone(), EndpointPod { pod, labels: common_labels(pod, reader), ports: Vec::new() });
        }
        self.0.get_mut(&key)
    }

    /// Adds targets for the container ports that no endpoint covers.
    pub(super) fn add_other_ports(&self, group: &mut TargetGroup) {
        for EndpointPod { pod, labels, ports } in self.0.values().filter(|met| !met.pod.status.pod_ip.is_empty()) {
            for (container, is_init) in containers(pod) {
                for port in container.ports.iter().filter(|port| !ports.contains(&port.container_port)) {
                    let mut target = labels.clone();
                    container_labels(&mut target, container, is_init);
                    port_labels(&mut target, port, &port.protocol);
                    add(group, address(&pod.status.pod_ip, port.container_port), &target);
                }
            }
        }
    }
}

impl EndpointPod<'_> {
    /// Adds the labels of the pod, and of the container that listens on `port`, to a target. If `protocol` is given, it
    /// is the endpoint's and overrides the container port's.
    pub(super) fn add_to(&mut self, target: &mut MetaLabels, port: i32, protocol: Option<&str>) {
        target.merge(&self.labels);
        for (container, is_init) in containers(self.pod) {
            if let Some(found) = container.ports.iter().find(|found| found.container_port == port) {
                container_labels(target, container, is_init);
                port_labels(target, found, protocol.unwrap_or(&found.protocol));
            }
        }
        if !self.ports.contains(&port) {
            self.ports.push(port);
        }
    }

    /// Adds only the pod's labels, for a target that has no port.
    pub(super) fn add_without_port(&self, target: &mut MetaLabels) {
        target.merge(&self.labels);
    }
}

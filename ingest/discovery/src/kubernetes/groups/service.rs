//! The `service` role: one target for each port, addressed by the service's cluster DNS name.

use pharos_config::TargetGroup;

use super::super::labels::{MetaLabels, address};
use super::super::object::Service;
use super::{Reader, add, empty};

pub(super) fn group(service: &Service, reader: &Reader<'_>) -> TargetGroup {
    let meta = &service.metadata;
    let spec = &service.spec;
    let mut group = empty("svc", &meta.key());
    let mut labels = common_labels(service);
    reader.attach_namespace(&mut labels, &meta.namespace);
    group.common = labels.build();

    for port in &spec.ports {
        let mut target = MetaLabels::default();
        target.set("service_port_name", &port.name);
        target.set("service_port_number", &port.port.to_string());
        target.set("service_port_protocol", &port.protocol);
        target.set("service_type", &spec.service_type);
        match &*spec.service_type {
            "ExternalName" => target.set("service_external_name", &spec.external_name),
            _ => target.set("service_cluster_ip", &spec.cluster_ip),
        }
        if &*spec.service_type == "LoadBalancer" {
            target.set("service_loadbalancer_ip", &spec.load_balancer_ip);
            target.set("service_loadbalancer_ips", &load_balancer_ips(service));
        }
        add(&mut group, address(&format!("{}.{}.svc", meta.name, meta.namespace), port.port), &target);
    }

    group
}

/// Returns the service's labels, which the targets behind the service also get.
pub(super) fn common_labels(service: &Service) -> MetaLabels {
    let mut labels = MetaLabels::default();
    labels.set("namespace", &service.metadata.namespace);
    labels.object("service", &service.metadata);
    labels
}

/// Returns the assigned load balancer IPs, with a comma before and after each.
fn load_balancer_ips(service: &Service) -> String {
    let found = service.status.load_balancer.ingress.iter().map(|ingress| &*ingress.ip);
    let found: Vec<&str> = found.filter(|ip| !ip.is_empty()).collect();
    if found.is_empty() { String::new() } else { format!(",{},", found.join(",")) }
}

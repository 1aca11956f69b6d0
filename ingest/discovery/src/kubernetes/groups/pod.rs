//! The `pod` role: one target for each port of each container. The same labels are used for the pods behind endpoints.

use pharos_config::TargetGroup;

use super::super::kind::Kind;
use super::super::labels::{MetaLabels, address};
use super::super::object::{Container, ContainerPort, ContainerStatus, Pod};
use super::{Reader, add, empty};

/// The value of `kind` in a reference to a pod.
pub(super) const POD: &str = "Pod";

pub(super) fn group(pod: &Pod, reader: &Reader<'_>) -> TargetGroup {
    let meta = &pod.metadata;
    let ip = &pod.status.pod_ip;
    let mut group = empty("pod", &meta.key());
    // A pod that is starting or was evicted has no IP.
    if ip.is_empty() {
        return group;
    }
    // An unknown node is one that the selectors exclude, so its pods are skipped too.
    if reader.attach.node && reader.node(&pod.spec.node_name).is_none() {
        return group;
    }

    let mut labels = common_labels(pod, reader);
    labels.set("namespace", &meta.namespace);
    reader.attach_node(&mut labels, Some(&pod.spec.node_name));
    reader.attach_namespace(&mut labels, &meta.namespace);
    group.common = labels.build();

    for (container, is_init) in containers(pod) {
        let mut target = MetaLabels::default();
        container_labels(&mut target, container, is_init);
        target.set("pod_container_id", container_id(pod, &container.name, is_init));

        if container.ports.is_empty() {
            add(&mut group, ip.to_string(), &target);
        }
        for port in &container.ports {
            let mut target = target.clone();
            port_labels(&mut target, port, &port.protocol);
            add(&mut group, address(ip, port.container_port), &target);
        }
    }

    group
}

/// Returns the containers and then the init containers, each with a flag that is true for init containers.
pub(super) fn containers(pod: &Pod) -> impl Iterator<Item = (&Container, bool)> {
    let init = pod.spec.init_containers.iter().map(|container| (container, true));
    pod.spec.containers.iter().map(|container| (container, false)).chain(init)
}

/// Returns the labels that all targets of a pod share, except for the namespace.
pub(super) fn common_labels(pod: &Pod, reader: &Reader<'_>) -> MetaLabels {
    let meta = &pod.metadata;
    let status = &pod.status;
    let ready = status.conditions.iter().find(|condition| &*condition.condition_type == "Ready");

    let mut labels = MetaLabels::default();
    labels.set("pod_ip", &status.pod_ip);
    labels.set("pod_ready", &ready.map_or("unknown".to_owned(), |condition| condition.status.to_lowercase()));
    labels.set("pod_phase", &status.phase);
    labels.set("pod_node_name", &pod.spec.node_name);
    labels.set("pod_host_ip", &status.host_ip);
    labels.set("pod_uid", &meta.uid);
    labels.object("pod", meta);

    let Some(owner) = meta.controller() else { return labels };
    labels.set("pod_controller_kind", &owner.kind);
    labels.set("pod_controller_name", &owner.name);

    // Finds the name of the owner's own controller, if that is of the wanted kind.
    let above = |kind: Kind, wanted: &str| {
        let above = reader.bare(kind, &meta.namespace, &owner.name)?.metadata.controller()?;
        (&*above.kind == wanted).then_some(&*above.name)
    };
    match &*owner.kind {
        "ReplicaSet" if reader.attach.deployment => {
            labels.set_if("pod_deployment_name", above(Kind::ReplicaSet, "Deployment"));
        }
        "Job" => {
            if reader.attach.job {
                labels.set("pod_job_name", &owner.name);
            }
            if reader.attach.cronjob {
                labels.set_if("pod_cronjob_name", above(Kind::Job, "CronJob"));
            }
        }
        _ => {}
    }

    labels
}

pub(super) fn container_labels(labels: &mut MetaLabels, container: &Container, is_init: bool) {
    labels.set("pod_container_name", &container.name);
    labels.set("pod_container_image", &container.image);
    labels.set("pod_container_init", if is_init { "true" } else { "false" });
}

pub(super) fn port_labels(labels: &mut MetaLabels, port: &ContainerPort, protocol: &str) {
    labels.set("pod_container_port_name", &port.name);
    labels.set("pod_container_port_number", &port.container_port.to_string());
    labels.set("pod_container_port_protocol", protocol);
}

fn container_id<'a>(pod: &'a Pod, name: &str, is_init: bool) -> &'a str {
    let statuses: &[ContainerStatus] =
        if is_init { &pod.status.init_container_statuses } else { &pod.status.container_statuses };
    statuses.iter().find(|status| &*status.name == name).map_or("", |status| &status.container_id)
}

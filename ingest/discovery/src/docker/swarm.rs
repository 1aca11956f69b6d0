//! Builds the targets for the nodes, services and tasks of a swarm.

use std::collections::BTreeMap;

use pharos_config::TargetGroup;
use serde::de::IgnoredAny;

use super::super::fields::fields;
use super::super::labels::{MetaLabels, address, group};
use super::Network;

const PREFIX: &str = "__meta_dockerswarm_";
const SOURCE: &str = "DockerSwarm";

type Pairs = BTreeMap<String, String>;

fields! { "PascalCase"
    struct Node {
        #[serde(rename = "ID")]
        id: String,
        spec: NodeSpec,
        description: NodeDescription,
        status: NodeStatus,
        manager_status: Option<ManagerStatus>,
    }
    struct NodeSpec { role: String, availability: String, labels: Pairs, }
    struct NodeDescription { hostname: String, platform: Platform, engine: Engine, }
    struct Platform {
        architecture: String,
        #[serde(rename = "OS")]
        os: String,
    }
    struct Engine { engine_version: String, }
    struct NodeStatus { state: String, addr: String, }
    struct ManagerStatus { leader: bool, reachability: String, addr: String, }

    struct Service {
        #[serde(rename = "ID")]
        id: String,
        spec: ServiceSpec,
        endpoint: ServiceEndpoint,
        update_status: UpdateStatus,
    }
    struct ServiceSpec { name: String, labels: Pairs, mode: Mode, task_template: TaskSpec, }
    struct Mode { replicated: Option<Present>, global: Option<Present>, }
    struct TaskSpec { container_spec: ContainerSpec, }
    struct ContainerSpec { image: String, hostname: String, labels: Pairs, }
    struct ServiceEndpoint {
        ports: Vec<Port>,
        #[serde(rename = "VirtualIPs")]
        virtual_ips: Vec<VirtualIp>,
    }
    struct VirtualIp {
        #[serde(rename = "NetworkID")]
        network_id: String,
        addr: String,
    }
    struct Port { name: String, protocol: String, published_port: u16, publish_mode: String, }
    struct UpdateStatus { state: String, }

    struct Task {
        #[serde(rename = "ID")]
        id: String,
        #[serde(rename = "ServiceID")]
        service_id: String,
        #[serde(rename = "NodeID")]
        node_id: String,
        slot: i64,
        desired_state: String,
        spec: TaskSpec,
        status: TaskStatus,
        networks_attachments: Vec<Attachment>,
    }
    struct TaskStatus { state: String, container_status: ContainerStatus, port_status: PortStatus, }
    struct ContainerStatus {
        #[serde(rename = "ContainerID")]
        container_id: String,
    }
    struct PortStatus { ports: Vec<Port>, }
    struct Attachment { network: AttachedNetwork, addresses: Vec<String>, }
    struct AttachedNetwork {
        #[serde(rename = "ID")]
        id: String,
    }
}

/// A field whose presence matters but whose value does not.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Present;

impl<'de> serde::Deserialize<'de> for Present {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        IgnoredAny::deserialize(deserializer).map(|_| Self)
    }
}

impl Node {
    fn add_to(&self, labels: &mut MetaLabels) {
        labels.pairs("node_label_", &self.spec.labels);
        labels.set("node_id", &self.id);
        labels.set("node_role", &self.spec.role);
        labels.set("node_availability", &self.spec.availability);
        labels.set("node_hostname", &self.description.hostname);
        labels.set("node_platform_architecture", &self.description.platform.architecture);
        labels.set("node_platform_os", &self.description.platform.os);
        labels.set("node_status", &self.status.state);
        labels.set("node_address", &self.status.addr);
    }
}

impl Service {
    fn add_to(&self, labels: &mut MetaLabels) {
        labels.pairs("service_label_", &self.spec.labels);
        labels.set("service_id", &self.id);
        labels.set("service_name", &self.spec.name);
        let mode = match &self.spec.mode {
            Mode { global: Some(_), .. } => "global",
            Mode { replicated: Some(_), .. } => "replicated",
            _ => "",
        };
        labels.set("service_mode", mode);
    }
}

pub(super) fn nodes(nodes: &[Node], port: i64) -> TargetGroup {
    let target = |node: &Node| {
        let mut labels = MetaLabels::new(PREFIX);
        node.add_to(&mut labels);
        labels.set("node_engine_version", &node.description.engine.engine_version);
        if let Some(manager) = &node.manager_status {
            labels.set("node_manager_leader", manager.leader);
            labels.set("node_manager_reachability", &manager.reachability);
            labels.set("node_manager_address", &manager.addr);
        }
        (address(&node.status.addr, port), labels.build())
    };
    group(SOURCE, nodes.iter().map(target).collect())
}

/// Builds one target for each virtual IP and published port of a service.
pub(super) fn services(services: &[Service], networks: &BTreeMap<String, Network>, port: i64) -> TargetGroup {
    let mut targets = Vec::new();
    for service in services {
        let mut common = MetaLabels::new(PREFIX);
        service.add_to(&mut common);
        let container = &service.spec.task_template.container_spec;
        common.set("service_task_container_hostname", &container.hostname);
        common.set("service_task_container_image", &container.image);
        common.set("service_updating_status", &service.update_status.state);

        for ip in &service.endpoint.virtual_ips {
            let mut labels = common.clone();
            if let Some(network) = networks.get(&ip.network_id) {
                network.add_to(&mut labels);
            }

            let published = tcp(&service.endpoint.ports).map(|port| {
                let mut labels = labels.clone();
                labels.set("service_endpoint_port_name", &port.name);
                labels.set("service_endpoint_port_publish_mode", &port.publish_mode);
                (address(without_mask(&ip.addr), port.published_port), labels.build())
            });
            let published: Vec<_> = published.collect();
            if published.is_empty() {
                targets.push((address(without_mask(&ip.addr), port), labels.build()));
            }
            targets.extend(published);
        }
    }

    group(SOURCE, targets)
}

/// Builds one target for each port that a task publishes on its node, and one for each combination of task address and
/// service port.
pub(super) fn tasks(
    tasks: &[Task],
    services: &[Service],
    nodes: &[Node],
    networks: &BTreeMap<String, Network>,
    port: i64,
) -> TargetGroup {
    let services: BTreeMap<&str, &Service> = services.iter().map(|service| (&*service.id, service)).collect();
    let nodes: BTreeMap<&str, &Node> = nodes.iter().map(|node| (&*node.id, node)).collect();

    let mut targets = Vec::new();
    for task in tasks {
        let service = services.get(&*task.service_id);
        let node = nodes.get(&*task.node_id);

        let mut common = MetaLabels::new(PREFIX);
        common.pairs("container_label_", &task.spec.container_spec.labels);
        common.set("task_id", &task.id);
        common.set("task_desired_state", &task.desired_state);
        common.set("task_state", &task.status.state);
        common.set("task_slot", task.slot);
        common.set("task_container_id", &task.status.container_status.container_id);
        service.inspect(|service| service.add_to(&mut common));
        node.inspect(|node| node.add_to(&mut common));

        let with_port = |labels: &MetaLabels, host: &str, port: &Port| {
            let mut labels = labels.clone();
            labels.set("task_port_publish_mode", &port.publish_mode);
            (address(host, port.published_port), labels.build())
        };
        let host = node.map_or("", |node| &node.status.addr);
        targets.extend(tcp(&task.status.port_status.ports).map(|port| with_port(&common, host, port)));

        let ports = service.map_or(&[][..], |service| &service.endpoint.ports);
        for attachment in &task.networks_attachments {
            let mut labels = common.clone();
            if let Some(network) = networks.get(&attachment.network.id) {
                network.add_to(&mut labels);
            }
            for ip in attachment.addresses.iter().map(|ip| without_mask(ip)) {
                targets.extend(tcp(ports).map(|port| with_port(&labels, ip, port)));
                if tcp(ports).next().is_none() {
                    targets.push((address(ip, port), labels.build()));
                }
            }
        }
    }

    group(SOURCE, targets)
}

fn tcp(ports: &[Port]) -> impl Iterator<Item = &Port> {
    ports.iter().filter(|port| port.protocol == "tcp")
}

/// Strips the prefix length: `10.0.0.2/24` becomes `10.0.0.2`.
fn without_mask(address: &str) -> &str {
    address.split_once('/').map_or(address, |(ip, _)| ip)
}

//! Builds the targets of Docker containers: one for each network and TCP port.

use std::collections::BTreeMap;

use pharos_config::TargetGroup;
use pharos_config::discovery::DockerSdConfig;

use super::super::fields::fields;
use super::super::labels::{MetaLabels, address, group as group_of};
use super::Network;

fields! { "PascalCase"
    struct Container {
        id: String,
        names: Vec<String>,
        image: String,
        #[serde(rename = "ImageID")]
        image_id: String,
        labels: BTreeMap<String, String>,
        ports: Vec<Port>,
        host_config: HostConfig,
        network_settings: NetworkSettings,
    }
    struct HostConfig { network_mode: String, }
    struct NetworkSettings { networks: BTreeMap<String, Option<Endpoint>>, }
    struct Endpoint {
        #[serde(rename = "NetworkID")]
        network_id: String,
        #[serde(rename = "IPAddress")]
        ip: String,
        #[serde(rename = "GlobalIPv6Address")]
        ipv6: String,
    }
    struct Port {
        #[serde(rename = "IP")]
        ip: String,
        private_port: u16,
        public_port: u16,
        #[serde(rename = "Type")]
        protocol: String,
    }
}

pub(super) fn group(
    containers: &[Container],
    networks: &BTreeMap<String, Network>,
    config: &DockerSdConfig,
) -> TargetGroup {
    let by_id: BTreeMap<&str, &Container> = containers.iter().map(|container| (&*container.id, container)).collect();
    let mut targets = Vec::new();
    for container in containers {
        let Some(name) = container.names.first() else { continue };

        let mut common = MetaLabels::new("__meta_docker_");
        common.pairs("container_label_", &container.labels);
        common.set("container_id", &container.id);
        common.set("container_name", name);
        common.set("container_network_mode", &container.host_config.network_mode);
        common.set("container_image", &container.image);
        common.set("container_image_id", &container.image_id);

        let endpoints = endpoints(container, &by_id).into_iter();
        // Networks are sorted by name, which defines the first one.
        for endpoint in endpoints.take(if config.match_first_network { 1 } else { usize::MAX }) {
            let mut of_network = common.clone();
            if let Some(network) = networks.get(&endpoint.network_id) {
                network.add_to(&mut of_network);
            }
            let ip = if endpoint.ip.is_empty() { &endpoint.ipv6 } else { &endpoint.ip };
            of_network.set("network_ip", ip);

            let mut has_port = false;
            for port in container.ports.iter().filter(|port| port.protocol == "tcp") {
                let mut labels = of_network.clone();
                labels.set("port_private", port.private_port);
                if port.public_port > 0 {
                    labels.set("port_public", port.public_port);
                    labels.set("port_public_ip", &port.ip);
                }
                targets.push((address(ip, port.private_port), labels.build()));
                has_port = true;
            }

            if !has_port {
                // Docker does not know the ports of containers that use host networking.
                let is_host = container.host_config.network_mode == "host";
                let at = if is_host { config.host_networking_host.clone() } else { address(ip, config.port) };
                targets.push((at, of_network.build()));
            }
        }
    }

    group_of("Docker", targets)
}

/// Returns a container's networks, sorted by name. A container that shares the network stack of another gets that
/// container's networks.
fn endpoints<'a>(container: &'a Container, by_id: &BTreeMap<&str, &'a Container>) -> Vec<&'a Endpoint> {
    let mut owner = container;
    // The loop is bounded because two containers could refer to each other.
    for _ in 0..by_id.len() {
        if !owner.network_settings.networks.is_empty() {
            break;
        }
        let other = owner.host_config.network_mode.strip_prefix("container:").and_then(|id| by_id.get(id));
        let Some(other) = other else { break };
        owner = other;
    }
    owner.network_settings.networks.values().flatten().collect()
}

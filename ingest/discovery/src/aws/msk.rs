//! Discovers the brokers and controllers of MSK (managed Kafka) clusters.

use pharos_config::discovery::AwsTargets;
use serde_json::{Value, json};

use super::super::discoverer::RefreshError;
use super::super::fields::{fill, pairs, text, texts};
use super::super::inventory::Target;
use super::super::labels::{MetaLabels, address};
use super::service::{Pages, Service, all};

const NEXT: (&str, &str) = ("nextToken", "/nextToken");
const CLUSTER: &[(&str, &str)] = &[
    ("cluster_name", "/clusterName"),
    ("cluster_arn", "/clusterArn"),
    ("cluster_state", "/state"),
    ("cluster_type", "/clusterType"),
    ("cluster_version", "/currentVersion"),
    ("cluster_kafka_version", "/provisioned/currentBrokerSoftwareInfo/kafkaVersion"),
    ("cluster_configuration_arn", "/provisioned/currentBrokerSoftwareInfo/configurationArn"),
    ("cluster_configuration_revision", "/provisioned/currentBrokerSoftwareInfo/configurationRevision"),
    ("cluster_jmx_exporter_enabled", "/provisioned/openMonitoring/prometheus/jmxExporter/enabledInBroker"),
];
const NODE: &[(&str, &str)] = &[
    ("node_arn", "/nodeARN"),
    ("node_added_time", "/addedToClusterTime"),
    ("node_instance_type", "/instanceType"),
    ("node_attached_eni", "/brokerNodeInfo/attachedENIId"),
    ("broker_client_subnet", "/brokerNodeInfo/clientSubnet"),
    ("broker_client_vpc_ip", "/brokerNodeInfo/clientVpcIpAddress"),
];

pub(super) async fn targets(service: &Service, wanted: &AwsTargets) -> Result<Vec<Target>, RefreshError> {
    let clusters = if wanted.clusters.is_empty() {
        let pages = Pages { items: "/clusterInfoList", next: NEXT };
        let parameters = json!({ "clusterTypeFilter": "PROVISIONED", "maxResults": 100 });
        service.list("/api/v2/clusters", parameters, &pages).await?
    } else {
        let described = wanted.clusters.iter().map(async |arn| {
            let found = service.request(&format!("/api/v2/clusters/{}", escaped(arn)), &json!({})).await?;
            Ok(found.get("clusterInfo").cloned().unwrap_or_default())
        });
        let mut clusters = all(described.collect()).await?;
        // Only provisioned clusters have nodes.
        clusters.retain(|cluster| text(cluster, "/clusterType") == "PROVISIONED");
        clusters
    };

    let found = clusters.iter().map(async |cluster| {
        let pages = Pages { items: "/nodeInfoList", next: NEXT };
        let path = format!("/v1/clusters/{}/nodes", escaped(&text(cluster, "/clusterArn")));
        let nodes = service.list(&path, json!({ "maxResults": 100 }), &pages).await?;
        Ok(nodes.iter().flat_map(|node| targets_of(cluster, node, wanted.port)).collect::<Vec<_>>())
    });
    Ok(all(found.collect()).await?.concat())
}

/// Escapes an ARN for use as a URL path segment.
fn escaped(arn: &str) -> String {
    arn.replace(':', "%3A").replace('/', "%2F")
}

/// Returns one target for each endpoint of a node.
fn targets_of(cluster: &Value, node: &Value, port: i64) -> Vec<Target> {
    let mut labels = MetaLabels::new("__meta_msk_");
    labels.pairs("cluster_tag_", pairs(cluster, "/tags"));
    fill(&mut labels, cluster, CLUSTER);
    fill(&mut labels, node, NODE);

    let is_broker = node.get("brokerNodeInfo").is_some_and(Value::is_object);
    let (kind, index, endpoints) = if is_broker {
        labels.set_if("broker_id", node.pointer("/brokerNodeInfo/brokerId").and_then(Value::as_f64));
        let exporter = "/provisioned/openMonitoring/prometheus/nodeExporter/enabledInBroker";
        labels.set("broker_node_exporter_enabled", text(cluster, exporter));
        ("BROKER", "broker_endpoint_index", "/brokerNodeInfo/endpoints")
    } else {
        ("CONTROLLER", "controller_endpoint_index", "/controllerNodeInfo/endpoints")
    };
    labels.set("node_type", kind);

    let endpoints = texts(node, endpoints).into_iter().enumerate().map(|(number, endpoint)| {
        labels.set(index, number);
        (address(&endpoint, port), labels.build())
    });
    endpoints.collect()
}

//! Discovers ECS tasks. A task without its own network interface has the address of its EC2 instance.

use std::collections::{BTreeMap, BTreeSet};

use pharos_config::discovery::AwsTargets;
use serde_json::{Value, json};

use super::super::discoverer::RefreshError;
use super::super::fields::{fill, fill_tags, items, text};
use super::super::inventory::Target;
use super::super::labels::{MetaLabels, address};
use super::super::xml;
use super::service::{Pages, Service, all};

const NEXT: (&str, &str) = ("nextToken", "/nextToken");
const CLUSTER: &[(&str, &str)] = &[("cluster", "/clusterName"), ("cluster_arn", "/clusterArn")];
const SERVICE: &[(&str, &str)] =
    &[("service", "/serviceName"), ("service_arn", "/serviceArn"), ("service_status", "/status")];
const TASK: &[(&str, &str)] = &[
    ("task_group", "/group"),
    ("task_arn", "/taskArn"),
    ("task_definition", "/taskDefinitionArn"),
    ("availability_zone", "/availabilityZone"),
    ("launch_type", "/launchType"),
    ("desired_status", "/desiredStatus"),
    ("last_status", "/lastStatus"),
    ("health_status", "/healthStatus"),
    ("platform_family", "/platformFamily"),
    ("platform_version", "/platformVersion"),
    ("container_instance_arn", "/containerInstanceArn"),
];
const MACHINE: &[(&str, &str)] = &[
    ("ec2_instance_type", "/instanceType"),
    ("ec2_instance_private_ip", "/privateIpAddress"),
    ("ec2_instance_public_ip", "/ipAddress"),
];

pub(super) struct Tasks {
    pub(super) ecs: Service,
    /// The EC2 API, which describes the instances and network interfaces.
    pub(super) ec2: Box<Service>,
}

/// The resources of a cluster that its tasks refer to, by name or ID.
struct ClusterContext<'a> {
    cluster: &'a Value,
    services: BTreeMap<String, Value>,
    /// EC2 instance IDs by container instance ARN.
    machine_ids: BTreeMap<String, String>,
    machines: BTreeMap<String, Value>,
    interfaces: BTreeMap<String, Value>,
    region: &'a str,
    port: i64,
}

impl Tasks {
    pub(super) async fn targets(&self, wanted: &AwsTargets) -> Result<Vec<Target>, RefreshError> {
        let region = self.ecs.region().await?;
        let names = if wanted.clusters.is_empty() {
            self.list("ListClusters", "/clusterArns", json!({})).await?
        } else {
            distinct(wanted.clusters.iter().cloned())
        };
        let parameters = |some: &[String]| json!({ "clusters": some, "include": ["TAGS"] });
        let clusters = self.ecs.describe("DescribeClusters", &names, 100, parameters, "/clusters").await?;
        if clusters.len() < names.len() {
            return Err(RefreshError::Http(format!("ECS found only {} of {} clusters", clusters.len(), names.len())));
        }
        let found = clusters.iter().map(|cluster| self.in_cluster(cluster, &region, wanted.port));
        Ok(all(found.collect()).await?.concat())
    }

    async fn list(&self, action: &str, items: &'static str, mut wanted: Value) -> Result<Vec<String>, RefreshError> {
        wanted["maxResults"] = 100.into();
        let found = self.ecs.list(action, wanted, &Pages { items, next: NEXT }).await?;
        Ok(found.iter().map(|name| text(name, "")).collect())
    }

    async fn in_cluster(&self, cluster: &Value, region: &str, port: i64) -> Result<Vec<Target>, RefreshError> {
        let arn = text(cluster, "/clusterArn");
        let names = self.list("ListTasks", "/taskArns", json!({ "cluster": arn })).await?;
        let parameters = |some: &[String]| json!({ "cluster": arn, "tasks": some, "include": ["TAGS"] });
        let tasks = self.ecs.describe("DescribeTasks", &names, 100, parameters, "/tasks").await?;

        let services = distinct(tasks.iter().filter_map(service_of));
        let machines = distinct(tasks.iter().map(|task| text(task, "/containerInstanceArn")));
        let interfaces = distinct(tasks.iter().filter_map(interface).map(|of| detail(of, "networkInterfaceId")));
        let (services, machines, interfaces) = futures::try_join!(
            self.ecs.describe(
                "DescribeServices",
                &services,
                10,
                |some| json!({ "cluster": arn, "services": some, "include": ["TAGS"] }),
                "/services",
            ),
            self.ecs.describe(
                "DescribeContainerInstances",
                &machines,
                100,
                |some| json!({ "cluster": arn, "containerInstances": some }),
                "/containerInstances",
            ),
            self.ec2.describe(
                "DescribeNetworkInterfaces",
                &interfaces,
                100,
                |some| json!({ "NetworkInterfaceId": some }),
                "/networkInterfaceSet/item",
            ),
        )?;

        let machine_ids = by(&machines, "/containerInstanceArn", |machine| text(machine, "/ec2InstanceId"));
        let ids = distinct(machine_ids.values().cloned());
        let parameters = |some: &[String]| json!({ "InstanceId": some });
        let reserved = self.ec2.describe("DescribeInstances", &ids, 100, parameters, "/reservationSet/item").await?;
        let machines = reserved.iter().flat_map(|reservation| xml::items(reservation, "/instancesSet/item"));
        let machines = machines.filter(|machine| !text(machine, "/privateIpAddress").is_empty()).cloned();

        let around = ClusterContext {
            cluster,
            services: by(&services, "/serviceName", Value::clone),
            machine_ids,
            machines: by(&machines.collect::<Vec<_>>(), "/instanceId", Value::clone),
            interfaces: by(&interfaces, "/networkInterfaceId", Value::clone),
            region,
            port,
        };
        Ok(tasks.iter().filter_map(|task| target(task, &around)).collect())
    }
}

fn distinct(names: impl Iterator<Item = String>) -> Vec<String> {
    names.filter(|name| !name.is_empty()).collect::<BTreeSet<_>>().into_iter().collect()
}

fn by<T>(all: &[Value], key: &str, value: impl Fn(&Value) -> T) -> BTreeMap<String, T> {
    all.iter().map(|item| (text(item, key), value(item))).collect()
}

/// Returns the name of the service that a task belongs to, if any.
fn service_of(task: &Value) -> Option<String> {
    text(task, "/group").strip_prefix("service:").map(str::to_owned)
}

/// Returns the task's own network interface, if it has one.
fn interface(task: &Value) -> Option<&Value> {
    items(task, "/attachments").iter().find(|attachment| text(attachment, "/type") == "ElasticNetworkInterface")
}

fn detail(interface: &Value, name: &str) -> String {
    let found = items(interface, "/details").iter().rfind(|detail| text(detail, "/name") == name);
    found.map(|detail| text(detail, "/value")).unwrap_or_default()
}

/// Returns the target for a task, or `None` if it has no address.
fn target(task: &Value, around: &ClusterContext<'_>) -> Option<Target> {
    let mut labels = MetaLabels::new("__meta_ecs_");
    let id = around.machine_ids.get(&text(task, "/containerInstanceArn"));
    let machine = id.and_then(|id| around.machines.get(id)).unwrap_or(&Value::Null);

    let (mode, ip, subnet, public) = if let Some(own) = interface(task) {
        let known = around.interfaces.get(&detail(own, "networkInterfaceId")).unwrap_or(&Value::Null);
        let [ip, subnet] = ["privateIPv4Address", "subnetId"].map(|name| detail(own, name));
        ("awsvpc", ip, subnet, text(known, "/association/publicIp"))
    } else {
        let [ip, subnet, public] = ["/privateIpAddress", "/subnetId", "/ipAddress"].map(|name| text(machine, name));
        ("bridge", ip, subnet, public)
    };
    if ip.is_empty() {
        return None;
    }

    fill_tags(&mut labels, "tag_cluster_", items(around.cluster, "/tags"));
    fill_tags(&mut labels, "tag_task_", items(task, "/tags"));
    fill_tags(&mut labels, "tag_ec2_", xml::items(machine, "/tagSet/item"));
    fill(&mut labels, around.cluster, CLUSTER);
    fill(&mut labels, task, TASK);
    fill(&mut labels, machine, MACHINE);
    if let Some(service) = service_of(task).and_then(|name| around.services.get(&name)) {
        fill_tags(&mut labels, "tag_service_", items(service, "/tags"));
        fill(&mut labels, service, SERVICE);
    }

    labels.set_if("ec2_instance_id", id);
    labels.set("network_mode", mode);
    labels.set("region", around.region);
    labels.set("subnet_id", subnet);
    labels.set("ip_address", &ip);
    labels.set("public_ip", public);

    Some((address(&ip, around.port), labels.build()))
}

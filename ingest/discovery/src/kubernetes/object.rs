//! Kubernetes objects, reduced to the fields that labels are built from. All other fields are skipped during parsing.
//! Objects that compare equal cause no work, so node and pod heartbeats do not rebuild any group.

use std::fmt;

use serde::de::{Deserialize, Deserializer, Error as _, MapAccess, Visitor};
use serde_json::Value;

use super::super::fields::{fields, or_default};
use super::kind::Kind;

type Text = Box<str>;

fields! { "camelCase"
    struct Meta {
        name: Text,
        namespace: Text,
        uid: Text,
        labels: Pairs,
        annotations: Pairs,
        owner_references: Vec<Owner>,
        /// Cleared before the object is cached.
        resource_version: String,
    }
    struct Owner { kind: Text, name: Text, controller: bool, }

    struct Node { metadata: Meta, spec: NodeSpec, status: NodeStatus, }
    struct NodeSpec { #[serde(rename = "providerID")] provider_id: Text, }
    struct NodeStatus { addresses: Vec<NodeAddress>, conditions: Vec<Condition>, daemon_endpoints: DaemonEndpoints, }
    struct NodeAddress { #[serde(rename = "type")] address_type: Text, address: Text, }
    struct DaemonEndpoints { kubelet_endpoint: DaemonEndpoint, }
    struct DaemonEndpoint { #[serde(rename = "Port")] port: i32, }
    struct Condition { #[serde(rename = "type")] condition_type: Text, status: Text, }

    struct Pod { metadata: Meta, spec: PodSpec, status: PodStatus, }
    struct PodSpec { node_name: Text, containers: Vec<Container>, init_containers: Vec<Container>, }
    struct Container { name: Text, image: Text, ports: Vec<ContainerPort>, }
    struct ContainerPort { name: Text, container_port: i32, protocol: Text, }
    struct PodStatus {
        phase: Text,
        #[serde(rename = "podIP")]
        pod_ip: Text,
        #[serde(rename = "hostIP")]
        host_ip: Text,
        conditions: Vec<Condition>,
        container_statuses: Vec<ContainerStatus>,
        init_container_statuses: Vec<ContainerStatus>,
    }
    struct ContainerStatus { name: Text, #[serde(rename = "containerID")] container_id: Text, }

    struct Service { metadata: Meta, spec: ServiceSpec, status: ServiceStatus, }
    struct ServiceSpec {
        #[serde(rename = "type")]
        service_type: Text,
        #[serde(rename = "clusterIP")]
        cluster_ip: Text,
        external_name: Text,
        #[serde(rename = "loadBalancerIP")]
        load_balancer_ip: Text,
        ports: Vec<ServicePort>,
        ip_family_policy: Text,
        ip_families: Vec<Text>,
    }
    struct ServicePort { name: Text, port: i32, protocol: Text, }
    struct ServiceStatus { load_balancer: LoadBalancer, }
    struct LoadBalancer { ingress: Vec<LoadBalancerIngress>, }
    struct LoadBalancerIngress { ip: Text, }

    struct Endpoints { metadata: Meta, subsets: Vec<Subset>, }
    struct Subset { addresses: Vec<EndpointAddress>, not_ready_addresses: Vec<EndpointAddress>, ports: Vec<ServicePort>, }
    struct EndpointAddress { ip: Text, hostname: Text, node_name: Option<Text>, target_ref: Option<Reference>, }
    struct Reference { kind: Text, namespace: Text, name: Text, }

    struct EndpointSlice { metadata: Meta, address_type: Text, endpoints: Vec<Endpoint>, ports: Vec<SlicePort>, }
    struct Endpoint {
        addresses: Vec<Text>,
        conditions: EndpointConditions,
        hostname: Option<Text>,
        target_ref: Option<Reference>,
        node_name: Option<Text>,
        zone: Option<Text>,
        deprecated_topology: Pairs,
    }
    struct EndpointConditions { ready: Option<bool>, serving: Option<bool>, terminating: Option<bool>, }
    struct SlicePort { name: Option<Text>, port: Option<i32>, protocol: Option<Text>, app_protocol: Option<Text>, }

    struct Ingress { metadata: Meta, spec: IngressSpec, }
    struct IngressSpec { ingress_class_name: Option<Text>, tls: Vec<IngressTls>, rules: Vec<IngressRule>, }
    struct IngressTls { hosts: Vec<Text>, }
    struct IngressRule { host: Text, http: Option<IngressHttp>, }
    struct IngressHttp { paths: Vec<IngressPath>, }
    struct IngressPath { path: Text, }

    /// An object of which only the metadata is used: a Namespace, ReplicaSet or Job.
    struct Bare { metadata: Meta, }
}

/// Labels or annotations, sorted by name.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Pairs(Box<[(Text, Text)]>);

impl Pairs {
    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (&**name, &**value))
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.iter().find(|(known, _)| *known == name).map(|(_, value)| value)
    }
}

impl<'de> Deserialize<'de> for Pairs {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Reader;
        impl<'de> Visitor<'de> for Reader {
            type Value = Pairs;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a map of strings")
            }

            fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<Pairs, M::Error> {
                let mut pairs = Vec::new();
                while let Some(pair) = map.next_entry()? {
                    pairs.push(pair);
                }
                pairs.sort();
                Ok(Pairs(pairs.into()))
            }
        }
        deserializer.deserialize_map(Reader)
    }
}

impl Meta {
    /// Returns the owner that is the object's controller.
    pub(super) fn controller(&self) -> Option<&Owner> {
        self.owner_references.iter().find(|owner| owner.controller)
    }

    /// Returns `NAMESPACE/NAME`, or just the name for a cluster-scoped object.
    pub(super) fn key(&self) -> String {
        key(&self.namespace, &self.name)
    }
}

pub(super) fn key(namespace: &str, name: &str) -> String {
    if namespace.is_empty() { name.to_owned() } else { format!("{namespace}/{name}") }
}

/// The form in which the objects of a watch are held: an [`Object`] for discovery, or JSON for a mirror.
pub(super) trait Parsed: Sized + Send + Sync + 'static {
    /// Parses the object of a watch event.
    fn read_event(kind: Kind, json: &[u8]) -> serde_json::Result<Self>;

    /// Parses one page of a list.
    fn read_page(kind: Kind, json: &[u8]) -> serde_json::Result<Page<Self>>;

    /// Removes the fields that nothing is built from. Returns the resource version, which changes even when no relevant
    /// field does.
    fn strip(&mut self) -> String;
}

macro_rules! objects {
    ($( $variant:ident($ty:ident), )*) => {
        #[derive(Clone, Debug, PartialEq)]
        pub(super) enum Object {
            $( $variant(Box<$ty>), )*
        }

        impl Parsed for Object {
            fn read_event(kind: Kind, json: &[u8]) -> serde_json::Result<Self> {
                Ok(match kind {
                    $( Kind::$variant => Self::$variant(Box::new(serde_json::from_slice::<Event<$ty>>(json)?.object)), )*
                    Kind::Mirrored { .. } => return Err(serde_json::Error::custom("discovery has no such kind")),
                })
            }

            fn read_page(kind: Kind, json: &[u8]) -> serde_json::Result<Page<Self>> {
                match kind {
                    $( Kind::$variant => {
                        let list: List<$ty> = serde_json::from_slice(json)?;
                        let objects = list.items.into_iter().map(|item| Self::$variant(Box::new(item))).collect();
                        Ok(Page { metadata: list.metadata, objects })
                    } )*
                    Kind::Mirrored { .. } => Err(serde_json::Error::custom("discovery has no such kind")),
                }
            }

            fn strip(&mut self) -> String {
                if let Self::ReplicaSet(owned) | Self::Job(owned) = self {
                    let meta = &mut owned.metadata;
                    (meta.labels, meta.annotations) = (Pairs::default(), Pairs::default());
                }
                std::mem::take(&mut self.meta_mut().resource_version)
            }
        }

        impl Object {
            pub(super) fn kind(&self) -> Kind {
                match self {
                    $( Self::$variant(_) => Kind::$variant, )*
                }
            }

            pub(super) fn meta(&self) -> &Meta {
                match self {
                    $( Self::$variant(object) => &object.metadata, )*
                }
            }

            fn meta_mut(&mut self) -> &mut Meta {
                match self {
                    $( Self::$variant(object) => &mut object.metadata, )*
                }
            }
        }
    };
}

objects! {
    Node(Node),
    Namespace(Bare),
    Pod(Pod),
    Service(Service),
    Endpoints(Endpoints),
    EndpointSlice(EndpointSlice),
    Ingress(Ingress),
    ReplicaSet(Bare),
    Job(Bare),
}

impl Parsed for Value {
    fn read_event(_: Kind, json: &[u8]) -> serde_json::Result<Self> {
        Ok(serde_json::from_slice::<Event<Self>>(&shallow(json))?.object)
    }

    fn read_page(_: Kind, json: &[u8]) -> serde_json::Result<Page<Self>> {
        let list: List<Self> = serde_json::from_slice(&shallow(json))?;
        if list.metadata.resource_version.is_empty() {
            // Any other response with status 200, such as a proxy's, would pass for an empty list.
            return Err(serde_json::Error::custom("the list has no resource version"));
        }
        Ok(Page { metadata: list.metadata, objects: list.items })
    }

    fn strip(&mut self) -> String {
        let version = self["metadata"]["resourceVersion"].as_str().unwrap_or_default().to_owned();
        if let Some(fields) = self.as_object_mut() {
            fields.retain(|key, _| ["metadata", "spec", "data"].contains(&key.as_str()));
        }
        if let Some(Self::Object(fields)) = self.get_mut("metadata") {
            fields.retain(|key, _| ["namespace", "name", "uid", "generation", "labels"].contains(&key.as_str()));
        }
        version
    }
}

/// Empties what is nested too deeply for the parser, which would fail the whole list because of one object.
fn shallow(json: &[u8]) -> Vec<u8> {
    const DEPTH_MAX: usize = 100;
    let mut depth = 0_usize;
    let mut is_quoted = false;
    let mut is_escaped = false;
    let is_kept = |byte: &u8| {
        let before = depth;
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_quoted = !is_quoted,
            b'{' | b'[' if !is_quoted => depth += 1,
            b'}' | b']' if !is_quoted => depth = depth.saturating_sub(1),
            _ => {}
        }
        before.min(depth) < DEPTH_MAX
    };
    json.iter().copied().filter(is_kept).collect()
}

#[derive(Debug)]
pub(super) struct Page<T> {
    pub(super) metadata: PageMeta,
    pub(super) objects: Vec<T>,
}

#[derive(Debug, Default, serde::Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct PageMeta {
    pub(super) resource_version: String,
    /// The continuation token for the next page. Empty on the last page.
    #[serde(rename = "continue")]
    pub(super) next: String,
}

#[derive(serde::Deserialize)]
struct Event<T> {
    object: T,
}

#[derive(serde::Deserialize)]
#[serde(bound = "T: Deserialize<'de>")]
struct List<T> {
    #[serde(default)]
    metadata: PageMeta,
    #[serde(default = "Vec::new", deserialize_with = "or_default")]
    items: Vec<T>,
}

//! Converts Kubernetes objects to target groups, with one submodule per role. A group is a pure function of the
//! objects.

pub(super) mod endpoints;
mod endpointslice;
mod ingress;
pub(super) mod node;
mod pod;
mod service;

use std::cell::RefCell;

use pharos_config::TargetGroup;
use pharos_config::discovery::AttachMetadata;

use super::cache::{ObjectId, Objects};
use super::kind::Kind;
use super::labels::{MetaLabels, fits_in_label};
use super::object::{Bare, Node, Object, Pod, Service};

/// Looks up the objects that a group is built from. It records every lookup, including those that find nothing, so that
/// the group can be rebuilt when one of these objects changes.
pub(super) struct Reader<'a> {
    objects: &'a Objects,
    attach: &'a AttachMetadata,
    looked_for: RefCell<Vec<ObjectId>>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(objects: &'a Objects, attach: &'a AttachMetadata) -> Self {
        Self { objects, attach, looked_for: RefCell::default() }
    }

    /// Builds the group for an object, and returns it with the IDs of the other objects that it depends on.
    pub(super) fn build(self, object: &Object) -> (TargetGroup, Vec<ObjectId>) {
        let group = match object {
            Object::Node(node) => node::group(node),
            Object::Pod(pod) => pod::group(pod, &self),
            Object::Service(service) => service::group(service, &self),
            Object::Endpoints(endpoints) => endpoints::group(endpoints, &self),
            Object::EndpointSlice(slice) => endpointslice::group(slice, &self),
            Object::Ingress(ingress) => ingress::group(ingress, &self),
            Object::Namespace(_) | Object::ReplicaSet(_) | Object::Job(_) => unreachable!("no role is for these"),
        };
        (group, self.looked_for.into_inner())
    }

    fn find(&self, kind: Kind, namespace: &str, name: &str) -> Option<&'a Object> {
        let id = ObjectId::new(kind, namespace, name);
        let found = self.objects.get(&id);
        self.looked_for.borrow_mut().push(id);
        found
    }

    fn pod(&self, namespace: &str, name: &str) -> Option<&'a Pod> {
        match self.find(Kind::Pod, namespace, name)? {
            Object::Pod(pod) => Some(pod),
            _ => None,
        }
    }

    fn service(&self, namespace: &str, name: &str) -> Option<&'a Service> {
        match self.find(Kind::Service, namespace, name)? {
            Object::Service(service) => Some(service),
            _ => None,
        }
    }

    fn node(&self, name: &str) -> Option<&'a Node> {
        match self.find(Kind::Node, "", name)? {
            Object::Node(node) => Some(node),
            _ => None,
        }
    }

    fn bare(&self, kind: Kind, namespace: &str, name: &str) -> Option<&'a Bare> {
        match self.find(kind, namespace, name)? {
            Object::Namespace(bare) | Object::ReplicaSet(bare) | Object::Job(bare) => Some(bare),
            _ => None,
        }
    }

    /// Adds the namespace's labels if `attach_metadata.namespace` is set.
    fn attach_namespace(&self, labels: &mut MetaLabels, name: &str) {
        if self.attach.namespace
            && let Some(namespace) = self.bare(Kind::Namespace, "", name)
        {
            labels.marks("namespace", &namespace.metadata);
        }
    }

    /// Adds the node's labels if `attach_metadata.node` is set.
    fn attach_node(&self, labels: &mut MetaLabels, name: Option<&str>) {
        if self.attach.node
            && let Some(node) = name.and_then(|name| self.node(name))
        {
            labels.object("node", &node.metadata);
        }
    }
}

/// Returns a group without targets.
fn empty(kind: &str, key: &str) -> TargetGroup {
    TargetGroup { source: format!("{kind}/{key}"), ..TargetGroup::default() }
}

fn add(group: &mut TargetGroup, address: String, labels: &MetaLabels) {
    if fits_in_label(&address) {
        group.targets.push(address);
        group.target_labels.push(labels.build());
    }
}

//! The kinds of objects that are read, and their API paths.

use std::fmt;

use pharos_config::discovery::KubernetesRole;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Kind {
    Node,
    Namespace,
    Pod,
    Service,
    Endpoints,
    EndpointSlice,
    Ingress,
    ReplicaSet,
    Job,
    /// A resource of a [mirror](super::mirror).
    Mirrored {
        api_version: &'static str,
        resource: &'static str,
    },
}

impl Kind {
    /// Returns the API group, its version, and the resource name.
    fn api_location(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Self::Node => ("", "v1", "nodes"),
            Self::Namespace => ("", "v1", "namespaces"),
            Self::Pod => ("", "v1", "pods"),
            Self::Service => ("", "v1", "services"),
            Self::Endpoints => ("", "v1", "endpoints"),
            Self::EndpointSlice => ("discovery.k8s.io", "v1", "endpointslices"),
            Self::Ingress => ("networking.k8s.io", "v1", "ingresses"),
            Self::ReplicaSet => ("apps", "v1", "replicasets"),
            Self::Job => ("batch", "v1", "jobs"),
            Self::Mirrored { api_version, resource } => {
                let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
                (group, version, resource)
            }
        }
    }

    /// Returns the API path that lists objects of this kind, in one namespace or in all.
    pub(super) fn path(self, namespace: Option<&str>) -> String {
        let (group, version, name) = self.api_location();
        let root = if group.is_empty() { format!("/api/{version}") } else { format!("/apis/{group}/{version}") };
        match namespace {
            Some(namespace) => format!("{root}/namespaces/{namespace}/{name}"),
            None => format!("{root}/{name}"),
        }
    }

    /// Returns the resource name as used in RBAC rules, such as `endpointslices.discovery.k8s.io`.
    pub(super) fn resource(self) -> String {
        match self.api_location() {
            ("", _, name) => name.to_owned(),
            (group, _, name) => format!("{name}.{group}"),
        }
    }

    /// Returns the role under which events of this kind are counted, or `None` for kinds that only contribute labels.
    pub(super) fn role(self) -> Option<KubernetesRole> {
        match self {
            Self::Node => Some(KubernetesRole::Node),
            Self::Pod => Some(KubernetesRole::Pod),
            Self::Service => Some(KubernetesRole::Service),
            Self::Endpoints => Some(KubernetesRole::Endpoints),
            Self::EndpointSlice => Some(KubernetesRole::EndpointSlice),
            Self::Ingress => Some(KubernetesRole::Ingress),
            Self::Namespace | Self::ReplicaSet | Self::Job | Self::Mirrored { .. } => None,
        }
    }

    /// Returns the kind whose objects become the target groups of `role`.
    pub(super) fn of(role: KubernetesRole) -> Self {
        match role {
            KubernetesRole::Node => Self::Node,
            KubernetesRole::Pod => Self::Pod,
            KubernetesRole::Service => Self::Service,
            KubernetesRole::Endpoints => Self::Endpoints,
            KubernetesRole::EndpointSlice => Self::EndpointSlice,
            KubernetesRole::Ingress => Self::Ingress,
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.api_location().2)
    }
}

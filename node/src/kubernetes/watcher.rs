//! Watches the selectable kinds, the adopted object and the namespaces.

use std::sync::Arc;

use http::StatusCode;
use pharos_discovery::KubernetesClient;
use pharos_discovery::mirror::{Mirror, Mirrored, Resources};
use pharos_operator::{Kind, Labels, ObjectId};

use super::record::Summary;
use crate::flags::KubernetesFlags;

/// Maximum number of warnings about watches, of which there is one for each kind and namespace.
const WARNINGS_MAX: usize = 20;
const WARNING_BYTES_MAX: usize = 1000;

/// The objects of one kind, in one namespace or in all.
#[derive(Clone, Debug)]
pub(super) struct Scope {
    pub kind: Kind,
    pub namespace: Option<String>,
}

pub(super) struct Watcher {
    objects: Vec<(Scope, Mirror)>,
    namespaces: Option<Mirror>,
}

/// What a watcher knows at one moment.
#[derive(Debug, Default)]
pub(super) struct Seen {
    pub objects: Vec<(Scope, Arc<Mirrored>)>,
    /// `None` if namespaces are not watched.
    pub namespaces: Option<Arc<Mirrored>>,
}

impl Watcher {
    pub(super) fn start(flags: &KubernetesFlags, client: &KubernetesClient) -> Self {
        let watch = |kind: Kind, namespace: Option<&str>, name: Option<&str>| {
            let resources = Resources { api_version: kind.api_version(), resource: kind.resource(), namespace, name };
            (Scope { kind, namespace: namespace.map(str::to_owned) }, client.mirror(resources))
        };
        let named = flags.namespaces.iter().map(|namespace| Some(namespace.as_str()));
        let mut objects = Vec::new();
        for namespace in named.chain(flags.namespaces.is_empty().then_some(None)) {
            objects.extend(flags.kinds.iter().map(|kind| watch(*kind, namespace, None)));
        }
        objects.extend(flags.prometheus.iter().map(|id| watch(id.kind, Some(&id.namespace), Some(&id.name))));
        let namespaces = Resources { api_version: "v1", resource: "namespaces", namespace: None, name: None };
        Self { objects, namespaces: flags.reads_namespaces.then(|| client.mirror(namespaces)) }
    }

    pub(super) fn seen(&self) -> Seen {
        Seen {
            objects: self.objects.iter().map(|(scope, mirror)| (scope.clone(), mirror.state())).collect(),
            namespaces: self.namespaces.as_ref().map(Mirror::state),
        }
    }
}

impl Seen {
    fn states(&self) -> impl Iterator<Item = &Arc<Mirrored>> {
        self.objects.iter().map(|(_, state)| state).chain(&self.namespaces)
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.states().map(Arc::as_ptr).eq(other.states().map(Arc::as_ptr))
    }

    /// Returns whether everything has been listed, except for kinds that the cluster lacks or withholds.
    pub(super) fn is_complete(&self) -> bool {
        let is_final = |state: &Mirrored| matches!(state.status, Some(StatusCode::NOT_FOUND | StatusCode::FORBIDDEN));
        self.objects.iter().all(|(_, state)| state.is_listed || is_final(state))
            && self.namespaces.as_ref().is_none_or(|state| state.is_listed)
    }

    /// Returns whether an object may exist although it has not been seen.
    pub(super) fn may_lack(&self, id: &ObjectId) -> bool {
        self.objects.iter().any(|(scope, state)| {
            !state.is_listed && scope.kind == id.kind && scope.namespace.as_ref().is_none_or(|it| *it == id.namespace)
        })
    }

    /// Returns `None` while a namespace is unknown. Its objects can arrive before it.
    pub(super) fn labels_of(&self, namespace: &str) -> Option<Labels> {
        let Some(namespaces) = &self.namespaces else { return Some(Labels::new()) };
        let object = namespaces.objects.get(&(String::new(), namespace.to_owned()))?;
        Some(serde_json::from_value(object["metadata"]["labels"].clone()).unwrap_or_default())
    }

    pub(super) fn summary(&self) -> Summary {
        let named = self.objects.iter().map(|(scope, state)| (scope.kind.name(), state));
        let mut summary = Summary::default();
        for (kind, state) in named.chain(self.namespaces.iter().map(|state| ("Namespace", state))) {
            let Some(error) = &state.error else { continue };
            let mut warning = if state.status == Some(StatusCode::NOT_FOUND) && kind != "Namespace" {
                format!("the CustomResourceDefinition of {kind} is not installed")
            } else {
                summary.failing_watches += 1;
                format!("cannot read {kind} objects, so the known ones stay in effect: {error}")
            };
            warning.truncate(warning.floor_char_boundary(WARNING_BYTES_MAX));
            if summary.warnings.len() < WARNINGS_MAX && !summary.warnings.contains(&warning) {
                summary.warnings.push(warning);
            }
        }
        summary
    }
}

//! Watches the Secrets and ConfigMaps that accepted objects refer to, each by name. Their values stay in this process.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use pharos_discovery::KubernetesClient;
use pharos_discovery::mirror::{Mirror, Mirrored, Resources};
use pharos_operator::{Policy, Reference};
use serde_json::Value;

const SOURCES_MAX: usize = 4000;
/// The limits of all untrusted namespaces, and of each.
const UNTRUSTED_SOURCES_MAX: usize = 3000;
const NAMESPACE_SOURCES_MAX: usize = 200;

pub(super) type SourceValues = BTreeMap<Reference, Arc<Value>>;

#[derive(Default)]
pub(super) struct SourceWatches {
    /// Each mirror, with the state that `values` was taken from.
    mirrors: BTreeMap<Reference, (Mirror, Arc<Mirrored>)>,
    pub values: SourceValues,
}

impl SourceWatches {
    /// Watches these references and no others. At a limit, those that are already watched come first.
    pub(super) fn watch(&mut self, wanted: &BTreeSet<&Reference>, client: &KubernetesClient, policy: &Policy) {
        self.mirrors.retain(|reference, _| wanted.contains(reference));
        self.values.retain(|reference, _| wanted.contains(reference));
        let mut counts = HashMap::<String, usize>::new();
        self.mirrors.keys().for_each(|reference| *counts.entry(reference.namespace.clone()).or_default() += 1);
        for &reference in wanted {
            let Reference { kind, namespace, name } = reference;
            let count = counts.entry(namespace.clone()).or_default();
            let has_room = policy.is_trusted(namespace)
                || *count < NAMESPACE_SOURCES_MAX && self.mirrors.len() < UNTRUSTED_SOURCES_MAX;
            if has_room && self.mirrors.len() < SOURCES_MAX && !self.mirrors.contains_key(reference) {
                let namespace = Some(namespace.as_str());
                let name = Some(name.as_str());
                let mirror = client.mirror(Resources { api_version: "v1", resource: kind.resource(), namespace, name });
                self.mirrors.insert(reference.clone(), (mirror, Arc::default()));
                *count += 1;
            }
        }
    }

    /// Updates the values, and returns whether anything has changed.
    pub(super) fn refresh(&mut self) -> bool {
        let mut has_changed = false;
        for (reference, (mirror, known)) in &mut self.mirrors {
            let state = mirror.state();
            if !Arc::ptr_eq(&state, known) {
                match state.objects.get(&(reference.namespace.clone(), reference.name.clone())) {
                    Some(object) => self.values.insert(reference.clone(), object.clone()),
                    None => self.values.remove(reference),
                };
                (*known, has_changed) = (state, true);
            }
        }
        has_changed
    }

    pub(super) fn count(&self) -> usize {
        self.mirrors.len()
    }

    /// Returns whether each watch has had a response or a failure.
    pub(super) fn is_settled(&self) -> bool {
        self.mirrors.values().all(|(_, state)| state.is_settled())
    }

    /// Returns why a Secret or ConfigMap has no value.
    pub(super) fn absence(&self, reference: &Reference) -> String {
        match self.mirrors.get(reference).map(|(_, state)| &**state) {
            Some(Mirrored { is_listed: true, .. }) => format!("{reference} does not exist"),
            Some(Mirrored { error: Some(error), .. }) => format!("cannot read {reference}: {error}"),
            Some(_) => format!("{reference} has not been read yet"),
            None => format!(
                "{reference} is not read, because a node watches at most {SOURCES_MAX} Secrets and ConfigMaps, and \
                 {NAMESPACE_SOURCES_MAX} of an untrusted namespace"
            ),
        }
    }
}

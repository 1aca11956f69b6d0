//! The objects that were read: monitors, rules, and the Secrets and ConfigMaps that they refer to.

use std::collections::BTreeSet;

use pharos_config::ParseError;
use serde_json::Value;

use super::documents;
use crate::fields::{items, text};
use crate::kind::{Kind, ObjectId};
use crate::sources::{Reference, SourceKind, Sources};

/// The kinds of the operator that describe servers, and so have neither jobs nor rules.
const SERVER_KINDS: [&str; 3] = ["Alertmanager", "PrometheusAgent", "ThanosRuler"];

#[derive(Clone, Debug, Default)]
pub struct Objects {
    selectable: Vec<(ObjectId, Value)>,
    pub(crate) sources: Sources,
    /// The Secrets and ConfigMaps of which the input has several that differ.
    pub(super) ambiguous: BTreeSet<Reference>,
    /// The `Prometheus` objects that could be adopted.
    pub(super) servers: Vec<(ObjectId, Value)>,
    /// The kinds that manifests have besides monitors and rules, such as `Deployment`.
    pub(super) other_kinds: BTreeSet<String>,
    /// Describes the input that may be a monitor or a rule, but cannot be read as one.
    pub(super) problems: Vec<String>,
    pub(super) options: InputOptions,
    added: usize,
}

#[derive(Clone, Debug, Default)]
pub struct InputOptions {
    /// The namespace of objects that name none.
    pub default_namespace: Option<String>,
    /// The namespace and the name of the `Prometheus` object to adopt. Without it, the only one is adopted.
    pub prometheus: Option<(String, String)>,
}

impl Objects {
    pub fn new(options: InputOptions) -> Self {
        Self { options, ..Self::default() }
    }

    /// Parses objects and lists of objects from JSON or YAML, in one or more documents.
    pub fn read(&mut self, text: &str) -> Result<(), ParseError> {
        documents::read(text)?.iter().for_each(|document| self.add(document));
        Ok(())
    }

    /// Returns whether there are neither monitors nor rules.
    pub fn is_empty(&self) -> bool {
        self.selectable.is_empty()
    }

    /// Returns how many objects with a kind and a name have been added, including repeated ones and other kinds.
    pub fn added(&self) -> usize {
        self.added
    }

    /// Adds an object or a list of objects. Other kinds than those that are converted are skipped.
    pub fn add(&mut self, object: &Value) {
        self.add_as(object, "");
    }

    /// The items of a single-kind list omit their `kind`, which is then `implied`.
    fn add_as(&mut self, object: &Value, implied: &str) {
        if let Some(list) = object.as_array() {
            return list.iter().for_each(|item| self.add_as(item, implied));
        }
        let name = object["kind"].as_str().unwrap_or(implied);
        if let Some(of_items) = name.strip_suffix("List").filter(|of| !of.is_empty() || object["items"].is_array()) {
            return items(&object["items"]).for_each(|item| self.add_as(item, of_items));
        }

        self.added += usize::from(!name.is_empty() && text(&object["metadata"]["name"]).is_some());
        let mut object = object.clone();
        if let Some(namespace) = &self.options.default_namespace
            && object["metadata"].is_object()
            && text(&object["metadata"]["namespace"]).is_none()
        {
            object["metadata"]["namespace"] = namespace.as_str().into();
        }

        match name {
            "Secret" => self.add_source(SourceKind::Secret, object),
            "ConfigMap" => self.add_source(SourceKind::ConfigMap, object),
            "Prometheus" => add_once(&mut self.servers, Kind::Prometheus, object),
            _ => match Kind::from_name(name) {
                Some(kind) => add_once(&mut self.selectable, kind, object),
                None => self.add_unknown(name, &object),
            },
        }
    }

    fn add_unknown(&mut self, kind: &str, object: &Value) {
        let is_of_operator = text(&object["apiVersion"]).is_none_or(|it| it.starts_with("monitoring.coreos.com"));
        let reason = match kind {
            "" => "it has no kind, so it is not a Kubernetes object".to_owned(),
            "List" => "it has no list of items".to_owned(),
            "Template" => "it is a template: convert the output of `oc process`".to_owned(),
            _ if object["items"].is_array() || (is_of_operator && !SERVER_KINDS.contains(&kind)) => {
                format!("its kind {kind:?} is unknown")
            }
            _ => {
                self.other_kinds.insert(kind.to_owned());
                return;
            }
        };

        let subject = match text(&object["metadata"]["name"]) {
            Some(name) => format!("the object {name}"),
            None => {
                let keys = object.as_object().into_iter().flat_map(|fields| fields.keys());
                format!("a document with the keys {:?}", Vec::from_iter(keys))
            }
        };
        self.problems.push(format!("{subject}: {reason}"));
    }

    fn add_source(&mut self, kind: SourceKind, object: Value) {
        let [namespace, name] = ["namespace", "name"].map(|key| object["metadata"][key].as_str().unwrap_or_default());
        let reference = Reference { kind, namespace: namespace.to_owned(), name: name.to_owned() };
        let known = self.sources.entry(reference.clone()).or_insert_with(|| object.clone());
        if ["data", "stringData", "binaryData"].into_iter().any(|key| known[key] != object[key]) {
            self.ambiguous.insert(reference);
        }
    }

    /// Returns the objects in the order in which the operator emits their jobs.
    pub(crate) fn sorted(&self) -> Vec<(ObjectId, &Value)> {
        let mut sorted: Vec<_> = self.selectable.iter().map(|(id, object)| (id.clone(), object)).collect();
        sorted.sort_by_cached_key(|(id, _)| (id.kind, id.path()));
        sorted
    }
}

fn add_once(objects: &mut Vec<(ObjectId, Value)>, kind: Kind, object: Value) {
    let id = ObjectId::of(kind, &object);
    if !objects.iter().any(|(other, known)| *other == id && known["spec"] == object["spec"]) {
        objects.push((id, object));
    }
}

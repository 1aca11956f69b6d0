//! The objects that were read: monitors, rules, and the Secrets and ConfigMaps that they refer to.

use pharos_config::ParseError;
use pharos_config::load::parse;
use serde_json::Value;

use crate::fields::items;
use crate::kind::{Kind, ObjectId};
use crate::sources::{Reference, SourceKind, Sources};

#[derive(Clone, Debug, Default)]
pub struct Objects {
    selectable: Vec<(ObjectId, Value)>,
    pub(crate) sources: Sources,
}

impl Objects {
    /// Parses objects and lists of objects from JSON or YAML, in one or more documents.
    pub fn read(&mut self, text: &str) -> Result<(), ParseError> {
        // In YAML, a line that starts with `---` always separates documents, even inside a string.
        for document in text.split("\n---") {
            self.add(&parse::<Value>(document.strip_prefix("---").unwrap_or(document))?.unwrap_or_default());
        }
        Ok(())
    }

    /// Adds an object or a list of objects. Other kinds than those that are converted are skipped.
    pub fn add(&mut self, object: &Value) {
        self.add_as(object, "");
    }

    /// The items of a single-kind list omit their `kind`, which is then `implied`.
    fn add_as(&mut self, object: &Value, implied: &str) {
        let name = object["kind"].as_str().unwrap_or(implied);
        if let Some(of_items) = name.strip_suffix("List") {
            return items(&object["items"]).for_each(|item| self.add_as(item, of_items));
        }
        let kind = match name {
            "Secret" => SourceKind::Secret,
            "ConfigMap" => SourceKind::ConfigMap,
            _ => {
                let kind = Kind::from_name(name).filter(|kind| Kind::SELECTABLE.contains(kind));
                return self.selectable.extend(kind.map(|kind| (ObjectId::of(kind, object), object.clone())));
            }
        };
        let [namespace, name] = ["namespace", "name"].map(|key| object["metadata"][key].as_str().unwrap_or_default());
        let reference = Reference { kind, namespace: namespace.to_owned(), name: name.to_owned() };
        self.sources.entry(reference).or_insert_with(|| object.clone());
    }

    /// Returns the objects in the order in which the operator emits their jobs.
    pub(crate) fn sorted(&self) -> Vec<(ObjectId, &Value)> {
        let mut sorted: Vec<_> = self.selectable.iter().map(|(id, object)| (id.clone(), object)).collect();
        sorted.sort_by_cached_key(|(id, _)| (id.kind, id.path()));
        sorted
    }
}

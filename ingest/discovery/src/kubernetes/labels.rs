//! Labels under their names of `__meta_kubernetes_…`.

use pharos_model::{LabelSet, LabelSetBuilder};

pub(super) use super::super::labels::{address, sanitized};
use super::object::{Meta, Pairs};

const PREFIX: &str = "__meta_kubernetes_";
const PRESENT: &str = "true";

#[derive(Clone, Debug, Default)]
pub(super) struct MetaLabels(LabelSetBuilder);

impl MetaLabels {
    /// A label without the prefix. An empty value is none.
    pub(super) fn set(&mut self, name: &str, value: &str) {
        self.0.set(&format!("{PREFIX}{name}"), value);
    }

    pub(super) fn set_if(&mut self, name: &str, value: Option<&str>) {
        if let Some(value) = value {
            self.set(name, value);
        }
    }

    /// A label under its whole name.
    pub(super) fn set_plain(&mut self, name: &str, value: &str) {
        self.0.set(name, value);
    }

    /// Name, labels and annotations of an object that users know as `kind`.
    pub(super) fn object(&mut self, kind: &str, meta: &Meta) {
        self.set(&format!("{kind}_name"), &meta.name);
        self.marks(kind, meta);
    }

    /// Labels and annotations alone.
    pub(super) fn marks(&mut self, kind: &str, meta: &Meta) {
        self.pairs(&format!("{kind}_label_"), &format!("{kind}_labelpresent_"), &meta.labels);
        self.pairs(&format!("{kind}_annotation_"), &format!("{kind}_annotationpresent_"), &meta.annotations);
    }

    /// Of names that become the same the last one counts, on every node alike.
    pub(super) fn pairs(&mut self, value_prefix: &str, present_prefix: &str, pairs: &Pairs) {
        for (name, value) in pairs.iter() {
            let name = sanitized(name);
            self.set(&format!("{value_prefix}{name}"), value);
            self.set(&format!("{present_prefix}{name}"), PRESENT);
        }
    }

    /// Takes all labels of the other; they count where both have one.
    pub(super) fn merge(&mut self, other: &Self) {
        for label in other.0.iter() {
            self.0.set(label.name, label.value);
        }
    }

    pub(super) fn build(&self) -> LabelSet {
        self.0.build()
    }
}

//! A builder for `__meta_kubernetes_…` labels.

use pharos_model::{LabelSet, LabelSetBuilder};

use super::super::labels::set_if_fits;
pub(super) use super::super::labels::{address, fits_in_label, sanitized};
use super::object::{Meta, Pairs};

const PREFIX: &str = "__meta_kubernetes_";
const PRESENT: &str = "true";

#[derive(Clone, Debug, Default)]
pub(super) struct MetaLabels(LabelSetBuilder);

impl MetaLabels {
    /// Sets a label, adding the prefix to `name`. An empty value means no label.
    pub(super) fn set(&mut self, name: &str, value: &str) {
        set_if_fits(&mut self.0, &format!("{PREFIX}{name}"), value);
    }

    pub(super) fn set_if(&mut self, name: &str, value: Option<&str>) {
        if let Some(value) = value {
            self.set(name, value);
        }
    }

    /// Sets a label without adding the prefix.
    pub(super) fn set_plain(&mut self, name: &str, value: &str) {
        set_if_fits(&mut self.0, name, value);
    }

    /// Adds the name, labels and annotations of an object. `kind` is the object's kind as it appears in label names.
    pub(super) fn object(&mut self, kind: &str, meta: &Meta) {
        self.set(&format!("{kind}_name"), &meta.name);
        self.marks(kind, meta);
    }

    /// Adds only the labels and annotations of an object.
    pub(super) fn marks(&mut self, kind: &str, meta: &Meta) {
        self.pairs(&format!("{kind}_label_"), &format!("{kind}_labelpresent_"), &meta.labels);
        self.pairs(&format!("{kind}_annotation_"), &format!("{kind}_annotationpresent_"), &meta.annotations);
    }

    /// Adds a value label and a presence label for each pair. If sanitized names collide, the last one wins, which is
    /// the same on every node.
    pub(super) fn pairs(&mut self, value_prefix: &str, present_prefix: &str, pairs: &Pairs) {
        for (name, value) in pairs.iter() {
            let name = sanitized(name);
            self.set(&format!("{value_prefix}{name}"), value);
            self.set(&format!("{present_prefix}{name}"), PRESENT);
        }
    }

    /// Adds all labels of `other`, overwriting existing labels of the same name.
    pub(super) fn merge(&mut self, other: &Self) {
        for label in other.0.iter() {
            self.0.set(label.name, label.value);
        }
    }

    pub(super) fn build(&self) -> LabelSet {
        self.0.build()
    }
}

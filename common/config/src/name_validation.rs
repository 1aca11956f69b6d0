//! The rules for valid metric and label names (`metric_name_validation_scheme`).

use pharos_model::labels::{is_legacy_label_name, is_legacy_metric_name, quote};

use crate::scalar::names;

names! {
    /// The scheme that determines which metric and label names are valid.
    pub enum NameValidation { Utf8 = "utf8", Legacy = "legacy", }
    bad = |text: &str| format!("unrecognized ValidationScheme: {}", quote(text));
}

impl NameValidation {
    pub fn is_label_name(self, name: &str) -> bool {
        match self {
            Self::Utf8 => !name.is_empty(),
            Self::Legacy => is_legacy_label_name(name),
        }
    }

    pub fn is_metric_name(self, name: &str) -> bool {
        match self {
            Self::Utf8 => !name.is_empty(),
            Self::Legacy => is_legacy_metric_name(name),
        }
    }
}

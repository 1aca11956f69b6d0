//! The Secrets and ConfigMaps that objects refer to.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Secret and ConfigMap objects. Only their `data` and `stringData` are read.
pub type Sources = BTreeMap<Reference, Value>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum SourceKind {
    Secret,
    ConfigMap,
}

impl SourceKind {
    /// Returns the name of the kind in the paths of the API.
    pub fn resource(self) -> &'static str {
        match self {
            Self::Secret => "secrets",
            Self::ConfigMap => "configmaps",
        }
    }

    /// Returns the value of `key` in an object of this kind, if it is text.
    pub(crate) fn value(self, object: &Value, key: &str) -> Option<String> {
        let plain = if self == Self::Secret { &object["stringData"][key] } else { &object["data"][key] };
        match plain.as_str() {
            Some(text) => Some(text.to_owned()),
            None => String::from_utf8(STANDARD.decode(object["data"][key].as_str()?).ok()?).ok(),
        }
    }
}

/// A reference to a Secret or ConfigMap. Its name is safe to use in the path of a URL.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Reference {
    pub kind: SourceKind,
    pub namespace: String,
    pub name: String,
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {}/{}", self.kind, self.namespace, self.name)
    }
}

/// Returns whether the text can be the name of an object. Any other text could change the path of a request.
pub(crate) fn is_object_name(name: &str) -> bool {
    name.len() <= 253
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
}

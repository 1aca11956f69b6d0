//! The encoding of a label set as a JSON object, for `#[serde(with)]`.

use std::collections::BTreeMap;

use pharos_model::LabelSet;
use serde::{Deserialize, Deserializer, Serializer};

pub fn serialize<S: Serializer>(labels: &LabelSet, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(labels.iter().map(|label| (label.name, label.value)))
}

pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<LabelSet, D::Error> {
    Ok(LabelSet::from_pairs(BTreeMap::<String, String>::deserialize(deserializer)?))
}

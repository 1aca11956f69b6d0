//! Printing of arbitrary YAML values.

use super::print::{ToYamlValue, YamlValue};

pub use crate::yaml_value::Value;

impl ToYamlValue for Value {
    fn to_yaml_value(&self) -> YamlValue {
        match self {
            Self::Null => YamlValue::Plain("null".to_owned()),
            Self::Bool(value) => value.to_yaml_value(),
            Self::Int(value) => value.to_yaml_value(),
            Self::Uint(value) => value.to_yaml_value(),
            Self::Float(value) => value.to_yaml_value(),
            Self::Text(text) => text.to_yaml_value(),
            Self::List(items) => items.to_yaml_value(),
            Self::Map(keys) => {
                YamlValue::Map(keys.iter().map(|(key, value)| (key.clone(), value.to_yaml_value())).collect())
            }
        }
    }

    fn is_zero(&self) -> bool {
        *self == Self::Null
    }
}

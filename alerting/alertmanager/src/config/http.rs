//! Sections that are shared with `prometheus.yml`. They are decoded and validated by the same code.

use pharos_config::remote_auth::SigV4Config;
use pharos_config::{IsZero, Secret};
use serde_json::Value;

use super::print::{ToYamlValue, YamlValue};

pub(super) use pharos_config::http::{HeaderValues, HttpClientConfig, TlsConfig};

macro_rules! shared {
    ($($section:ty),*) => {$(
        impl ToYamlValue for $section {
            fn to_yaml_value(&self) -> YamlValue {
                serde_json::to_value(self).expect("sections print as values").into()
            }

            fn is_zero(&self) -> bool {
                IsZero::is_zero(self)
            }
        }
    )*};
}

shared!(HttpClientConfig, TlsConfig, HeaderValues, SigV4Config, Secret);

impl From<Value> for YamlValue {
    fn from(value: Value) -> Self {
        match value {
            Value::String(text) => Self::Text(text),
            Value::Array(items) => Self::List(items.into_iter().map(Self::from).collect()),
            Value::Object(keys) => Self::Map(keys.into_iter().map(|(key, value)| (key, value.into())).collect()),
            plain @ (Value::Null | Value::Bool(_) | Value::Number(_)) => Self::Plain(plain.to_string()),
        }
    }
}

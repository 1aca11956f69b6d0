//! Parses targets from ZooKeeper node data: members of Finagle serversets and of Airbnb's Nerve.
//!
//! The JSON is interpreted as in Go. Field names are case-insensitive, `null` is the same as an absent field, and a
//! node with a field of the wrong type is not a target.

use pharos_config::discovery::{NerveSdConfig, ServersetSdConfig};
use pharos_model::LabelSet;
use serde_json::Value;

use super::Format;
use crate::labels::{MetaLabels, address, sanitized};

impl Format for ServersetSdConfig {
    const NAME: &'static str = "serverset";

    fn servers(&self) -> (&[String], &[String], std::time::Duration) {
        (&self.servers, &self.paths, self.timeout.as_std())
    }

    fn target(path: &str, data: &[u8]) -> Option<(String, LabelSet)> {
        let member: Value = serde_json::from_slice(data).ok()?;
        let mut labels = MetaLabels::new("__meta_serverset_");
        labels.set("path", path);
        labels.set("status", text(&member, "status")?);
        labels.set("shard", number(&member, "shard")?);
        let (host, port) = endpoint(field(&member, "serviceEndpoint")?)?;
        labels.set("endpoint_host", host);
        labels.set("endpoint_port", port);
        for (name, own) in entries(field(&member, "additionalEndpoints")?)? {
            let name = sanitized(name);
            let (host, port) = endpoint(own)?;
            labels.set(&format!("endpoint_host_{name}"), host);
            labels.set(&format!("endpoint_port_{name}"), port);
        }
        Some((address(host, port), labels.build()))
    }
}

impl Format for NerveSdConfig {
    const NAME: &'static str = "nerve";

    fn servers(&self) -> (&[String], &[String], std::time::Duration) {
        (&self.servers, &self.paths, self.timeout.as_std())
    }

    fn target(path: &str, data: &[u8]) -> Option<(String, LabelSet)> {
        let member: Value = serde_json::from_slice(data).ok()?;
        let (host, port) = endpoint(&member)?;
        let mut labels = MetaLabels::new("__meta_nerve_");
        labels.set("path", path);
        labels.set("endpoint_host", host);
        labels.set("endpoint_port", port);
        labels.set("endpoint_name", text(&member, "name")?);
        Some((address(host, port), labels.build()))
    }
}

fn endpoint(object: &Value) -> Option<(&str, i64)> {
    Some((text(object, "host")?, number(object, "port")?))
}

fn text<'a>(object: &'a Value, name: &str) -> Option<&'a str> {
    field(object, name).and_then(|value| if value.is_null() { Some("") } else { value.as_str() })
}

fn number(object: &Value, name: &str) -> Option<i64> {
    field(object, name).and_then(|value| if value.is_null() { Some(0) } else { value.as_i64() })
}

fn field<'a>(object: &'a Value, name: &str) -> Option<&'a Value> {
    Some(entries(object)?.find(|(own, _)| own.eq_ignore_ascii_case(name)).map_or(&Value::Null, |(_, value)| value))
}

fn entries(object: &Value) -> Option<impl Iterator<Item = (&String, &Value)>> {
    (object.is_object() || object.is_null()).then(|| object.as_object().into_iter().flatten())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_read_as_prometheus_reads_them() {
        let of_set = |data: &str| ServersetSdConfig::target("/a", data.as_bytes()).map(|(address, _)| address);
        let of_nerve = |data: &str| NerveSdConfig::target("/a", data.as_bytes()).map(|(address, _)| address);
        let member = r#"{"serviceEndpoint": {"host": "h", "port": 1}, "additionalEndpoints": null, "shard": null}"#;
        assert_eq!(of_set(member).as_deref(), Some("h:1"));
        assert_eq!(of_nerve(r#"{"Host": "h", "PORT": 1, "name": null}"#).as_deref(), Some("h:1"));
        assert_eq!((of_set("[]"), of_nerve(r#"{"host": "h", "port": "1"}"#)), (None, None));
    }
}

//! The address of a mail server: `smtp.example.org:587`.

use std::borrow::Cow;

use pharos_yaml::Node;
use pharos_yaml::decode::{Abort, Decode, Decoded, Decoder};

use super::print::{ToYamlValue, YamlValue};

/// A host and a port. Both are empty if no address is configured.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostPort {
    /// The host, without the brackets of an IPv6 address.
    pub host: String,
    pub port: String,
}

impl HostPort {
    pub fn is_empty(&self) -> bool {
        self.host.is_empty() && self.port.is_empty()
    }

    fn parse(text: &str) -> Result<Self, String> {
        let reject = |problem: &str| Err(format!("address {text}: {problem}"));
        let Some((host, port)) = text.rsplit_once(':') else { return reject("missing port in address") };
        let host = match host.strip_prefix('[') {
            Some(inner) => match inner.strip_suffix(']') {
                Some(address) => address,
                None if inner.contains(']') => return reject("missing port in address"),
                None => return reject("missing ']' in address"),
            },
            None if host.contains(':') => return reject("too many colons in address"),
            None => host,
        };
        if port.is_empty() {
            return Err(format!("address {}: port cannot be empty", pharos_model::labels::quote(text)));
        }
        Ok(Self { host: host.to_owned(), port: port.to_owned() })
    }
}

impl Decode for HostPort {
    fn type_name() -> Cow<'static, str> {
        "string".into()
    }

    fn decode(decoder: &mut Decoder, node: &Node<'_>) -> Decoded<Self> {
        let Some(text) = String::decode(decoder, node)? else { return Ok(None) };
        if text.is_empty() {
            return Ok(Some(Self::default()));
        }
        Self::parse(&text).map(Some).map_err(|message| Abort::at(node, message))
    }
}

impl ToYamlValue for HostPort {
    fn to_yaml_value(&self) -> YamlValue {
        YamlValue::Text(match self {
            _ if self.is_empty() => String::new(),
            Self { host, port } if host.contains(':') => format!("[{host}]:{port}"),
            Self { host, port } => format!("{host}:{port}"),
        })
    }

    fn is_zero(&self) -> bool {
        self.is_empty()
    }
}

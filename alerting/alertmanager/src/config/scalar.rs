//! Scalar configuration values: secrets, URLs and durations.

use std::borrow::Cow;
use std::fmt;
use std::time::Duration;

use pharos_config::Secret;
use pharos_config::error::MASK;
use pharos_model::labels::quote;
use pharos_model::{go_duration, redact};
use pharos_yaml::decode::{Abort, Decode, Decoded, Decoder};
use pharos_yaml::{Content, Node, Value};

use super::print::{ToYamlValue, YamlValue};

/// An `http` or `https` URL, exactly as it was written.
#[derive(Clone, PartialEq, Eq)]
pub struct Url(String);

impl fmt::Debug for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Url").field(&redact::url(&self.0)).finish()
    }
}

impl Url {
    /// Validates a URL. Errors never include the URL, because it may contain a secret.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.contains(|c: char| c.is_ascii_control()) {
            return Err("net/url: invalid control character in URL".to_owned());
        }

        let is_scheme = |scheme: &str| {
            scheme.starts_with(|c: char| c.is_ascii_alphabetic())
                && scheme.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
        };
        let (scheme, rest) = text.split_once(':').filter(|(scheme, _)| is_scheme(scheme)).unwrap_or(("", text));
        if !scheme.eq_ignore_ascii_case("http") && !scheme.eq_ignore_ascii_case("https") {
            return Err(format!("unsupported scheme {} for URL", quote(&scheme.to_ascii_lowercase())));
        }

        let authority = rest.strip_prefix("//").and_then(|rest| rest.split(['/', '?', '#']).next()).unwrap_or_default();
        let host = authority.rsplit('@').next().unwrap_or_default();
        if host.is_empty() {
            return Err("missing host for URL".to_owned());
        }
        if let Some(wrong) = host.chars().find(|c| " \"<>\\^`{|}".contains(*c)) {
            return Err(format!("invalid character {} in host name", quote(&wrong.to_string())));
        }

        let port = host.rsplit(']').next().and_then(|end| end.split_once(':')).map_or("", |(_, port)| port);
        if port.contains(|c: char| !c.is_ascii_digit()) {
            // An unescaped delimiter in a password ends the authority, so that its start looks like a port.
            let port = if text.contains('@') { MASK } else { port };
            return Err(format!("invalid port {} after host", quote(&format!(":{port}"))));
        }

        Ok(Self(text.to_owned()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the URL with a trailing slash on its path, so that path segments can be appended.
    #[must_use]
    pub(super) fn as_folder(&self) -> Self {
        let end = self.0.find(['?', '#']).unwrap_or(self.0.len());
        let slash = if self.0[..end].ends_with('/') { "" } else { "/" };
        Self(format!("{}{slash}{}", &self.0[..end], &self.0[end..]))
    }
}

/// Wraps a built-in default URL without validating it.
pub(super) fn known_url(text: &str) -> Option<Url> {
    Some(Url(text.to_owned()))
}

impl Default for Url {
    /// Returns an empty URL. It is only a placeholder for a list item that has no value.
    fn default() -> Self {
        Self(String::new())
    }
}

impl Decode for Url {
    fn type_name() -> Cow<'static, str> {
        "string".into()
    }

    fn decode(decoder: &mut Decoder, node: &Node<'_>) -> Decoded<Self> {
        let Some(text) = String::decode(decoder, node)? else { return Ok(None) };
        Self::parse(&text).map(Some).map_err(|message| Abort::at(node, message))
    }
}

impl ToYamlValue for Url {
    fn to_yaml_value(&self) -> YamlValue {
        YamlValue::Text(self.0.clone())
    }

    fn is_zero(&self) -> bool {
        self.0.is_empty()
    }
}

/// A URL that is itself a secret, as most webhook URLs are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecretUrl(Secret);

impl SecretUrl {
    pub fn expose(&self) -> &str {
        self.0.expose()
    }

    /// Returns whether the value is the mask that a printed configuration has in place of the secret.
    pub(super) fn is_masked(&self) -> bool {
        self.0.expose() == MASK
    }
}

impl Decode for SecretUrl {
    fn type_name() -> Cow<'static, str> {
        "string".into()
    }

    /// Also accepts the secret mask, so that a printed configuration can be parsed again.
    fn decode(decoder: &mut Decoder, node: &Node<'_>) -> Decoded<Self> {
        let Some(text) = String::decode(decoder, node)? else { return Ok(None) };
        if text != MASK {
            Url::parse(&text).map_err(|message| Abort::at(node, message))?;
        }
        Ok(Some(Self(Secret::new(text))))
    }
}

impl ToYamlValue for SecretUrl {
    fn to_yaml_value(&self) -> YamlValue {
        ToYamlValue::to_yaml_value(&self.0)
    }

    fn is_zero(&self) -> bool {
        ToYamlValue::is_zero(&self.0)
    }
}

/// A secret URL, or a template that renders to one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TemplateUrl(Secret);

impl TemplateUrl {
    pub fn expose(&self) -> &str {
        self.0.expose()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Decode for TemplateUrl {
    fn type_name() -> Cow<'static, str> {
        "string".into()
    }

    fn decode(decoder: &mut Decoder, node: &Node<'_>) -> Decoded<Self> {
        let Some(text) = String::decode(decoder, node)? else { return Ok(None) };
        if text.contains("{{") {
            check_template(&text).map_err(|message| Abort::at(node, format!("invalid template syntax: {message}")))?;
        } else if !text.is_empty() && text != MASK {
            Url::parse(&text).map_err(|message| Abort::at(node, format!("invalid URL: {message}")))?;
        }
        Ok(Some(Self(Secret::new(text))))
    }
}

impl ToYamlValue for TemplateUrl {
    fn to_yaml_value(&self) -> YamlValue {
        ToYamlValue::to_yaml_value(&self.0)
    }

    fn is_zero(&self) -> bool {
        ToYamlValue::is_zero(&self.0)
    }
}

/// Checks the template syntax of `text`. Text without actions is always valid.
pub(super) fn check_template(text: &str) -> Result<(), String> {
    pharos_template::notification::check("", text)
}

/// A duration in Go's syntax, such as `1.5h` or `100ms`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GoDuration(pub Duration);

impl Decode for GoDuration {
    fn type_name() -> Cow<'static, str> {
        "time.Duration".into()
    }

    fn decode(decoder: &mut Decoder, node: &Node<'_>) -> Decoded<Self> {
        let reject = |message: String| Abort::at(node, message);
        let ns = match &node.content {
            Content::Scalar(scalar) => match scalar.value().map_err(Abort)? {
                // The Alertmanager reads a bare `10` as ten nanoseconds, which is never intended. Only 0 is accepted
                // without a unit.
                Value::Int(0) => 0,
                _ => go_duration::parse_ns(&scalar.text().map_err(Abort)?).map_err(reject)?,
            },
            _ => return Ok(String::decode(decoder, node)?.map(|_| Self::default())),
        };
        let ns = u64::try_from(ns).map_err(|_| reject("duration cannot be negative".to_owned()))?;
        Ok(Some(Self(Duration::from_nanos(ns))))
    }
}

impl ToYamlValue for GoDuration {
    fn to_yaml_value(&self) -> YamlValue {
        YamlValue::Text(pharos_template::go_duration(self.0.as_nanos() as i64))
    }

    fn is_zero(&self) -> bool {
        ToYamlValue::is_zero(&self.0)
    }
}

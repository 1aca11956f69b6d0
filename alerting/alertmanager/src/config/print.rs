//! Printing of the configuration as YAML, with defaults filled in and secrets masked, for the API and
//! `amtool config show`.

use std::collections::BTreeMap;
use std::time::Duration;

use pharos_config::error::MASK;
use pharos_model::labels::quote;
use pharos_model::{duration, redact};
use pharos_yaml::{Content, Value, first_document};

/// A YAML value to be printed.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum YamlValue {
    /// A scalar that is printed verbatim, such as a number, `true` or `null`.
    Plain(String),
    Text(String),
    List(Vec<YamlValue>),
    Map(Vec<(String, YamlValue)>),
}

pub(super) trait ToYamlValue {
    fn to_yaml_value(&self) -> YamlValue;

    /// Returns whether this is Go's zero value. Most keys are omitted when they have it.
    fn is_zero(&self) -> bool;
}

impl YamlValue {
    /// Masks the credentials in the values of all keys that name a URL. `key` is the key of this value.
    /// The type of a setting cannot decide, because a URL that may be a template is a plain string.
    pub(super) fn redact_urls(&mut self, key: &str) {
        match self {
            // Routes hold labels, with which `amtool config routes test` matches.
            Self::Map(_) if key == "route" => {}
            // These are the parameters of `token_url`.
            Self::Map(keys) if key == "endpoint_params" => {
                keys.iter_mut().for_each(|(_, value)| *value = Self::Text(MASK.to_owned()));
            }
            Self::Text(text) if key == "url" || key.ends_with("_url") => *text = redact::url(text),
            Self::Plain(_) | Self::Text(_) => {}
            Self::List(items) => items.iter_mut().for_each(|item| item.redact_urls(key)),
            Self::Map(keys) => {
                for (inner_key, value) in keys {
                    match value {
                        Self::Text(text) if is_link(key, inner_key) => *text = without_password(text),
                        _ => value.redact_urls(inner_key),
                    }
                }
            }
        }
    }

    /// Formats this value as a YAML document.
    pub(super) fn to_yaml(&self) -> String {
        let mut out = String::new();
        self.write(&mut out, 0);
        out
    }

    /// Writes the value, continuing the current line. Further lines are indented by `indent`, and the output ends with
    /// a newline.
    fn write(&self, out: &mut String, indent: usize) {
        match self {
            Self::Plain(text) => out.push_str(text),
            Self::Text(text) if is_plain(text) => out.push_str(text),
            Self::Text(text) => out.push_str(&quote(text)),
            Self::List(items) if items.is_empty() => out.push_str("[]"),
            Self::Map(keys) if keys.is_empty() => out.push_str("{}"),
            Self::List(items) => {
                for (i, item) in items.iter().enumerate() {
                    begin_line(out, i, indent);
                    out.push_str("- ");
                    item.write(out, indent + 2);
                }
                return;
            }
            Self::Map(keys) => {
                for (i, (key, value)) in keys.iter().enumerate() {
                    begin_line(out, i, indent);
                    Self::Text(key.clone()).write(out, indent);
                    out.pop();
                    out.push(':');
                    value.write_behind_key(out, indent);
                }
                return;
            }
        }

        out.push('\n');
    }

    fn write_behind_key(&self, out: &mut String, indent: usize) {
        let inner = match self {
            Self::List(items) if !items.is_empty() => indent,
            Self::Map(keys) if !keys.is_empty() => indent + 2,
            _ => {
                out.push(' ');
                return self.write(out, indent);
            }
        };
        out.push('\n');
        out.extend(std::iter::repeat_n(' ', inner));
        self.write(out, inner);
    }
}

/// Returns whether a key of a section is a link that the message shows, and not an address that Pharos calls.
fn is_link(section: &str, key: &str) -> bool {
    match key {
        "avatar_url" | "client_url" | "icon_url" | "image_url" | "thumb_url" => true,
        "url" => matches!(section, "actions" | "pushover_configs"),
        _ => false,
    }
}

/// Masks only the user's secret in a link. Its parameters are no secret, because every reader of the message gets them.
fn without_password(link: &str) -> String {
    let (address, parameters) = link.split_at(link.find('?').unwrap_or(link.len()));
    redact::url(address) + parameters
}

/// Indents every item except the first, which continues the current line.
fn begin_line(out: &mut String, item: usize, indent: usize) {
    if item > 0 {
        out.extend(std::iter::repeat_n(' ', indent));
    }
}

/// Returns whether YAML parses `text` as the same string when it is not quoted.
fn is_plain(text: &str) -> bool {
    let Ok((Some(root), false)) = first_document(text) else { return false };
    match &root.node.content {
        Content::Scalar(scalar) => scalar.value() == Ok(Value::Text(text.into())),
        _ => false,
    }
}

impl ToYamlValue for bool {
    fn to_yaml_value(&self) -> YamlValue {
        YamlValue::Plain(self.to_string())
    }

    fn is_zero(&self) -> bool {
        !self
    }
}

impl ToYamlValue for i64 {
    fn to_yaml_value(&self) -> YamlValue {
        YamlValue::Plain(self.to_string())
    }

    fn is_zero(&self) -> bool {
        *self == 0
    }
}

impl ToYamlValue for u64 {
    fn to_yaml_value(&self) -> YamlValue {
        YamlValue::Plain(self.to_string())
    }

    fn is_zero(&self) -> bool {
        *self == 0
    }
}

impl ToYamlValue for f64 {
    fn to_yaml_value(&self) -> YamlValue {
        YamlValue::Plain(self.to_string())
    }

    fn is_zero(&self) -> bool {
        *self == 0.0
    }
}

impl ToYamlValue for String {
    fn to_yaml_value(&self) -> YamlValue {
        YamlValue::Text(self.clone())
    }

    fn is_zero(&self) -> bool {
        self.is_empty()
    }
}

impl ToYamlValue for Duration {
    fn to_yaml_value(&self) -> YamlValue {
        YamlValue::Text(duration::format_ms(self.as_millis() as i64))
    }

    fn is_zero(&self) -> bool {
        Duration::is_zero(self)
    }
}

impl<T: ToYamlValue> ToYamlValue for Option<T> {
    fn to_yaml_value(&self) -> YamlValue {
        self.as_ref().map_or(YamlValue::Plain("null".to_owned()), ToYamlValue::to_yaml_value)
    }

    fn is_zero(&self) -> bool {
        self.is_none()
    }
}

impl<T: ToYamlValue> ToYamlValue for Vec<T> {
    fn to_yaml_value(&self) -> YamlValue {
        YamlValue::List(self.iter().map(ToYamlValue::to_yaml_value).collect())
    }

    fn is_zero(&self) -> bool {
        self.is_empty()
    }
}

impl<T: ToYamlValue> ToYamlValue for BTreeMap<String, T> {
    fn to_yaml_value(&self) -> YamlValue {
        YamlValue::Map(self.iter().map(|(key, value)| (key.clone(), value.to_yaml_value())).collect())
    }

    fn is_zero(&self) -> bool {
        self.is_empty()
    }
}

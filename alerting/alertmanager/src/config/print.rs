//! The configuration as YAML, with all defaults and without secrets: what the API and `amtool config show` answer.

use std::collections::BTreeMap;
use std::time::Duration;

use pharos_model::duration;
use pharos_model::labels::quote;
use pharos_yaml::{Content, Value, first_document};

/// A value as it is printed.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum YamlValue {
    /// As it stands: numbers, `true`, `null`.
    Plain(String),
    Text(String),
    List(Vec<YamlValue>),
    Map(Vec<(String, YamlValue)>),
}

pub(super) trait ToYamlValue {
    fn to_yaml_value(&self) -> YamlValue;

    /// Whether it is Go's zero value, which most keys are not printed with.
    fn is_zero(&self) -> bool;
}

impl YamlValue {
    /// A document of this value.
    pub(super) fn to_yaml(&self) -> String {
        let mut out = String::new();
        self.write(&mut out, 0);
        out
    }

    /// Writes the value where a line was begun; its further lines are indented. Ends its last line.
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

/// All but the first item begin a line of their own.
fn begin_line(out: &mut String, item: usize, indent: usize) {
    if item > 0 {
        out.extend(std::iter::repeat_n(' ', indent));
    }
}

/// Whether a text reads as itself without quotes.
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

//! Arbitrary YAML values, for a webhook's `payload` and the `details` and `fields` of other integrations.

use std::borrow::Cow;

use pharos_yaml::decode::{Abort, Decode, Decoded, Decoder};
use pharos_yaml::{Content, Node, Value as Scalar};

#[derive(Clone, Debug, Default, PartialEq)]
pub enum Value {
    #[default]
    Null,
    Bool(bool),
    Int(i64),
    /// An integer that is too large for [`Self::Int`].
    Uint(u64),
    Float(f64),
    /// A string, which most integrations treat as a template.
    Text(String),
    List(Vec<Value>),
    /// A mapping, in file order.
    Map(Vec<(String, Value)>),
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl Decode for Value {
    fn type_name() -> Cow<'static, str> {
        "interface {}".into()
    }

    fn decode(decoder: &mut Decoder, node: &Node<'_>) -> Decoded<Self> {
        Ok(match &node.content {
            Content::Scalar(scalar) => Some(match scalar.value().map_err(Abort)? {
                Scalar::Null => Self::Null,
                Scalar::Bool(value) => Self::Bool(value),
                Scalar::Int(value) => Self::Int(value),
                Scalar::Uint(value) => Self::Uint(value),
                Scalar::Float(value) => Self::Float(value),
                Scalar::Text(value) => Self::Text(value.into_owned()),
            }),
            Content::Sequence(_) => Vec::decode(decoder, node)?.map(Self::List),
            Content::Mapping(_) => {
                let Some(pairs) = decoder.pairs(node, "map")? else { return Ok(None) };
                let mut map = Vec::with_capacity(pairs.len());
                for pair in pairs {
                    let value = decoder.value_of(&pair)?.unwrap_or_default();
                    map.push((pair.key.into_owned(), value));
                }
                Some(Self::Map(map))
            }
        })
    }
}

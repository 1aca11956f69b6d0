//! A serde deserializer from the document tree to configuration types.
//!
//! It follows Go's `yaml.v2` where that differs from the usual serde formats:
//!
//! - A key without a value is the zero value of its type.
//! - A number fits every numeric type that can hold it.
//! - Any scalar can be read as a string.
//! - `<<` sets keys at its position in a section, so it overrides earlier keys and later keys override it.
//! - In a free-form map, such as labels or headers, a key that is both merged and given is an error.

use std::cell::Cell;
use std::fmt;

use serde::de::value::{MapDeserializer, SeqDeserializer, StrDeserializer};
use serde::de::{
    self, Deserialize as _, DeserializeSeed, Deserializer, Expected, IntoDeserializer, MapAccess, SeqAccess,
    Unexpected, Visitor,
};

use crate::mapping::{self, Entry, Flaw, Precedence};
use crate::{Content, Edge, Node, Position, Problem, Scalar, Value, Work};

/// The struct name by which a type asks to be visited as a unit when its key has no value.
pub const SECTION: &str = "section";
/// The newtype name by which a type asks to be visited as a sequence if it is one. Unlike `deserialize_any`, this keeps
/// the text of a scalar that looks like a number.
pub const ONE_OR_MANY: &str = "one or many";

/// Deserializes a document or a part of one. Returns `None` if the node is null.
pub fn deserialize<T: de::DeserializeOwned>(root: &Node<'_>) -> Result<Option<T>, Problem> {
    let work = Work::default();
    let decoded = Option::<T>::deserialize(At { node: root, is_aliased: false, work: &work });
    decoded.map_err(|error| Problem { position: error.position.unwrap_or(root.position), message: error.message })
}

#[derive(Debug)]
struct DecodeError {
    /// Set by the innermost value that knows its position.
    position: Option<Position>,
    message: String,
    is_of_key: bool,
}

impl DecodeError {
    fn new(message: impl Into<String>) -> Self {
        Self { position: None, message: message.into(), is_of_key: false }
    }

    fn at(mut self, position: Position) -> Self {
        self.position.get_or_insert(position);
        self
    }
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for DecodeError {}

/// Error messages never include the value, because it may be a secret.
impl de::Error for DecodeError {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self::new(message.to_string())
    }

    fn invalid_type(_: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::new(format!("expected {expected}"))
    }

    fn invalid_value(_: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::new(format!("expected {expected}"))
    }

    fn unknown_field(field: &str, _: &'static [&'static str]) -> Self {
        Self { is_of_key: true, ..Self::new(format!("field {field} not found in this section")) }
    }
}

/// A node of the tree that is about to be decoded.
#[derive(Clone, Copy)]
struct At<'d, 't> {
    node: &'d Node<'t>,
    is_aliased: bool,
    work: &'d Work,
}

impl<'d, 't> At<'d, 't> {
    fn new(edge: &'d Edge<'t>, is_aliased: bool, work: &'d Work) -> Self {
        Self { node: &edge.node, is_aliased: is_aliased || edge.is_alias, work }
    }

    fn child(&self, edge: &'d Edge<'t>) -> Self {
        Self::new(edge, self.is_aliased, self.work)
    }

    fn count(&self) -> Result<(), DecodeError> {
        self.work.count(self.is_aliased).map_err(|message| DecodeError::new(message).at(self.node.position))
    }

    /// Counts the value and runs `read` on it. An error without a position gets this node's.
    fn read<T>(self, read: impl FnOnce(Self) -> Result<T, DecodeError>) -> Result<T, DecodeError> {
        self.count().and_then(|()| read(self)).map_err(|error| error.at(self.node.position))
    }

    /// Decodes the node as the seed's type. Errors from that type get this node's position.
    fn decode<'de, S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, DecodeError> {
        seed.deserialize(self).map_err(|error| error.at(self.node.position))
    }

    fn mismatch(&self, wanted: &str) -> DecodeError {
        DecodeError::new(
            self.node.tag().map_or_else(|error| error, |found| format!("cannot unmarshal {found} into {wanted}")),
        )
    }

    fn scalar(&self, wanted: &str) -> Result<&'d Scalar<'t>, DecodeError> {
        match &self.node.content {
            Content::Scalar(scalar) => Ok(scalar),
            _ => Err(self.mismatch(wanted)),
        }
    }

    /// Converts a scalar. Null becomes the type's zero value.
    fn convert<T: Default>(&self, wanted: &str, convert: fn(&Value<'d>) -> Option<T>) -> Result<T, DecodeError> {
        match self.scalar(wanted)?.value().map_err(DecodeError::new)? {
            Value::Null => Ok(T::default()),
            value => convert(&value).ok_or_else(|| self.mismatch(wanted)),
        }
    }

    fn any<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        match &self.node.content {
            Content::Scalar(scalar) => match scalar.value().map_err(DecodeError::new)? {
                Value::Null => visitor.visit_unit(),
                Value::Bool(bool) => visitor.visit_bool(bool),
                Value::Int(int) => visitor.visit_i64(int),
                Value::Uint(uint) => visitor.visit_u64(uint),
                Value::Float(float) => visitor.visit_f64(float),
                Value::Text(text) => visitor.visit_str(&text),
            },
            Content::Sequence(items) => self.sequence(items, visitor),
            Content::Mapping(_) => self.mapping(Precedence::Neither, visitor),
        }
    }

    fn sequence<'de, V: Visitor<'de>>(self, items: &'d [Edge<'t>], visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_seq(Items { of: self, rest: items.iter() })
    }

    fn mapping<'de, V: Visitor<'de>>(self, precedence: Precedence, visitor: V) -> Result<V::Value, DecodeError> {
        let mapping = mapping::resolve(self.node, self.is_aliased, precedence, self.work)
            .map_err(|problem| DecodeError::new(problem.message).at(problem.position))?;
        match mapping.flaws.first() {
            Some(Flaw::Duplicate { key, position, .. }) => {
                return Err(DecodeError::new(format!("key {key} already set")).at(*position));
            }
            Some(&Flaw::NotScalar(node)) => return Err(Self { node, ..self }.mismatch("string").at(node.position)),
            None => {}
        }
        let key_position = Cell::new(self.node.position);
        let entries =
            Entries { rest: mapping.entries.into_iter(), work: self.work, value: None, key_position: &key_position };
        visitor.visit_map(entries).map_err(|error| if error.is_of_key { error.at(key_position.get()) } else { error })
    }
}

struct Items<'d, 't> {
    of: At<'d, 't>,
    rest: std::slice::Iter<'d, Edge<'t>>,
}

impl<'de> SeqAccess<'de> for Items<'_, '_> {
    type Error = DecodeError;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, DecodeError> {
        self.rest.next().map(|item| self.of.child(item).decode(seed)).transpose()
    }
}

struct Entries<'d, 't> {
    rest: std::vec::IntoIter<Entry<'d, 't>>,
    work: &'d Work,
    value: Option<At<'d, 't>>,
    key_position: &'d Cell<Position>,
}

impl<'de> MapAccess<'de> for Entries<'_, '_> {
    type Error = DecodeError;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, DecodeError> {
        let Some(entry) = self.rest.next() else { return Ok(None) };
        let key = entry.key_node;
        let value = At::new(entry.value, entry.is_aliased, self.work);
        self.value = Some(value);
        self.key_position.set(key.position);
        At { node: key, ..value }.decode(seed).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, DecodeError> {
        self.value.take().expect("a value is asked for after its key").decode(seed)
    }
}

macro_rules! numbers {
    ($($method:ident $visit:ident $wanted:literal $convert:ident,)*) => {
        $(
            fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
                self.read(|at| visitor.$visit(at.convert($wanted, Value::$convert)?))
            }
        )*
    };
}

impl<'de> Deserializer<'de> for At<'_, '_> {
    type Error = DecodeError;

    numbers! {
        deserialize_bool visit_bool "bool" to_bool,
        deserialize_i8 visit_i64 "int" to_int, deserialize_i16 visit_i64 "int" to_int,
        deserialize_i32 visit_i64 "int" to_int, deserialize_i64 visit_i64 "int" to_int,
        deserialize_u8 visit_u64 "uint" to_uint, deserialize_u16 visit_u64 "uint" to_uint,
        deserialize_u32 visit_u64 "uint" to_uint, deserialize_u64 visit_u64 "uint" to_uint,
        deserialize_f32 visit_f64 "float" to_float, deserialize_f64 visit_f64 "float" to_float,
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        self.read(|at| at.any(visitor))
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        self.read(|at| visitor.visit_str(&at.scalar("string")?.text().map_err(DecodeError::new)?))
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        self.deserialize_str(visitor)
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        self.deserialize_str(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        if self.node.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        match self.node.content {
            Content::Sequence(_) if name == ONE_OR_MANY => self.deserialize_seq(visitor),
            _ => visitor.visit_newtype_struct(self),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        self.read(|at| match &at.node.content {
            Content::Sequence(items) => at.sequence(items, visitor),
            _ if at.node.is_null() => visitor.visit_seq(SeqDeserializer::new(std::iter::empty::<u8>())),
            _ => Err(at.mismatch("a list")),
        })
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        self.read(|at| match &at.node.content {
            Content::Mapping(_) => at.mapping(Precedence::Neither, visitor),
            _ if at.node.is_null() => visitor.visit_map(MapDeserializer::new(std::iter::empty::<(u8, u8)>())),
            _ => Err(at.mismatch("a mapping")),
        })
    }

    /// Decodes a section. If it has no value, a [`SECTION`] is visited as a unit and decides what that means, and any
    /// other type is decoded from an empty map.
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.read(|at| match &at.node.content {
            Content::Mapping(_) => at.mapping(Precedence::Later, visitor),
            _ if at.node.is_null() && name == SECTION => visitor.visit_unit(),
            _ if at.node.is_null() => visitor.visit_map(MapDeserializer::new(std::iter::empty::<(u8, u8)>())),
            _ => Err(at.mismatch("a mapping")),
        })
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.read(|at| {
            let text = at.scalar("string")?.text().map_err(DecodeError::new)?;
            let name: StrDeserializer<'_, DecodeError> = text.as_ref().into_deserializer();
            visitor.visit_enum(name)
        })
    }

    serde::forward_to_deserialize_any! {
        char bytes byte_buf unit unit_struct tuple tuple_struct ignored_any
    }
}

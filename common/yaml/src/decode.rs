//! A YAML decoder that behaves like Go's libraries. It records and skips values that do not fit their type, so that one
//! run reports all errors in a file.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

pub use crate::mapping::Entry;
use crate::mapping::{self, Flaw, Precedence};
use crate::{Content, Edge, Node, Position, Value, Work, first_document, unseen};
use pharos_model::duration;
use pharos_model::labels::quote;

/// An error quotes a value in full up to the first length. A longer value is cut to the second.
const SHOWN_WHOLE: usize = 10;
const SHOWN_OF_LONGER: usize = 7;

/// How keys that a section does not define are handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnknownKeys {
    Rejected,
    Ignored,
}

/// The Go library whose behavior the decoder follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// `yaml.v2`: a list item without a value becomes the zero value.
    V2,
    /// `yaml.v3`: a list item without a value is skipped.
    V3,
}

/// Decodes the first document of `text`, and also returns whether there are more. All errors are combined in one
/// message.
pub fn decode<T: Decode>(text: &str, dialect: Dialect, unknown: UnknownKeys) -> Result<(T, bool), String> {
    let (root, has_more) = first_document(text).map_err(|problem| {
        // Strip the parser's context from messages such as `while parsing a block mapping, did not find expected key`.
        let behind = problem.message.strip_prefix("while ").and_then(|message| message.split_once(", "));
        let message = behind.map_or(&*problem.message, |(_, message)| message);
        format!("yaml: {}", at_line(text, problem.position.0, message))
    })?;
    let mut decoder = Decoder { dialect, unknown, work: Work::default(), aliases: 0, errors: Vec::new() };
    let decoded = root.map_or(Ok(None), |root| decoder.value(&root)).map_err(|Abort(message)| message)?;
    if !decoder.errors.is_empty() {
        let errors: Vec<_> = decoder.errors.iter().map(|(line, message)| at_line(text, *line, message)).collect();
        return Err(format!("yaml: unmarshal errors:\n  {}", errors.join("\n  ")));
    }
    Ok((decoded.unwrap_or_default(), has_more))
}

/// Prefixes a message with its line number, and appends a hint if that line has a character that is easy to overlook.
fn at_line(text: &str, line: usize, message: &str) -> String {
    let overlooked = unseen::hint(text, line).map(|hint| format!(" ({hint})"));
    format!("line {line}: {message}{}", overlooked.unwrap_or_default())
}

#[derive(Debug)]
pub struct Decoder {
    dialect: Dialect,
    unknown: UnknownKeys,
    work: Work,
    /// The number of aliases that enclose the value being decoded.
    aliases: usize,
    /// The errors so far, each with its line number.
    errors: Vec<(usize, String)>,
}

/// A fatal error that stops decoding. Only its message is reported.
#[derive(Debug)]
pub struct Abort(pub String);

impl Abort {
    /// Creates an error that starts with the node's line number, which Go's library omits for these errors.
    pub fn at(node: &Node<'_>, message: impl Display) -> Self {
        Self(format!("line {}: {message}", node.position.0))
    }
}

/// The result of decoding a value. `None` means that the value did not fit and an error was recorded.
pub type Decoded<T> = Result<Option<T>, Abort>;

pub trait Decode: Default {
    /// Returns the name of the Go type, for error messages.
    fn type_name() -> Cow<'static, str>;

    fn decode(decoder: &mut Decoder, node: &Node<'_>) -> Decoded<Self>;

    /// Returns the value for a key without a value. With `None`, `yaml.v2` uses the default value and `yaml.v3` keeps
    /// the previous one.
    fn null(_: &Node<'_>) -> Option<Self> {
        None
    }
}

impl Decoder {
    fn value<T: Decode>(&mut self, edge: &Edge<'_>) -> Decoded<T> {
        self.aliases += usize::from(edge.is_alias);
        self.work.count(self.aliases > 0).map_err(|message| Abort(format!("yaml: {message}")))?;
        let decoded = match edge.node.is_null() {
            true => Ok(T::null(&edge.node).or_else(|| (self.dialect == Dialect::V2).then(T::default))),
            false => T::decode(self, &edge.node),
        };
        self.aliases -= usize::from(edge.is_alias);
        decoded
    }

    pub fn value_of<T: Decode>(&mut self, pair: &Entry<'_, '_>) -> Decoded<T> {
        self.aliases += usize::from(pair.is_aliased);
        let decoded = self.value(pair.value);
        self.aliases -= usize::from(pair.is_aliased);
        decoded
    }

    /// Returns the number of errors recorded so far.
    pub fn mistakes(&self) -> usize {
        self.errors.len()
    }

    pub fn report_unknown(&mut self, pair: &Entry<'_, '_>, section: &str) {
        if self.unknown == UnknownKeys::Rejected {
            self.errors.push((pair.key_node.position.0, format!("field {} not found in type {section}", pair.key)));
        }
    }

    fn report_mismatch<T: Decode>(&mut self, node: &Node<'_>) -> Decoded<T> {
        self.report_unexpected(node, &T::type_name()).map(|()| None)
    }

    fn report_unexpected(&mut self, node: &Node<'_>, wanted: &str) -> Result<(), Abort> {
        let tag = node.tag().map_err(Abort)?;
        let found = match &node.content {
            Content::Scalar(scalar) => {
                let text = scalar.text().map_err(Abort)?;
                match text.char_indices().nth(SHOWN_OF_LONGER) {
                    Some((end, _)) if text.len() > SHOWN_WHOLE => format!("{tag} `{}...`", &text[..end]),
                    _ => format!("{tag} `{text}`"),
                }
            }
            _ => tag.to_owned(),
        };
        self.errors.push((node.position.0, format!("cannot unmarshal {found} into {wanted}")));
        Ok(())
    }

    /// Returns the entries of a mapping, followed by those that `<<` merges into it. A merged key applies only if the
    /// mapping does not have it.
    pub fn pairs<'n, 't>(&mut self, node: &'n Node<'t>, wanted: &str) -> Decoded<Vec<Entry<'n, 't>>> {
        if !matches!(node.content, Content::Mapping(_)) {
            return self.report_unexpected(node, wanted).map(|()| None);
        }

        let abort = |message: &str| Abort(format!("yaml: {message}"));
        let mapping =
            mapping::resolve(node, false, Precedence::Own, &self.work).map_err(|problem| abort(&problem.message))?;
        for entry in &mapping.entries {
            self.work.count(entry.is_aliased).map_err(abort)?;
        }

        let has_duplicates = mapping.flaws.iter().any(|flaw| matches!(flaw, Flaw::Duplicate { .. }));
        for flaw in mapping.flaws {
            match flaw {
                Flaw::NotScalar(key) => self.report_unexpected(key, "string")?,
                Flaw::Duplicate { key, position, first_line } => {
                    let message = match self.dialect {
                        Dialect::V2 => format!("field {key} already set in type {wanted}"),
                        Dialect::V3 => format!("mapping key {} already defined at line {first_line}", quote(&key)),
                    };
                    self.errors.push((position.0, message));
                }
            }
        }

        Ok((!has_duplicates).then_some(mapping.entries))
    }

    fn convert<'n, T: Decode>(&mut self, node: &'n Node<'_>, convert: fn(&Value<'n>) -> Option<T>) -> Decoded<T> {
        if let Content::Scalar(scalar) = &node.content
            && let Some(value) = convert(&scalar.value().map_err(Abort)?)
        {
            return Ok(Some(value));
        }
        self.report_mismatch::<T>(node)
    }
}

/// Defines a section with fixed keys, with the name of its Go type for error messages.
#[macro_export]
macro_rules! section {
    ($(#[$doc:meta])* struct $name:ident as $go:literal { $($(#[$key_doc:meta])* $key:literal $field:ident: $type:ty,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Default)]
        pub(crate) struct $name {
            $($(#[$key_doc])* pub(crate) $field: $type,)*
        }

        impl $crate::decode::Decode for $name {
            fn type_name() -> std::borrow::Cow<'static, str> {
                $go.into()
            }

            fn decode(
                decoder: &mut $crate::decode::Decoder,
                node: &$crate::Node<'_>,
            ) -> $crate::decode::Decoded<Self> {
                let Some(pairs) = decoder.pairs(node, $go)? else { return Ok(None) };
                let mut section = Self::default();
                for pair in pairs {
                    match &*pair.key {
                        $($key => {
                            if let Some(value) = decoder.value_of(&pair)? {
                                section.$field = value;
                            }
                        })*
                        _ => decoder.report_unknown(&pair, $go),
                    }
                }
                Ok(Some(section))
            }
        }
    };
}
pub use crate::section;

/// A value with its position in the file.
#[derive(Clone, Debug, Default)]
pub struct Located<T> {
    pub value: T,
    pub position: Position,
}

impl<T: Decode> Decode for Located<T> {
    fn type_name() -> Cow<'static, str> {
        T::type_name()
    }

    fn decode(decoder: &mut Decoder, node: &Node<'_>) -> Decoded<Self> {
        Ok(T::decode(decoder, node)?.map(|value| Self { value, position: node.position }))
    }

    fn null(node: &Node<'_>) -> Option<Self> {
        T::null(node).map(|value| Self { value, position: node.position })
    }
}

impl Decode for String {
    fn type_name() -> Cow<'static, str> {
        "string".into()
    }

    /// Accepts any scalar, exactly as it is written.
    fn decode(decoder: &mut Decoder, node: &Node<'_>) -> Decoded<Self> {
        match &node.content {
            Content::Scalar(scalar) => Ok(Some(scalar.text().map_err(Abort)?.into_owned())),
            _ => decoder.report_mismatch::<Self>(node),
        }
    }

    fn null(_: &Node<'_>) -> Option<Self> {
        Some(Self::new())
    }
}

macro_rules! scalars {
    ($($type:ty as $go:literal by $convert:ident),*) => {$(
        impl Decode for $type {
            fn type_name() -> Cow<'static, str> {
                $go.into()
            }

            fn decode(decoder: &mut Decoder, node: &Node<'_>) -> Decoded<Self> {
                decoder.convert(node, Value::$convert)
            }
        }
    )*};
}

scalars! { i64 as "int" by to_int, u64 as "uint64" by to_uint, f64 as "float64" by to_float, bool as "bool" by to_bool }

impl<T: Decode> Decode for Option<T> {
    fn type_name() -> Cow<'static, str> {
        T::type_name()
    }

    fn decode(decoder: &mut Decoder, node: &Node<'_>) -> Decoded<Self> {
        Ok(T::decode(decoder, node)?.map(Some))
    }
}

impl<T: Decode> Decode for Vec<T> {
    fn type_name() -> Cow<'static, str> {
        format!("[]{}", T::type_name()).into()
    }

    /// Decodes a list, skipping items that yield no value.
    fn decode(decoder: &mut Decoder, node: &Node<'_>) -> Decoded<Self> {
        let Content::Sequence(items) = &node.content else { return decoder.report_mismatch::<Self>(node) };
        let mut list = Self::with_capacity(items.len());
        for item in items {
            list.extend(decoder.value::<T>(item)?);
        }
        Ok(Some(list))
    }
}

/// A map with string keys, such as labels or annotations.
impl<T: Decode> Decode for BTreeMap<String, T> {
    fn type_name() -> Cow<'static, str> {
        format!("map[string]{}", T::type_name()).into()
    }

    fn decode(decoder: &mut Decoder, node: &Node<'_>) -> Decoded<Self> {
        let Some(pairs) = decoder.pairs(node, &Self::type_name())? else { return Ok(None) };
        let mut map = Self::new();
        for pair in pairs {
            if let Some(value) = decoder.value_of(&pair)? {
                map.insert(pair.key.into_owned(), value);
            }
        }
        Ok(Some(map))
    }
}

/// A duration such as `1m30s`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Milliseconds(pub i64);

impl Decode for Milliseconds {
    fn type_name() -> Cow<'static, str> {
        "model.Duration".into()
    }

    fn decode(decoder: &mut Decoder, node: &Node<'_>) -> Decoded<Self> {
        let Some(text) = String::decode(decoder, node)? else { return Ok(None) };
        duration::parse_ms(&text).map(|ms| Some(Self(ms))).map_err(|error| Abort(error.to_string()))
    }
}

/// Reads the same syntax as [`Milliseconds`], but names the line in its error.
impl Decode for Duration {
    fn type_name() -> Cow<'static, str> {
        "model.Duration".into()
    }

    fn decode(decoder: &mut Decoder, node: &Node<'_>) -> Decoded<Self> {
        let Some(text) = String::decode(decoder, node)? else { return Ok(None) };
        let ms = duration::parse_ms(&text).map_err(|error| Abort::at(node, error))?;
        Ok(Some(Self::from_millis(ms.unsigned_abs())))
    }
}

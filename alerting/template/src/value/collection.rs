//! Composite values: lists, maps, label sets with methods, and Go structs.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Value;
use crate::Stop;

/// Maximum nesting depth of the collections that a template builds.
const DEPTH_MAX: usize = 50;
/// Maximum size of a string that a template builds, or of all strings in a collection.
pub const TEXT_BYTES_MAX: usize = 16 << 20;
/// The size that is charged for each value in addition to its text.
const ITEM_BYTES: usize = 16;

/// The nesting depth and printed size of a value. Lists and maps cache it, because traversing a value that contains
/// another many times over could take exponential time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Extent {
    depth: usize,
    bytes: usize,
}

#[derive(Clone, Debug)]
pub struct List {
    pub kind: ListKind,
    pub items: Arc<[Value]>,
    extent: Extent,
}

/// The Go type of a list, which determines the functions that accept it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListKind {
    Any,
    Texts,
    /// Strings with the method `Join`.
    Strings,
    /// Sorted pairs of label names and values.
    Pairs,
    /// Alerts with the methods `Firing` and `Resolved`.
    Alerts,
    /// The result of `Firing` and `Resolved`.
    SomeAlerts,
}

#[derive(Clone, Debug)]
pub struct Map {
    pub entries: Arc<BTreeMap<String, Value>>,
    extent: Extent,
}

/// A label set of a notification. Its methods take precedence over labels with the same name.
pub type Set = BTreeMap<String, String>;

#[derive(Debug)]
pub struct Struct {
    pub shape: &'static Shape,
    /// One value for each field of the shape.
    pub values: Vec<Value>,
}

#[derive(Debug)]
pub struct Shape {
    pub type_name: &'static str,
    /// The name of each field in templates and in JSON.
    pub fields: &'static [(&'static str, &'static str)],
    /// The text that Go prints after the fields, for an unexported field that templates cannot access.
    pub hidden: &'static str,
}

pub static PAIR: Shape =
    Shape { type_name: "template.Pair", fields: &[("Name", "Name"), ("Value", "Value")], hidden: "" };

impl Extent {
    pub fn of<'a>(values: impl IntoIterator<Item = &'a Value>) -> Self {
        values.into_iter().fold(Self::default(), |sum, value| {
            let extent = value.extent();
            Self { depth: sum.depth.max(extent.depth), bytes: sum.bytes.saturating_add(extent.bytes) }
        })
    }

    pub fn of_text(bytes: usize) -> Self {
        Self { depth: 0, bytes: bytes.saturating_add(ITEM_BYTES) }
    }

    pub fn bytes(self) -> usize {
        self.bytes
    }

    /// Returns the extent of a collection that contains values with this extent.
    fn around(self) -> Self {
        Self { depth: self.depth + 1, bytes: self.bytes }
    }

    /// Fails if the extent exceeds the limits for values that a template builds.
    pub fn check(self) -> Result<Self, Stop> {
        if self.depth > DEPTH_MAX {
            return Err(Stop::failed(format!("exceeded the limit of {DEPTH_MAX} nested collections")));
        }
        check_bytes(self.bytes).map(|()| self)
    }
}

/// Fails if a string of `bytes` would exceed the limit for values that a template builds.
pub fn check_bytes(bytes: usize) -> Result<(), Stop> {
    if bytes > TEXT_BYTES_MAX { Err(too_long()) } else { Ok(()) }
}

/// Returns the error for a string that is longer than [`TEXT_BYTES_MAX`].
pub(crate) fn too_long() -> Stop {
    Stop::failed(format!("exceeded the limit of {TEXT_BYTES_MAX} bytes in a value"))
}

impl ListKind {
    pub fn type_name(self) -> &'static str {
        match self {
            Self::Any => "[]interface {}",
            Self::Texts => "[]string",
            Self::Strings => "template.Strings",
            Self::Pairs => "template.Pairs",
            Self::Alerts => "template.Alerts",
            Self::SomeAlerts => "[]template.Alert",
        }
    }
}

impl List {
    /// Creates a list without checking limits, for a notification's own data.
    pub fn new(kind: ListKind, items: impl IntoIterator<Item = Value>) -> Self {
        let items: Arc<[Value]> = items.into_iter().collect();
        let extent = Extent::of(&*items).around();
        Self { kind, items, extent }
    }

    /// Creates a list on behalf of a template, and checks the limits.
    pub fn checked(kind: ListKind, items: impl IntoIterator<Item = Value>) -> Result<Value, Stop> {
        let list = Self::new(kind, items);
        list.extent.check()?;
        Ok(Value::List(list))
    }

    pub fn extent(&self) -> Extent {
        self.extent
    }

    fn method(&self, name: &str, arguments: &[Value]) -> Option<Result<Value, String>> {
        let texts = |field: usize| {
            let of =
                |pair: &Value| if let Value::Struct(pair) = pair { pair.values[field].clone() } else { Value::Missing };
            Value::List(Self::new(ListKind::Strings, self.items.iter().map(of)))
        };
        let with_status = |status: &str| {
            let has = |alert: &&Value| matches!(alert, Value::Struct(alert) if alert.is(status));
            Value::List(Self::new(ListKind::SomeAlerts, self.items.iter().filter(has).cloned()))
        };

        Some(Ok(match (self.kind, name, arguments) {
            (ListKind::Strings, "Join", [Value::Text(separator)]) => Value::text(self.join(separator)),
            (ListKind::Strings, "Join", [other]) => {
                return Some(Err(format!("wrong type for value; expected string; got {}", other.type_name())));
            }
            (ListKind::Strings, "Join", _) => return Some(Err(wrong_number(name, 1, arguments))),
            (ListKind::Pairs, "Names", []) => texts(0),
            (ListKind::Pairs, "Values", []) => texts(1),
            (ListKind::Pairs, "String", []) => Value::text(Value::List(self.clone()).to_string()),
            (ListKind::Alerts, "Firing", []) => with_status("firing"),
            (ListKind::Alerts, "Resolved", []) => with_status("resolved"),
            (ListKind::Pairs, "Names" | "Values" | "String", _) | (ListKind::Alerts, "Firing" | "Resolved", _) => {
                return Some(Err(wrong_number(name, 0, arguments)));
            }
            _ => return None,
        }))
    }

    pub fn join(&self, separator: &str) -> String {
        let text = |item: &Value| if matches!(item, Value::Missing) { "<nil>".to_owned() } else { item.to_string() };
        let texts: Vec<String> = self.items.iter().map(text).collect();
        texts.join(separator)
    }
}

impl Map {
    pub fn checked(entries: BTreeMap<String, Value>) -> Result<Value, Stop> {
        let extent = Extent::of(entries.values()).around().check()?;
        Ok(Value::Map(Self { entries: Arc::new(entries), extent }))
    }

    pub fn extent(&self) -> Extent {
        self.extent
    }
}

impl Struct {
    pub fn field(&self, name: &str) -> Option<&Value> {
        self.shape.fields.iter().position(|(known, _)| *known == name).map(|at| &self.values[at])
    }

    /// Returns whether this is an alert with the given status.
    fn is(&self, status: &str) -> bool {
        matches!(self.field("Status"), Some(Value::Text(text)) if **text == *status)
    }
}

/// Returns the labels sorted by name, with `alertname` first.
pub fn sorted_pairs(set: &Set) -> Vec<(&str, &str)> {
    let mut pairs: Vec<_> = set.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    pairs.sort_by_key(|(name, _)| *name != "alertname");
    pairs
}

fn set_method(set: &Set, name: &str, arguments: &[Value]) -> Option<Result<Value, String>> {
    let strings = |texts: Vec<&str>| Value::List(List::new(ListKind::Strings, texts.into_iter().map(Value::text)));
    let pair = |(name, value)| {
        Value::Struct(Arc::new(Struct { shape: &PAIR, values: vec![Value::text(name), Value::text(value)] }))
    };

    let pairs = sorted_pairs(set);
    Some(Ok(match (name, arguments) {
        ("SortedPairs", []) => Value::List(List::new(ListKind::Pairs, pairs.into_iter().map(pair))),
        ("Names", []) => strings(pairs.into_iter().map(|(name, _)| name).collect()),
        ("Values", []) => strings(pairs.into_iter().map(|(_, value)| value).collect()),
        ("String", []) => Value::text(Value::Set(Arc::new(set.clone())).to_string()),
        ("Remove", [Value::List(List { kind: ListKind::Strings | ListKind::Texts, items, .. })]) => {
            let is_gone = |name: &str| items.iter().any(|item| matches!(item, Value::Text(text) if **text == *name));
            let left = set.iter().filter(|(name, _)| !is_gone(name));
            Value::Set(Arc::new(left.map(|(name, value)| (name.clone(), value.clone())).collect()))
        }
        ("Remove", [other]) => {
            return Some(Err(format!("wrong type for value; expected []string; got {}", other.type_name())));
        }
        ("Remove", _) => return Some(Err(wrong_number(name, 1, arguments))),
        ("SortedPairs" | "Names" | "Values" | "String", _) => return Some(Err(wrong_number(name, 0, arguments))),
        _ => return None,
    }))
}

fn wrong_number(name: &str, wanted: usize, arguments: &[Value]) -> String {
    format!("wrong number of args for {name}: want {wanted} got {}", arguments.len())
}

/// Calls a method of a collection. Returns `None` if it has no such method.
pub(super) fn method(value: &Value, name: &str, arguments: &[Value]) -> Option<Result<Value, String>> {
    match value {
        Value::List(list) => list.method(name, arguments),
        Value::Set(set) => set_method(set, name, arguments),
        _ => None,
    }
}

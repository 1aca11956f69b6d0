//! Values that are made of others: lists, maps, label sets with methods, and Go's structs.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Value;
use crate::Stop;

/// Most collections within each other that a template may make.
const DEPTH_MAX: usize = 50;
/// Longest text that a template may make, or the texts of a collection together.
pub const TEXT_BYTES_MAX: usize = 16 << 20;
/// What a value counts for besides its text.
const ITEM_BYTES: usize = 16;

/// How deep collections are within each other and how much they print. Both are known without looking, or values that hold themselves
/// many times would take for ever.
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

/// Go's type of a list, by which functions take it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListKind {
    Any,
    Texts,
    /// Texts with the method `Join`.
    Strings,
    /// Labels with their values, in order.
    Pairs,
    /// Alerts with the methods `Firing` and `Resolved`.
    Alerts,
    /// What these return.
    SomeAlerts,
}

#[derive(Clone, Debug)]
pub struct Map {
    pub entries: Arc<BTreeMap<String, Value>>,
    extent: Extent,
}

/// A label set of a message, whose methods its labels cannot hide.
pub type Set = BTreeMap<String, String>;

#[derive(Debug)]
pub struct Struct {
    pub shape: &'static Shape,
    /// As many as the shape has fields.
    pub values: Vec<Value>,
}

#[derive(Debug)]
pub struct Shape {
    pub type_name: &'static str,
    /// Names in templates and in JSON.
    pub fields: &'static [(&'static str, &'static str)],
    /// What Go prints behind them, of a field that no template can name.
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

    /// That of a collection of these.
    fn around(self) -> Self {
        Self { depth: self.depth + 1, bytes: self.bytes }
    }

    /// Fails where a template makes more than it may.
    pub fn check(self) -> Result<Self, Stop> {
        if self.depth > DEPTH_MAX {
            return Err(Stop::failed(format!("exceeded the limit of {DEPTH_MAX} collections within each other")));
        }
        check_bytes(self.bytes).map(|()| self)
    }
}

/// Fails where a text is going to be longer than a template may make it.
pub fn check_bytes(bytes: usize) -> Result<(), Stop> {
    if bytes > TEXT_BYTES_MAX {
        return Err(Stop::failed(format!("exceeded the limit of {TEXT_BYTES_MAX} bytes in a value")));
    }
    Ok(())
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
    /// One of what a message has.
    pub fn new(kind: ListKind, items: impl IntoIterator<Item = Value>) -> Self {
        let items: Arc<[Value]> = items.into_iter().collect();
        let extent = Extent::of(&*items).around();
        Self { kind, items, extent }
    }

    /// One that a template makes.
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
        let texts: Vec<String> = self.items.iter().map(ToString::to_string).collect();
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

    /// Whether this is an alert that fires or is resolved.
    fn is(&self, status: &str) -> bool {
        matches!(self.field("Status"), Some(Value::Text(text)) if **text == *status)
    }
}

/// The labels with the alert's name first.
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

/// What a method of a collection returns; `None` where it has no such method.
pub(super) fn method(value: &Value, name: &str, arguments: &[Value]) -> Option<Result<Value, String>> {
    match value {
        Value::List(list) => list.method(name, arguments),
        Value::Set(set) => set_method(set, name, arguments),
        _ => None,
    }
}

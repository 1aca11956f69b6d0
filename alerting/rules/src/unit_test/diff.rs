//! A colored diff of two lists of alerts, which marks missing, unexpected and changed entries.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::labels::quote;

use super::LabelsAndAnnotations;

const ADDED: &str = "\x1b[0;32m";
const REMOVED: &str = "\x1b[0;31m";
const CHANGED: &str = "\x1b[0;33m";
const PLAIN: &str = "\x1b[0m";
const INDENT: &str = "    ";

/// A JSON-like value.
enum Tree {
    Text(String),
    List(Vec<Tree>),
    Object(BTreeMap<String, Tree>),
}

pub(super) fn difference(expected: &[LabelsAndAnnotations], got: &[LabelsAndAnnotations]) -> String {
    compare(&Tree::of_alerts(expected), &Tree::of_alerts(got), 0)
}

impl Tree {
    /// Builds the tree for a list of alerts. An empty list is shown as one empty alert.
    fn of_alerts(alerts: &[LabelsAndAnnotations]) -> Self {
        let nothing = LabelsAndAnnotations { labels: BTreeMap::new(), annotations: BTreeMap::new() };
        let alerts = if alerts.is_empty() { &[nothing][..] } else { alerts };
        let texts = |texts: &BTreeMap<String, String>| {
            Self::Object(texts.iter().map(|(name, text)| (name.clone(), Self::Text(text.clone()))).collect())
        };
        let alert = |alert: &LabelsAndAnnotations| {
            let labels = texts(&alert.labels);
            let annotations = texts(&alert.annotations);
            Self::Object([("Labels".to_owned(), labels), ("Annotations".to_owned(), annotations)].into())
        };
        Self::List(alerts.iter().map(alert).collect())
    }

    fn brackets(&self) -> [&'static str; 2] {
        if matches!(self, Self::List(_)) { ["[", "]"] } else { ["{", "}"] }
    }

    /// Returns the children. List items are keyed by position and object members by name, and the other part of the key
    /// is constant.
    fn entries(&self) -> BTreeMap<(usize, &str), &Self> {
        match self {
            Self::Text(_) => BTreeMap::new(),
            Self::List(items) => items.iter().enumerate().map(|(position, item)| ((position, ""), item)).collect(),
            Self::Object(entries) => entries.iter().map(|(name, value)| ((0, &**name), value)).collect(),
        }
    }

    /// Writes the whole tree in one color.
    fn write(&self, out: &mut String, level: usize, colour: &str) {
        if let Self::Text(text) = self {
            out.push_str(&quote(text));
            return;
        }
        let [open, close] = self.brackets();
        let entries = self.entries();
        out.push_str(open);
        for (at, ((_, name), entry)) in entries.iter().enumerate() {
            out.push_str(if at == 0 { "" } else { "," });
            push_line_end(out, level + 1, colour);
            push_name(out, name);
            entry.write(out, level + 1, colour);
        }
        if !entries.is_empty() {
            push_line_end(out, level, colour);
        }
        out.push_str(close);
    }
}

/// Starts a new line. The color is reset before the line break and set again after it, so that each line is
/// self-contained.
fn push_line_end(out: &mut String, level: usize, colour: &str) {
    let end = if colour.is_empty() { "" } else { PLAIN };
    out.push_str(&format!("{end}\n{}{colour}", INDENT.repeat(level)));
}

fn push_name(out: &mut String, name: &str) {
    if !name.is_empty() {
        out.push_str(&format!("{}: ", quote(name)));
    }
}

fn compare(expected: &Tree, got: &Tree, level: usize) -> String {
    if let (Tree::Text(expected), Tree::Text(got)) = (expected, got) {
        let one = quote(expected);
        let other = quote(got);
        return if one == other { one } else { format!("{CHANGED}{one} => {other}{PLAIN}") };
    }
    let [open, close] = expected.brackets();
    let old = expected.entries();
    let new = got.entries();
    let keys: BTreeSet<_> = old.keys().chain(new.keys()).collect();
    let mut out = open.to_owned();
    for (at, key) in keys.iter().enumerate() {
        out.push_str(if at == 0 { "" } else { "," });
        push_line_end(&mut out, level + 1, "");
        let (entry, colour) = match (old.get(key), new.get(key)) {
            (Some(old), Some(new)) => {
                push_name(&mut out, key.1);
                out.push_str(&compare(old, new, level + 1));
                continue;
            }
            (Some(old), None) => (old, REMOVED),
            (None, new) => (new.expect("one of the two has the key"), ADDED),
        };
        out.push_str(colour);
        push_name(&mut out, key.1);
        entry.write(&mut out, level + 1, colour);
        out.push_str(PLAIN);
    }
    if !keys.is_empty() {
        push_line_end(&mut out, level, "");
    }
    out + close
}

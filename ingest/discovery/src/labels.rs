//! Labels of targets under the names of a mechanism, `__meta_<mechanism>_…`, and groups of such targets.

use std::fmt::Display;

use pharos_config::TargetGroup;
use pharos_model::{LabelSet, LabelSetBuilder};

#[derive(Clone, Debug)]
pub(super) struct MetaLabels {
    prefix: &'static str,
    labels: LabelSetBuilder,
}

impl MetaLabels {
    pub(super) fn new(prefix: &'static str) -> Self {
        Self { prefix, labels: LabelSetBuilder::default() }
    }

    /// A label without the prefix. An empty value is none.
    pub(super) fn set(&mut self, name: &str, value: impl Display) {
        self.labels.set(&format!("{}{name}", self.prefix), &value.to_string());
    }

    /// A label whose name has no prefix.
    pub(super) fn set_plain(&mut self, name: &str, value: impl Display) {
        self.labels.set(name, &value.to_string());
    }

    pub(super) fn set_if(&mut self, name: &str, value: Option<impl Display>) {
        if let Some(value) = value {
            self.set(name, value);
        }
    }

    /// A label for each pair. Of names that become the same the last one counts, on every node alike.
    pub(super) fn pairs<'a, V: Display + 'a>(&mut self, name: &str, pairs: impl IntoIterator<Item = (&'a String, V)>) {
        for (key, value) in pairs {
            self.set(&format!("{name}{}", sanitized(key)), value);
        }
    }

    /// A list with separators around it too, so that a regular expression need not care for positions. An empty one is no label.
    pub(super) fn list<T: AsRef<str>>(&mut self, name: &str, separator: &str, items: &[T]) {
        if !items.is_empty() {
            self.set(name, surrounded(separator, items));
        }
    }

    pub(super) fn build(&self) -> LabelSet {
        self.labels.build()
    }
}

/// `,a,b,`
pub(super) fn surrounded<T: AsRef<str>>(separator: &str, items: &[T]) -> String {
    let items: Vec<&str> = items.iter().map(AsRef::as_ref).collect();
    format!("{separator}{}{separator}", items.join(separator))
}

/// A group of targets with their addresses. They are sorted, so that an API's order makes no news.
pub(super) fn group(source: &str, mut targets: Vec<(String, LabelSet)>) -> TargetGroup {
    targets.sort_unstable();
    let (targets, target_labels) = targets.into_iter().unzip();
    TargetGroup { source: source.to_owned(), targets, target_labels, ..TargetGroup::default() }
}

/// What may not be in the name of a label is an underscore, a character each.
pub(super) fn sanitized(name: &str) -> String {
    name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).collect()
}

/// Host and port as one text, IPv6 addresses in brackets.
pub(super) fn address(host: &str, port: impl Display) -> String {
    if host.contains([':', '%']) { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

//! Helpers to build the `__meta_<mechanism>_…` labels of targets, and target groups.

use std::fmt::Display;

use pharos_config::TargetGroup;
use pharos_model::labels::LABEL_BYTES_MAX;
use pharos_model::{LabelSet, LabelSetBuilder};
use tracing::warn;

#[derive(Clone, Debug)]
pub(super) struct MetaLabels {
    prefix: &'static str,
    labels: LabelSetBuilder,
}

impl MetaLabels {
    pub(super) fn new(prefix: &'static str) -> Self {
        Self { prefix, labels: LabelSetBuilder::default() }
    }

    /// Sets a label, adding the prefix to `name`. An empty value means no label.
    pub(super) fn set(&mut self, name: &str, value: impl Display) {
        set_if_fits(&mut self.labels, &format!("{}{name}", self.prefix), &value.to_string());
    }

    /// Sets a label without adding the prefix.
    pub(super) fn set_plain(&mut self, name: &str, value: impl Display) {
        set_if_fits(&mut self.labels, name, &value.to_string());
    }

    pub(super) fn set_if(&mut self, name: &str, value: Option<impl Display>) {
        if let Some(value) = value {
            self.set(name, value);
        }
    }

    /// Sets one label for each pair. If sanitized names collide, the last one wins, which is the same on every node.
    pub(super) fn pairs<'a, V: Display + 'a>(&mut self, name: &str, pairs: impl IntoIterator<Item = (&'a String, V)>) {
        for (key, value) in pairs {
            self.set(&format!("{name}{}", sanitized(key)), value);
        }
    }

    /// Sets a label to a list that is both joined and surrounded by `separator`, so that a regular expression can match
    /// an item at any position. An empty list sets no label.
    pub(super) fn list<T: AsRef<str>>(&mut self, name: &str, separator: &str, items: &[T]) {
        if !items.is_empty() {
            self.set(name, surrounded(separator, items));
        }
    }

    pub(super) fn build(&self) -> LabelSet {
        self.labels.build()
    }
}

/// Sets a label, unless its name or value is too long.
pub(super) fn set_if_fits(labels: &mut LabelSetBuilder, name: &str, value: &str) {
    if fits_in_label(name) && fits_in_label(value) {
        labels.set(name, value);
    }
}

/// Returns whether a label set can hold the text, and logs it if not. Building the set would panic, which would end
/// the mechanism, or for an address all scraping.
pub(super) fn fits_in_label(text: &str) -> bool {
    let fits = text.len() <= LABEL_BYTES_MAX;
    if !fits {
        warn!(bytes = text.len(), limit = LABEL_BYTES_MAX, "omitting a discovered label or address that is too long");
    }
    fits
}

/// Joins and surrounds `items` with `separator`: `,a,b,`.
pub(super) fn surrounded<T: AsRef<str>>(separator: &str, items: &[T]) -> String {
    let items: Vec<&str> = items.iter().map(AsRef::as_ref).collect();
    format!("{separator}{}{separator}", items.join(separator))
}

/// Builds a group from addresses and labels. The targets are sorted, so that a different order in the API response is
/// not seen as a change.
pub(super) fn group(source: &str, mut targets: Vec<(String, LabelSet)>) -> TargetGroup {
    targets.retain(|(address, _)| fits_in_label(address));
    targets.sort_unstable();
    let (targets, target_labels) = targets.into_iter().unzip();
    TargetGroup { source: source.to_owned(), targets, target_labels, ..TargetGroup::default() }
}

/// Replaces each character that is invalid in a label name with an underscore.
pub(super) fn sanitized(name: &str) -> String {
    name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).collect()
}

/// Joins a host and port, putting IPv6 addresses in brackets.
pub(super) fn address(host: &str, port: impl Display) -> String {
    if host.contains([':', '%']) { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_or_address_that_no_label_set_can_hold_is_omitted() {
        let long = "x".repeat(LABEL_BYTES_MAX + 1);
        let mut labels = MetaLabels::new("__meta_");
        labels.set("short", "a");
        labels.set("long", &long);
        labels.set_plain(&long, "b");

        let found = group("s", vec![("h:1".to_owned(), labels.build()), (long, labels.build())]);
        let expected = LabelSet::from_pairs([("__address__", "h:1"), ("__meta_short", "a")]);
        assert_eq!(Vec::from_iter(found.label_sets()), [expected]);
    }
}

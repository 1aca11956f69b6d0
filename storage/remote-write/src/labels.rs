//! Computes the labels that a series has at a destination: removes the authors and comments of silences, adds
//! missing external labels, then applies `write_relabel_configs`.

use std::collections::HashMap;

use pharos_config::NameValidation;
use pharos_config::relabel::{self, RelabelConfig};
use pharos_model::LabelSet;
use pharos_model::labels::{METRIC_NAME, SILENCES_METRIC, iter_encoded, push_filtered, set_label, value_in};
use twox_hash::XxHash3_128;

/// The maximum size of the cache of relabelling results, in bytes. The cache is cleared when it would exceed this size.
const CACHE_BYTES_MAX: usize = 64 << 20;
/// The size of a cache entry in bytes, excluding its labels.
const ENTRY_BYTES: usize = 64;
/// The labels of a silence in the alert history that people have typed.
const PERSONAL_LABELS: [&[u8]; 2] = [b"created_by", b"comment"];
/// The label that replaces them.
const VERSION_LABEL: &str = "version_hash";

/// The result of relabelling a series.
#[derive(Debug)]
enum Relabelled {
    Unchanged,
    Dropped,
    Changed(Box<[u8]>),
}

/// Relabels series and caches the results.
#[derive(Debug)]
pub(crate) struct Relabeller {
    external: LabelSet,
    rules: Vec<RelabelConfig>,
    validation: NameValidation,
    /// The cached results, keyed by the hash of the labels that the rules were applied to.
    remembered: HashMap<u128, Relabelled>,
    remembered_bytes: usize,
    anonymized: Vec<u8>,
    merged: Vec<u8>,
}

impl Relabeller {
    pub(crate) fn new(external: LabelSet, rules: Vec<RelabelConfig>, validation: NameValidation) -> Self {
        let remembered = HashMap::new();
        let merged = Vec::new();
        Self { external, rules, validation, remembered, remembered_bytes: 0, anonymized: Vec::new(), merged }
    }

    /// Returns the canonical labels that the series is sent with, or `None` if it is dropped.
    pub(crate) fn relabel<'a>(&'a mut self, labels: &'a [u8]) -> Option<&'a [u8]> {
        let labels = if value_in(labels, METRIC_NAME) == Some(SILENCES_METRIC) {
            anonymize(labels, &mut self.anonymized);
            &self.anonymized
        } else {
            labels
        };
        let labels = if self.external.is_empty() {
            labels
        } else {
            merge(labels, self.external.as_bytes(), &mut self.merged);
            &self.merged
        };

        if self.rules.is_empty() {
            return Some(labels).filter(|labels| !labels.is_empty());
        }

        let hash = XxHash3_128::oneshot(labels);
        if !self.remembered.contains_key(&hash) {
            let relabelled = apply(&self.rules, self.validation, labels);
            let bytes = ENTRY_BYTES + if let Relabelled::Changed(labels) = &relabelled { labels.len() } else { 0 };
            if self.remembered_bytes + bytes > CACHE_BYTES_MAX {
                self.remembered.clear();
                self.remembered_bytes = 0;
            }
            self.remembered_bytes += bytes;
            self.remembered.insert(hash, relabelled);
        }

        match &self.remembered[&hash] {
            Relabelled::Unchanged => Some(labels),
            Relabelled::Dropped => None,
            Relabelled::Changed(labels) => Some(labels),
        }
    }
}

fn apply(rules: &[RelabelConfig], validation: NameValidation, labels: &[u8]) -> Relabelled {
    let mut builder = LabelSet::from_canonical_trusted(labels).to_builder();
    if !relabel::process(&mut builder, rules, validation) {
        return Relabelled::Dropped;
    }
    let relabelled = builder.build();
    match relabelled.as_bytes() {
        [] => Relabelled::Dropped,
        same if same == labels => Relabelled::Unchanged,
        changed => Relabelled::Changed(changed.into()),
    }
}

/// Removes the author and the comment of a silence.
///
/// Versions that differ only in those must stay different series, or the destination could get their samples out of order
/// and refuse the whole request. The hash that separates them is too short to reveal the texts.
fn anonymize(labels: &[u8], out: &mut Vec<u8>) {
    out.clear();
    push_filtered(out, labels, |name| !PERSONAL_LABELS.contains(&name));
    if out.len() < labels.len() {
        set_label(out, VERSION_LABEL, &format!("{:04x}", XxHash3_128::oneshot(labels) & 0xffff));
    }
}

/// Merges two label sets in name order. `labels` takes precedence over `external`.
fn merge(labels: &[u8], external: &[u8], out: &mut Vec<u8>) {
    out.clear();
    let mut external = iter_encoded(external).peekable();
    for label in iter_encoded(labels) {
        while let Some(before) = external.next_if(|other| other.name < label.name) {
            out.extend_from_slice(before.encoded);
        }
        external.next_if(|other| other.name == label.name);
        out.extend_from_slice(label.encoded);
    }
    external.for_each(|label| out.extend_from_slice(label.encoded));
}

#[cfg(test)]
mod tests {
    use pharos_config::Config;
    use pharos_config::load::parse;

    use super::*;

    fn relabeller(external: &[(&str, &str)], rules: &str) -> Relabeller {
        let text = format!("remote_write: [{{url: 'http://h', write_relabel_configs: [{rules}]}}]");
        let config: Config = parse(&text).unwrap().unwrap();
        let rules = config.remote_write[0].write_relabel_configs.clone();
        Relabeller::new(LabelSet::from_pairs(external.iter().copied()), rules, NameValidation::Utf8)
    }

    #[test]
    fn silences_are_sent_without_their_authors_and_comments() {
        let mut relabeller = relabeller(&[("region", "eu")], "");
        let mut send = |name: &str, comment: &str| {
            let labels =
                LabelSet::from_pairs([(METRIC_NAME, name), ("id", "1"), ("created_by", "ann"), ("comment", comment)]);
            LabelSet::from_canonical_trusted(relabeller.relabel(labels.as_bytes()).unwrap())
        };

        let first = send(SILENCES_METRIC, "new disks");
        let expected = LabelSet::from_pairs([(METRIC_NAME, SILENCES_METRIC), ("id", "1"), ("region", "eu")]);
        assert_eq!(first.without(VERSION_LABEL), expected);
        assert_ne!(send(SILENCES_METRIC, "new fans"), first);
        assert_eq!(send("other", "new disks").get("comment"), Some("new disks"));
    }

    #[test]
    fn external_labels_come_first_and_give_way() {
        let external = [("b", "outer"), ("region", "eu")];
        let rename = "{source_labels: [region], target_label: where}, {regex: region, action: labeldrop}";
        for (external, rules, labels, expected) in [
            (&[][..], "", &[("a", "1")][..], Some(&[("a", "1")][..])),
            (
                &external,
                "",
                &[("a", "1"), ("b", "2"), ("z", "3")],
                Some(&[("a", "1"), ("b", "2"), ("region", "eu"), ("z", "3")]),
            ),
            (&external, "", &[("a", "1")], Some(&[("a", "1"), ("b", "outer"), ("region", "eu")])),
            (&external, rename, &[("a", "1")], Some(&[("a", "1"), ("b", "outer"), ("where", "eu")])),
            (&external, "{source_labels: [region], regex: eu, action: drop}", &[("a", "1")], None),
            (&[], "{source_labels: [a], regex: 1, action: keep}", &[("a", "1")], Some(&[("a", "1")])),
            (&[], "{regex: .*, action: labeldrop}", &[("a", "1")], None),
        ] {
            let mut relabeller = relabeller(external, rules);
            let labels = LabelSet::from_pairs(labels.iter().copied());
            let expected = expected.map(|labels| LabelSet::from_pairs(labels.iter().copied()));
            // The second iteration checks that the cached result is the same.
            for _ in 0..2 {
                let sent = relabeller.relabel(labels.as_bytes()).map(LabelSet::from_canonical_trusted);
                assert_eq!(sent, expected, "{rules}");
            }
        }
    }
}

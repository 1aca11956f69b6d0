//! Rules for dropping the metric name.
//!
//! Prometheus has two modes, which can give different query results. It either drops the name immediately or, with
//! `promql-delayed-name-removal`, marks the row so that the name is dropped when the query ends.

use pharos_model::LabelSet;
use pharos_model::labels::{EncodedLabel, METRIC_NAME, TYPE_LABEL, UNIT_LABEL, iter_encoded};

/// How an operator treats the metric name of its rows. `__type__` and `__unit__` are usually dropped with the name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum NameRule {
    Keep,
    /// Drop the name immediately.
    Drop,
    /// Drop the name immediately but keep the type and unit, as Prometheus does for the count, sum and deviation of
    /// histograms.
    DropNameAlone,
    /// Mark the row so that its name is dropped when the query ends.
    Mark,
}

impl NameRule {
    /// Returns how the metric name is dropped by an operator whose result is no longer the same metric.
    pub fn of_change(delayed: bool) -> Self {
        if delayed { Self::Mark } else { Self::Drop }
    }

    /// Returns the rule for a histogram statistic, which is like [`Self::of_change`] but keeps the type and unit.
    pub fn of_histogram_stat(delayed: bool) -> Self {
        if delayed { Self::Mark } else { Self::DropNameAlone }
    }

    /// Returns whether rows that differ only in their names become equal.
    pub fn drops(self) -> bool {
        matches!(self, Self::Drop | Self::DropNameAlone)
    }

    /// Applies the rule and returns the output labels and the row's `drop_name` flag. Changed labels may be stored in
    /// `buffer`.
    pub fn apply<'a>(self, labels: &'a [u8], marked: bool, buffer: &'a mut Vec<u8>) -> (&'a [u8], bool) {
        match self {
            Self::Keep => (labels, marked),
            Self::Mark => (labels, true),
            Self::Drop => (without_metadata(labels, buffer), marked),
            Self::DropNameAlone => (without(labels, buffer, |name| name == METRIC_NAME.as_bytes()), marked),
        }
    }
}

/// The labels that describe the metric rather than the series, in sorted order.
pub const METADATA_LABELS: [&str; 3] = [METRIC_NAME, TYPE_LABEL, LAST_METADATA];
const LAST_METADATA: &str = UNIT_LABEL;

/// Returns whether a label describes the metric rather than the series.
pub fn is_metadata_label(name: &str) -> bool {
    METADATA_LABELS.contains(&name)
}

/// Returns canonical label bytes without the metadata labels.
pub fn without_metadata<'a>(labels: &'a [u8], buffer: &'a mut Vec<u8>) -> &'a [u8] {
    without(labels, buffer, is_metadata_label_bytes)
}

/// Returns [`is_metadata_label`] for a name given as bytes.
pub fn is_metadata_label_bytes(name: &[u8]) -> bool {
    name.starts_with(b"__") && METADATA_LABELS.iter().any(|metadata| metadata.as_bytes() == name)
}

/// Returns canonical label bytes without the metadata labels that `goes` selects.
fn without<'a>(labels: &'a [u8], buffer: &'a mut Vec<u8>, goes: impl Fn(&[u8]) -> bool) -> &'a [u8] {
    let goes = |label: &EncodedLabel<'_>| goes(label.name);
    // The name usually comes first, so the remaining bytes can often be returned without copying.
    let leading = iter_encoded(labels).take_while(goes).map(|label| label.encoded.len()).sum();
    let rest = &labels[leading..];
    // Labels are sorted by name, so the search can stop after the last metadata label.
    if !iter_encoded(rest).take_while(|label| label.name <= LAST_METADATA.as_bytes()).any(|label| goes(&label)) {
        return rest;
    }
    buffer.clear();
    for label in iter_encoded(rest).filter(|label| !goes(label)) {
        buffer.extend_from_slice(label.encoded);
    }
    buffer
}

/// A label set without the labels that describe the metric.
pub fn drop_metadata(labels: &LabelSet) -> LabelSet {
    labels.filter(|name| !is_metadata_label(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_goes_wherever_it_stands() {
        for (labels, want) in [
            (vec![("__name__", "m"), ("a", "1")], vec![("a", "1")]),
            (vec![("A", "0"), ("__name__", "m"), ("__type__", "gauge"), ("a", "1")], vec![("A", "0"), ("a", "1")]),
            (vec![("__name__", "m"), ("__o__", "2"), ("__type__", "gauge"), ("__unit__", "s")], vec![("__o__", "2")]),
            (vec![("a", "1")], vec![("a", "1")]),
            (vec![("__name__", "m")], vec![]),
            (vec![], vec![]),
        ] {
            let labels = LabelSet::from_pairs(labels);
            let want = LabelSet::from_pairs(want);
            assert_eq!(without_metadata(labels.as_bytes(), &mut Vec::new()), want.as_bytes(), "{labels}");
            assert_eq!(drop_metadata(&labels), want);
        }
    }
}

//! Converts the label fields of a series or exemplar to a label set.
//!
//! Senders are required to sort labels and to send each name only once. Unsorted labels are sorted here, as in
//! Prometheus, but a duplicate name is rejected. An empty value means that the label is absent.

use pharos_config::label_limits::{LabelLimitError, LabelLimits};
use pharos_model::LabelSet;
use pharos_model::labels::{METRIC_NAME, is_legacy_label_name, push_label, quote};

use crate::wire::{BYTES, Reader, WireError, label_pair};

/// The reason why a series is rejected regardless of its samples. The error texts are those of Prometheus, where it has
/// an equivalent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SeriesError {
    #[error("invalid metric name or labels, got {0}")]
    Invalid(String),
    #[error("invalid labels for series, labels {labels}, duplicated label {name}")]
    Duplicate { labels: String, name: String },
    #[error(transparent)]
    Limit(#[from] LabelLimitError),
}

/// The reason why label fields do not form a label set: the encoding is malformed, or the labels are invalid.
#[derive(Debug)]
pub(crate) enum LabelsError {
    Wire(WireError),
    Series(SeriesError),
}

impl From<WireError> for LabelsError {
    fn from(error: WireError) -> Self {
        Self::Wire(error)
    }
}

/// Maximum length of the label set excerpt in an error, in characters.
const EXCERPT_CHARS_MAX: usize = 512;
/// Maximum number of labels that are considered for an error's excerpt. This is more than can fit in it.
const EXCERPT_LABELS_MAX: usize = EXCERPT_CHARS_MAX / 4;
/// Initial capacity for the labels of a typical series.
const LABELS_EXPECTED: usize = 16;

/// Builds the labels of a series. A metric name is required, and every label name must be non-empty UTF-8.
pub(crate) fn of_series(fields: &[u8], limits: &LabelLimits) -> Result<LabelSet, LabelsError> {
    let set = build(fields, limits)?;
    match set.metric_name() {
        Some(_) => Ok(set),
        None => Err(LabelsError::Series(SeriesError::Invalid(series_name(fields)))),
    }
}

/// Builds the labels of an exemplar, which needs no metric name.
pub(crate) fn of_exemplar(fields: &[u8]) -> Result<LabelSet, LabelsError> {
    build(fields, &LabelLimits::EXEMPLAR)
}

/// Returns the value of a label without building the set. It is empty if the label is absent or malformed.
pub(crate) fn value_of<'a>(fields: &'a [u8], name: &str) -> &'a str {
    find(fields, name).map_or("", |(value, _)| value)
}

/// Returns the value of a label, and the start of `fields` up to the end of that label.
fn find<'a>(fields: &'a [u8], name: &str) -> Option<(&'a str, &'a [u8])> {
    let is_other = |label: &[u8]| label.first() != name.as_bytes().first() || !label.starts_with(name.as_bytes());
    let skipped = fields.len() - skip_while(fields, is_other).len();

    let mut reader = Reader::within(fields, skipped, fields.len());
    while let Ok(Some(label)) = reader.next_message(1) {
        if let Ok((found, value)) = label_pair(label)
            && found == name.as_bytes()
        {
            return Some((std::str::from_utf8(value).unwrap_or_default(), &fields[..reader.position()]));
        }
    }
    None
}

/// Skips short labels in the usual encoding without decoding them. `is_other` gets the bytes from the name on.
#[inline]
fn skip_while(mut fields: &[u8], is_other: impl Fn(&[u8]) -> bool) -> &[u8] {
    while let [0x0a, label_len @ 2..0x80, 0x0a, _, rest @ ..] = fields
        && let Some((label, next)) = rest.split_at_checked(usize::from(*label_len) - 2)
        && is_other(label)
    {
        fields = next;
    }
    fields
}

/// Reads one label of many series like [`value_of`], but only compares bytes while its value stays the same.
#[derive(Debug, Default)]
pub(crate) struct RepeatedLabel<'a> {
    /// The last value, and the bytes that were read for it.
    last: Option<(&'a str, &'a [u8])>,
}

impl<'a> RepeatedLabel<'a> {
    /// `name` must be the same in all calls.
    #[inline]
    pub(crate) fn value_of(&mut self, fields: &'a [u8], name: &str) -> &'a str {
        let fields = skip_while(fields, |label| label.first() != name.as_bytes().first());
        if !self.last.is_some_and(|(_, read)| fields.starts_with(read)) {
            self.last = find(fields, name);
        }
        self.last.map_or("", |(value, _)| value)
    }
}

/// Returns the metric name if it is the first label and has the usual encoding. This is far cheaper than [`value_of`].
#[inline]
pub(crate) fn leading_metric_name(fields: &[u8]) -> Option<&[u8]> {
    let [0x0a, label_len @ ..0x80, rest @ ..] = fields else { return None };
    let (name_len, name) = rest.get(..usize::from(*label_len))?.strip_prefix(b"\x0a\x08__name__\x12")?.split_first()?;
    (usize::from(*name_len) == name.len()).then_some(name)
}

/// Formats a series' label fields for an error message. A long label set is truncated.
pub(crate) fn series_name(fields: &[u8]) -> String {
    let mut labels = Vec::new();
    let read = each(fields, |name, value| {
        if labels.len() < EXCERPT_LABELS_MAX {
            labels.push((truncated_labels(name), truncated_labels(value)));
        }
    });
    labels.sort_by_key(|(name, _)| *name);
    match read {
        Ok(()) => describe(&labels),
        Err(error) => error.to_string(),
    }
}

fn build(fields: &[u8], limits: &LabelLimits) -> Result<LabelSet, LabelsError> {
    let mut labels: Vec<(&str, &str)> = Vec::with_capacity(LABELS_EXPECTED);
    let mut count = 0;
    let mut are_valid = true;
    // Keep reading after an invalid label, because malformed protobuf further on must fail the whole request.
    each(fields, |name, value| {
        let (Ok(name), Ok(value)) = (std::str::from_utf8(name), std::str::from_utf8(value)) else {
            are_valid = false;
            return;
        };
        are_valid &= !name.is_empty();
        count += 1;
        // Labels beyond the limit are counted for the error but not stored, because a 2-byte label takes 32 bytes here.
        if limits.allows_labels(count) {
            labels.push((name, value));
        }
    })?;

    if !are_valid {
        return Err(LabelsError::Series(SeriesError::Invalid(series_name(fields))));
    }

    let metric = || labels.iter().find(|(name, _)| *name == METRIC_NAME).map_or("", |(_, value)| *value);
    limits.check_count(count, metric).map_err(|error| LabelsError::Series(error.into()))?;
    if !labels.is_sorted_by_key(|(name, _)| *name) {
        labels.sort_by_key(|(name, _)| *name);
    }
    limits.check(labels.iter().copied()).map_err(|error| LabelsError::Series(error.into()))?;

    if let Some(twice) = labels.windows(2).find(|pair| pair[0].0 == pair[1].0) {
        let labels = series_name(fields);
        let name = twice[0].0.to_owned();
        return Err(LabelsError::Series(SeriesError::Duplicate { labels, name }));
    }

    let mut canonical = Vec::with_capacity(fields.len());
    for (name, value) in labels.iter().filter(|(_, value)| !value.is_empty()) {
        push_label(&mut canonical, name, value);
    }
    Ok(LabelSet::from_canonical_trusted(&canonical))
}

/// Truncates a name or value to the length that an error can show.
fn truncated_labels(bytes: &[u8]) -> &[u8] {
    &bytes[..bytes.len().min(EXCERPT_CHARS_MAX)]
}

/// Calls `take` with the raw name and value of each label.
fn each<'a>(fields: &'a [u8], mut take: impl FnMut(&'a [u8], &'a [u8])) -> Result<(), WireError> {
    let mut reader = Reader::new(fields);
    while let Some(tag) = reader.tag()? {
        if tag.field != 1 {
            reader.skip(tag)?;
            continue;
        }
        tag.expect(BYTES)?;
        let (name, value) = label_pair(reader.message(1)?)?;
        take(name, value);
    }
    Ok(())
}

/// Formats labels as Prometheus prints a label set, even if they are invalid.
fn describe(labels: &[(&[u8], &[u8])]) -> String {
    let mut out = String::from("{");
    for (i, (name, value)) in labels.iter().enumerate() {
        let name = String::from_utf8_lossy(name);
        let value = String::from_utf8_lossy(value);
        let name = if is_legacy_label_name(&name) { name.into_owned() } else { quote(&name) };
        out.push_str(if i > 0 { ", " } else { "" });
        out.push_str(&format!("{name}={}", quote(&value)));
        if out.len() > EXCERPT_CHARS_MAX {
            out = out.chars().take(EXCERPT_CHARS_MAX).collect();
            out.push_str("...");
            break;
        }
    }
    out.push('}');
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_label_has_the_value_of_each_series() {
        let fields = b"\x0a\x06\x0a\x01a\x12\x01b\x0a\x07\x0a\x02ce\x12\x01f\x0a\x07\x0a\x01c\x12\x02eu";
        for (at, byte) in (0..fields.len()).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
            let mut changed = *fields;
            changed[at] = byte;
            let mut label = RepeatedLabel::default();

            assert_eq!(label.value_of(fields, "c"), "eu");
            assert_eq!(label.value_of(&changed, "c"), value_of(&changed, "c"), "{changed:?}");
            assert_eq!(label.value_of(fields, "c"), "eu", "{changed:?}");
        }
    }

    #[test]
    fn the_leading_metric_name_is_that_of_the_general_path() {
        let fields = b"\x0a\x0f\x0a\x08__name__\x12\x03abc\x0a\x06\x0a\x01a\x12\x01b";
        assert_eq!(leading_metric_name(fields), Some(&b"abc"[..]));
        for (at, byte) in (0..fields.len()).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
            let mut changed = *fields;
            changed[at] = byte;
            if let Some(name) = leading_metric_name(&changed) {
                assert_eq!(std::str::from_utf8(name).unwrap_or_default(), value_of(&changed, METRIC_NAME));
            }
        }
    }
}

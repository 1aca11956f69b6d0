//! `label_replace` and `label_join`, which derive one label from others. An empty result removes the label.

use pharos_model::LabelSet;
use pharos_model::labels::LABEL_BYTES_MAX;
use pharos_model::regex::LabelRegex;

use crate::functions::error::FunctionError;

/// A validated `label_replace` or `label_join` call.
#[derive(Clone, Debug)]
pub struct LabelKernel {
    destination: String,
    source: Source,
}

#[derive(Clone, Debug)]
enum Source {
    /// A template that is expanded with the pattern's captures from a label's value.
    Replace { template: String, label: String, pattern: LabelRegex },
    /// Label values joined with a separator.
    Join { separator: String, labels: Vec<String> },
}

impl LabelKernel {
    /// Creates the kernel for `label_replace(v, destination, template, label, pattern)`.
    pub fn replace(destination: &str, template: &str, label: &str, pattern: &str) -> Result<Self, FunctionError> {
        // The order of these checks decides which error is reported if both arguments are invalid.
        let pattern = LabelRegex::for_captures(pattern).map_err(|_| FunctionError::Regex(pattern.to_owned()))?;
        check_destination("label_replace", destination)?;
        let source = match (pattern.pattern(), template) {
            // Most calls only copy a label, which needs no regex engine.
            ("(.*)", "$1") => Source::Join { separator: String::new(), labels: vec![label.to_owned()] },
            _ => Source::Replace { template: template.to_owned(), label: label.to_owned(), pattern },
        };
        Ok(Self { destination: destination.to_owned(), source })
    }

    /// Creates the kernel for `label_join(v, destination, separator, labels...)`.
    pub fn join(destination: &str, separator: &str, labels: &[String]) -> Result<Self, FunctionError> {
        if let Some(invalid) = labels.iter().find(|label| label.is_empty()) {
            return Err(FunctionError::SourceLabel(invalid.clone()));
        }
        check_destination("label_join", destination)?;
        let source = Source::Join { separator: separator.to_owned(), labels: labels.to_vec() };
        Ok(Self { destination: destination.to_owned(), source })
    }

    /// Returns the name of the label that is written. If it is the metric name, the series keeps that name until the
    /// query ends.
    pub fn destination(&self) -> &str {
        &self.destination
    }

    /// Returns the changed labels, or `None` if the pattern does not match and the labels stay unchanged.
    /// Fails if the new value would be too long. Nested calls multiply the length, so it is checked before the value is
    /// built.
    pub fn apply(&self, labels: &LabelSet) -> Result<Option<LabelSet>, FunctionError> {
        let value = match &self.source {
            Source::Replace { template, label, pattern } => {
                let Some(captures) = pattern.captures(labels.get_or_empty(label)) else { return Ok(None) };
                self.check_length(captures.expanded_len(template))?;
                captures.expand(template)
            }
            Source::Join { separator, labels: sources } => {
                let values: Vec<&str> = sources.iter().map(|label| labels.get_or_empty(label)).collect();
                let separators = separator.len() * values.len().saturating_sub(1);
                self.check_length(separators + values.iter().map(|value| value.len()).sum::<usize>())?;
                values.join(separator)
            }
        };
        Ok(Some(labels.with(&self.destination, &value)))
    }

    fn check_length(&self, bytes: usize) -> Result<(), FunctionError> {
        if bytes > LABEL_BYTES_MAX {
            return Err(FunctionError::LabelTooLong { label: self.destination.clone(), bytes });
        }
        Ok(())
    }
}

/// Validates a destination label name. Any non-empty UTF-8 string is valid.
fn check_destination(function: &'static str, label: &str) -> Result<(), FunctionError> {
    if label.is_empty() {
        return Err(FunctionError::DestinationLabel { function, label: label.to_owned() });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(labels: &[(&str, &str)]) -> LabelSet {
        LabelSet::from_pairs(labels.iter().copied())
    }

    #[test]
    fn label_replace_fills_its_template_where_the_pattern_matches_all() {
        let before = set(&[("__name__", "m"), ("src", "source-value-10"), ("dst", "old")]);
        for ((destination, template, source, pattern), after) in [
            (("dst", "destination-value-$1", "src", "source-value-(.*)"), Some(vec![("dst", "destination-value-10")])),
            (("dst", "value-$1", "src", "value-(.*)"), None),
            (("dst", "value-$1", "src", "source-value"), None),
            (("dst", "", "src", ".*"), Some(vec![("dst", "")])),
            (("dst", "$1", "nonexistent", "(.*)"), Some(vec![("dst", "")])),
            (("new", "x", "nonexistent", ""), Some(vec![("new", "x")])),
            (("src", "", "", ""), Some(vec![("src", "")])),
            (("__name__", "${n}_total", "__name__", "(?P<n>.*)"), Some(vec![("__name__", "m_total")])),
            (("dst", "$1", "src", "(?i)SOURCE-(.*)"), Some(vec![("dst", "value-10")])),
        ] {
            let kernel = LabelKernel::replace(destination, template, source, pattern).unwrap();
            let expected = after.map(|changes| {
                let mut builder = before.to_builder();
                for (name, value) in changes {
                    builder.set(name, value);
                }
                builder.build()
            });
            assert_eq!(kernel.apply(&before).unwrap(), expected, "{destination} {template} {source} {pattern}");
        }
    }

    #[test]
    fn label_join_puts_a_separator_between_all_values() {
        let before = set(&[("__name__", "m"), ("src", "a"), ("src1", "b"), ("src2", "c")]);
        for ((destination, separator, sources), value) in [
            (("dst", "-", &["src", "src1", "src2"][..]), "a-b-c"),
            (("dst", "", &["src", "src1"]), "ab"),
            (("dst", "-", &["src", "missing", "src1"]), "a--b"),
            (("dst", ", ", &[]), ""),
            (("src", "", &["missing"]), ""),
        ] {
            let sources: Vec<String> = sources.iter().map(|source| (*source).to_owned()).collect();
            let kernel = LabelKernel::join(destination, separator, &sources).unwrap();
            let after = kernel.apply(&before).unwrap().unwrap();
            assert_eq!(after.get_or_empty(destination), value);
        }
    }

    #[test]
    fn wrong_arguments_are_refused_with_upstreams_words() {
        for (result, text) in [
            (LabelKernel::replace("d", "$1", "s", "(.*"), "invalid regular expression in label_replace(): (.*"),
            (LabelKernel::replace("", "$1", "s", "(.*)"), "invalid destination label name in label_replace(): "),
            (LabelKernel::join("", "-", &["a".into()]), "invalid destination label name in label_join(): "),
            (LabelKernel::join("d", "-", &["a".into(), String::new()]), "invalid source label name in label_join(): "),
        ] {
            assert_eq!(result.unwrap_err().to_string(), text);
        }
    }

    #[test]
    fn a_value_longer_than_a_label_may_be_is_an_error() {
        let labels = LabelSet::from_pairs([("a", "x".repeat(1 << 20).as_str())]);
        let join = |count| LabelKernel::join("b", "-", &vec!["a".to_owned(); count]).unwrap().apply(&labels);
        assert_eq!(join(15).unwrap().unwrap().get_or_empty("b").len(), (15 << 20) + 14);
        assert!(matches!(join(30_000), Err(FunctionError::LabelTooLong { .. })));
        let replace = LabelKernel::replace("b", &"$1".repeat(30_000), "a", "(.*)").unwrap();
        assert!(
            matches!(replace.apply(&labels), Err(FunctionError::LabelTooLong { bytes, .. }) if bytes == 30_000 << 20)
        );
    }
}

//! Limits on the labels of one series, for all ingestion paths.

use pharos_model::labels::{LABEL_BYTES_MAX, METRIC_NAME, quote};

/// The limits for one label set. A limit of 0 means unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LabelLimits {
    /// The maximum number of labels in a series, including the metric name.
    pub labels_max: usize,
    pub name_bytes_max: usize,
    pub value_bytes_max: usize,
    /// The maximum total length in bytes of the label names and values of a series.
    pub set_bytes_max: usize,
}

/// The error for a label set that exceeds a limit. The messages and limit names match those of Prometheus, except for
/// the limit on the whole set, which Prometheus does not have.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LabelLimitError {
    #[error("label_limit exceeded (metric: {metric}, number of labels: {labels}, limit: {limit})")]
    Labels { metric: String, labels: usize, limit: usize },
    #[error("label_name_length_limit exceeded (metric: {metric}, label name: {name}, length: {bytes}, limit: {limit})")]
    Name { metric: String, name: String, bytes: usize, limit: usize },
    #[error(
        "label_value_length_limit exceeded (metric: {metric}, label name: {name}, value: {}, length: {bytes}, limit: {limit})",
        quote(value)
    )]
    Value { metric: String, name: String, value: String, bytes: usize, limit: usize },
    #[error("label set is too long (metric: {metric}, length: {bytes}, limit: {limit})")]
    Set { metric: String, bytes: usize, limit: usize },
}

impl LabelLimitError {
    /// Rechecks a label count error from more permissive limits against `limits`. Returns `Ok` with the error for
    /// `limits` if the count also exceeds them, and `Err(self)` otherwise.
    pub fn under(self, limits: &LabelLimits) -> Result<Self, Self> {
        match self {
            Self::Labels { metric, labels, .. } if !limits.allows_labels(labels) => {
                Ok(Self::Labels { metric, labels, limit: limits.labels_max })
            }
            other => Err(other),
        }
    }
}

impl LabelLimits {
    /// The hard limits of the store for one series, regardless of the configuration. The label count is bounded by the
    /// index of a data file, and the size by the space left in a nearly full Raft log entry.
    pub const CEILING: Self =
        Self { labels_max: 4_096, name_bytes_max: 0, value_bytes_max: 192 << 10, set_bytes_max: 192 << 10 };
    /// The limits for parsing an exposed series. They allow as much as a label set can hold, because relabelling may
    /// shrink the series afterwards.
    pub const EXPOSED: Self = Self {
        labels_max: Self::CEILING.labels_max,
        name_bytes_max: LABEL_BYTES_MAX,
        value_bytes_max: LABEL_BYTES_MAX,
        set_bytes_max: 0,
    };
    /// The limits for parsing exemplar labels. They exceed the 128 characters that the store keeps for an exemplar.
    pub const EXEMPLAR: Self = Self { labels_max: 128, name_bytes_max: 0, value_bytes_max: 0, set_bytes_max: 1 << 10 };

    /// Returns these limits, each capped at the corresponding limit of `CEILING`.
    pub fn within_ceiling(self) -> Self {
        let lower = |limit: usize, ceiling: usize| if limit == 0 { ceiling } else { limit.min(ceiling) };
        Self {
            labels_max: lower(self.labels_max, Self::CEILING.labels_max),
            value_bytes_max: lower(self.value_bytes_max, Self::CEILING.value_bytes_max),
            set_bytes_max: lower(self.set_bytes_max, Self::CEILING.set_bytes_max),
            // The ceiling has no limit for names, because its limit on the whole set is sufficient.
            name_bytes_max: self.name_bytes_max,
        }
    }

    /// Returns whether a series may have this many labels. A parser can stop collecting labels beyond that number.
    pub fn allows_labels(&self, labels: usize) -> bool {
        self.labels_max == 0 || labels <= self.labels_max
    }

    /// Checks only the number of labels.
    pub fn check_count<'a>(&self, labels: usize, metric: impl FnOnce() -> &'a str) -> Result<(), LabelLimitError> {
        if self.allows_labels(labels) {
            return Ok(());
        }
        Err(LabelLimitError::Labels { metric: shorten(metric()), labels, limit: self.labels_max })
    }

    /// Checks the labels of one series, including the metric name.
    pub fn check<'a>(&self, labels: impl Iterator<Item = (&'a str, &'a str)> + Clone) -> Result<(), LabelLimitError> {
        let exceeds = |bytes: usize, limit: usize| limit > 0 && bytes > limit;
        let full_metric = || labels.clone().find(|(name, _)| *name == METRIC_NAME).map_or("", |(_, value)| value);
        let metric = || shorten(full_metric());

        self.check_count(labels.clone().count(), full_metric)?;
        let mut set_bytes = 0;
        for (name, value) in labels.clone() {
            set_bytes += name.len() + value.len();
            if exceeds(name.len(), self.name_bytes_max) {
                let bytes = name.len();
                let limit = self.name_bytes_max;
                return Err(LabelLimitError::Name { metric: metric(), name: shorten(name), bytes, limit });
            }
            if exceeds(value.len(), self.value_bytes_max) {
                return Err(LabelLimitError::Value {
                    metric: metric(),
                    name: shorten(name),
                    value: shorten(value),
                    bytes: value.len(),
                    limit: self.value_bytes_max,
                });
            }
        }

        if exceeds(set_bytes, self.set_bytes_max) {
            return Err(LabelLimitError::Set { metric: metric(), bytes: set_bytes, limit: self.set_bytes_max });
        }
        Ok(())
    }
}

/// Returns the first 50 characters, which is what Prometheus prints in these errors.
fn shorten(text: &str) -> String {
    text.chars().take(50).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_limit_is_named_with_its_offender() {
        let limits = LabelLimits { labels_max: 2, name_bytes_max: 8, value_bytes_max: 4, set_bytes_max: 15 };
        let check = |labels: &[(&str, &str)]| limits.check(labels.iter().copied()).map_err(|e| e.to_string());
        assert_eq!(check(&[("__name__", "up"), ("a", "1234")]), Ok(()));
        for (labels, error) in [
            (
                &[("__name__", "up"), ("a", "1"), ("b", "1")][..],
                "label_limit exceeded (metric: up, number of labels: 3, limit: 2)",
            ),
            (
                &[("__name__", "up"), ("namenamename", "1")],
                "label_name_length_limit exceeded (metric: up, label name: namenamename, length: 12, limit: 8)",
            ),
            (
                &[("__name__", "up"), ("a", "12\"45")],
                r#"label_value_length_limit exceeded (metric: up, label name: a, value: "12\"45", length: 5, limit: 4)"#,
            ),
            (&[("__name__", "up"), ("ab", "1234")], "label set is too long (metric: up, length: 16, limit: 15)"),
        ] {
            assert_eq!(check(labels), Err(error.to_owned()));
        }
    }

    #[test]
    fn zero_is_no_limit() {
        let limits = LabelLimits { labels_max: 0, name_bytes_max: 0, value_bytes_max: 0, set_bytes_max: 0 };
        let long = "x".repeat(1 << 20);
        assert_eq!(limits.check([(long.as_str(), long.as_str())].into_iter()), Ok(()));
    }
}

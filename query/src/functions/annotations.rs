//! The texts of warnings and infos, worded as in Prometheus. The operator adds the position.

use pharos_model::LabelSet;
use pharos_model::histogram::quantile::NanEffect;
use pharos_model::labels::{BUCKET_LABEL, METRIC_NAME, TYPE_LABEL, quote};
use pharos_model::number::format_g;

use crate::functions::function_annotation::{FunctionAnnotation, Monotonicity, Severity};
use crate::warning::WarningKind;

/// The conventional name suffixes of counters.
const COUNTER_SUFFIXES: [&str; 4] = ["_total", "_sum", "_count", "_bucket"];

fn warning(argument: u8, text: String) -> FunctionAnnotation {
    FunctionAnnotation {
        severity: Severity::Warning(WarningKind::PromQl),
        text: format!("PromQL warning: {text}"),
        argument,
        monotonicity: None,
    }
}

fn info(argument: u8, text: String) -> FunctionAnnotation {
    FunctionAnnotation { severity: Severity::Info, text: format!("PromQL info: {text}"), argument, monotonicity: None }
}

/// Returns ` for metric name "x"`, or an empty string if the name is unknown.
fn for_metric(metric_name: &str) -> String {
    if metric_name.is_empty() { String::new() } else { format!(" for metric name {}", quote(metric_name)) }
}

/// Reports a quantile that is NaN or not between 0 and 1. It refers to the first argument, which `histogram_quantiles`
/// overrides because it takes several quantiles.
pub fn invalid_quantile(phi: f64) -> FunctionAnnotation {
    warning(0, format!("quantile value should be between 0 and 1, got {}", format_g(phi)))
}

/// Reports that the second parameter of `integral` is not a valid strategy.
pub fn invalid_integral_rule(parameter: f64) -> FunctionAnnotation {
    warning(1, format!("strategy should be 0, 1, or 2 (default), using 2, got {}", format_g(parameter)))
}

/// Reports a `limit_ratio` ratio outside of -1 to 1, and the value that is used instead.
pub fn invalid_ratio(ratio: f64, used: f64) -> FunctionAnnotation {
    let text = "ratio value should be between -1 and 1";
    warning(0, format!("{text}, got {}, capping to {}", format_g(ratio), format_g(used)))
}

/// Reports a bucket whose bound is missing or not a number.
pub fn bad_bucket_label(metric_name: &str, bound: &str, argument: u8) -> FunctionAnnotation {
    let text = format!("bucket label {} is missing or has a malformed value of {}", quote(BUCKET_LABEL), quote(bound));
    warning(argument, text + &for_metric(metric_name))
}

/// Reports classic buckets that were not cumulative at a step.
pub fn forced_monotonicity(metric_name: &str, details: Monotonicity, argument: u8) -> FunctionAnnotation {
    let text = "input to histogram_quantile needed to be fixed for monotonicity (see \
                https://prometheus.io/docs/prometheus/latest/querying/functions/#histogram_quantile)";
    FunctionAnnotation { monotonicity: Some(details), ..info(argument, text.to_owned() + &for_metric(metric_name)) }
}

/// An operation that combines histograms, as named in annotations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Addition,
    Subtraction,
    Aggregation,
}

impl Operation {
    fn as_str(self) -> &'static str {
        match self {
            Self::Addition => "addition",
            Self::Subtraction => "subtraction",
            Self::Aggregation => "aggregation",
        }
    }
}

const MIXED_KINDS: &str = "encountered a mix of histograms and floats for";

/// Reports floats and histograms in the same window of a function that needs one kind.
pub fn mixed_kinds(metric_name: &str) -> FunctionAnnotation {
    mix_of_histograms(format!("{MIXED_KINDS} metric name {}", quote(metric_name)))
}

/// Reports floats and histograms in the same group of an aggregation.
pub fn mixed_kinds_in_aggregation() -> FunctionAnnotation {
    mix_of_histograms(format!("{MIXED_KINDS} aggregation"))
}

fn mix_of_histograms(text: String) -> FunctionAnnotation {
    FunctionAnnotation { severity: Severity::Warning(WarningKind::MixedKinds), ..warning(0, text) }
}

/// Reports exponential and custom buckets in the same window or group.
pub fn mixed_schemas(metric_name: &str) -> FunctionAnnotation {
    let text = "vector contains a mix of histograms with exponential and custom buckets schemas for metric name";
    mix_of_histograms(format!("{text} {}", quote(metric_name)))
}

/// Reports a classic and a native histogram with the same labels at the same step.
pub fn mixed_classic_and_native(metric_name: &str, argument: u8) -> FunctionAnnotation {
    let text = "vector contains a mix of classic and native histograms";
    warning(argument, text.to_owned() + &for_metric(metric_name))
}

/// Reports gauge histograms where counters are expected.
pub fn not_a_counter(metric_name: &str) -> FunctionAnnotation {
    warning(0, format!("this native histogram metric is not a counter: {}", quote(metric_name)))
}

/// Reports counter histograms where gauges are expected.
pub fn not_a_gauge(metric_name: &str) -> FunctionAnnotation {
    warning(0, format!("this native histogram metric is not a gauge: {}", quote(metric_name)))
}

/// Reports histograms that a float-only range function ignored.
pub fn ignored_in_mixed_window(metric_name: &str) -> FunctionAnnotation {
    let text = "ignored histograms in a range containing both floats and histograms for metric name";
    info(0, format!("{text} {}", quote(metric_name)))
}

/// Reports histograms that a float-only aggregation ignored.
pub fn ignored_in_aggregation(aggregation: &str) -> FunctionAnnotation {
    info(0, format!("ignored histogram in {aggregation} aggregation"))
}

/// Reports two histograms with contradicting counter reset hints.
pub fn hints_collided(operation: Operation) -> FunctionAnnotation {
    warning(0, format!("conflicting counter resets during histogram {}", operation.as_str()))
}

/// Reports differing custom bucket bounds that were reduced to the common bounds.
pub fn bounds_reconciled(operation: Operation) -> FunctionAnnotation {
    info(0, format!("mismatched custom buckets were reconciled during {}", operation.as_str()))
}

/// Reports an operator that is undefined for its operand types, each of which is `float` or `histogram`.
pub fn incompatible_types(left: &str, operator: &str, right: &str) -> FunctionAnnotation {
    let text = "incompatible sample types encountered for binary operator";
    info(0, format!("{text} {}: {left} {operator} {right}", quote(operator)))
}

/// Reports an operator between histograms with exponential and custom buckets.
pub fn incompatible_buckets(operator: &str) -> FunctionAnnotation {
    warning(0, format!("incompatible bucket layout encountered for binary operator {operator}"))
}

/// Reports NaN observations in the native histogram passed to `histogram_quantile`.
pub fn nan_in_quantile(metric_name: &str, effect: NanEffect, argument: u8) -> FunctionAnnotation {
    let effect = match effect {
        NanEffect::ResultIsNan => "result is NaN",
        NanEffect::SkewedHigher => "result is skewed higher",
    };
    let text = format!("input to histogram_quantile has NaN observations, {effect}");
    info(argument, text + &for_metric(metric_name))
}

/// Reports NaN observations in the native histogram passed to `histogram_fraction`.
pub fn nan_in_fraction(metric_name: &str, argument: u8) -> FunctionAnnotation {
    let text = "input to histogram_fraction has NaN observations, which are excluded from all fractions";
    info(argument, text.to_owned() + &for_metric(metric_name))
}

/// Reports a sample whose start timestamp is earlier than the previous sample.
pub fn overlapping_start(metric_name: &str) -> FunctionAnnotation {
    let text = "sample has start time that overlaps with previous sample timestamp for metric";
    warning(0, format!("{text} {}", quote(metric_name)))
}

/// Returns the info that `rate` and `increase` add for a series that produced values but does not look like a counter.
/// The check uses `__type__` if types are stored as labels, and the metric name otherwise. A series without a name is
/// not checked.
pub fn counter_check(labels: &LabelSet, types_as_labels: bool) -> Option<FunctionAnnotation> {
    let name = labels.get(METRIC_NAME)?;
    if types_as_labels {
        let metric_type = labels.get_or_empty(TYPE_LABEL);
        let text = "metric might not be a counter, __type__ label is not set to \"counter\" or \"histogram\"";
        return (!matches!(metric_type, "counter" | "histogram"))
            .then(|| info(0, format!("{text}, got {}: {}", quote(metric_type), quote(name))));
    }
    let text = "metric might not be a counter, name does not end in _total/_sum/_count/_bucket:";
    let fits = COUNTER_SUFFIXES.iter().any(|suffix| name.ends_with(suffix));
    (!fits).then(|| info(0, format!("{text} {}", quote(name))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_those_of_upstream() {
        let details = Monotonicity::at(0, 1.0, 2.0, 0.5);
        for (note, severity, text) in [
            (
                invalid_quantile(1.5),
                Severity::Warning(WarningKind::PromQl),
                "PromQL warning: quantile value should be between 0 and 1, got 1.5",
            ),
            (
                invalid_quantile(f64::NAN),
                Severity::Warning(WarningKind::PromQl),
                "PromQL warning: quantile value should be between 0 and 1, got NaN",
            ),
            (
                invalid_ratio(1.1, 1.0),
                Severity::Warning(WarningKind::PromQl),
                "PromQL warning: ratio value should be between -1 and 1, got 1.1, capping to 1",
            ),
            (
                bad_bucket_label("series", "Hello \"World", 1),
                Severity::Warning(WarningKind::PromQl),
                r#"PromQL warning: bucket label "le" is missing or has a malformed value of "Hello \"World" for metric name "series""#,
            ),
            (
                bad_bucket_label("", "", 1),
                Severity::Warning(WarningKind::PromQl),
                r#"PromQL warning: bucket label "le" is missing or has a malformed value of """#,
            ),
            (
                forced_monotonicity("h", details, 1),
                Severity::Info,
                "PromQL info: input to histogram_quantile needed to be fixed for monotonicity (see https://prometheus.io/docs/prometheus/latest/querying/functions/#histogram_quantile) for metric name \"h\", from buckets 1 to 2, with a max diff of 0.5, over 1 samples from 1970-01-01T00:00:00Z to 1970-01-01T00:00:00Z",
            ),
        ] {
            assert_eq!((note.severity, note.to_text().as_str()), (severity, text));
        }
    }

    #[test]
    fn counters_are_recognized_by_name_or_by_type() {
        let series =
            |name: &str, metric_type: &str| LabelSet::from_pairs([("__name__", name), ("__type__", metric_type)]);
        let text = |labels: &LabelSet, types| counter_check(labels, types).map(|note| note.to_text());
        for name in ["a_total", "a_sum", "a_count", "a_bucket"] {
            assert_eq!(text(&series(name, ""), false), None);
        }
        assert_eq!(
            text(&series("up", "counter"), false).as_deref(),
            Some("PromQL info: metric might not be a counter, name does not end in _total/_sum/_count/_bucket: \"up\"")
        );
        assert_eq!(text(&series("up", "counter"), true), None);
        assert_eq!(text(&series("up", "histogram"), true), None);
        assert_eq!(
            text(&series("a_total", "gauge"), true).as_deref(),
            Some(
                "PromQL info: metric might not be a counter, __type__ label is not set to \"counter\" or \"histogram\", got \"gauge\": \"a_total\""
            )
        );
        assert_eq!(text(&LabelSet::from_pairs([("job", "x")]), false), None);
    }
}

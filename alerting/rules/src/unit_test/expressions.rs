//! Comparison of query results with the expected samples.

use std::sync::Arc;

use pharos_model::histogram::Span;
use pharos_model::labels::quote;
use pharos_model::number::{format_e, format_g};
use pharos_model::vector::{Element, Point};
use pharos_model::{CounterResetHint, FloatHistogram, LabelSet, duration};
use pharos_promql::series::SequenceValue;
use pharos_promql::{ParseErrors, ParserOptions, parse_metric_selector, parse_series_description};

use super::{ExpectedResult, ExpectedSample};

#[derive(Debug)]
struct Sample {
    labels: LabelSet,
    value: f64,
    /// The histogram in test notation, or empty for a float sample.
    histogram: String,
}

/// Returns the failure message if the result differs from the expected one.
pub(super) fn failure(
    expected: &ExpectedResult,
    result: Result<Vec<Element>, String>,
    is_fuzzy: bool,
) -> Option<String> {
    let about = format!("    expr: {}, time: {},", quote(&expected.expression), duration::format_ms(expected.at_ms));
    let wanted = expected.samples.iter().map(parsed).collect::<Result<Vec<_>, _>>();
    let (mut got, mut wanted) = match (result, wanted) {
        (Ok(result), Ok(wanted)) => (result.into_iter().map(Sample::from).collect::<Vec<_>>(), wanted),
        (Err(error), _) | (_, Err(error)) => return Some(format!("{about} err: {error}")),
    };
    let by_labels = |one: &Sample, other: &Sample| one.labels.cmp(&other.labels);
    wanted.sort_by(by_labels);
    got.sort_by(by_labels);
    let is_same =
        wanted.len() == got.len() && wanted.iter().zip(&got).all(|(wanted, got)| wanted.equals(got, is_fuzzy));
    let difference = || format!("{about}\n        exp: {}\n        got: {}", shown(&wanted), shown(&got));
    (!is_same).then(difference)
}

fn parsed(sample: &ExpectedSample) -> Result<Sample, String> {
    let in_labels = |error: String| format!("labels {}: {error}", quote(&sample.labels));
    let labels = parsed_labels(&sample.labels).map_err(|error| in_labels(error.to_string()))?;
    let histogram = if sample.histogram.is_empty() {
        String::new()
    } else {
        let described = parse_series_description(&format!("{{}} {}", sample.histogram));
        match &described.map_err(|error| in_labels(error.to_string()))?.values[..] {
            [SequenceValue::Histogram { histogram, .. }] => written(histogram),
            [SequenceValue::Omitted] => return Err(in_labels("expected histogram, got _".to_owned())),
            [SequenceValue::Float(value)] => {
                // Format the value as Go's `%f` does.
                let value = if value.is_finite() { format!("{value:.6}") } else { format_g(*value) };
                return Err(in_labels(format!("expected histogram, got {value}")));
            }
            several => return Err(in_labels(format!("expected 1 value, got {}", several.len()))),
        }
    };
    Ok(Sample { labels, value: sample.value, histogram })
}

/// Parses a label set that is not followed by values.
fn parsed_labels(text: &str) -> Result<LabelSet, ParseErrors> {
    let described = parse_series_description(text);
    if !described.as_ref().is_ok_and(|description| description.values.is_empty()) {
        // Use the selector parser's error, which does not mention sample values.
        parse_metric_selector(text, &ParserOptions::default())?;
    }
    described.map(|description| description.labels)
}

impl From<Element> for Sample {
    fn from(Element { labels, point }: Element) -> Self {
        let histogram = if let Point::Histogram(histogram) = &point { written(histogram) } else { String::new() };
        Self { labels, value: point.float(), histogram }
    }
}

impl Sample {
    fn equals(&self, other: &Self, is_fuzzy: bool) -> bool {
        let one = self.value;
        let two = other.value;
        let is_close = one == two || is_fuzzy && (one.next_up() == two || one.next_down() == two);
        self.labels == other.labels && self.histogram == other.histogram && is_close
    }
}

fn shown(samples: &[Sample]) -> String {
    if samples.is_empty() {
        return "nil".to_owned();
    }
    let one = |sample: &Sample| match sample.histogram.is_empty() {
        true if sample.value.is_finite() => format!("{} {}", sample.labels, format_e(sample.value).to_uppercase()),
        true => format!("{} {}", sample.labels, format_e(sample.value)),
        false => format!("{} {}", sample.labels, sample.histogram),
    };
    samples.iter().map(one).collect::<Vec<_>>().join(", ")
}

/// Formats a histogram in test notation, omitting zero fields: `{{schema:1 count:3 sum:4.5 buckets:[1 2]}}`.
fn written(histogram: &Arc<FloatHistogram>) -> String {
    let mut whole = (**histogram).clone();
    // Merge the buckets into one span on each side.
    whole.compact_keeping(u32::MAX);
    let mut parts = Vec::new();
    if whole.schema != 0 {
        parts.push(format!("schema:{}", whole.schema));
    }
    for (name, value) in [
        ("count", whole.count),
        ("sum", whole.sum),
        ("z_bucket", whole.zero_count),
        ("z_bucket_w", whole.zero_threshold),
    ] {
        if value != 0.0 {
            parts.push(format!("{name}:{}", format_g(value)));
        }
    }
    if whole.uses_custom_buckets() {
        parts.push(format!("custom_values:{}", list(&whole.custom_values)));
    }
    match whole.counter_reset_hint {
        CounterResetHint::Unknown => {}
        CounterResetHint::CounterReset => parts.push("counter_reset_hint:reset".to_owned()),
        CounterResetHint::NotCounterReset => parts.push("counter_reset_hint:not_reset".to_owned()),
        CounterResetHint::Gauge => parts.push("counter_reset_hint:gauge".to_owned()),
    }
    push_buckets(&mut parts, ["offset", "buckets"], &whole.positive_spans, &whole.positive_buckets);
    push_buckets(&mut parts, ["n_offset", "n_buckets"], &whole.negative_spans, &whole.negative_buckets);
    format!("{{{{{}}}}}", parts.join(" "))
}

fn push_buckets(parts: &mut Vec<String>, [offset, name]: [&str; 2], spans: &[Span], buckets: &[f64]) {
    parts.extend(spans.iter().filter(|span| span.offset != 0).map(|span| format!("{offset}:{}", span.offset)));
    if !buckets.is_empty() {
        parts.push(format!("{name}:{}", list(buckets)));
    }
}

fn list(values: &[f64]) -> String {
    format!("[{}]", values.iter().map(|value| format_g(*value)).collect::<Vec<_>>().join(" "))
}

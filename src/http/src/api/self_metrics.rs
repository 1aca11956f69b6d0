//! `status/self_metrics`: this node's own metrics as JSON, in the shape of Prometheus' `MetricFamily` messages.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_node::App;
use prometheus::proto::{LabelPair, Metric, MetricFamily, MetricType};
use serde_json::{Value, json};

use super::super::error::ApiError;
use super::super::params::Params;
use super::super::patterns;
use super::success;

/// Maximum length of `metric_name_pattern`.
const PATTERN_BYTES_MAX: usize = 8 << 10;

pub(crate) async fn self_metrics(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    let (pattern, _) =
        patterns::parse(&app, move || params.get("metric_name_pattern").map(compile).transpose()).await?;
    let families = app.registry.gather();
    let chosen =
        families.iter().filter(|family| pattern.as_ref().is_none_or(|pattern| pattern.is_match(family.name())));
    Ok(success(&chosen.map(shown).collect::<Vec<_>>()))
}

fn compile(pattern: &str) -> Result<regex::Regex, ApiError> {
    let invalid = |reason: String| ApiError::bad_data(format!("invalid metric_name_pattern: {reason}"));
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(invalid(format!("it is longer than {PATTERN_BYTES_MAX} bytes")));
    }
    regex::Regex::new(&format!("^(?:{pattern})$")).map_err(|error| invalid(error.to_string()))
}

fn shown(family: &MetricFamily) -> Value {
    let kind = family.get_field_type();
    let metrics: Vec<Value> = family.get_metric().iter().map(|metric| metric_of(metric, kind)).collect();
    json!({"name": family.name(), "help": family.help(), "type": format!("{kind:?}"), "metric": metrics})
}

fn metric_of(metric: &Metric, kind: MetricType) -> Value {
    let (key, value) = match kind {
        MetricType::COUNTER => ("counter", json!({"value": float(metric.get_counter().get_value())})),
        // No untyped metric is ever registered.
        MetricType::GAUGE | MetricType::UNTYPED => ("gauge", json!({"value": float(metric.get_gauge().get_value())})),
        MetricType::SUMMARY => {
            let summary = metric.get_summary();
            let quantiles = summary.get_quantile().iter();
            let quantiles: Vec<Value> = quantiles
                .map(|quantile| json!({"quantile": float(quantile.quantile()), "value": float(quantile.value())}))
                .collect();
            let count = summary.sample_count().to_string();
            let sum = float(summary.sample_sum());
            ("summary", json!({"sampleCount": count, "sampleSum": sum, "quantile": quantiles}))
        }
        MetricType::HISTOGRAM => {
            let histogram = metric.get_histogram();
            let buckets = histogram.get_bucket().iter();
            let buckets: Vec<Value> = buckets
                .map(|bucket| {
                    json!({"cumulativeCount": bucket.cumulative_count().to_string(), "upperBound": float(bucket.upper_bound())})
                })
                .collect();
            let count = histogram.get_sample_count().to_string();
            let sum = float(histogram.get_sample_sum());
            ("histogram", json!({"sampleCount": count, "sampleSum": sum, "bucket": buckets}))
        }
    };

    let label = |label: &LabelPair| json!({"name": label.name(), "value": label.value()});
    let mut shown = json!({});
    // Omit an empty list, as the protobuf JSON mapping does.
    if !metric.get_label().is_empty() {
        shown["label"] = metric.get_label().iter().map(label).collect();
    }
    shown[key] = value;
    shown
}

/// Converts a float to JSON. Non-finite values become the strings of the protobuf JSON mapping, because JSON has no
/// numbers for them.
fn float(value: f64) -> Value {
    match value {
        value if value.is_finite() => json!(value),
        value if value.is_nan() => "NaN".into(),
        value if value > 0.0 => "Infinity".into(),
        _ => "-Infinity".into(),
    }
}

#[cfg(test)]
mod tests {
    use prometheus::{Gauge, HistogramOpts, HistogramVec, Registry};

    use super::*;

    #[test]
    fn families_have_the_shape_of_their_messages() {
        let registry = Registry::new();
        let gauge = Gauge::new("a", "Of A.").unwrap();
        gauge.set(f64::NAN);
        let histogram = HistogramVec::new(HistogramOpts::new("b", "Of B.").buckets(vec![1.0]), &["x"]).unwrap();
        histogram.with_label_values(&["y"]).observe(0.5);
        registry.register(Box::new(gauge)).unwrap();
        registry.register(Box::new(histogram)).unwrap();
        assert_eq!(
            registry.gather().iter().map(shown).collect::<Vec<_>>(),
            [
                json!({"name": "a", "help": "Of A.", "type": "GAUGE", "metric": [{"gauge": {"value": "NaN"}}]}),
                json!({"name": "b", "help": "Of B.", "type": "HISTOGRAM", "metric": [{
                    "label": [{"name": "x", "value": "y"}],
                    "histogram": {"sampleCount": "1", "sampleSum": 0.5, "bucket": [{"cumulativeCount": "1", "upperBound": 1.0}]},
                }]}),
            ]
        );
    }
}

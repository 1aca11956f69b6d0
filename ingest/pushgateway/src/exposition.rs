//! Renders the pushed metrics for scrapers and for the Pushgateway's JSON API.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use chrono::DateTime;
use pharos_model::FloatHistogram;
use pharos_model::labels::is_legacy_metric_name;
use pharos_model::number::{format_f, format_g};
use prost::Message;
use serde_json::{Map, Value, json};

use crate::family::{COUNTER, GAUGE_HISTOGRAM, HISTOGRAM, Histogram, LabelPair, Metric, MetricFamily, SUMMARY, TYPES};
use crate::groups::Groups;

/// Merges the metrics of all groups, sorted by name and then by labels.
fn families(groups: &Groups) -> BTreeMap<String, MetricFamily> {
    let mut all: BTreeMap<String, MetricFamily> = BTreeMap::new();
    groups.each(|_, group| {
        for (name, own) in group {
            let mut family = own.family();
            match all.get_mut(name) {
                Some(known) => known.metric.append(&mut family.metric),
                // The type of an empty family was never checked against the others, so it must not become the type of
                // the merged family.
                None if family.metric.is_empty() => {}
                None => drop(all.insert(name.clone(), family)),
            }
        }
    });

    for family in all.values_mut() {
        let values = |metric: &Metric| metric.label.iter().map(|pair| pair.value().to_owned()).collect::<Vec<_>>();
        family.metric.sort_by_cached_key(|metric| (metric.label.len(), values(metric)));
    }
    all
}

/// Encodes all families as length-delimited protobuf.
pub fn as_protobuf(groups: &Groups) -> Vec<u8> {
    families(groups).into_values().flat_map(|family| family.encode_length_delimited_to_vec()).collect()
}

/// Encodes all families in the Prometheus text format.
pub fn as_text(groups: &Groups) -> String {
    let mut out = String::new();
    for (name, family) in families(groups) {
        let r#type = family.r#type.unwrap_or(COUNTER);
        let shown = named(&name);
        if let Some(help) = &family.help {
            let help = help.replace('\\', "\\\\").replace('\n', "\\n");
            let _ = writeln!(out, "# HELP {shown} {help}");
        }
        let reported = if r#type == GAUGE_HISTOGRAM { HISTOGRAM } else { r#type };
        let reported = TYPES.get(reported as usize).unwrap_or(&"UNTYPED").to_lowercase();
        let _ = writeln!(out, "# TYPE {shown} {reported}");
        for metric in &family.metric {
            write_metric(&mut out, &name, r#type, metric);
        }
    }
    out
}

fn write_metric(out: &mut String, name: &str, r#type: i32, metric: &Metric) {
    let mut line = |suffix: &str, bound: Option<(&str, f64)>, value: f64| {
        write_series(out, &format!("{name}{suffix}"), &metric.label, bound);
        let _ = writeln!(out, " {}", unsigned_zero(value));
    };

    match r#type {
        SUMMARY => {
            let summary = metric.summary.as_deref().cloned().unwrap_or_default();
            for own in &summary.quantile {
                line("", Some(("quantile", own.quantile())), own.value());
            }
            line("_sum", None, summary.sample_sum());
            line("_count", None, summary.sample_count() as f64);
        }
        HISTOGRAM | GAUGE_HISTOGRAM => {
            let histogram = metric.histogram.as_deref().cloned().unwrap_or_default();
            let count = count(&histogram);
            for own in &histogram.bucket {
                line(
                    "_bucket",
                    Some(("le", own.upper_bound())),
                    either(own.cumulative_count_float, own.cumulative_count),
                );
            }
            if !histogram.bucket.iter().any(|own| own.upper_bound() == f64::INFINITY) {
                line("_bucket", Some(("le", f64::INFINITY)), count);
            }
            line("_sum", None, histogram.sample_sum());
            line("_count", None, count);
        }
        _ => line("", None, value(metric)),
    }
}

fn either(float: Option<f64>, whole: Option<u64>) -> f64 {
    float.filter(|count| *count != 0.0).unwrap_or(whole.unwrap_or(0) as f64)
}

fn count(histogram: &Histogram) -> f64 {
    either(histogram.sample_count_float, histogram.sample_count)
}

fn value(metric: &Metric) -> f64 {
    let Metric { gauge, counter, untyped, .. } = metric;
    let simple = gauge.as_ref().or(untyped.as_ref()).map(|own| own.value());
    simple.or_else(|| Some(counter.as_ref()?.value())).unwrap_or(0.0)
}

/// Writes a series' name and labels. A name outside the legacy character set is quoted and placed inside the braces.
fn write_series(out: &mut String, name: &str, labels: &[LabelPair], bound: Option<(&str, f64)>) {
    let bound = bound.map(|(name, value)| (name.to_owned(), unsigned_zero(value)));
    let pairs = labels.iter().map(|pair| (pair.name().to_owned(), pair.value().to_owned())).chain(bound);
    let pair = |(name, value): (String, String)| format!("{}={}", named(&name), quoted(&value));
    let is_plain = is_legacy_metric_name(name);
    let inside = (!is_plain).then(|| quoted(name)).into_iter().chain(pairs.map(pair)).collect::<Vec<_>>().join(",");
    let _ = match (is_plain, inside.is_empty()) {
        (true, true) => write!(out, "{name}"),
        (true, false) => write!(out, "{name}{{{inside}}}"),
        (false, _) => write!(out, "{{{inside}}}"),
    };
}

fn named(name: &str) -> String {
    if is_legacy_metric_name(name) { name.to_owned() } else { quoted(name) }
}

/// Formats a value with negative zero written as `0`, as the Pushgateway does.
fn unsigned_zero(value: f64) -> String {
    format_g(value + 0.0)
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('\n', "\\n").replace('"', "\\\""))
}

/// Returns the groups in the format of the Pushgateway's `/api/v1/metrics`.
pub fn as_json(groups: &Groups) -> Value {
    let mut list = Vec::new();
    groups.each(|labels, group| {
        let time = |name: &str| group.get(name).and_then(|own| Some(value(own.family().metric.first()?)));
        let has_succeeded = match (time("push_failure_time_seconds"), time("push_time_seconds")) {
            (Some(failed), Some(pushed)) => failed <= pushed,
            _ => true,
        };

        let mut shown = Map::from_iter([
            ("labels".to_owned(), json!(labels)),
            ("last_push_successful".to_owned(), has_succeeded.into()),
        ]);

        for (name, own) in group {
            let family = own.family();
            let mut reported = json!({
                "time_stamp": DateTime::from_timestamp_nanos(own.pushed_at_ns).to_rfc3339_opts(chrono::SecondsFormat::AutoSi, true),
                "type": TYPES.get(own.r#type as usize),
                "metrics": family.metric.iter().map(|metric| json_of(own.r#type, metric)).collect::<Vec<_>>(),
            });
            if !family.help().is_empty() {
                reported["help"] = family.help().into();
            }
            shown.insert(name.clone(), reported);
        }

        list.push(Value::Object(shown));
    });
    list.into()
}

fn json_of(r#type: i32, metric: &Metric) -> Value {
    let labels: BTreeMap<&str, &str> = metric.label.iter().map(|pair| (pair.name(), pair.value())).collect();
    match (r#type, &metric.summary, &metric.histogram) {
        (SUMMARY, Some(own), _) => {
            let quantiles: BTreeMap<_, _> =
                own.quantile.iter().map(|own| (format_g(own.quantile()), format_g(own.value()))).collect();
            let count = own.sample_count().to_string();
            let sum = format_g(own.sample_sum());
            json!({"labels": labels, "quantiles": quantiles, "count": count, "sum": sum})
        }
        (HISTOGRAM, _, Some(own)) => {
            let buckets: BTreeMap<_, _> = own
                .bucket
                .iter()
                .map(|own| (format_g(own.upper_bound()), number(own.cumulative_count_float, own.cumulative_count)))
                .collect();
            let buckets = own.native().map_or_else(|| json!(buckets), |native| native_buckets(&native));
            let count = number(own.sample_count_float, own.sample_count);
            let sum = format_g(own.sample_sum());
            json!({"labels": labels, "buckets": buckets, "count": count, "sum": sum})
        }
        _ => json!({"labels": labels, "value": format_g(value(metric))}),
    }
}

/// Returns the non-empty buckets in the format of the query API.
fn native_buckets(histogram: &FloatHistogram) -> Value {
    let count = |count: f64| if count.fract() == 0.0 { format_f(count) } else { format_g(count) };
    let buckets = histogram.buckets().filter(|own| own.count != 0.0);
    buckets
        .map(|own| json!([own.boundary_rule(), format_g(own.lower), format_g(own.upper), count(own.count)]))
        .collect()
}

fn number(float: Option<f64>, whole: Option<u64>) -> String {
    match float.filter(|count| *count > 0.0) {
        Some(float) => format_g(float),
        None => whole.unwrap_or(0).to_string(),
    }
}

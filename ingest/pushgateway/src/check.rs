//! Checks that pushed metrics are consistent with the stored ones: each name has one type, no series is duplicated, and
//! no name collides with the series of a summary or histogram. The error texts are those of the Prometheus Go client
//! library, which the Pushgateway uses for this check.
//!
//! The check runs while a Raft entry is applied, so every release must reach the same decision. Additional validation
//! belongs in [`crate::readable`].

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::labels::{is_legacy_label_name, quote};
use pharos_model::number::format_g;

use crate::command::Labels;
use crate::family::{
    Bucket, COUNTER, GAUGE, HISTOGRAM, LabelPair, Metric, MetricFamily, Quantile, SUMMARY, TYPES, UNTYPED,
};
use crate::stored_family::{StoredFamily, series};

/// Maximum number of problems that an error lists. Further problems are only counted.
const PROBLEMS_SHOWN_MAX: usize = 20;

/// Adds the grouping labels to each metric. Also adds an empty `instance` label if there is none, because the scraper
/// would otherwise add its own.
pub(crate) fn sanitize(family: &mut MetricFamily, group: &Labels) {
    for metric in &mut family.metric {
        for (name, value) in group {
            match metric.label.iter_mut().find(|pair| pair.name() == name) {
                Some(pair) => pair.value = Some(value.clone()),
                None => metric.label.push(LabelPair::new(name, value)),
            }
        }
        if !metric.label.iter().any(|pair| pair.name() == "instance") {
            metric.label.push(LabelPair::new("instance", ""));
        }
        metric.label.sort_by(|one, other| one.name().cmp(other.name()));
    }
}

pub(crate) struct Check<'a, F> {
    pushed: &'a BTreeMap<String, MetricFamily>,
    /// Returns the stored families of a given name that this push does not replace.
    elsewhere: F,
    problems: Vec<String>,
}

impl<'a, F: Fn(&str) -> Vec<&'a StoredFamily>> Check<'a, F> {
    pub(crate) fn new(pushed: &'a BTreeMap<String, MetricFamily>, elsewhere: F) -> Self {
        Self { pushed, elsewhere, problems: Vec::new() }
    }

    pub(crate) fn run(mut self) -> Result<(), String> {
        for (name, family) in self.pushed {
            self.family(name, family);
        }
        match self.problems.as_slice() {
            [] => Ok(()),
            [only] => Err(only.clone()),
            all => {
                let reported = all.iter().take(PROBLEMS_SHOWN_MAX).map(|problem| format!("\n* {problem}"));
                Err(format!("{} error(s) occurred:{}", all.len(), reported.collect::<String>()))
            }
        }
    }

    fn family(&mut self, name: &str, family: &MetricFamily) {
        let others = (self.elsewhere)(name);
        let r#type = others.first().map_or(family.r#type.unwrap_or(COUNTER), |first| first.r#type);
        if others.is_empty()
            && let Some(problem) = self.collision(name, r#type)
        {
            self.problems.push(problem);
            return;
        }

        let mut seen = BTreeSet::new();
        for metric in &family.metric {
            let series = series(name, metric);
            let is_known = !seen.insert(series) || others.iter().any(|other| other.series.contains(&series));
            let problem = wrong_type(r#type, metric)
                .or_else(|| wrong_labels(metric))
                .or_else(|| is_known.then(|| "was collected before with the same name and label values".to_owned()));
            if let Some(problem) = problem {
                self.problems.push(format!("collected metric {} {{ {}}} {problem}", quote(name), shown(metric)));
            }
        }
    }

    /// Returns the type that a metric name will have after the push.
    fn type_of(&self, name: &str) -> Option<i32> {
        let pushed = self.pushed.get(name).map(|family| family.r#type.unwrap_or(COUNTER));
        pushed.or_else(|| (self.elsewhere)(name).first().map(|other| other.r#type))
    }

    /// Checks for a collision with the `_count`, `_sum` or `_bucket` series of a summary or histogram.
    fn collision(&self, name: &str, r#type: i32) -> Option<String> {
        for suffix in ["_count", "_sum", "_bucket"] {
            let Some(base) = name.strip_suffix(suffix).filter(|base| !base.is_empty()) else { continue };
            let kind = match self.type_of(base) {
                Some(SUMMARY) if suffix != "_bucket" => "summary",
                Some(HISTOGRAM) => "histogram",
                _ => continue,
            };
            let name = quote(name);
            let base = quote(base);
            return Some(format!(
                "collected metric named {name} collides with previously collected {kind} named {base}"
            ));
        }

        let (what, suffixes): (_, &[&str]) = match r#type {
            SUMMARY => ("histogram or summary", &["_count", "_sum"]),
            HISTOGRAM => ("histogram or summary", &["_count", "_sum", "_bucket"]),
            _ => return None,
        };
        // If the colliding name is part of this push too, the collision is reported when that name is checked.
        let is_there = |part: &String| !(self.elsewhere)(part).is_empty();
        let part = suffixes.iter().map(|suffix| format!("{name}{suffix}")).find(is_there)?;
        let what = if part.ends_with("_bucket") { "histogram" } else { what };
        let name = quote(name);
        let part = quote(&part);
        Some(format!("collected {what} named {name} collides with previously collected metric named {part}"))
    }
}

fn wrong_type(r#type: i32, metric: &Metric) -> Option<String> {
    let is_right = match r#type {
        COUNTER => metric.counter.is_some(),
        GAUGE => metric.gauge.is_some(),
        SUMMARY => metric.summary.is_some(),
        UNTYPED => metric.untyped.is_some(),
        HISTOGRAM => metric.histogram.is_some(),
        _ => true,
    };
    (!is_right).then(|| format!("is not a {}", TYPES[r#type as usize]))
}

fn wrong_labels(metric: &Metric) -> Option<String> {
    let mut before = "";
    for pair in &metric.label {
        let name = pair.name();
        if name == before {
            return Some(format!("has two or more labels with the same name: {name}"));
        }
        if !is_legacy_label_name(name) || name.starts_with("__") {
            return Some(format!("has a label with an invalid name: {name}"));
        }
        if metric.summary.is_some() && name == "quantile" {
            return Some("must not have an explicit \"quantile\" label".into());
        }
        before = name;
    }
    None
}

/// Formats a metric like protobuf's text format. Histograms show only their classic buckets.
fn shown(metric: &Metric) -> String {
    let label = |pair: &LabelPair| format!("label:{{name:{} value:{}}}", quote(pair.name()), quote(pair.value()));
    let simple = |kind: &str, value: f64| format!("{kind}:{{value:{}}}", number(value));

    let value = if let Some(own) = &metric.gauge {
        simple("gauge", own.value())
    } else if let Some(own) = &metric.counter {
        simple("counter", own.value())
    } else if let Some(own) = &metric.untyped {
        simple("untyped", own.value())
    } else if let Some(own) = &metric.summary {
        let quantile =
            |own: &Quantile| format!("quantile:{{quantile:{} value:{}}}", number(own.quantile()), number(own.value()));
        let totals = totals(own.sample_count, own.sample_sum);
        format!("summary:{{{}}}", totals.chain(own.quantile.iter().map(quantile)).collect::<Vec<_>>().join(" "))
    } else {
        let own = metric.histogram.as_deref().cloned().unwrap_or_default();
        let bucket = |own: &Bucket| {
            let count = own.cumulative_count();
            format!("bucket:{{cumulative_count:{count} upper_bound:{}}}", number(own.upper_bound()))
        };
        let totals = totals(own.sample_count, own.sample_sum);
        format!("histogram:{{{}}}", totals.chain(own.bucket.iter().map(bucket)).collect::<Vec<_>>().join(" "))
    };

    metric.label.iter().map(label).chain([value]).collect::<Vec<_>>().join(" ")
}

fn totals(count: Option<u64>, sum: Option<f64>) -> impl Iterator<Item = String> {
    let count = count.map(|count| format!("sample_count:{count}"));
    count.into_iter().chain(sum.map(|sum| format!("sample_sum:{}", number(sum))))
}

fn number(value: f64) -> String {
    match value {
        f64::INFINITY => "inf".into(),
        f64::NEG_INFINITY => "-inf".into(),
        _ if value.is_nan() => "nan".into(),
        _ => format_g(value),
    }
}

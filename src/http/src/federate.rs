//! `/federate`: exposes the newest sample of every selected series for another server to scrape. The format is text, or
//! protobuf, which also carries native histograms.

mod protobuf;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderValue, header};
use pharos_model::labels::{METRIC_NAME, is_legacy_label_name, is_legacy_metric_name};
use pharos_model::{FloatHistogram, LabelSet, TimeRange, number};
use pharos_node::{App, IndexRequest, Newest, NewestValue};
use pharos_query::engine::Reader;

use super::error::ApiError;
use super::guarded_body::until_sent;
use super::params::Params;
use super::patterns::parse_params;
use super::read_scope::{Scope, about_missing_tenants, lookback_warnings};
use crate::warning_header::warning_headers;
pub(crate) use protobuf::is_preferred as prefers_protobuf;

/// Serves `/federate`. Errors are plain text, which is easier to read in a scraper's log.
pub(crate) async fn federate(
    State(app): State<Arc<App>>,
    scope: Result<Scope, ApiError>,
    headers: HeaderMap,
    params: Params,
) -> Response {
    exposed(&app, scope, &headers, &params).await.unwrap_or_else(ApiError::into_plain)
}

async fn exposed(
    app: &Arc<App>,
    scope: Result<Scope, ApiError>,
    headers: &HeaderMap,
    params: &Params,
) -> Result<Response, ApiError> {
    let read = |app: &App, params: &Params| params.matcher_sets(&app.parser_options).map_err(ApiError::bad_data);
    let (matcher_sets, _patterns) = parse_params(app, params, read).await?;
    let Scope(scope) = scope?;

    let index = app.node.scoped(&scope);
    let now_ms = app.clock.now_ms();
    // The lookback window is open on the left, as everywhere in PromQL.
    let range = TimeRange::new(now_ms - app.flags.query_lookback.as_millis() as i64 + 1, now_ms);
    let (found, memory) = app
        .lookups
        .run(scope.first(), |memory| {
            let tenant = scope.first().clone();
            let matcher_sets = matcher_sets.clone();
            let requested = IndexRequest { tenant, matcher_sets, range, limit: usize::MAX, memory, outage: None };
            async move {
                if requested.matcher_sets.is_empty() { Ok(BTreeMap::new()) } else { index.newest(requested).await }
            }
        })
        .await?;

    let names = Names::requested_in(headers);
    let (mut response, content_type) = if protobuf::is_preferred(headers) {
        (protobuf::exposition(found, &app.external_labels(), names).into_response(), protobuf::content_type(names))
    } else {
        (exposition(found, &app.external_labels(), names).into_response(), names.content_type())
    };
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));

    let mut warnings = lookback_warnings(&scope, &matcher_sets, range.start_ms);
    warnings.extend(app.observe_read(&scope, Reader::Federation, &matcher_sets));
    let notes = about_missing_tenants(app, &scope).await;
    response.headers_mut().extend(warning_headers(&warnings, &notes));
    Ok(until_sent(response, memory))
}

/// The escaping of names that scrapers older than Prometheus 3 cannot read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Names {
    /// Such names are quoted.
    Utf8,
    /// Every character that is not allowed in a legacy name becomes an underscore.
    Underscores,
}

impl Names {
    /// Returns the escaping that the `Accept` header requests. A scraper must opt in to UTF-8 names.
    fn requested_in(headers: &HeaderMap) -> Self {
        let accepted = headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
        let mut parameters = accepted.flat_map(|value| value.split([',', ';'])).map(str::trim);
        if parameters.any(|parameter| parameter == "escaping=allow-utf-8") { Self::Utf8 } else { Self::Underscores }
    }

    fn content_type(self) -> &'static str {
        match self {
            Self::Utf8 => "text/plain; version=0.0.4; charset=utf-8; escaping=allow-utf-8",
            Self::Underscores => "text/plain; version=0.0.4; charset=utf-8; escaping=underscores",
        }
    }

    /// Escapes a metric or label name. Prometheus uses the same escaping for both.
    fn written(self, name: &str) -> Cow<'_, str> {
        if self == Self::Utf8 || is_legacy_metric_name(name) {
            return Cow::Borrowed(name);
        }
        let allowed =
            |at: usize, c: char| c == '_' || c == ':' || c.is_ascii_alphabetic() || (at > 0 && c.is_ascii_digit());
        Cow::Owned(name.char_indices().map(|(at, c)| if allowed(at, c) { c } else { '_' }).collect())
    }
}

/// Writes the text format 0.0.4. It has no native histograms, so those with custom buckets are written as classic
/// histograms and the others are skipped.
///
/// External labels are added to series that lack them. A series without an `instance` label gets an empty one, so that
/// the scraping server does not add its own.
fn exposition(found: BTreeMap<LabelSet, Newest>, external: &LabelSet, names: Names) -> String {
    let mut found: Vec<_> = found.into_iter().collect();
    found.sort_by(|(a, _), (b, _)| (a.metric_name(), a).cmp(&(b.metric_name(), b)));

    let mut out = String::new();
    let mut last_type = String::new();
    for (labels, newest) in &found {
        let Some(name) = labels.metric_name().map(|name| names.written(name)) else { continue };
        let samples = match &newest.value {
            NewestValue::Float(value) => vec![("", None, *value)],
            NewestValue::Histogram(histogram) if histogram.uses_custom_buckets() => classic(histogram),
            NewestValue::Histogram(_) => continue,
        };

        let metric_type = if samples.len() == 1 { "untyped" } else { "histogram" };
        let type_line = format!("# TYPE {} {metric_type}\n", name_text(&name));
        if last_type != type_line {
            out.push_str(&type_line);
            last_type = type_line;
        }

        for (suffix, bound, value) in samples {
            write_series(&mut out, &format!("{name}{suffix}"), bound, merged_labels(labels, external), names);
            let _ = writeln!(out, " {} {}", number::format_g(value), newest.ts);
        }
    }

    out
}

/// Returns the samples of a classic histogram, each as its name suffix, `le` bound and value.
fn classic(histogram: &FloatHistogram) -> Vec<(&'static str, Option<f64>, f64)> {
    let (buckets, count) = classic_counts(histogram);
    let buckets = buckets.into_iter().map(|(bound, count)| ("_bucket", Some(bound), count));
    buckets.chain([("_sum", None, histogram.sum), ("_count", None, count)]).collect()
}

/// Returns the bounds and cumulative counts of a histogram with custom buckets, ending with the infinite bound, and its
/// total count. The count of a rate differs from the sum of its buckets by rounding, but a scraper requires that it
/// equals the infinite bucket and is not below any other.
fn classic_counts(histogram: &FloatHistogram) -> (Vec<(f64, f64)>, f64) {
    let mut buckets = histogram.buckets().peekable();
    let mut count = 0.0;
    let mut up_to = |bound| {
        while let Some(bucket) = buckets.next_if(|bucket| bucket.upper <= bound) {
            count += bucket.count;
        }
        (bound, count)
    };
    let mut counts: Vec<_> = histogram.custom_values.iter().copied().map(&mut up_to).collect();
    let total = histogram.count.max(up_to(f64::INFINITY).1);
    counts.push((f64::INFINITY, total));
    (counts, total)
}

fn write_series(out: &mut String, name: &str, bound: Option<f64>, mut merged: BTreeMap<&str, &str>, names: Names) {
    merged.remove(METRIC_NAME);
    let legacy = is_legacy_metric_name(name);
    let mut parts = Vec::with_capacity(merged.len() + 1);
    if !legacy {
        parts.push(quoted(name));
    }
    for (label, value) in merged {
        let label = names.written(label);
        let label = if is_legacy_label_name(&label) { label.into_owned() } else { quoted(&label) };
        parts.push(format!("{label}={}", quoted(value)));
    }
    parts.extend(bound.map(|bound| format!("le=\"{}\"", number::format_g(bound))));
    let _ = write!(out, "{}{{{}}}", if legacy { name } else { "" }, parts.join(","));
}

/// Returns the labels of a series, plus the external labels and the `instance` label if it lacks them.
fn merged_labels<'a>(labels: &'a LabelSet, external: &'a LabelSet) -> BTreeMap<&'a str, &'a str> {
    let mut merged = BTreeMap::from([("instance", "")]);
    merged.extend(external.iter().chain(labels.iter()).map(|label| (label.name, label.value)));
    merged
}

fn name_text(name: &str) -> String {
    if is_legacy_metric_name(name) { name.to_owned() } else { quoted(name) }
}

/// Quotes a string with the escapes of the exposition format.
fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('\n', "\\n").replace('"', "\\\""))
}

#[cfg(test)]
mod tests {
    use pharos_model::histogram::{CUSTOM_BUCKETS_SCHEMA, Span};

    use super::*;

    #[test]
    fn series_are_grouped_by_metric_and_carry_external_labels() {
        let series = |pairs: &[(&str, &str)], value| {
            (LabelSet::from_pairs(pairs.iter().copied()), Newest { ts: 6_000_000, value: NewestValue::Float(value) })
        };
        let found = BTreeMap::from([
            series(&[("__name__", "b"), ("foo", "x\"y")], 2.0),
            series(&[("__name__", "a"), ("instance", "i"), ("zone", "own")], f64::INFINITY),
            series(&[("__name__", "b"), ("foo", "a")], 1e22),
        ]);
        let external = LabelSet::from_pairs([("zone", "ie")]);
        assert_eq!(
            exposition(found, &external, Names::Underscores),
            "# TYPE a untyped\na{instance=\"i\",zone=\"own\"} +Inf 6000000\n\
             # TYPE b untyped\nb{foo=\"a\",instance=\"\",zone=\"ie\"} 1e+22 6000000\n\
             b{foo=\"x\\\"y\",instance=\"\",zone=\"ie\"} 2 6000000\n"
        );
    }

    #[test]
    fn histograms_with_bounds_of_their_own_go_as_classic_ones() {
        let custom = FloatHistogram {
            schema: CUSTOM_BUCKETS_SCHEMA,
            count: 3.0,
            sum: 4.5,
            positive_spans: vec![Span { offset: 1, length: 2 }],
            positive_buckets: vec![1.0, 2.0],
            custom_values: vec![0.5, 1.0],
            ..FloatHistogram::default()
        };
        let newest = |histogram| Newest { ts: 7, value: NewestValue::Histogram(Arc::new(histogram)) };
        let found = BTreeMap::from([
            (LabelSet::from_pairs([("__name__", "a"), ("instance", "i")]), newest(custom)),
            (LabelSet::from_pairs([("__name__", "b")]), newest(FloatHistogram::default())),
        ]);
        assert_eq!(
            exposition(found, &LabelSet::default(), Names::Underscores),
            "# TYPE a histogram\na_bucket{instance=\"i\",le=\"0.5\"} 0 7\na_bucket{instance=\"i\",le=\"1\"} 1 7\n\
             a_bucket{instance=\"i\",le=\"+Inf\"} 3 7\na_sum{instance=\"i\"} 4.5 7\na_count{instance=\"i\"} 3 7\n"
        );
    }

    #[test]
    fn the_count_equals_the_infinite_bucket_despite_rounding() {
        for (buckets, count, expected) in [([0.1, 0.2], 0.3, 0.1 + 0.2), ([0.1, 0.7], 0.8, 0.8)] {
            assert_ne!(buckets[0] + buckets[1], count);
            let rate = FloatHistogram {
                schema: CUSTOM_BUCKETS_SCHEMA,
                count,
                positive_spans: vec![Span { offset: 0, length: 2 }],
                positive_buckets: buckets.to_vec(),
                custom_values: vec![1.0, 2.0],
                ..FloatHistogram::default()
            };
            let last = [("_bucket", Some(f64::INFINITY), expected), ("_sum", None, 0.0), ("_count", None, expected)];
            assert_eq!(classic(&rate)[2..], last);
        }
    }

    #[test]
    fn names_of_utf_8_are_quoted_only_where_the_scraper_reads_that() {
        let labels = LabelSet::from_pairs([("__name__", "http.requests"), ("9k", "v"), ("instance", "i")]);
        let found = BTreeMap::from([(labels, Newest { ts: 1, value: NewestValue::Float(1.0) })]);
        let written = |accept: &'static str| {
            let headers = HeaderMap::from_iter([(header::ACCEPT, HeaderValue::from_static(accept))]);
            exposition(found.clone(), &LabelSet::default(), Names::requested_in(&headers))
        };
        assert_eq!(
            written("text/plain;version=0.0.4;q=0.5, */*;q=0.1"),
            "# TYPE http_requests untyped\nhttp_requests{_k=\"v\",instance=\"i\"} 1 1\n"
        );
        assert_eq!(
            written("text/plain;version=1.0.0;escaping=allow-utf-8;q=0.5"),
            "# TYPE \"http.requests\" untyped\n{\"http.requests\",\"9k\"=\"v\",instance=\"i\"} 1 1\n"
        );
    }
}

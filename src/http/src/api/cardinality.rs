//! Mimir's cardinality endpoints. Lists are cut only after the counts of all partitions have been summed.

use std::cmp::Reverse;
use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use futures::FutureExt;
use pharos_memory::{Account, MemoryError};
use pharos_model::{Matcher, ReadScope, TimeRange, TimestampMs};
use pharos_node::{App, IndexRequest, LabelCounts};
use pharos_query::QueryError;
use pharos_replica::off_thread;
use pharos_replica::outage::Outage;
use serde_json::{Value, json};

use super::json_response;
use super::partial::{completeness, uncached_if_partial};
use crate::error::{ApiError, ErrorType};
use crate::guarded_body::until_sent;
use crate::json::list_response;
use crate::params::Params;
use crate::patterns::{PatternMemory, parse_params};
use crate::read_scope::Scope;

const LIMIT_DEFAULT: usize = 20;
const LIMIT_MAX: usize = 500;
const LABEL_NAMES_MAX: usize = 100;
const SELECTOR_BYTES_MAX: usize = 64 << 10;
/// A series is active for this long after its newest sample.
const ACTIVE_MS: i64 = 20 * 60_000;

type HandlerResult = Result<Response, ApiError>;

pub(super) async fn label_names(State(app): State<Arc<App>>, Scope(scope): Scope, params: Params) -> HandlerResult {
    let limit = limit(&params)?;
    let range = counted_range(&app, &params)?;
    let (matchers, _patterns) = selector(&app, &params).await?;
    let (counts, _memory) = count(&app, &scope, &matchers, range, None, None).await.map_err(too_large)?;
    Ok(json_response(off_thread(move || names_body(&counts, limit).to_string()).await))
}

pub(super) async fn label_values(State(app): State<Arc<App>>, Scope(scope): Scope, params: Params) -> HandlerResult {
    let limit = limit(&params)?;
    let range = counted_range(&app, &params)?;
    let names: Vec<String> = params.all("label_names[]").map(str::to_owned).collect();
    if !(1..=LABEL_NAMES_MAX).contains(&names.len()) || names.iter().any(String::is_empty) {
        return Err(ApiError::invalid_parameter("label_names[]", format!("give 1 to {LABEL_NAMES_MAX} label names")));
    }
    let (matchers, _patterns) = selector(&app, &params).await?;

    let read = |outage| count_with_total(&app, &scope, &matchers, range, &names, outage).boxed();
    let completeness = completeness(&params, app.flags.query_timeout);
    let ((counts, _memory), gaps) = app.node.read_with(&scope, completeness, read).await.map_err(too_large)?;

    let render = move || {
        let mut body = values_body(&counts, limit);
        if !gaps.is_empty() {
            body["warnings"] = gaps.iter().map(AsRef::<str>::as_ref).collect();
        }
        uncached_if_partial(json_response(body.to_string()), &gaps)
    };
    Ok(off_thread(render).await)
}

pub(super) async fn active_series(State(app): State<Arc<App>>, Scope(scope): Scope, params: Params) -> HandlerResult {
    if params.get("selector").is_none() {
        return Err(ApiError::invalid_parameter("selector", "a series selector is required"));
    }
    let (matchers, _patterns) = selector(&app, &params).await?;
    let index = app.node.scoped(&scope);
    let range = active_range(&app);
    let found = app.lookups.run(scope.first(), |memory| index.series(request(&scope, &matchers, range, memory))).await;
    let (series, memory) = found.map_err(too_large)?;
    Ok(until_sent(json_response(list_response(series, Vec::new(), Vec::new())), memory))
}

/// As in Mimir, the total ignores the selector.
async fn count_with_total(
    app: &App,
    scope: &ReadScope,
    matchers: &[Matcher],
    range: TimeRange,
    names: &[String],
    outage: Option<Arc<Outage>>,
) -> Result<(LabelCounts, Arc<Account>), QueryError> {
    let (mut counts, memory) = count(app, scope, matchers, range, Some(names), outage.clone()).await?;
    if !matchers.is_empty() {
        counts.series = count(app, scope, &[], range, Some(&[][..]), outage).await?.0.series;
    }
    Ok((counts, memory))
}

async fn count(
    app: &App,
    scope: &ReadScope,
    matchers: &[Matcher],
    range: TimeRange,
    names: Option<&[String]>,
    outage: Option<Arc<Outage>>,
) -> Result<(LabelCounts, Arc<Account>), QueryError> {
    let index = app.node.scoped(scope);
    let request = |memory| IndexRequest { outage: outage.clone(), ..request(scope, matchers, range, memory) };
    app.lookups.run(scope.first(), |memory| index.label_counts(names, request(memory))).await
}

fn request(scope: &ReadScope, matchers: &[Matcher], range: TimeRange, memory: Arc<Account>) -> IndexRequest {
    IndexRequest {
        tenant: scope.first().clone(),
        matcher_sets: vec![matchers.to_vec()],
        range,
        limit: usize::MAX,
        memory,
        outage: None,
    }
}

fn too_large(error: QueryError) -> ApiError {
    match error {
        QueryError::Memory(MemoryError::TooMuch { .. }) => {
            ApiError::new(ErrorType::TooLarge, format!("{error}: use a more specific selector"))
        }
        other => other.into(),
    }
}

async fn selector(app: &Arc<App>, params: &Params) -> Result<(Vec<Matcher>, PatternMemory), ApiError> {
    let parse = |app: &App, params: &Params| match params.get("selector") {
        None => Ok(Vec::new()),
        Some(text) if text.len() > SELECTOR_BYTES_MAX => {
            Err(ApiError::invalid_parameter("selector", format!("longer than {SELECTOR_BYTES_MAX} bytes")))
        }
        Some(text) => pharos_promql::parse_metric_selector(text, &app.parser_options)
            .map_err(|error| ApiError::invalid_parameter("selector", error)),
    };
    parse_params(app, params, parse).await
}

fn limit(params: &Params) -> Result<usize, ApiError> {
    let Some(text) = params.get("limit") else { return Ok(LIMIT_DEFAULT) };
    let limit = text.parse::<usize>().ok().filter(|limit| *limit <= LIMIT_MAX);
    limit.ok_or_else(|| ApiError::invalid_parameter("limit", format!("must be a number from 0 to {LIMIT_MAX}")))
}

fn counted_range(app: &App, params: &Params) -> Result<TimeRange, ApiError> {
    match params.get("count_method") {
        None | Some("inmemory") => Ok(TimeRange::ALL),
        Some("active") => Ok(active_range(app)),
        Some(_) => Err(ApiError::invalid_parameter("count_method", "must be inmemory or active")),
    }
}

fn active_range(app: &App) -> TimeRange {
    TimeRange::new(app.clock.now_ms() - ACTIVE_MS, TimestampMs::MAX)
}

fn names_body(counts: &LabelCounts, limit: usize) -> Value {
    let all: Vec<_> = counts.labels.iter().map(|(name, values)| (name.as_str(), values.len() as u64)).collect();
    let total: u64 = all.iter().map(|(_, count)| count).sum();
    let entries: Vec<Value> = largest(all, limit)
        .iter()
        .map(|(name, count)| json!({"label_name": name, "label_values_count": count}))
        .collect();
    json!({"label_values_count_total": total, "label_names_count": counts.labels.len(), "cardinality": entries})
}

fn values_body(counts: &LabelCounts, limit: usize) -> Value {
    let totals = counts.labels.iter().map(|(name, values)| (name.as_str(), values.values().sum::<u64>())).collect();
    let mut labels = Vec::new();
    for (name, series) in largest(totals, usize::MAX) {
        let values = &counts.labels[name];
        let top = largest(values.iter().map(|(value, count)| (value.as_str(), *count)).collect(), limit);
        let entries: Vec<Value> =
            top.iter().map(|(value, count)| json!({"label_value": value, "series_count": count})).collect();
        labels.push(json!({
            "label_name": name,
            "label_values_count": values.len(),
            "series_count": series,
            "cardinality": entries,
        }));
    }
    json!({"series_count_total": counts.series, "labels": labels})
}

/// Returns the `limit` largest counts in descending order. Equal counts are ordered by name.
fn largest(mut counts: Vec<(&str, u64)>, limit: usize) -> Vec<(&str, u64)> {
    if limit < counts.len() {
        counts.select_nth_unstable_by_key(limit, |&(name, count)| (Reverse(count), name));
        counts.truncate(limit);
    }
    counts.sort_unstable_by_key(|&(name, count)| (Reverse(count), name));
    counts
}

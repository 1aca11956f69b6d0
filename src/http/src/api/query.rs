//! The `query`, `query_range`, `query_exemplars`, `format_query` and `parse_query` endpoints.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use futures::FutureExt;
use http::{HeaderMap, header};
use pharos_model::{LabelSet, ReadScope};
use pharos_node::json::StatsDetail;
use pharos_node::views::{Found, LookupKind, ViewLookup};
use pharos_node::{App, IndexRequest};
use pharos_promql::ast::Expr;
use pharos_query::engine::{QueryRange, Reader};
use pharos_query::resolution::{Resolution, UnknownResolution};
use pharos_query::{QueryOptions, QueryOutcome, Value, Warning};
use pharos_remote_read::PATH_HEADER;
use pharos_replica::outage::Outage;
use pharos_write::tenant_limits::{CheckedQuery, spellings};

use super::super::error::ApiError;
use super::super::guarded_body::until_sent;
use super::super::json;
use super::super::params::{Params, use_start_timestamps};
use super::super::patterns::parse_params;
use super::super::request_origin::RequestOrigin;
use super::partial::{allows_partial, completeness, evaluate, uncached_if_partial};
use super::tenants::{annotated, tenant_annotations};
use super::{json_response, success};
use crate::read_scope::{ScopeOrView, lookback_warnings};

/// Maximum number of points per series in a range query.
const POINTS_MAX: i64 = 11_000;

pub(crate) async fn instant(
    State(app): State<Arc<App>>,
    ScopeOrView(scope): ScopeOrView,
    headers: HeaderMap,
    RequestOrigin(origin): RequestOrigin,
    params: Params,
) -> Result<Response, ApiError> {
    let limit = params.limit()?;
    let ts = params.time_or("time", app.clock.now_ms())?;
    let (options, stats) = options(&params, &headers)?;
    let query = params.get("query").unwrap_or_default();
    let options = QueryOptions {
        origin: Some(origin),
        scope: Some(scope.clone()),
        resolution: resolution(&app, &params)?,
        ..options
    };

    check_limits(&app, &scope, &params, None).await?;
    let run = |options| app.engine.instant(scope.first(), query, ts, options).boxed();
    let (outcome, gaps) = evaluate(&app, &scope, &params, options, run).await?;
    Ok(respond(annotated(&app, &scope, limited(outcome, limit)).await, &gaps, stats, &params))
}

pub(crate) async fn range(
    State(app): State<Arc<App>>,
    ScopeOrView(scope): ScopeOrView,
    headers: HeaderMap,
    RequestOrigin(origin): RequestOrigin,
    params: Params,
) -> Result<Response, ApiError> {
    let limit = params.limit()?;
    let range = steps(&params)?;
    let (options, stats) = options(&params, &headers)?;
    let query = params.get("query").unwrap_or_default();
    let options = QueryOptions {
        origin: Some(origin),
        scope: Some(scope.clone()),
        resolution: resolution(&app, &params)?,
        ..options
    };

    check_limits(&app, &scope, &params, Some(range)).await?;
    let run = |options| app.engine.range(scope.first(), query, range, options).boxed();
    let (outcome, gaps) = evaluate(&app, &scope, &params, options, run).await?;
    Ok(respond(annotated(&app, &scope, limited(outcome, limit)).await, &gaps, stats, &params))
}

/// Applies the limits of the scope's tenants to the parameter `query`. An instant query has no `range`.
pub(super) async fn check_limits(
    app: &Arc<App>,
    scope: &ReadScope,
    params: &Params,
    range: Option<QueryRange>,
) -> Result<(), ApiError> {
    let text = params.get("query").unwrap_or_default();
    let query = match range {
        Some(range) => CheckedQuery::from_steps(text, range.start_ms, range.end_ms, range.step.as_millis() as i64),
        None => CheckedQuery::from_length(text, 0),
    };

    let limits = app.node.limits();
    // A query that its text already rules out is not parsed.
    limits.check_scoped_query(scope, query)?;
    if scope.tenants().iter().any(|part| limits.has_blocked_queries(&part.tenant)) {
        let read = |_: &App, params: &Params| Ok::<_, ApiError>(spellings(params.get("query").unwrap_or_default()));
        let (spellings, _patterns) = parse_params(app, params, read).await?;
        limits.check_scoped_query(scope, CheckedQuery { spellings: &spellings, ..query })?;
    }

    Ok(())
}

fn respond(mut outcome: QueryOutcome, gaps: &[Warning], stats: StatsDetail, params: &Params) -> Response {
    let is_exact = params.get("exact_histograms") == Some("true");
    let writer: json::HistogramWriter = if is_exact { json::write_exact_histogram } else { json::write_histogram };
    let warnings_max = if params.get("all_warnings") == Some("true") { usize::MAX } else { json::ANNOTATIONS_MAX };
    outcome.warnings.extend_from_slice(gaps);
    uncached_if_partial(json_response(json::query_response(outcome, stats, writer, warnings_max)), gaps)
}

/// Returns the views that have passed the request on.
pub(super) fn read_path(headers: &HeaderMap) -> &str {
    headers.get(PATH_HEADER).and_then(|path| path.to_str().ok()).unwrap_or_default()
}

/// Parses and validates the start, end and step of a range query.
pub(super) fn steps(params: &Params) -> Result<QueryRange, ApiError> {
    let start_ms = params.required_time("start")?;
    let end_ms = params.required_time("end")?;
    if end_ms < start_ms {
        return Err(ApiError::invalid_parameter("end", "end timestamp must not be before start time"));
    }

    let step_ms = params
        .duration_ms("step")?
        .ok_or_else(|| ApiError::invalid_parameter("step", "cannot parse \"\" to a valid duration"))?;
    if step_ms <= 0 {
        return Err(ApiError::invalid_parameter(
            "step",
            "zero or negative query resolution step widths are not accepted. Try a positive integer",
        ));
    }

    if end_ms.saturating_sub(start_ms) / step_ms > POINTS_MAX {
        return Err(ApiError::bad_data(
            "exceeded maximum resolution of 11,000 points per timeseries. Try decreasing the query resolution (?step=XX)",
        ));
    }

    Ok(QueryRange { start_ms, end_ms, step: Duration::from_millis(step_ms as u64) })
}

/// Parses the query options other than the expression and its times. The results cache is bypassed with `nocache=1`,
/// with `Cache-Control: no-store`, and when statistics are requested, because they must describe the whole query.
pub(super) fn options(params: &Params, headers: &HeaderMap) -> Result<(QueryOptions, StatsDetail), ApiError> {
    let duration = |name| -> Result<Option<Duration>, ApiError> {
        match params.duration_ms(name)? {
            Some(ms) if ms < 0 => Err(ApiError::invalid_parameter(name, "must not be negative")),
            Some(ms) => Ok(Some(Duration::from_millis(ms as u64))),
            None => Ok(None),
        }
    };

    let stats = match params.get("stats") {
        None => StatsDetail::None,
        Some("all") => StatsDetail::All,
        Some(_) => StatsDetail::Basic,
    };

    let options = QueryOptions {
        timeout: duration("timeout")?,
        lookback: duration("lookback_delta")?.filter(|delta| !delta.is_zero()),
        use_start_timestamps: use_start_timestamps(headers)?,
        per_step_stats: stats == StatsDetail::All,
        bypass_cache: params.flag("nocache")? || is_no_store(headers) || stats != StatsDetail::None,
        partial_response: allows_partial(params),
        read_path: read_path(headers).to_owned(),
        ..QueryOptions::default()
    };
    Ok((options, stats))
}

/// Returns the resolution to read, from the `resolution` parameter or from Thanos' `max_source_resolution`.
pub(super) fn resolution(app: &App, params: &Params) -> Result<Resolution, ApiError> {
    let given = ["resolution", "max_source_resolution"].into_iter().find_map(|name| Some((name, params.get(name)?)));
    let Some((name, text)) = given else { return Ok(app.flags.query_resolution) };
    text.parse().map_err(|error: UnknownResolution| ApiError::invalid_parameter(name, error))
}

fn is_no_store(headers: &HeaderMap) -> bool {
    let values = headers.get_all(header::CACHE_CONTROL).into_iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).any(|directive| directive.trim().eq_ignore_ascii_case("no-store"))
}

fn limited(mut outcome: QueryOutcome, limit: Option<usize>) -> QueryOutcome {
    let warnings = match &mut outcome.value {
        Value::Vector(elements) => super::truncate(elements.len(), limit, |limit| elements.truncate(limit)),
        Value::Matrix(series) => super::truncate(series.len(), limit, |limit| series.truncate(limit)),
        Value::Scalar(_) | Value::String { .. } => Vec::new(),
    };
    outcome.warnings.extend(warnings);
    outcome
}

pub(crate) async fn format(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    let response = |app: &App, params: &Params| {
        let pretty = if app.flags.feature("promql-unquoted-utf8-names") { Expr::pretty_unquoted } else { Expr::pretty };
        parsed(app, params).map(|tree| success(&pretty(&tree)))
    };
    Ok(parse_params(&app, &params, response).await?.0)
}

pub(crate) async fn parse(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    let response = |app: &App, params: &Params| parsed(app, params).map(|tree| success(&tree.to_json()));
    Ok(parse_params(&app, &params, response).await?.0)
}

fn parsed(app: &App, params: &Params) -> Result<Expr, ApiError> {
    pharos_promql::parse_expr(params.get("query").unwrap_or_default(), &app.parser_options)
        .map_err(|error| ApiError::invalid_parameter("query", error))
}

pub(crate) async fn exemplars(
    State(app): State<Arc<App>>,
    ScopeOrView(scope): ScopeOrView,
    params: Params,
) -> Result<Response, ApiError> {
    let range = params.range()?;
    if range.is_empty() {
        return Err(ApiError::bad_data("end timestamp must not be before start timestamp"));
    }

    let mut selectors = Vec::new();
    let (tree, _patterns) = parse_params(&app, &params, parsed).await?;
    collect_selectors(&tree, &mut selectors);

    let requested = |memory, outage| {
        let tenant = scope.first().clone();
        let matcher_sets = selectors.clone();
        IndexRequest { tenant, matcher_sets, range, limit: usize::MAX, memory, outage }
    };
    let in_view = ViewLookup {
        kind: LookupKind::Exemplars,
        scope: &scope,
        matcher_sets: &selectors,
        range,
        limit: None,
        allows_partial: allows_partial(&params),
        outage: None,
        read_path: "",
    };
    let shared: &App = &app;
    let index = app.node.scoped(&scope);
    let read = |outage: Option<Arc<Outage>>| {
        async move {
            // A view would take the lack of selectors for all series.
            let lookup = ViewLookup { outage: outage.as_ref(), ..in_view };
            let of_view = if in_view.matcher_sets.is_empty() { None } else { lookup.run(shared).await? };
            if let Some(found) = of_view {
                return Ok(found);
            }

            let tenant = in_view.scope.first();
            let found = shared.lookups.run(tenant, |memory| index.exemplars(requested(memory, outage.clone()))).await;
            found.map(|(exemplars, memory)| (Found { exemplars, ..Found::default() }, memory))
        }
        .boxed()
    };
    let ((Found { exemplars: found, mut warnings, .. }, memory), gaps) =
        app.node.read_with(&scope, completeness(&params, app.flags.query_timeout), read).await?;

    let infos = tenant_annotations(&app, &scope, found.is_empty()).await;
    warnings.extend(lookback_warnings(&scope, &selectors, range.start_ms));
    warnings.extend(app.observe_read(&scope, Reader::Exemplars, &selectors));
    warnings.extend_from_slice(&gaps);
    let response = json_response(json::exemplars_body(&found, &warnings, &infos));
    Ok(until_sent(uncached_if_partial(response, &gaps), memory))
}

fn collect_selectors(expr: &Expr, out: &mut Vec<Vec<pharos_model::Matcher>>) {
    expr.walk(&mut |node| out.extend(node.selector().map(|selector| selector.matchers.clone())));
}

/// Converts a label set to a JSON object.
pub(crate) fn label_map(labels: &LabelSet) -> serde_json::Map<String, serde_json::Value> {
    labels.iter().map(|label| (label.name.to_owned(), label.value.into())).collect()
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn the_results_cache_is_skipped_on_request() {
        let bypasses = |query: &str, cache_control: Option<&'static str>| {
            let mut headers = HeaderMap::new();
            headers.extend(cache_control.map(|value| (header::CACHE_CONTROL, HeaderValue::from_static(value))));
            options(&Params::of(query), &headers).unwrap().0.bypass_cache
        };
        assert!(!bypasses("", None) && !bypasses("nocache=0&stats=", Some("no-cache, max-age=0")));
        for (query, cache_control) in [
            ("nocache=1", None),
            ("nocache=true", None),
            ("", Some("no-store")),
            ("", Some("max-age=0, No-Store")),
            ("stats=all", None),
            ("stats=true", None),
        ] {
            assert!(bypasses(query, cache_control), "{query} {cache_control:?}");
        }
    }
}

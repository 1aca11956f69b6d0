//! The `labels`, `label/<name>/values` and `series` endpoints. They read only indexes, never samples.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::response::Response;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::HeaderMap;
use pharos_memory::Account;
use pharos_model::labels::quote;
use pharos_model::time::rfc3339_millis;
use pharos_model::{LabelSet, Matcher, ReadScope, StringList, TimeRange};
use pharos_node::views::{Found, LookupKind, ViewLookup};
use pharos_node::{App, Completeness, IndexRequest};
use pharos_query::engine::Reader;
use pharos_query::source::RemoteSelector;
use pharos_query::{QueryError, Warning, WarningKind};
use pharos_replica::outage::Outage;

use super::super::error::ApiError;
use super::super::guarded_body::until_sent;
use super::super::json::{self, List};
use super::super::params::Params;
use super::super::patterns::{PatternMemory, parse_params};
use super::partial::{allows_partial, completeness, uncached_if_partial};
use super::query::read_path;
use super::tenants::tenant_annotations;
use super::{json_response, truncate};
use crate::read_scope::{ScopeOrView, lookback_warnings};

/// Prefix of a label name that was escaped to fit into a URL path (Prometheus' "values" escaping).
const ESCAPED_PREFIX: &str = "U__";

pub(crate) async fn labels(
    State(app): State<Arc<App>>,
    ScopeOrView(scope): ScopeOrView,
    headers: HeaderMap,
    params: Params,
) -> Result<Response, ApiError> {
    let request = SeriesRequest::of(&app, scope, &params).await?;
    if let Some(response) = request.in_view(&app, LookupKind::Names, &params, &headers).await? {
        return Ok(response);
    }
    let (mut names, read) =
        request.look_up(&app, |lookup| app.node.scoped(&request.scope).label_names(lookup).boxed()).await?;
    let mut warnings = truncate(names.len(), request.limit, |limit| names.truncate(limit));
    warnings.extend(request.labels_elsewhere(&app).await?);
    Ok(request.respond(&app, names, warnings, read).await)
}

pub(crate) async fn label_values(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    ScopeOrView(scope): ScopeOrView,
    headers: HeaderMap,
    params: Params,
) -> Result<Response, ApiError> {
    let name = unescape_name(&name);
    if name.is_empty() {
        return Err(ApiError::bad_data(format!("invalid label name: {}", quote(&name))));
    }

    let request = SeriesRequest::of(&app, scope, &params).await?;
    if let Some(response) = request.in_view(&app, LookupKind::Values(&name), &params, &headers).await? {
        return Ok(response);
    }

    let (mut values, read) =
        request.look_up(&app, |lookup| app.node.scoped(&request.scope).label_values(&name, lookup).boxed()).await?;
    let mut warnings = truncate(values.len(), request.limit, |limit| values.truncate(limit));
    warnings.extend(request.labels_elsewhere(&app).await?);
    Ok(request.respond(&app, values, warnings, read).await)
}

pub(crate) async fn series(
    State(app): State<Arc<App>>,
    ScopeOrView(scope): ScopeOrView,
    headers: HeaderMap,
    params: Params,
) -> Result<Response, ApiError> {
    if params.all("match[]").next().is_none() {
        return Err(ApiError::bad_data("no match[] parameter provided"));
    }
    let request = SeriesRequest::of(&app, scope, &params).await?;
    if let Some(response) = request.in_view(&app, LookupKind::Series, &params, &headers).await? {
        return Ok(response);
    }
    let ((mut found, elsewhere), read) = request.look_up(&app, |lookup| request.series(&app, lookup).boxed()).await?;
    let mut warnings = truncate(found.len(), request.limit, |limit| found.truncate(limit));
    warnings.extend(elsewhere);
    Ok(request.respond(&app, found, warnings, read).await)
}

/// The parameters that the three endpoints share.
struct SeriesRequest {
    scope: ReadScope,
    matcher_sets: Vec<Vec<Matcher>>,
    range: TimeRange,
    /// Set if a default replaces a missing start or end.
    default_warning: Option<Warning>,
    limit: Option<usize>,
    completeness: Completeness,
    _patterns: PatternMemory,
}

/// What a lookup returns beside its result.
struct FinishedRead {
    memory: Arc<Account>,
    /// The warnings about an outage.
    gaps: Vec<Warning>,
}

/// Returns the range of a lookup, with a warning if the feature `metadata-default-time-range` has completed it.
fn range_or_default(app: &App, params: &Params) -> Result<(TimeRange, Option<Warning>), ApiError> {
    let is_missing = |name: &str| params.get(name).is_none_or(str::is_empty);
    let applies = app.flags.feature("metadata-default-time-range") && ["start", "end"].into_iter().any(is_missing);
    let Some(default) = app.flags.lookup_default_range.filter(|_| applies) else { return Ok((params.range()?, None)) };

    let end_ms = params.time_or("end", app.clock.now_ms())?;
    let start_ms = params.time_or("start", end_ms.saturating_sub(default.as_millis() as i64))?;
    let [start, end] = [start_ms, end_ms].map(rfc3339_millis);
    let text = format!("start or end not given, applied a default: start={start}, end={end}");
    Ok((TimeRange::new(start_ms, end_ms), Some(Warning::new(WarningKind::Lookback, text))))
}

impl SeriesRequest {
    async fn of(app: &Arc<App>, scope: ReadScope, params: &Params) -> Result<Self, ApiError> {
        let limit = params.limit()?;
        let (range, default_warning) = range_or_default(app, params)?;
        let (matcher_sets, _patterns) =
            parse_params(app, params, |app, params| params.selective_matcher_sets(&app.parser_options)).await?;
        let completeness = completeness(params, app.flags.query_timeout);
        Ok(Self { scope, matcher_sets, range, default_warning, limit, completeness, _patterns })
    }

    async fn look_up<'a, T: Send>(
        &self,
        app: &App,
        find: impl Fn(IndexRequest) -> BoxFuture<'a, Result<T, QueryError>> + Sync,
    ) -> Result<(T, FinishedRead), QueryError> {
        let find = &find;
        let read = |outage: Option<Arc<Outage>>| {
            app.lookups.run(self.scope.first(), move |memory| find(self.index_request(memory, outage.clone()))).boxed()
        };
        let ((found, memory), gaps) = app.node.read_with(&self.scope, self.completeness, read).await?;
        Ok((found, FinishedRead { memory, gaps }))
    }

    /// Returns the response if the tenant is a view.
    async fn in_view(
        &self,
        app: &App,
        kind: LookupKind<'_>,
        params: &Params,
        headers: &HeaderMap,
    ) -> Result<Option<Response>, ApiError> {
        if !self.scope.tenants().iter().any(|part| app.views.contains(part.tenant.as_str())) {
            return Ok(None);
        }

        let lookup = ViewLookup {
            kind,
            scope: &self.scope,
            matcher_sets: &self.matcher_sets,
            range: self.range,
            // Fetch one more than the limit, to detect truncation.
            limit: self.limit.map(|limit| limit.saturating_add(1)),
            allows_partial: allows_partial(params),
            outage: None,
            read_path: read_path(headers),
        };

        let run = |outage: Option<Arc<Outage>>| {
            async move { ViewLookup { outage: outage.as_ref(), ..lookup }.run(app).await }.boxed()
        };
        let (Some((found, memory)), gaps) = app.node.read_with(&self.scope, self.completeness, run).await? else {
            return Ok(None);
        };

        let read = FinishedRead { memory, gaps };
        let Found { mut strings, mut series, mut warnings, .. } = found;
        if matches!(kind, LookupKind::Series) {
            warnings.extend(truncate(series.len(), self.limit, |limit| series.truncate(limit)));
            return Ok(Some(self.respond(app, series, warnings, read).await));
        }

        warnings.extend(truncate(strings.len(), self.limit, |limit| strings.truncate(limit)));
        let strings: StringList = strings.iter().map(String::as_str).collect();
        Ok(Some(self.respond(app, strings, warnings, read).await))
    }

    /// Returns the matching series of this cluster and of the remote read endpoints, with the warnings of those
    /// endpoints.
    async fn series(&self, app: &App, lookup: IndexRequest) -> Result<(Vec<LabelSet>, Vec<Warning>), QueryError> {
        let selector = |matchers: &Vec<Matcher>| RemoteSelector { matchers: matchers.clone(), range: self.range };
        let selectors: Vec<_> = self.matcher_sets.iter().map(selector).collect();
        let (more, warnings) = app.remote_read_clients.series(&self.scope, &selectors, &lookup.memory).await?;
        let mut found = app.node.scoped(&self.scope).series(lookup).await?;
        if !more.is_empty() {
            found.extend(more);
            found.sort_unstable();
            found.dedup();
        }
        Ok((found, warnings))
    }

    /// Returns a warning if remote read endpoints may have more labels, because the remote read protocol cannot query
    /// labels.
    async fn labels_elsewhere(&self, app: &App) -> Result<Option<Warning>, ApiError> {
        let may_be = app.remote_read_clients.may_have(&self.scope, self.range).await?;
        let text = "the result does not include labels from remote_read endpoints";
        Ok(may_be.then(|| Warning::new(WarningKind::RemoteStore, text)))
    }

    /// Builds the response, which stays charged to the memory of the read until it is sent.
    async fn respond(&self, app: &App, list: impl List, mut warnings: Vec<Warning>, read: FinishedRead) -> Response {
        warnings.extend_from_slice(&read.gaps);
        warnings.extend(self.default_warning.clone());
        warnings.extend(lookback_warnings(&self.scope, &self.matcher_sets, self.range.start_ms));
        warnings.extend(app.observe_read(&self.scope, Reader::Lookup, &self.matcher_sets));
        let is_empty = list.len() == 0;
        let infos = tenant_annotations(app, &self.scope, is_empty).await;
        let response = json_response(json::list_response(list, warnings, infos));
        until_sent(uncached_if_partial(response, &read.gaps), read.memory)
    }

    fn index_request(&self, memory: Arc<Account>, outage: Option<Arc<Outage>>) -> IndexRequest {
        let tenant = self.scope.first().clone();
        let matcher_sets = self.matcher_sets.clone();
        // Fetch one more than the limit, to detect truncation.
        let limit = self.limit.map_or(usize::MAX, |limit| limit.saturating_add(1));
        IndexRequest { tenant, matcher_sets, range: self.range, limit, memory, outage }
    }
}

/// Unescapes a name such as `U__my_2e_name`, in which `__` is an underscore and `_HEX_` is a code point. A name that is
/// not escaped, or is escaped incorrectly, is returned unchanged.
fn unescape_name(name: &str) -> String {
    let Some(escaped) = name.strip_prefix(ESCAPED_PREFIX) else { return name.to_owned() };
    let mut out = String::with_capacity(escaped.len());
    let mut rest = escaped;
    while let Some(at) = rest.find('_') {
        out.push_str(&rest[..at]);
        let tail = &rest[at + 1..];
        let Some(end) = tail.find('_') else { return name.to_owned() };
        match (end, u32::from_str_radix(&tail[..end], 16).ok().and_then(char::from_u32)) {
            (0, _) => out.push('_'),
            (_, Some(c)) => out.push(c),
            (_, None) => return name.to_owned(),
        }
        rest = &tail[end + 1..];
    }
    out.push_str(rest);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escaped_names_are_decoded() {
        for (escaped, name) in [
            ("job", "job"),
            ("U__http_2e_status", "http.status"),
            ("U__a__b", "a_b"),
            ("U__a_zz_b", "U__a_zz_b"),
            ("U__a_2e", "U__a_2e"),
            ("U___1F600_", "😀"),
        ] {
            assert_eq!(unescape_name(escaped), name);
        }
    }
}

//! The `labels`, `label/<name>/values` and `series` endpoints. They read only indexes, never samples.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::response::Response;
use http::HeaderMap;
use pharos_memory::Account;
use pharos_model::labels::quote;
use pharos_model::{LabelSet, Matcher, ReadScope, StringList, TimeRange};
use pharos_node::views::{Found, LookupKind, ViewLookup};
use pharos_node::{App, IndexRequest};
use pharos_query::QueryError;
use pharos_query::engine::Reader;
use pharos_query::source::RemoteSelector;

use super::super::error::ApiError;
use super::super::guarded_body::until_sent;
use super::super::json::{self, List};
use super::super::params::Params;
use super::super::patterns::{PatternMemory, parse_params};
use super::query::{allows_partial, read_path};
use super::tenants::empty_tenant_annotation;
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
    let (mut names, memory) = app
        .lookups
        .run(request.scope.first(), |memory| app.node.scoped(&request.scope).label_names(request.paid_by(memory)))
        .await?;
    let mut warnings = truncate(names.len(), request.limit, |limit| names.truncate(limit));
    warnings.extend(request.labels_elsewhere(&app).await?);
    Ok(request.respond(&app, names, warnings, memory))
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
    let (mut values, memory) = app
        .lookups
        .run(request.scope.first(), |memory| {
            app.node.scoped(&request.scope).label_values(&name, request.paid_by(memory))
        })
        .await?;
    let mut warnings = truncate(values.len(), request.limit, |limit| values.truncate(limit));
    warnings.extend(request.labels_elsewhere(&app).await?);
    Ok(request.respond(&app, values, warnings, memory))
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
    let ((mut found, elsewhere), memory) =
        app.lookups.run(request.scope.first(), |memory| request.series(&app, memory)).await?;
    let mut warnings = truncate(found.len(), request.limit, |limit| found.truncate(limit));
    warnings.extend(elsewhere);
    Ok(request.respond(&app, found, warnings, memory))
}

/// The parameters that the three endpoints share.
struct SeriesRequest {
    scope: ReadScope,
    matcher_sets: Vec<Vec<Matcher>>,
    range: TimeRange,
    limit: Option<usize>,
    _patterns: PatternMemory,
}

impl SeriesRequest {
    async fn of(app: &Arc<App>, scope: ReadScope, params: &Params) -> Result<Self, ApiError> {
        let (limit, range) = (params.limit()?, params.range()?);
        let (matcher_sets, _patterns) =
            parse_params(app, params, |app, params| params.selective_matcher_sets(&app.parser_options)).await?;
        Ok(Self { scope, matcher_sets, range, limit, _patterns })
    }

    /// Returns the response if the tenant is a view.
    async fn in_view(
        &self,
        app: &App,
        kind: LookupKind<'_>,
        params: &Params,
        headers: &HeaderMap,
    ) -> Result<Option<Response>, ApiError> {
        let lookup = ViewLookup {
            kind,
            scope: &self.scope,
            matcher_sets: &self.matcher_sets,
            range: self.range,
            // Fetch one more than the limit, to detect truncation.
            limit: self.limit.map(|limit| limit.saturating_add(1)),
            allows_partial: allows_partial(params),
            read_path: read_path(headers),
        };
        let Some((found, memory)) = lookup.run(app).await? else { return Ok(None) };
        let Found { mut strings, mut series, mut warnings } = found;
        if matches!(kind, LookupKind::Series) {
            warnings.extend(truncate(series.len(), self.limit, |limit| series.truncate(limit)));
            return Ok(Some(self.respond(app, series, warnings, memory)));
        }
        warnings.extend(truncate(strings.len(), self.limit, |limit| strings.truncate(limit)));
        let strings: StringList = strings.iter().map(String::as_str).collect();
        Ok(Some(self.respond(app, strings, warnings, memory)))
    }

    /// Returns the matching series of this cluster and of the remote read endpoints, with the warnings of those
    /// endpoints.
    async fn series(&self, app: &App, memory: Arc<Account>) -> Result<(Vec<LabelSet>, Vec<String>), QueryError> {
        let selector = |matchers: &Vec<Matcher>| RemoteSelector { matchers: matchers.clone(), range: self.range };
        let selectors: Vec<_> = self.matcher_sets.iter().map(selector).collect();
        let (more, warnings) = app.remote_read_clients.series(&self.scope, &selectors, &memory).await?;
        let mut found = app.node.scoped(&self.scope).series(self.paid_by(memory)).await?;
        if !more.is_empty() {
            found.extend(more);
            found.sort_unstable();
            found.dedup();
        }
        Ok((found, warnings))
    }

    /// Returns a warning if remote read endpoints may have more labels, because the remote read protocol cannot query
    /// labels.
    async fn labels_elsewhere(&self, app: &App) -> Result<Option<String>, ApiError> {
        let may_be = app.remote_read_clients.may_have(&self.scope, self.range).await?;
        Ok(may_be.then(|| "the result does not include labels from remote_read endpoints".to_owned()))
    }

    /// Builds the response, which stays charged to `memory` until it is sent.
    fn respond(&self, app: &App, list: impl List, mut warnings: Vec<String>, memory: Arc<Account>) -> Response {
        warnings.extend(lookback_warnings(&self.scope, &self.matcher_sets, self.range.start_ms));
        warnings.extend(app.observe_read(&self.scope, Reader::Lookup, &self.matcher_sets));
        let annotation = if list.len() == 0 { empty_tenant_annotation(app, &self.scope) } else { None };
        until_sent(json_response(json::list_response(list, warnings, annotation.into_iter().collect())), memory)
    }

    fn paid_by(&self, memory: Arc<Account>) -> IndexRequest {
        let (tenant, matcher_sets) = (self.scope.first().clone(), self.matcher_sets.clone());
        // Fetch one more than the limit, to detect truncation.
        let limit = self.limit.map_or(usize::MAX, |limit| limit.saturating_add(1));
        IndexRequest { tenant, matcher_sets, range: self.range, limit, memory }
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

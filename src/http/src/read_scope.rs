//! Gives a handler the series that its request may read.

use axum::extract::FromRequestParts;
use http::request::Parts;
use pharos_model::{Matcher, ReadScope, TenantId, TimestampMs};
use pharos_node::App;
use pharos_node::usage::without_usage_series;
use pharos_query::view::Views;
use pharos_query::warning::{Warning, about_lookback};

use super::HttpState;
use super::authorization::Authorized;
use super::error::ApiError;

/// An extractor for the tenants of a request, with their enforced matchers and their limits. It refuses a view, which
/// would look like a tenant without series.
#[derive(Debug)]
pub(crate) struct Scope(pub ReadScope);

/// Like [`Scope`], for a route that also serves views.
#[derive(Debug)]
pub(crate) struct ScopeOrView(pub ReadScope);

impl FromRequestParts<HttpState> for Scope {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &HttpState) -> Result<Self, ApiError> {
        let ScopeOrView(scope) = ScopeOrView::from_request_parts(parts, state).await?;
        if let Some(part) = scope.tenants().iter().find(|part| state.app.views.contains(part.tenant.as_str())) {
            return Err(ApiError::bad_data(format!(
                "tenant {} is a view, which serves only PromQL queries and lookups of labels, series, metadata and exemplars",
                part.tenant
            )));
        }
        Ok(Self(scope))
    }
}

impl FromRequestParts<HttpState> for ScopeOrView {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &HttpState) -> Result<Self, ApiError> {
        let scope = Authorized::from_request_parts(parts, state).await?.scope()?;
        let view = state.app.views.get(scope.first().as_str());
        let scope = without_usage_series(scope, view.as_deref().map(|view| view.label.as_str()));
        Ok(Self(state.app.node.limit_reads(scope)))
    }
}

/// Returns the warnings about hidden samples for a lookup from `start_ms` on. One without selectors reads all series.
pub(crate) fn lookback_warnings(scope: &ReadScope, selectors: &[Vec<Matcher>], start_ms: TimestampMs) -> Vec<Warning> {
    let everything = selectors.is_empty().then_some(&[][..]);
    about_lookback(scope, selectors.iter().map(Vec::as_slice).chain(everything).map(|matchers| (matchers, start_ms)))
}

/// Returns a sentence for each tenant of a read that does not exist. The scope must not be that of a view.
pub(crate) async fn about_missing_tenants(app: &App, scope: &ReadScope) -> Vec<String> {
    let mut named: Vec<TenantId> = scope.tenants().iter().map(|part| part.tenant.clone()).collect();
    named.retain(|tenant| *tenant != TenantId::anonymous());
    app.node.missing_tenants(named).await.iter().map(about_missing).collect()
}

fn about_missing(tenant: &TenantId) -> String {
    let advice = if tenant.as_str().contains('*') {
        "X-Scope-OrgID takes no patterns, but a view with tenant_patterns does"
    } else {
        "the X-Scope-OrgID header selects the tenant, and its first sample creates it"
    };
    format!("tenant \"{tenant}\" does not exist: {advice}")
}

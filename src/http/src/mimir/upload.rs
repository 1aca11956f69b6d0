//! Reads, validates and stores what a tenant uploads. As in Mimir, errors are plain text.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::FromRequestParts;
use axum::response::{IntoResponse, Response};
use http::header;
use http::request::Parts;
use pharos_cluster::meta::{MetaError, SilenceError, TENANT_TEXT_BYTES_MAX, TenantChange, TenantConfig};
use pharos_model::{TenantId, text};
use pharos_node::{App, parse_patterns};

use crate::HttpState;
use crate::alerting_tenant::AlertingTenant;
use crate::error::{ApiError, ErrorType};

/// Maximum size of the compiled regular expressions of one rule group or Alertmanager configuration.
const PATTERN_BYTES_MAX: usize = 32 << 20;

#[derive(Debug)]
pub(super) struct PlainError(ApiError);

/// An extractor that gives access to the stored configuration of the request's tenant.
#[derive(Debug)]
pub(super) struct ConfigStore {
    pub tenant: TenantId,
    pub state: HttpState,
}

impl ConfigStore {
    pub(super) async fn read(&self) -> Result<Arc<TenantConfig>, ApiError> {
        let configs = self.state.app.node.meta().read_tenant_configs().await?;
        Ok(configs.tenants.get(self.tenant.as_str()).cloned().unwrap_or_default())
    }

    pub(super) async fn change(&self, change: TenantChange) -> Result<(), ApiError> {
        let app = &self.state.app;
        let changed = app.node.meta().change_tenant(self.tenant.as_str(), change, app.clock.now_ms()).await;
        changed.map_err(|error| match error {
            SilenceError::Meta(MetaError::Refused { reason }) => ApiError::bad_data(reason),
            SilenceError::Meta(error) => error.into(),
            SilenceError::Conflict { .. } => ApiError::temporary(error.to_string()),
        })?;
        // Catch up so that the next request to this node sees the change, which has succeeded even if this fails.
        let _ = self.read().await;
        Ok(())
    }

    /// Reads a body, and runs `parse` on it off the serving threads.
    pub(super) async fn parse<T: Send + 'static>(
        &self,
        body: Body,
        parse: impl FnOnce(&App, String) -> Result<T, String> + Send + 'static,
    ) -> Result<T, ApiError> {
        let body = self.state.bodies.read(body, TENANT_TEXT_BYTES_MAX).await;
        let body = body.map_err(|error| ApiError { message: error.to_string(), ..error.into() })?;
        let app = self.state.app.clone();
        let parse = move || {
            let text = text::decode(body.bytes.to_vec()).map_err(|error| format!("the body is not text: {error}"));
            drop(body);
            parse(&app, text?)
        };
        let parsed = parse_patterns(&self.state.app, PATTERN_BYTES_MAX, parse).await.map_err(|error| error.to_string());
        parsed.and_then(|(parsed, _)| parsed).map_err(ApiError::bad_data)
    }
}

impl FromRequestParts<HttpState> for ConfigStore {
    type Rejection = PlainError;

    async fn from_request_parts(parts: &mut Parts, state: &HttpState) -> Result<Self, PlainError> {
        let AlertingTenant(tenant) = AlertingTenant::from_request_parts(parts, state).await?;
        let anonymous = "the tenant anonymous uses rule files and alertmanager.yml: name another one in X-Scope-OrgID";
        Ok(Self { tenant: tenant.ok_or_else(|| ApiError::bad_data(anonymous))?, state: state.clone() })
    }
}

impl<E: Into<ApiError>> From<E> for PlainError {
    fn from(error: E) -> Self {
        Self(error.into())
    }
}

impl IntoResponse for PlainError {
    fn into_response(self) -> Response {
        self.0.into_plain()
    }
}

pub(super) fn not_found(message: &str) -> ApiError {
    ApiError::new(ErrorType::NotFound, message)
}

pub(super) fn yaml(text: String) -> Response {
    ([(header::CONTENT_TYPE, "application/yaml"), (header::CACHE_CONTROL, "no-store")], text).into_response()
}

//! Selects whose rules and Alertmanager a request is about.

use axum::extract::FromRequestParts;
use http::request::Parts;
use pharos_model::tenant::ANONYMOUS;
use pharos_model::{ReadScope, TenantId};
use pharos_node::{AlertmanagerInstance, App};

use super::HttpState;
use super::authorization::Authorized;
use super::error::ApiError;
use super::read_scope::Scope;

/// The lines of the Alertmanager configuration that is shown to a tenant that has none.
pub(crate) const PLACEHOLDER_CONFIG: [&str; 2] = ["route: {receiver: nobody}", "receivers: [{name: nobody}]"];

/// A request extension that marks the requests below `/mimir`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BelowMimir;

/// The tenant of a request below `/mimir`. It is `None` for `anonymous` and on all other routes, which are about the
/// rule files and the cluster's own Alertmanager.
#[derive(Debug)]
pub(crate) struct AlertingTenant(pub Option<TenantId>);

impl AlertingTenant {
    /// Returns `None` if the Alertmanager has no configuration.
    pub(crate) async fn alertmanager(&self, app: &App) -> Result<Option<AlertmanagerInstance>, ApiError> {
        if app.flags.node.is_query_node() {
            return Err(ApiError::temporary(
                "a query node has no Alertmanager: send the request to a storage node".to_owned(),
            ));
        }
        match &self.0 {
            Some(tenant) => app.tenants.alertmanager(tenant).await.map_err(ApiError::temporary),
            None => Ok(app.alertmanager.instance()),
        }
    }
}

impl<S: Sync> FromRequestParts<S> for AlertingTenant {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        if parts.extensions.get::<BelowMimir>().is_none() {
            return Ok(Self(None));
        }
        let tenant = Authorized::from_request_parts(parts, state).await?.tenant()?;
        Ok(Self((tenant.as_str() != ANONYMOUS).then_some(tenant)))
    }
}

/// Like [`AlertingTenant`], for the lists that can cover several tenants.
#[derive(Debug)]
pub(crate) struct AlertingTenants(pub ReadScope);

impl FromRequestParts<HttpState> for AlertingTenants {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &HttpState) -> Result<Self, ApiError> {
        if parts.extensions.get::<BelowMimir>().is_none() {
            return Ok(Self(ReadScope::of(TenantId::anonymous())));
        }
        Ok(Self(Scope::from_request_parts(parts, state).await?.0))
    }
}

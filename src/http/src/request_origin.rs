//! Identifies the origin of a request, for the list of active queries and for the query log.

use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::{FromRequestParts, MatchedPath};
use http::request::Parts;
use pharos_query::engine::{Caller, QueryOrigin};

use crate::authorization::Authorized;
use crate::authorization::credentials::VerifiedUser;
use crate::connections::ClientAddress;
use crate::request_client::header_text;

/// An extractor for the origin of a query.
#[derive(Clone, Debug)]
pub(crate) struct RequestOrigin(pub Arc<QueryOrigin>);

impl<S: Sync> FromRequestParts<S> for RequestOrigin {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        let client = parts.extensions.get::<ClientAddress>();
        // The request URI lacks the prefixes that the router has stripped.
        let path = parts.extensions.get::<MatchedPath>();
        Ok(Self(Arc::new(QueryOrigin::HttpRequest {
            client_ip: client.map(|ClientAddress(address)| address.ip().to_string()).unwrap_or_default(),
            method: parts.method.to_string(),
            path: path.map_or_else(|| parts.uri.path(), MatchedPath::as_str).to_owned(),
            caller: Caller {
                identity: identity(parts).map(str::to_owned),
                user: header_text(&parts.headers, "x-grafana-user"),
                dashboard: header_text(&parts.headers, "x-dashboard-uid"),
                panel: header_text(&parts.headers, "x-panel-id"),
                from_alert: parts.headers.get("fromalert").is_some_and(|value| value == "true"),
            },
        })))
    }
}

/// Returns the name of the identity in `auth.yml`, or else that of the user in `--web.config.file`.
pub(crate) fn identity(request: &Parts) -> Option<&str> {
    let granted = request.extensions.get::<Authorized>().and_then(Authorized::caller);
    let user = || request.extensions.get::<VerifiedUser>().map(|VerifiedUser(name)| name.as_str());
    granted.map(|identity| identity.name.as_str()).or_else(user)
}

//! Identifies the origin of a request, for the list of active queries and for the query log.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::{FromRequestParts, MatchedPath};
use http::request::Parts;
use pharos_query::engine::QueryOrigin;

/// The remote address of a request's connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientAddress(pub SocketAddr);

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
        })))
    }
}

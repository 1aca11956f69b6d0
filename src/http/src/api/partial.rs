//! The parameter `partial_response` of queries and lookups.

use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use futures::future::BoxFuture;
use http::{HeaderValue, header};
use pharos_model::ReadScope;
use pharos_node::{App, Completeness};
use pharos_query::{QueryError, QueryOptions, Warning};
use pharos_replica::outage::Outage;

use crate::params::Params;

/// Returns whether the request accepts a partial result. Prometheus ignores the parameter, so an invalid value is no error.
pub(super) fn allows_partial(params: &Params) -> bool {
    params.flag("partial_response").unwrap_or(false)
}

pub(super) fn completeness(params: &Params, timeout: Duration) -> Completeness {
    if allows_partial(params) { Completeness::Optional { timeout } } else { Completeness::Required }
}

/// Runs a query with `options`, or on what an outage has left. Also returns the warnings about that outage.
pub(super) async fn evaluate<'a, T>(
    app: &App,
    scope: &ReadScope,
    params: &Params,
    options: QueryOptions,
    query: impl Fn(QueryOptions) -> BoxFuture<'a, Result<T, QueryError>>,
) -> Result<(T, Vec<Warning>), QueryError> {
    let timeout = options.timeout.unwrap_or(Duration::MAX).min(app.flags.query_timeout);
    let read = |outage: Option<Arc<Outage>>| {
        query(QueryOptions { source: outage.map(|outage| app.node.source_during(&outage)), ..options.clone() })
    };
    app.node.read_with(scope, completeness(params, timeout), read).await.map_err(|error| app.node.counted(error))
}

/// Keeps proxies and query frontends from caching a response that has `gaps`.
pub(super) fn uncached_if_partial(mut response: Response, gaps: &[impl AsRef<str>]) -> Response {
    if !gaps.is_empty() {
        response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    }
    response
}

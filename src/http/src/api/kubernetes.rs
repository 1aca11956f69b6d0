//! `status/kubernetes`: what became of each of the Prometheus Operator's objects.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_node::App;

use super::warned;
use crate::authorization::Reach;
use crate::params::Params;

pub(super) async fn status(State(app): State<Arc<App>>, reach: Reach, params: Params) -> Response {
    let namespace = params.get("namespace").filter(|name| !name.is_empty()).map(str::to_owned);
    let status = app.kubernetes_status(namespace, move |tenant| reach.includes(tenant)).await;
    warned(&status, &status.warnings)
}

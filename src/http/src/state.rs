//! The state that handlers share. Most handlers need only the [`App`] and extract just that.

use std::sync::Arc;

use axum::extract::FromRef;
use pharos_node::App;
use pharos_query::engine::RequestGate;

use super::body::{BodyMemory, BodyReader};
use super::fallback_samples::FallbackSamples;
use super::manual::Manual;
use super::metrics::HttpMetrics;
use super::refusals::Refusals;
use super::refused_pushes::RefusedPushes;

#[derive(Clone, Debug)]
pub struct HttpState {
    pub app: Arc<App>,
    pub bodies: Arc<BodyReader>,
    pub reads: Arc<RequestGate>,
    pub metrics: Arc<HttpMetrics>,
    pub(super) manual: &'static Manual,
    pub(super) refusals: Arc<Refusals>,
    pub(super) refused_pushes: Arc<RefusedPushes>,
    pub(super) fallback_samples: FallbackSamples,
    /// Whether all listeners are on loopback.
    pub(super) is_loopback_only: bool,
}

impl HttpState {
    pub fn new(app: Arc<App>, manual: &'static Manual, is_loopback_only: bool) -> Result<Self, prometheus::Error> {
        let memory = BodyMemory {
            share_bytes: app.memory_shares.request_bodies,
            request_bytes_max: app.memory_shares.one_request(),
            queries: app.memory.clone(),
        };
        Ok(Self {
            bodies: Arc::new(BodyReader::new(app.flags.web_read_timeout, memory, &app.registry)?),
            reads: Arc::new(remote_read_gate(&app)?),
            metrics: Arc::new(HttpMetrics::register(&app.registry)?),
            refusals: Arc::new(Refusals::register(&app.registry)?),
            refused_pushes: Arc::new(RefusedPushes::register(&app.registry)?),
            fallback_samples: FallbackSamples::register(&app.registry)?,
            manual,
            is_loopback_only,
            app,
        })
    }
}

/// Returns the gate that limits the number of concurrent remote reads. A request holds its permit until the response is
/// sent.
fn remote_read_gate(app: &App) -> Result<RequestGate, prometheus::Error> {
    let queries = pharos_model::metrics::gauge(
        &app.registry,
        "prometheus_remote_read_handler_queries",
        "The current number of remote read queries that are either in execution or queued on the handler.",
    )?;
    Ok(RequestGate::new(app.flags.remote_read.concurrent_max.unwrap_or(usize::MAX), queries))
}

impl FromRef<HttpState> for Arc<App> {
    fn from_ref(state: &HttpState) -> Self {
        state.app.clone()
    }
}

impl FromRef<HttpState> for Arc<HttpMetrics> {
    fn from_ref(state: &HttpState) -> Self {
        state.metrics.clone()
    }
}

//! The state that handlers share. Most handlers need only the [`App`] and extract just that.

use std::sync::Arc;

use axum::extract::FromRef;
use pharos_node::App;
use pharos_query::engine::RequestGate;

use super::body::{BodyMemory, BodyReader};
use super::metrics::HttpMetrics;
use super::refusals::Refusals;

#[derive(Clone, Debug)]
pub struct HttpState {
    pub app: Arc<App>,
    pub bodies: Arc<BodyReader>,
    pub reads: Arc<RequestGate>,
    pub metrics: Arc<HttpMetrics>,
    pub(super) refusals: Arc<Refusals>,
}

impl HttpState {
    pub fn new(app: Arc<App>) -> Result<Self, prometheus::Error> {
        let memory = BodyMemory {
            share_bytes: app.memory_shares.request_bodies,
            request_bytes_max: app.memory_shares.one_request(),
            queries: app.memory.clone(),
        };
        Ok(Self {
            bodies: Arc::new(BodyReader::new(app.flags.web_read_timeout, memory, &app.registry)?),
            reads: Arc::new(super::remote_read::gate(&app)?),
            metrics: Arc::new(HttpMetrics::register(&app.registry)?),
            refusals: Arc::new(Refusals::register(&app.registry)?),
            app,
        })
    }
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

//! Limits the number of concurrent remote read requests.

use std::sync::Arc;

use pharos_model::metrics;
use pharos_node::flags::ReadLimits;
use prometheus::{IntGauge, Registry};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A semaphore for remote read requests, with a gauge of the running and queued ones.
#[derive(Debug)]
pub struct ReadGate {
    turns: Arc<Semaphore>,
    queries: IntGauge,
}

impl ReadGate {
    pub fn new(limits: ReadLimits, registry: &Registry) -> Result<Self, prometheus::Error> {
        let queries = metrics::gauge(
            registry,
            "prometheus_remote_read_handler_queries",
            "The current number of remote read queries that are either in execution or queued on the handler.",
        )?;
        let turns = limits.concurrent_max.unwrap_or(Semaphore::MAX_PERMITS).min(Semaphore::MAX_PERMITS);
        Ok(Self { turns: Arc::new(Semaphore::new(turns)), queries })
    }

    pub(super) async fn enter(&self) -> ReadPermit {
        self.queries.inc();
        let counted = Counted(self.queries.clone());
        let permit = Arc::clone(&self.turns).acquire_owned().await.expect("the gate is never closed");
        ReadPermit { _permit: permit, _counted: counted }
    }
}

/// A permit, which is held until the response is sent.
pub(super) struct ReadPermit {
    _permit: OwnedSemaphorePermit,
    _counted: Counted,
}

struct Counted(IntGauge);

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.dec();
    }
}

//! What is asked about series and targets rather than of their samples: each request waits for its turn, as queries do but in a line of its
//! own, and pays for what it holds.

use std::sync::Arc;

use pharos_model::metrics;
use pharos_query::QueryError;
use pharos_query::exec::context::{PHASE_EVALUATION, PHASE_QUEUE};
use pharos_query::memory::{Account, MEMORY_WAIT_MAX, MemoryKind, MemoryWaits};
use prometheus::{IntGauge, Registry};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use crate::node::App;

/// Lets so many look something up at a time; others wait, in order.
#[derive(Debug)]
pub struct LookupGate {
    turns: Semaphore,
    requests: IntGauge,
}

impl LookupGate {
    pub fn new(concurrency_max: usize, registry: &Registry) -> Result<Self, prometheus::Error> {
        let requests = metrics::gauge(
            registry,
            "pharos_metadata_requests",
            "Requests about series and targets that are being answered or wait. As many are answered at a time as queries are.",
        )?;
        Ok(Self { turns: Semaphore::new(concurrency_max.min(Semaphore::MAX_PERMITS)), requests })
    }
}

/// Counts a request as long as it lives.
struct Counted<'a>(&'a IntGauge);

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// Looks something up within the time of a query. Returns it with what pays for it, to be kept until the answer is sent. The work begins
/// anew, with another account, when others had the memory for it.
pub async fn look_up<T, W: Future<Output = Result<T, QueryError>>>(
    app: &App,
    work: impl Fn(Arc<Account>) -> W,
) -> Result<(T, Arc<Account>), QueryError> {
    app.lookups.requests.inc();
    let _counted = Counted(&app.lookups.requests);
    let ends = Instant::now() + app.flags.query_timeout;
    let timed_out = |phase| move |_| QueryError::Timeout { phase };
    let work = &work;
    let attempt = |memory: Arc<Account>| async move {
        let turn = timeout_at(ends, app.lookups.turns.acquire()).await.map_err(timed_out(PHASE_QUEUE))?;
        let _turn = turn.expect("the gate is never closed");
        let found = timeout_at(ends, work(Arc::clone(&memory))).await.map_err(timed_out(PHASE_EVALUATION))??;
        Ok((found, memory))
    };
    let waits = MemoryWaits::new(&app.memory, MemoryKind::Metadata, MEMORY_WAIT_MAX, ends);
    waits.attempts(attempt).await
}

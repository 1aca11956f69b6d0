//! Admission control for metadata lookups, which concern series and targets rather than samples. Like queries, lookups
//! wait for a slot and are charged to the memory budget, but they have their own queue.

use std::sync::Arc;
use std::time::Duration;

use pharos_memory::{Account, MemoryBudget, MemoryKind};
use pharos_model::regex::{self, OverBudget};
use pharos_model::{TenantId, metrics};
use pharos_overload::Permits;
use pharos_query::QueryError;
use pharos_query::engine::{Permit, RequestGate};
use pharos_query::exec::context::{PHASE_EVALUATION, PHASE_QUEUE};
use pharos_query::memory::{MEMORY_WAIT_MAX, MemoryWaits};
use pharos_replica::off_thread;
use prometheus::Registry;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use crate::App;
use crate::flags::ServerFlags;

/// The number of requests whose regular expressions are compiled at once.
const PARSERS_MAX: usize = 4;

/// Limits the number of concurrent lookups. Tenants share the limit fairly.
#[derive(Debug)]
pub struct LookupGate {
    turns: RequestGate,
    parsers: Arc<Semaphore>,
    memory: MemoryBudget,
    timeout: Duration,
}

impl LookupGate {
    pub fn new(flags: &ServerFlags, memory: MemoryBudget, registry: &Registry) -> Result<Self, prometheus::Error> {
        let requests = metrics::gauge(
            registry,
            "pharos_metadata_requests",
            "Series and target metadata requests that are running or queued. Their concurrency limit equals that of queries.",
        )?;
        let turns = RequestGate::new(flags.query_concurrency_max, requests);
        Ok(Self { turns, parsers: Arc::new(Semaphore::new(PARSERS_MAX)), memory, timeout: flags.query_timeout })
    }

    /// Runs a lookup within the query timeout. Returns the result and its memory account, which must be kept until the
    /// response is sent. If other requests hold the memory that it needs, the lookup is retried with a new account.
    pub async fn run<T, W: Future<Output = Result<T, QueryError>>>(
        &self,
        tenant: &TenantId,
        work: impl Fn(Arc<Account>) -> W,
    ) -> Result<(T, Arc<Account>), QueryError> {
        self.run_in_turn(|| self.turns.enter(tenant), work).await
    }

    /// Like [`Self::run`], for the state of rules, alerts or targets, which an overloaded node does not hold back.
    pub async fn run_for_status<T, W: Future<Output = Result<T, QueryError>>>(
        &self,
        tenant: &TenantId,
        work: impl Fn(Arc<Account>) -> W,
    ) -> Result<(T, Arc<Account>), QueryError> {
        self.run_in_turn(|| self.turns.enter_for_status(tenant), work).await
    }

    pub(crate) fn throttle(&self, permits: Permits) -> u64 {
        self.turns.throttle(permits)
    }

    pub(crate) fn take_busy(&self) -> Duration {
        self.turns.take_busy()
    }

    async fn run_in_turn<
        T,
        E: Future<Output = Result<Permit, QueryError>>,
        W: Future<Output = Result<T, QueryError>>,
    >(
        &self,
        enter: impl Fn() -> E,
        work: impl Fn(Arc<Account>) -> W,
    ) -> Result<(T, Arc<Account>), QueryError> {
        let _counted = self.turns.count();
        let ends = Instant::now() + self.timeout;
        let timed_out = |phase| move |_| QueryError::Timeout { phase };
        let enter = &enter;
        let work = &work;
        let attempt = |memory: Arc<Account>| async move {
            let _permit = timeout_at(ends, enter()).await.map_err(timed_out(PHASE_QUEUE))??;
            let found = timeout_at(ends, work(Arc::clone(&memory))).await.map_err(timed_out(PHASE_EVALUATION))??;
            Ok((found, memory))
        };
        let waits = MemoryWaits::new(&self.memory, MemoryKind::Metadata, MEMORY_WAIT_MAX, ends);
        waits.attempts(attempt).await
    }
}

/// Runs `parse` off the serving threads, with a budget of `bytes_max` for the regular expressions that it compiles.
/// Returns its result and the bytes that they take.
pub async fn parse_patterns<T: Send + 'static>(
    app: &App,
    bytes_max: usize,
    parse: impl FnOnce() -> T + Send + 'static,
) -> Result<(T, usize), OverBudget> {
    let turn = app.lookups.parsers.clone().acquire_owned().await.expect("the gate is never closed");
    off_thread(move || {
        // The thread holds the turn, because it keeps running if the client disconnects.
        let _turn = turn;
        regex::with_budget(bytes_max, parse)
    })
    .await
}

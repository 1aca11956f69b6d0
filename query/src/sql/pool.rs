//! Limits the number of SQL processes, shares them between tenants, and keeps a few for the next statements.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_memory::{MemoryBudget, MemoryKind};
use pharos_model::TenantId;
use prometheus::{IntCounter, IntGauge};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;

use super::process::{PROCESS_BYTES, Process};
use crate::error::QueryError;

/// The memory of one request holds the fixed charges of at least this many processes.
const PROCESSES_MIN: usize = 4;
const IDLE_MAX: usize = 4;
const IDLE_FOR: Duration = Duration::from_secs(300);

/// A process, and the task that ends it after [`IDLE_FOR`].
type Idle = (Process, JoinSet<()>);

#[derive(Clone, Debug)]
pub(crate) struct PoolMetrics {
    pub processes: IntGauge,
    pub started: IntCounter,
    pub waiting: IntGauge,
    pub refusals: IntCounter,
}

#[derive(Debug)]
pub(crate) struct Pool {
    sizes: Sizes,
    queued_max: Option<usize>,
    budget: MemoryBudget,
    slots: Arc<Semaphore>,
    /// The slots of each tenant that runs or waits, and the number of those statements.
    tenants: Mutex<HashMap<TenantId, (Arc<Semaphore>, usize)>>,
    idle: Arc<Mutex<Vec<Idle>>>,
    metrics: PoolMetrics,
}

#[derive(Debug, PartialEq, Eq)]
struct Sizes {
    process_bytes: usize,
    running_max: usize,
    running_per_tenant_max: usize,
    /// For each of the two priorities.
    idle_max: usize,
}

/// A place in the queue that becomes the right to use a process.
pub(crate) struct Slot<'a> {
    pool: &'a Pool,
    tenant: &'a TenantId,
    permits: Option<[OwnedSemaphorePermit; 2]>,
}

impl Sizes {
    /// Running processes may take half of the budget with their fixed charges, and idle ones a quarter.
    fn new(request_bytes_max: usize, concurrency: usize) -> Self {
        let process_bytes = PROCESS_BYTES.min(request_bytes_max / PROCESSES_MIN).max(1);
        let fitting = (request_bytes_max / process_bytes).max(PROCESSES_MIN);
        let running_max = fitting.min(concurrency).clamp(2, Semaphore::MAX_PERMITS);
        let running_per_tenant_max = running_max - running_max.div_ceil(4);
        Self { process_bytes, running_max, running_per_tenant_max, idle_max: IDLE_MAX.min(fitting / PROCESSES_MIN) }
    }
}

impl Pool {
    pub(crate) fn new(
        budget: MemoryBudget,
        concurrency: usize,
        queued_max: Option<usize>,
        metrics: PoolMetrics,
    ) -> Self {
        let sizes = Sizes::new(budget.account_limit(), concurrency);
        let slots = Arc::new(Semaphore::new(sizes.running_max));
        Self { sizes, queued_max, budget, slots, tenants: Mutex::default(), idle: Arc::default(), metrics }
    }

    /// Waits until the tenant may run another statement.
    pub(crate) async fn enter<'a>(&'a self, tenant: &'a TenantId) -> Result<Slot<'a>, QueryError> {
        let running_max = self.sizes.running_per_tenant_max;
        let (own, statements) = {
            let mut tenants = self.tenants.lock();
            let entry = tenants.entry(tenant.clone()).or_insert_with(|| (Arc::new(Semaphore::new(running_max)), 0));
            entry.1 += 1;
            entry.clone()
        };
        self.metrics.waiting.inc();
        let mut slot = Slot { pool: self, tenant, permits: None };
        if let Some(limit) = self.queued_max.filter(|limit| statements.saturating_sub(running_max) > *limit) {
            self.metrics.refusals.inc();
            return Err(QueryError::QueueFull { limit });
        }
        let own = own.acquire_owned().await.expect("the semaphore stays open");
        slot.permits = Some([own, Arc::clone(&self.slots).acquire_owned().await.expect("the semaphore stays open")]);
        self.metrics.waiting.dec();
        Ok(slot)
    }

    /// Returns an idle process of this priority, or starts one.
    pub(crate) fn take(&self, is_background: bool) -> Result<Process, QueryError> {
        while let Some(mut process) = self.take_idle(is_background) {
            if process.recycle() {
                return Ok(process);
            }
        }
        let memory = self.budget.account(MemoryKind::Query);
        memory.try_grow(self.sizes.process_bytes)?;
        self.metrics.started.inc();
        Process::start(memory, self.metrics.processes.clone())
            .map_err(|error| QueryError::Internal(format!("cannot start a process for the statement: {error}")))
    }

    fn take_idle(&self, is_background: bool) -> Option<Process> {
        let mut idle = self.idle.lock();
        let at = idle.iter().rposition(|(process, _)| process.is_background == is_background)?;
        Some(idle.remove(at).0)
    }

    /// Keeps a process for the next statement, or kills it.
    pub(crate) fn put_back(&self, mut process: Process) {
        if !process.recycle() {
            return;
        }
        let mut idle = self.idle.lock();
        if idle.iter().filter(|(other, _)| other.is_background == process.is_background).count() < self.sizes.idle_max {
            let id = process.id;
            let all = Arc::downgrade(&self.idle);
            let mut expiry = JoinSet::new();
            expiry.spawn(async move {
                tokio::time::sleep(IDLE_FOR).await;
                if let Some(all) = all.upgrade() {
                    all.lock().retain(|(process, _)| process.id != id);
                }
            });
            idle.push((process, expiry));
        }
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        if self.permits.take().is_none() {
            self.pool.metrics.waiting.dec();
        }
        let mut tenants = self.pool.tenants.lock();
        let (_, statements) = tenants.get_mut(self.tenant).expect("a tenant is listed while it has a slot");
        *statements -= 1;
        if *statements == 0 {
            tenants.remove(self.tenant);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_tenant_never_gets_all_processes_and_their_charges_fit_the_budget() {
        for request_bytes_max in [1 << 10, 8 << 20, 69 << 20, 1 << 30, usize::MAX / 2] {
            for concurrency in [0, 1, 2, 20, 10_000] {
                let sizes = Sizes::new(request_bytes_max, concurrency);
                assert!((1..sizes.running_max).contains(&sizes.running_per_tenant_max), "{sizes:?}");
                assert!(sizes.running_max * sizes.process_bytes <= request_bytes_max, "{sizes:?}");
                assert!((1..=request_bytes_max / 4).contains(&(sizes.idle_max * sizes.process_bytes)), "{sizes:?}");
            }
        }
    }
}

//! A limit on concurrent work, which tenants share fairly. Queries, lookups and remote reads each have their own gate.
//!
//! Each [`Class`] waits in its own queue, and a free permit goes to the first class that has a waiter. Each class may
//! always run a quarter of the limit, even while the others hold all permits. No permit therefore stands idle, and no
//! class can lock out another.
//!
//! Invariants: at most the limit plus two such quarters run at once, and a class has waiters only while it has no room.

mod queue;
mod requests;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::TenantId;
use prometheus::IntCounter;
use tokio::time::Instant;

use self::queue::{FairQueue, Ticket};
pub use self::requests::{GatedRequest, RequestGate};
use super::{Metrics, QueryOrigin};
use crate::error::QueryError;

/// The limit divided by this number is guaranteed to each class.
const GUARANTEE_DIVISOR: usize = 4;
/// A queue that empties within this time was only a burst, whatever its length.
const BURST_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    Rule,
    Request,
    /// A request of a tenant that keeps the node busy.
    Background,
    /// Such a request that had a permit before. It waits in the same queue, but a full queue does not refuse it.
    Demoted,
}

impl Class {
    pub(super) fn of(origin: Option<&QueryOrigin>) -> Self {
        if matches!(origin, Some(QueryOrigin::RuleGroup { .. })) { Self::Rule } else { Self::Request }
    }
}

#[derive(Debug)]
pub(super) struct Gate {
    state: Arc<Mutex<State>>,
    /// Maximum number of waiting requests of one tenant. Waiting rules are bounded by the number of their groups.
    queued_max: Option<usize>,
    /// Maximum number of waiting requests of all tenants, once the queue has outlasted a burst.
    backlog_max: usize,
    refused: Option<IntCounter>,
}

#[derive(Debug)]
struct State {
    permits: usize,
    rules: FairQueue,
    requests: FairQueue,
    background: FairQueue,
    /// The last time at which a request found no other waiting.
    backlog_since: Instant,
}

/// A place in the queue that becomes a permit. Dropping it gives up whichever it is.
#[derive(Debug)]
pub struct Permit {
    state: Arc<Mutex<State>>,
    tenant: TenantId,
    class: Class,
    ticket: Option<Ticket>,
}

impl Gate {
    pub(super) fn new(permits: usize, queued_max: Option<usize>, metrics: Option<&Metrics>) -> Self {
        let queue = |class| FairQueue::new(metrics.map(|metrics| metrics.queued.with_label_values(&[class])));
        let state = State {
            permits: permits.max(1),
            rules: queue("rule"),
            requests: queue("request"),
            background: queue("background"),
            backlog_since: Instant::now(),
        };
        let refused = metrics.map(|metrics| metrics.queue_refusals.clone());
        Self { state: Arc::new(Mutex::new(state)), queued_max, backlog_max: usize::MAX, refused }
    }

    pub(super) fn with_backlog_max(self, backlog_max: usize) -> Self {
        Self { backlog_max, ..self }
    }

    /// Waits for a permit. Dropping the permit releases it, and dropping the future leaves the queue.
    pub(super) async fn enter(&self, tenant: &TenantId, class: Class) -> Result<Permit, QueryError> {
        let permit = |ticket| Permit { state: Arc::clone(&self.state), tenant: tenant.clone(), class, ticket };
        let (ticket, started) = {
            let mut state = self.state.lock();
            if state.is_below_limit() || state.is_below_guarantee(class) {
                state.queue(class).start(tenant);
                return Ok(permit(None));
            }

            if state.backlog() == 0 {
                state.backlog_since = Instant::now();
            }
            if matches!(class, Class::Request | Class::Background)
                && let Some(error) = self.refusal(&state, tenant)
            {
                self.refused.iter().for_each(IntCounter::inc);
                return Err(error);
            }

            state.queue(class).push(tenant)
        };

        let permit = permit(Some(ticket));
        started.await.expect("a waiter stays in the queue until it starts or its permit is dropped");
        Ok(permit)
    }

    fn refusal(&self, state: &State, tenant: &TenantId) -> Option<QueryError> {
        let own = state.requests.waiting(tenant) + state.background.waiting(tenant);
        if let Some(limit) = self.queued_max.filter(|limit| own >= *limit) {
            return Some(QueryError::QueueFull { limit });
        }
        let waiting = state.backlog();
        let is_overloaded = waiting >= self.backlog_max && state.backlog_since.elapsed() > BURST_MAX;
        // A tenant below its share of the backlog does not pay for the others.
        let tenants = state.requests.waiting_tenants() + state.background.waiting_tenants();
        (is_overloaded && own * tenants >= self.backlog_max).then_some(QueryError::Overloaded { waiting })
    }
}

impl State {
    fn backlog(&self) -> usize {
        self.requests.all_waiting() + self.background.all_waiting()
    }

    fn queue(&mut self, class: Class) -> &mut FairQueue {
        match class {
            Class::Rule => &mut self.rules,
            Class::Request => &mut self.requests,
            Class::Background | Class::Demoted => &mut self.background,
        }
    }

    fn is_below_limit(&self) -> bool {
        self.rules.running() + self.requests.running() + self.background.running() < self.permits
    }

    fn is_below_guarantee(&mut self, class: Class) -> bool {
        self.queue(class).running() < self.permits.div_ceil(GUARANTEE_DIVISOR)
    }

    /// Passes on the permit that a query of this class has released.
    fn pass_on(&mut self, class: Class) {
        if self.is_below_guarantee(class) {
            self.queue(class).start_next();
        }
        if self.is_below_limit() && !self.rules.start_next() && !self.requests.start_next() {
            self.background.start_next();
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut state = self.state.lock();
        let queue = state.queue(self.class);
        if !self.ticket.is_some_and(|ticket| queue.cancel(&self.tenant, ticket)) {
            queue.finish(&self.tenant);
            state.pass_on(self.class);
        }
    }
}

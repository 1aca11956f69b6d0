//! A limit on concurrent work, which tenants share fairly. Queries, lookups and remote reads each have their own gate.
//!
//! Each [`Class`] waits in its own queue, and a free permit goes to the first class that has a waiter. Each class may
//! always run a quarter of the limit, even while the others hold all permits. No permit therefore stands idle, and no
//! class can lock out another. A further quarter is kept for the rules of tenants that run none, because the rules of one tenant
//! can hold all permits until they time out.
//!
//! The gate is overloaded while its [`Throttle`] holds requests back, and for a while after it has shed one. A request
//! then waits for at most [`WAIT_MAX`]. If not all can be served in time, the newest goes first, because its client is
//! the most likely to be still there. None of this applies to rules. Alerts have a throttle of their own, so that they
//! never wait for a dashboard or for the rest that follows it.
//!
//! Invariant: at most the limit plus four such quarters run at once.

mod queue;
mod requests;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::TenantId;
use pharos_overload::{Permits, Throttle};
use prometheus::IntCounter;
use tokio::time::{Instant, timeout};

use self::queue::{FairQueue, Order, Ticket};
pub use self::requests::{GatedRequest, RequestGate};
use super::{Metrics, QueryOrigin};
use crate::error::{QueryError, Shed};

/// The limit divided by this number is guaranteed to each class.
const GUARANTEE_DIVISOR: usize = 4;
/// Alerts get this multiple of the permits of other requests. They are held back too, because anybody can claim to be one.
const ALERT_PERMITS_FACTOR: f64 = 4.0;
/// A queue that empties within this time was only a burst, whatever its length.
const BURST_MAX: Duration = Duration::from_secs(5);
/// The longest wait of a request at an overloaded gate.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// A request that has waited longer checks at this interval whether an overload has begun.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
/// An overload lasts for this long after a request was shed, which covers the wait of all that arrived before it.
const OVERLOAD_LASTS: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    Rule,
    /// A request of an alert rule outside Pharos.
    Alert,
    Request,
    /// A request of a tenant that keeps the node busy.
    Background,
    /// Such a request that had a permit before. It waits in the same queue, but a full queue does not refuse it.
    Demoted,
}

impl Class {
    pub(super) fn of(origin: Option<&QueryOrigin>) -> Self {
        match origin {
            Some(QueryOrigin::RuleGroup { .. }) => Self::Rule,
            Some(QueryOrigin::HttpRequest { caller, .. }) if caller.from_alert => Self::Alert,
            _ => Self::Request,
        }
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
    alerts: FairQueue,
    requests: FairQueue,
    background: FairQueue,
    /// The last time at which a request found no other waiting.
    backlog_since: Instant,
    /// Counts the running requests of all classes but rules and alerts, and all that were shed.
    throttle: Throttle,
    alert_throttle: Throttle,
    last_shed: Option<Instant>,
    /// About how many waiting requests have started within [`BURST_MAX`], and when that was last updated.
    recent_starts: (f64, Instant),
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
        let now = Instant::now();
        let state = State {
            permits: permits.max(1),
            rules: queue("rule"),
            alerts: queue("alert"),
            requests: queue("request"),
            background: queue("background"),
            backlog_since: now,
            throttle: Throttle::new(now),
            alert_throttle: Throttle::new(now),
            last_shed: None,
            recent_starts: (0.0, now),
        };
        let refused = metrics.map(|metrics| metrics.queue_refusals.clone());
        Self { state: Arc::new(Mutex::new(state)), queued_max, backlog_max: usize::MAX, refused }
    }

    pub(super) fn with_backlog_max(self, backlog_max: usize) -> Self {
        Self { backlog_max, ..self }
    }

    /// Holds back all classes but rules. Returns the number of requests that were shed since the last call. It must be
    /// called regularly, because nothing else starts a request after the rest of a permit.
    pub(super) fn throttle(&self, permits: Permits) -> u64 {
        let now = Instant::now();
        let mut state = self.state.lock();
        let shed = state.throttle.adjust(permits, now);
        state.alert_throttle.adjust(permits.map(|permits| ALERT_PERMITS_FACTOR * permits), now);
        state.start_waiting(now);
        shed
    }

    /// Returns for how long requests other than rules have been running since the last call.
    pub(super) fn take_busy(&self) -> Duration {
        let now = Instant::now();
        let mut state = self.state.lock();
        state.throttle.take_busy(now) + state.alert_throttle.take_busy(now)
    }

    /// Waits for a permit. Dropping the permit releases it, and dropping the future leaves the queue.
    pub(super) async fn enter(&self, tenant: &TenantId, class: Class) -> Result<Permit, QueryError> {
        let permit = |ticket| Permit { state: Arc::clone(&self.state), tenant: tenant.clone(), class, ticket };
        let (ticket, mut started) = {
            let now = Instant::now();
            let mut state = self.state.lock();
            state.start_waiting(now);
            if (state.is_below_limit() || state.is_below_guarantee(class)) && state.may_start(class, now) {
                state.queue(class).start(tenant);
                if let Some(throttle) = state.throttle_of(class) {
                    throttle.start(now);
                }
                return Ok(permit(None));
            }

            if state.backlog() == 0 {
                state.backlog_since = now;
            }
            if matches!(class, Class::Alert | Class::Request | Class::Background)
                && let Some(error) = self.refusal(&state, tenant, class)
            {
                return Err(self.refuse(&mut state, error));
            }

            let place = state.queue(class).push(tenant);
            if class == Class::Rule {
                state.start_waiting(now);
            }
            place
        };

        let permit = permit(Some(ticket));
        let mut patience = WAIT_MAX;
        while timeout(patience, &mut started).await.is_err() {
            let mut state = self.state.lock();
            if class != Class::Rule && state.is_overloaded(Instant::now()) {
                return Err(self.refuse(&mut state, QueryError::Overloaded(Shed::Waited)));
            }
            patience = RECHECK_INTERVAL;
        }
        Ok(permit)
    }

    fn refuse(&self, state: &mut State, error: QueryError) -> QueryError {
        self.refused.iter().for_each(IntCounter::inc);
        if matches!(error, QueryError::Overloaded(_)) {
            state.throttle.count_shed();
            state.last_shed = Some(Instant::now());
        }
        error
    }

    fn refusal(&self, state: &State, tenant: &TenantId, class: Class) -> Option<QueryError> {
        // Dashboards that wait take no place from alerts.
        let alerts = [&state.alerts];
        let requests = [&state.requests, &state.background];
        let queues = if class == Class::Alert { alerts.as_slice() } else { requests.as_slice() };

        let own: usize = queues.iter().map(|queue| queue.waiting(tenant)).sum();
        if let Some(limit) = self.queued_max.filter(|limit| own >= *limit) {
            return Some(QueryError::QueueFull { limit });
        }

        let waiting: usize = queues.iter().map(|queue| queue.all_waiting()).sum();
        let is_overloaded = waiting >= self.backlog_max && state.backlog_since.elapsed() > BURST_MAX;
        // A tenant below its share of the backlog does not pay for the others.
        let tenants: usize = queues.iter().map(|queue| queue.waiting_tenants()).sum();
        (is_overloaded && own * tenants >= self.backlog_max)
            .then_some(QueryError::Overloaded(Shed::Backlog { waiting }))
    }
}

impl State {
    fn backlog(&self) -> usize {
        self.alerts.all_waiting() + self.requests.all_waiting() + self.background.all_waiting()
    }

    fn queue(&mut self, class: Class) -> &mut FairQueue {
        match class {
            Class::Rule => &mut self.rules,
            Class::Alert => &mut self.alerts,
            Class::Request => &mut self.requests,
            Class::Background | Class::Demoted => &mut self.background,
        }
    }

    fn throttle_of(&mut self, class: Class) -> Option<&mut Throttle> {
        match class {
            Class::Rule => None,
            Class::Alert => Some(&mut self.alert_throttle),
            Class::Request | Class::Background | Class::Demoted => Some(&mut self.throttle),
        }
    }

    fn running(&self) -> usize {
        self.rules.running() + self.alerts.running() + self.requests.running() + self.background.running()
    }

    fn is_below_limit(&self) -> bool {
        self.running() < self.permits
    }

    fn is_below_guarantee(&mut self, class: Class) -> bool {
        self.queue(class).running() < self.permits.div_ceil(GUARANTEE_DIVISOR)
    }

    fn may_start(&mut self, class: Class, now: Instant) -> bool {
        self.throttle_of(class).is_none_or(|throttle| throttle.has_room(now))
    }

    fn is_overloaded(&self, now: Instant) -> bool {
        self.throttle.holds_back() || self.last_shed.is_some_and(|shed| now < shed + OVERLOAD_LASTS)
    }

    /// Starts the waiting queries for which there is room.
    fn start_waiting(&mut self, now: Instant) {
        while let Some(class) = self.next_class(now) {
            if let Some(throttle) = self.throttle_of(class) {
                throttle.start(now);
            }
            let order = if class == Class::Rule { Order::OldestFirst } else { self.count_request_start(now) };
            self.queue(class).start_next(order);
        }
    }

    fn next_class(&mut self, now: Instant) -> Option<Class> {
        if self.rules.has_idle_tenant() && self.running() < self.permits + self.permits.div_ceil(GUARANTEE_DIVISOR) {
            return Some(Class::Rule);
        }

        let mut first = None;
        for class in [Class::Rule, Class::Alert, Class::Request, Class::Background] {
            if self.queue(class).all_waiting() > 0 && self.may_start(class, now) {
                if self.is_below_guarantee(class) {
                    return Some(class);
                }
                first = first.or(Some(class));
            }
        }
        first.filter(|_| self.is_below_limit())
    }

    /// Counts the start of a waiting request, and returns which one it should be. A queue that moves quickly stays in
    /// order, because the same clients would otherwise be passed over again and again.
    fn count_request_start(&mut self, now: Instant) -> Order {
        let (starts, updated) = self.recent_starts;
        let starts = 1.0 + starts * (-now.saturating_duration_since(updated).div_duration_f64(BURST_MAX)).exp();
        self.recent_starts = (starts, now);

        let is_too_long = self.backlog() as f64 > starts;
        if is_too_long && self.is_overloaded(now) { Order::NewestFirst } else { Order::OldestFirst }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut state = self.state.lock();
        let queue = state.queue(self.class);
        if !self.ticket.is_some_and(|ticket| queue.cancel(&self.tenant, ticket)) {
            queue.finish(&self.tenant);
            let now = Instant::now();
            if let Some(throttle) = state.throttle_of(self.class) {
                throttle.finish(now);
            }
            state.start_waiting(now);
        }
    }
}

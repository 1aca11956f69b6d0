//! Lets requests wait for their turn. Thousands of senders arrive together after a restart. Waiting costs nothing, but
//! each refusal costs a retry, and enough of those keep the node from the requests that it has admitted.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::TenantId;
use pharos_overload::{Permits, Throttle};
use prometheus::IntGauge;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::InFlight;
use crate::receive::WriteError;

/// Maximum time that a request waits. With the time that the store may take, it is within the 30 s of Prometheus.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// What a refusal costs the sender of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RefusalCost {
    /// It has no queue, and discards its samples after a few seconds.
    Loss,
    /// It keeps its samples, and retries.
    Delay,
}

#[derive(Debug)]
pub(in crate::receive) struct Gate {
    state: Mutex<State>,
    waiting_max: usize,
    waiting: IntGauge,
}

#[derive(Debug)]
struct State {
    in_flight: InFlight,
    throttle: Throttle,
    /// The oldest first. A request that has given up stays until it is first.
    queue: VecDeque<Waiter>,
}

#[derive(Debug)]
struct Waiter {
    tenant: TenantId,
    cost: RefusalCost,
    /// Dropping it refuses the request.
    grant: oneshot::Sender<Place>,
}

/// The place of a request among those in flight. Dropping it passes it on.
#[derive(Debug)]
pub(in crate::receive) struct Place {
    gate: Arc<Gate>,
    tenant: TenantId,
}

impl Gate {
    pub(in crate::receive) fn new(limit: usize, waiting_max: usize, waiting: IntGauge) -> Arc<Self> {
        let state =
            State { in_flight: InFlight::new(limit), throttle: Throttle::new(Instant::now()), queue: VecDeque::new() };
        Arc::new(Self { state: Mutex::new(state), waiting_max, waiting })
    }

    /// Fails if too many requests are waiting, or if no place becomes free in time.
    pub(in crate::receive) async fn enter(
        self: &Arc<Self>,
        tenant: &TenantId,
        cost: RefusalCost,
    ) -> Result<Place, WriteError> {
        let turn = {
            let mut state = self.state.lock();
            // A permit that has rested belongs to those who have waited for it.
            let would_overtake = state.throttle.holds_back() && !state.queue.is_empty();
            if !would_overtake && state.admit(tenant) {
                return Ok(self.place(tenant.clone()));
            }
            state.drop_abandoned();
            if state.queue.len() >= self.waiting_max && !state.displace(tenant, cost) {
                return Err(state.refuse());
            }
            let (grant, turn) = oneshot::channel();
            state.queue.push_back(Waiter { tenant: tenant.clone(), cost, grant });
            self.waiting.set(state.queue.len() as i64);
            turn
        };
        let place = tokio::time::timeout(WAIT_MAX, turn).await.ok().and_then(Result::ok);
        place.ok_or_else(|| self.state.lock().refuse())
    }

    /// Holds back requests, and returns how many were refused since the last call. It must be called regularly, because
    /// nothing else starts a request after the rest of a permit.
    pub(in crate::receive) fn throttle(self: &Arc<Self>, permits: Permits) -> u64 {
        let refused = self.state.lock().throttle.adjust(permits, Instant::now());
        self.admit_waiting();
        refused
    }

    fn admit_waiting(self: &Arc<Self>) {
        let mut state = self.state.lock();
        let admitted: Vec<_> = std::iter::from_fn(|| state.admit_next()).collect();
        self.waiting.set(state.queue.len() as i64);
        drop(state);

        for Waiter { tenant, grant, .. } in admitted {
            // If the request has just given up, the place is dropped and so goes to the next one.
            let _ = grant.send(self.place(tenant));
        }
    }

    fn place(self: &Arc<Self>, tenant: TenantId) -> Place {
        Place { gate: self.clone(), tenant }
    }
}

impl State {
    fn refuse(&mut self) -> WriteError {
        self.throttle.count_shed();
        if self.throttle.holds_back() { WriteError::Shed } else { WriteError::Busy { max: self.in_flight.limit } }
    }

    fn admit(&mut self, tenant: &TenantId) -> bool {
        let now = Instant::now();
        let is_admitted = self.throttle.has_room(now) && self.in_flight.admit(tenant);
        if is_admitted {
            self.throttle.start(now);
        }
        is_admitted
    }

    /// Refuses the tenant's oldest request for which that costs less, and returns whether there was one.
    fn displace(&mut self, tenant: &TenantId, cost: RefusalCost) -> bool {
        if cost == RefusalCost::Delay {
            return false;
        }
        let position =
            self.queue.iter().position(|waiter| waiter.cost == RefusalCost::Delay && waiter.tenant == *tenant);
        position.and_then(|position| self.queue.remove(position)).is_some()
    }

    fn admit_next(&mut self) -> Option<Waiter> {
        self.drop_abandoned();
        let position = if self.throttle.holds_back() { self.next_under_overload()? } else { 0 };
        let tenant = self.queue.get(position)?.tenant.clone();
        if self.admit(&tenant) { self.queue.remove(position) } else { None }
    }

    /// Returns the position of the newest request of the tenant with the fewest, so that a flood sheds only itself.
    /// Requests that would be lost go before the others of their tenant, which do not count against them.
    fn next_under_overload(&mut self) -> Option<usize> {
        if !self.throttle.has_room(Instant::now()) {
            return None;
        }
        self.queue.retain(|waiter| !waiter.grant.is_closed());

        let mut all = HashMap::<&TenantId, usize>::new();
        let mut at_risk = HashMap::<&TenantId, usize>::new();
        for Waiter { tenant, cost, .. } in &self.queue {
            *all.entry(tenant).or_default() += 1;
            if *cost == RefusalCost::Loss {
                *at_risk.entry(tenant).or_default() += 1;
            }
        }

        (0..self.queue.len()).rev().min_by_key(|position| {
            let Waiter { tenant, cost, .. } = &self.queue[*position];
            let counts = if *cost == RefusalCost::Loss { &at_risk } else { &all };
            (counts[tenant], *cost)
        })
    }

    fn drop_abandoned(&mut self) {
        while self.queue.pop_front_if(|waiter| waiter.grant.is_closed()).is_some() {}
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut state = self.gate.state.lock();
        state.in_flight.release(&self.tenant);
        state.throttle.finish(Instant::now());
        drop(state);
        self.gate.admit_waiting();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::poll;

    use super::RefusalCost::{Delay, Loss};
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn requests_get_a_place_in_their_order_within_the_bounds_on_waiting() {
        let gate = Gate::new(1, 3, IntGauge::new("waiting", "help").unwrap());
        let tenant = TenantId::anonymous();
        let running = gate.enter(&tenant, Delay).await;
        let mut canceled = Box::pin(gate.enter(&tenant, Delay));
        let mut first = pin!(gate.enter(&tenant, Delay));
        let mut second = pin!(gate.enter(&tenant, Delay));
        assert!(poll!(&mut canceled).is_pending() && poll!(&mut first).is_pending() && poll!(&mut second).is_pending());
        assert!(gate.enter(&tenant, Delay).await.is_err(), "the queue is full");

        drop(canceled);
        drop(running);
        let running = first.await;
        assert!(running.is_ok());
        assert!(second.await.is_err(), "no place became free in time");

        drop(running);
        assert_eq!((gate.state.lock().in_flight.total, gate.waiting.get()), (0, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_throttle_serves_the_quiet_tenant_first_and_then_the_newest_request() {
        let gate = Gate::new(256, 10, IntGauge::new("waiting", "help").unwrap());
        let [busy, quiet] = ["busy", "quiet"].map(|name| TenantId::new(name).unwrap());
        gate.throttle(Some(1.0));
        let running = gate.enter(&busy, Delay).await.unwrap();
        let mut waiting = [&busy, &quiet, &busy].map(|tenant| Box::pin(gate.enter(tenant, Delay)));
        for request in &mut waiting {
            assert!(poll!(request).is_pending());
        }

        let [oldest, of_quiet, newest] = waiting;
        drop(running);
        drop(of_quiet.await.unwrap());
        let _running = newest.await.unwrap();
        assert!(matches!(oldest.await, Err(WriteError::Shed)));

        assert_eq!(gate.throttle(None), 1);
        assert!(gate.enter(&busy, Delay).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn senders_without_a_queue_are_shed_last() {
        let gate = Gate::new(256, 3, IntGauge::new("waiting", "help").unwrap());
        let tenant = TenantId::anonymous();
        gate.throttle(Some(1.0));
        let running = gate.enter(&tenant, Delay).await.unwrap();
        let mut waiting = [Loss, Delay, Delay, Loss].map(|cost| Box::pin(gate.enter(&tenant, cost)));
        for request in &mut waiting {
            assert!(poll!(request).is_pending());
        }

        let [oldest, displaced, passed_over, newest] = waiting;
        assert!(matches!(displaced.await, Err(WriteError::Shed)), "the queue was full");
        drop(running);
        drop(newest.await.unwrap());
        let _running = oldest.await.unwrap();
        assert!(matches!(passed_over.await, Err(WriteError::Shed)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_from_senders_without_a_queue_does_not_shed_a_quiet_tenant() {
        let gate = Gate::new(256, 10, IntGauge::new("waiting", "help").unwrap());
        let [busy, quiet] = ["busy", "quiet"].map(|name| TenantId::new(name).unwrap());
        gate.throttle(Some(1.0));
        let running = gate.enter(&busy, Loss).await.unwrap();
        let requests = [(&quiet, Delay), (&busy, Loss), (&busy, Loss)];
        let mut waiting = requests.map(|(tenant, cost)| Box::pin(gate.enter(tenant, cost)));
        for request in &mut waiting {
            assert!(poll!(request).is_pending());
        }

        drop(running);
        assert!(waiting[0].as_mut().await.is_ok());
    }
}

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

/// Maximum time that a request waits. With the time that the store may take, it is within the 30 s of most senders.
const WAIT_MAX: Duration = Duration::from_secs(5);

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
    queue: VecDeque<(TenantId, oneshot::Sender<Place>)>,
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
    pub(in crate::receive) async fn enter(self: &Arc<Self>, tenant: &TenantId) -> Result<Place, WriteError> {
        let turn = {
            let mut state = self.state.lock();
            // A permit that has rested belongs to those who have waited for it.
            let would_overtake = state.throttle.holds_back() && !state.queue.is_empty();
            if !would_overtake && state.admit(tenant) {
                return Ok(self.place(tenant.clone()));
            }
            state.drop_abandoned();
            if state.queue.len() >= self.waiting_max {
                return Err(state.refuse());
            }
            let (grant, turn) = oneshot::channel();
            state.queue.push_back((tenant.clone(), grant));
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

        for (tenant, grant) in admitted {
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

    fn admit_next(&mut self) -> Option<(TenantId, oneshot::Sender<Place>)> {
        self.drop_abandoned();
        let position = if self.throttle.holds_back() { self.next_under_overload()? } else { 0 };
        let tenant = self.queue.get(position)?.0.clone();
        if self.admit(&tenant) { self.queue.remove(position) } else { None }
    }

    /// Returns the position of the newest request of the tenant with the fewest, so that a flood sheds only itself.
    fn next_under_overload(&mut self) -> Option<usize> {
        if !self.throttle.has_room(Instant::now()) {
            return None;
        }
        self.queue.retain(|(_, grant)| !grant.is_closed());

        let mut counts = HashMap::<&TenantId, usize>::new();
        for (tenant, _) in &self.queue {
            *counts.entry(tenant).or_default() += 1;
        }
        (0..self.queue.len()).rev().min_by_key(|position| counts[&self.queue[*position].0])
    }

    fn drop_abandoned(&mut self) {
        while self.queue.pop_front_if(|(_, grant)| grant.is_closed()).is_some() {}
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

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn requests_get_a_place_in_their_order_within_the_bounds_on_waiting() {
        let gate = Gate::new(1, 3, IntGauge::new("waiting", "help").unwrap());
        let tenant = TenantId::anonymous();
        let running = gate.enter(&tenant).await;
        let mut canceled = Box::pin(gate.enter(&tenant));
        let mut first = pin!(gate.enter(&tenant));
        let mut second = pin!(gate.enter(&tenant));
        assert!(poll!(&mut canceled).is_pending() && poll!(&mut first).is_pending() && poll!(&mut second).is_pending());
        assert!(gate.enter(&tenant).await.is_err(), "the queue is full");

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
        let running = gate.enter(&busy).await.unwrap();
        let mut waiting = [&busy, &quiet, &busy].map(|tenant| Box::pin(gate.enter(tenant)));
        for request in &mut waiting {
            assert!(poll!(request).is_pending());
        }

        let [oldest, of_quiet, newest] = waiting;
        drop(running);
        drop(of_quiet.await.unwrap());
        let _running = newest.await.unwrap();
        assert!(matches!(oldest.await, Err(WriteError::Shed)));

        assert_eq!(gate.throttle(None), 1);
        assert!(gate.enter(&busy).await.is_ok());
    }
}

//! Lets requests wait for their turn. Thousands of senders arrive together after a restart. Waiting costs nothing, but
//! each refusal costs a retry, and enough of those keep the node from the requests that it has admitted.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::TenantId;
use prometheus::IntGauge;
use tokio::sync::oneshot;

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
        let state = State { in_flight: InFlight::new(limit), queue: VecDeque::new() };
        Arc::new(Self { state: Mutex::new(state), waiting_max, waiting })
    }

    /// Fails if too many requests are waiting, or if no place becomes free in time.
    pub(in crate::receive) async fn enter(self: &Arc<Self>, tenant: &TenantId) -> Result<Place, WriteError> {
        let turn = {
            let mut state = self.state.lock();
            if state.in_flight.admit(tenant) {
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

    fn place(self: &Arc<Self>, tenant: TenantId) -> Place {
        Place { gate: self.clone(), tenant }
    }
}

impl State {
    fn refuse(&mut self) -> WriteError {
        WriteError::Busy { max: self.in_flight.limit }
    }

    fn drop_abandoned(&mut self) {
        while self.queue.pop_front_if(|(_, grant)| grant.is_closed()).is_some() {}
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut state = self.gate.state.lock();
        state.in_flight.release(&self.tenant);
        state.drop_abandoned();
        let State { in_flight, queue } = &mut *state;
        let next = queue.pop_front_if(|(tenant, _)| in_flight.admit(tenant));
        self.gate.waiting.set(queue.len() as i64);
        drop(state);

        if let Some((tenant, grant)) = next {
            // If the request has just given up, the place is dropped and so goes to the next one.
            let _ = grant.send(self.gate.place(tenant));
        }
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
}

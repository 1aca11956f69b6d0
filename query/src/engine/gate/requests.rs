//! The gate for requests other than queries. Only requests for the status can exceed its limit.

use std::time::Duration;

use pharos_model::TenantId;
use pharos_overload::Permits;
use prometheus::IntGauge;

use super::{Class, Gate, Permit};
use crate::error::QueryError;

/// Limits the number of concurrent requests. A free permit goes to the waiting tenant that runs the fewest.
#[derive(Debug)]
pub struct RequestGate {
    gate: Gate,
    requests: IntGauge,
}

/// A guard that counts a request as running or queued until it is dropped.
#[derive(Debug)]
pub struct GatedRequest(IntGauge);

impl RequestGate {
    /// `requests` is the gauge of the running and queued requests.
    pub fn new(permits: usize, requests: IntGauge) -> Self {
        Self { gate: Gate::new(permits, None, None), requests }
    }

    /// Counts a request, which may enter several times if it is retried.
    pub fn count(&self) -> GatedRequest {
        self.requests.inc();
        GatedRequest(self.requests.clone())
    }

    /// Waits for a permit. Dropping the permit releases it, and dropping the future leaves the queue.
    /// It fails only under overload.
    pub async fn enter(&self, tenant: &TenantId) -> Result<Permit, QueryError> {
        self.gate.enter(tenant, Class::Request).await
    }

    /// Like [`Self::enter`], for a request that shows the state of rules, alerts or targets. It is never held back,
    /// because people need it to understand an overload.
    pub async fn enter_for_status(&self, tenant: &TenantId) -> Result<Permit, QueryError> {
        self.gate.enter(tenant, Class::Rule).await
    }

    /// Holds back requests, and returns how many were shed since the last call. It must be called regularly.
    pub fn throttle(&self, permits: Permits) -> u64 {
        self.gate.throttle(permits)
    }

    /// Returns for how long requests that can be held back have been running since the last call.
    pub fn take_busy(&self) -> Duration {
        self.gate.take_busy()
    }
}

impl Drop for GatedRequest {
    fn drop(&mut self) {
        self.0.dec();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_backlog_of_one_tenant_does_not_delay_the_lookups_of_another() {
        let gate = RequestGate::new(4, IntGauge::new("requests", "Requests.").unwrap());
        let [busy, quiet] = ["busy", "quiet"].map(|name| TenantId::new(name).unwrap());
        let mut running: Vec<_> = (0..4).map(|_| gate.enter(&busy).now_or_never().unwrap()).collect();
        let mut backlog: Vec<_> = (0..100).map(|_| Box::pin(gate.enter(&busy))).collect();
        assert!(backlog.iter_mut().all(|lookup| lookup.now_or_never().is_none()));
        let mut lookup = Box::pin(gate.enter(&quiet));
        assert!(lookup.as_mut().now_or_never().is_none(), "the limit holds for all tenants together");

        running.pop();
        let permit = lookup.now_or_never().expect("the first free permit goes to the tenant that runs nothing");
        assert!(backlog.iter_mut().all(|lookup| lookup.now_or_never().is_none()));
        drop(permit);
        assert!(backlog[0].as_mut().now_or_never().is_some());
    }
}

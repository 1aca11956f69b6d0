//! The registration of a query, and its wait for a concurrency slot.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Once;
use pharos_model::TenantId;
use pharos_overload::Decision;

use super::active::Listed;
use super::gate::{Class, Permit};
use super::metrics::{QueryPhase, RunningQuery};
use super::tenant_load::Counted;
use super::{Engine, QueryOptions, Times};
use crate::error::QueryError;
use crate::exec::context::PHASE_QUEUE;
use crate::priority::Priority;

impl Engine {
    /// Registers a query. Also returns its options, adjusted to its step and its source.
    pub(super) fn begin(
        &self,
        tenant: &TenantId,
        text: &str,
        times: Times,
        mut options: QueryOptions,
    ) -> (RegisteredQuery, QueryOptions) {
        if options.source.is_some() {
            options.bypass_cache = true;
            options.shared_scans = None;
        }

        let timeout = options.timeout.map_or(self.options.timeout, |own| own.min(self.options.timeout));
        let started = self.clock.monotonic();
        let ends = tokio::time::Instant::now() + timeout;

        // The text of a cross-tenant query must not appear in the list of one of its tenants.
        let shared = options.scope.as_ref().filter(|scope| scope.is_cross_tenant() && scope.first() == tenant);
        let owner = shared.map_or_else(|| tenant.to_string(), ToString::to_string);
        let listed = self.active.add(owner, text, times, &self.clock, options.origin.clone());

        let registered = RegisteredQuery {
            started,
            ends,
            deadline: started + timeout,
            listed,
            usage: Once::new(),
            class: Class::of(options.origin.as_deref()),
            is_background: AtomicBool::new(false),
            is_demoted: AtomicBool::new(false),
            _counted: self.metrics.begin(),
        };
        (registered, QueryOptions { resolution: options.resolution.at_step(times.step_ms), ..options })
    }

    /// Holds back all queries but those of rules, and returns how many were shed since the last call. It must be called
    /// regularly.
    pub fn throttle(&self, decision: &Decision) -> u64 {
        let refused = self.gate.throttle(decision.queries);
        refused + if decision.cancels_queries { self.active.shed_surplus() } else { 0 }
    }

    /// Returns for how long queries other than those of rules have been running since the last call.
    pub fn take_busy(&self) -> Duration {
        self.gate.take_busy()
    }

    /// Waits for a concurrency slot.
    pub(super) async fn turn<'a>(
        &'a self,
        registered: &'a RegisteredQuery,
        tenant: &'a TenantId,
    ) -> Result<QueryPermit<'a>, QueryError> {
        let arrived = self.clock.monotonic();
        let loads = self.loads_for(registered);
        let is_demoted = registered.is_demoted.load(Ordering::Relaxed);
        let is_busy = |now| is_demoted || loads.is_some_and(|loads| loads.is_busy(tenant, now));
        let class = match (is_demoted, is_busy(arrived)) {
            // The dashboards of its tenant cost an alert its threads, but not its place in the queue.
            _ if registered.class == Class::Alert => Class::Alert,
            (true, _) => Class::Demoted,
            (false, true) => Class::Background,
            (false, false) => registered.class,
        };

        let entered = self.gate.enter(tenant, class);
        let permit = tokio::time::timeout_at(registered.ends, entered).await.map_err(over_time(PHASE_QUEUE))??;
        let queued = self.clock.monotonic().saturating_sub(arrived);
        self.metrics.took(QueryPhase::QueueTime, queued);

        registered.listed.set_runs(true);
        let is_background = is_busy(arrived + queued);
        registered.is_background.store(is_background, Ordering::Relaxed);
        self.metrics.background.inc_by(is_background.into());

        let load = loads.map(|loads| loads.count(tenant, &*self.clock));
        let started = arrived + queued;
        Ok(QueryPermit {
            queued,
            started,
            engine: self,
            tenant,
            listed: &registered.listed,
            _load: load,
            _permit: permit,
        })
    }
}

pub(super) fn over_time(phase: &'static str) -> impl Fn(tokio::time::error::Elapsed) -> QueryError {
    move |_| QueryError::Timeout { phase }
}

/// An active query, either queued or running.
pub(super) struct RegisteredQuery {
    pub started: Duration,
    pub ends: tokio::time::Instant,
    /// The query's deadline as a reading of the engine's monotonic clock. `ends` is the same moment for tokio's timers.
    pub deadline: Duration,
    pub listed: Listed,
    /// Ensures that metric usage is recorded once, however often the query is retried.
    pub usage: Once,
    /// Its class while its tenant is not busy.
    pub class: Class,
    /// Whether its tenant was busy when it got its permit.
    pub is_background: AtomicBool,
    /// Whether it was started again because its tenant became busy.
    pub is_demoted: AtomicBool,
    _counted: RunningQuery,
}

impl RegisteredQuery {
    /// Returns the priority with which the query has got its permit.
    pub(super) fn priority(&self) -> Priority {
        if self.is_background.load(Ordering::Relaxed) {
            Priority::Background
        } else if self.class == Class::Rule {
            Priority::Rule
        } else {
            Priority::Request
        }
    }
}

/// A query's concurrency slot, released on drop.
pub(super) struct QueryPermit<'a> {
    pub queued: Duration,
    started: Duration,
    engine: &'a Engine,
    tenant: &'a TenantId,
    listed: &'a Listed,
    _load: Option<Counted<'a>>,
    _permit: Permit,
}

impl Drop for QueryPermit<'_> {
    fn drop(&mut self) {
        self.listed.set_runs(false);
        if let Some(observer) = &self.engine.observer {
            observer.ran(self.tenant, self.engine.clock.monotonic().saturating_sub(self.started));
        }
    }
}

//! Limits and counts the backtests of this node.

use std::sync::Arc;

use parking_lot::Mutex;
use pharos_model::{TenantId, metrics};
use prometheus::{IntCounterVec, IntGauge, Registry};

use crate::alerting::replay::ReplayRefused;

const RUNNING_MAX: usize = 4;
const RUNNING_PER_TENANT_MAX: usize = 2;

#[derive(Clone, Debug)]
pub struct BacktestGate {
    /// The tenant of each running backtest.
    tenants: Arc<Mutex<Vec<TenantId>>>,
    running: IntGauge,
    outcomes: IntCounterVec,
}

pub(super) struct Permit {
    gate: BacktestGate,
    tenant: TenantId,
    outcome: &'static str,
}

impl BacktestGate {
    pub fn register(registry: &Registry) -> prometheus::Result<Self> {
        let running = metrics::gauge(registry, "pharos_backtests_running", "Backtests that this node is running.")?;
        let help = "Backtests that have ended, or were refused because too many were running.";
        let outcomes = metrics::counters(registry, "pharos_backtests_total", help, &["outcome"])?;
        for outcome in ["success", "failed", "timeout", "canceled", "refused"] {
            outcomes.with_label_values(&[outcome]).reset();
        }
        Ok(Self { tenants: Arc::default(), running, outcomes })
    }

    pub(super) fn enter(&self, tenant: &TenantId) -> Result<Permit, String> {
        let mut tenants = self.tenants.lock();
        if tenants.len() >= RUNNING_MAX || tenants.iter().filter(|it| *it == tenant).count() >= RUNNING_PER_TENANT_MAX {
            self.outcomes.with_label_values(&["refused"]).inc();
            return Err(format!(
                "a node runs at most {RUNNING_MAX} backtests, and {RUNNING_PER_TENANT_MAX} for one tenant: try again later"
            ));
        }
        tenants.push(tenant.clone());
        self.running.inc();
        Ok(Permit { gate: self.clone(), tenant: tenant.clone(), outcome: "canceled" })
    }
}

impl Permit {
    pub(super) fn set_outcome<T>(&mut self, result: &Result<T, ReplayRefused>) {
        self.outcome = match result {
            Ok(_) => "success",
            Err(ReplayRefused::Timeout { .. }) => "timeout",
            Err(_) => "failed",
        };
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut tenants = self.gate.tenants.lock();
        if let Some(at) = tenants.iter().position(|tenant| *tenant == self.tenant) {
            tenants.swap_remove(at);
        }
        self.gate.running.dec();
        self.gate.outcomes.with_label_values(&[self.outcome]).inc();
    }
}

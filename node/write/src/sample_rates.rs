//! Measures what this node does for each tenant per second, over about the last minute, and passes the totals on to the
//! metrics.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::TenantId;

use crate::tenant_metrics::TenantMetrics;

const WINDOW_SECONDS: u64 = 60;
/// Maximum number of tenants in a window. A client can name any number of tenants that do not exist.
const TENANTS_MAX: usize = 100_000;

/// The work of this node for each tenant.
#[derive(Debug, Default)]
pub struct WriteRates {
    /// The stored samples.
    pub all: SampleRates,
    pub of_rules: SampleRates,
    pub(crate) of_pushes: SampleRates,
    pub(crate) push_requests: SampleRates,
    pub(crate) query_micros: SampleRates,
    pub metrics: TenantMetrics,
}

impl WriteRates {
    pub(crate) fn count_stored(&self, tenant: &TenantId, samples: usize, now: Duration) {
        self.all.add(tenant, samples, now);
        self.metrics.count_samples(tenant, samples);
    }

    /// Counts a push that the tenant's rate limits have admitted, with the samples that it has stored.
    pub fn count_push(&self, tenant: &TenantId, samples: usize, now: Duration) {
        self.of_pushes.add(tenant, samples, now);
        self.push_requests.add(tenant, 1, now);
    }

    /// Counts the stored samples of a split push, which is no request of the tenant.
    pub fn count_share(&self, tenant: &TenantId, samples: usize, now: Duration) {
        self.of_pushes.add(tenant, samples, now);
    }

    pub fn count_query(&self, tenant: &TenantId, duration: Duration, now: Duration) {
        self.query_micros.add(tenant, duration.as_micros() as usize, now);
        self.metrics.count_query_time(tenant, duration);
    }

    pub(crate) fn forget(&self, tenant: &TenantId) {
        for rates in [&self.all, &self.of_rules, &self.of_pushes, &self.push_requests, &self.query_micros] {
            rates.remove(tenant);
        }
        self.metrics.forget(tenant);
    }
}

/// A tenant has no entry once it has been idle for two windows. All times are monotonic.
#[derive(Debug, Default)]
pub struct SampleRates(Mutex<Windows>);

#[derive(Debug, Default)]
struct Windows {
    number: u64,
    current: HashMap<TenantId, usize>,
    previous: HashMap<TenantId, usize>,
}

impl SampleRates {
    pub fn add(&self, tenant: &TenantId, samples: usize, now: Duration) {
        let mut windows = self.0.lock();
        windows.advance(now);
        if windows.current.len() < TENANTS_MAX || windows.current.contains_key(tenant) {
            *windows.current.entry(tenant.clone()).or_default() += samples;
        }
    }

    pub(crate) fn remove(&self, tenant: &TenantId) {
        let mut windows = self.0.lock();
        windows.current.remove(tenant);
        windows.previous.remove(tenant);
    }

    /// Returns the samples per second of each tenant that has written lately.
    pub(crate) fn all(&self, now: Duration) -> HashMap<TenantId, f64> {
        let mut windows = self.0.lock();
        windows.advance(now);
        let mut rates = HashMap::<TenantId, f64>::new();
        let seconds = WINDOW_SECONDS as f64;
        let overlap = 1.0 - (now.as_secs_f64() / seconds).fract();
        for (window, weight) in [(&windows.current, 1.0), (&windows.previous, overlap)] {
            for (tenant, samples) in window {
                *rates.entry(tenant.clone()).or_default() += *samples as f64 * weight / seconds;
            }
        }
        rates
    }
}

impl Windows {
    fn advance(&mut self, now: Duration) {
        let number = now.as_secs() / WINDOW_SECONDS;
        if number > self.number {
            let ended = std::mem::take(&mut self.current);
            self.previous = if number == self.number + 1 { ended } else { HashMap::new() };
            self.number = number;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_fades_within_two_minutes() {
        let rates = SampleRates::default();
        let tenant = TenantId::anonymous();
        (0..60).for_each(|second| rates.add(&tenant, 10, Duration::from_secs(second)));
        let seen = [60, 90, 120].map(|second| rates.all(Duration::from_secs(second)).get(&tenant).copied());
        assert_eq!(seen, [Some(10.0), Some(5.0), None]);
    }
}

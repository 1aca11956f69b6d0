//! Measures how many samples per second this node stores for each tenant, over about the last minute.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::TenantId;

const WINDOW_SECONDS: u64 = 60;

/// The samples that this node has stored.
#[derive(Debug, Default)]
pub struct WriteRates {
    pub all: SampleRates,
    pub of_rules: SampleRates,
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
        *windows.current.entry(tenant.clone()).or_default() += samples;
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
        let (mut rates, seconds) = (HashMap::<TenantId, f64>::new(), WINDOW_SECONDS as f64);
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
        let (rates, tenant) = (SampleRates::default(), TenantId::anonymous());
        (0..60).for_each(|second| rates.add(&tenant, 10, Duration::from_secs(second)));
        let seen = [60, 90, 120].map(|second| rates.all(Duration::from_secs(second)).get(&tenant).copied());
        assert_eq!(seen, [Some(10.0), Some(5.0), None]);
    }
}

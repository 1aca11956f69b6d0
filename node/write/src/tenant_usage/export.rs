//! Measures this node's part of each tenant's usage for the metrics. Only leaders count series, so that a sum over all
//! nodes counts each once.

use std::collections::HashMap;
use std::time::Duration;

use pharos_model::TenantId;
use pharos_replica::off_thread;

use super::{TenantUsage, UsageSource};
use crate::tenant_metrics::{LimitUsage, Measured};

const INTERVAL: Duration = Duration::from_secs(5);

impl UsageSource {
    /// Keeps the metrics of tenants up to date, until the future is dropped.
    pub async fn export(self) {
        loop {
            let source = self.clone();
            off_thread(move || source.rates.metrics.publish(&source.measure())).await;
            pharos_tick::tick(INTERVAL).await;
        }
    }

    fn measure(&self) -> HashMap<TenantId, Measured> {
        let now = self.clock.monotonic();
        let mut led = HashMap::<TenantId, TenantUsage>::new();
        for (name, counts) in self.count_led(None).flat_map(|(_, tenants)| tenants) {
            if let Ok(tenant) = TenantId::new(&name) {
                led.entry(tenant).or_default().counts.add(&counts);
            }
        }
        let stored = self.rates.all.all(now);
        let pushed = self.rates.of_pushes.all(now);
        let requests = self.rates.push_requests.all(now);
        let query_micros = self.rates.query_micros.all(now);
        let refused = self.refusals.tenants_refused_lately(now);

        let measure = |tenant: &TenantId| {
            let rate = |rates: &HashMap<TenantId, f64>| rates.get(tenant).copied().unwrap_or(0.0);
            let series = led.get(tenant).map_or(0, TenantUsage::series);
            let largest = led.get(tenant).and_then(TenantUsage::largest_metric).map_or(0, |(_, series)| series);
            let keys = self.limits.of(tenant);
            let limits = [
                ("max_global_series_per_user", keys.max_global_series_per_user.map(|it| it as f64), series as f64),
                ("max_global_series_per_metric", keys.max_global_series_per_metric.map(|it| it as f64), largest as f64),
                ("ingestion_rate", keys.rates().samples.map(|it| it.per_second), rate(&pushed)),
                ("request_rate", keys.rates().requests.map(|it| it.per_second), rate(&requests)),
            ];
            let if_set = |(key, limit, used): (&'static str, Option<f64>, f64)| {
                limit.filter(|limit| *limit > 0.0).map(|limit| LimitUsage { key, limit, used })
            };
            Measured {
                series,
                sample_rate: rate(&stored),
                query_load: rate(&query_micros),
                is_refused: refused.contains(tenant),
                limits: limits.into_iter().filter_map(if_set).collect(),
            }
        };
        let mut measured = HashMap::new();
        for tenant in led.keys().chain(stored.keys()).chain(requests.keys()).chain(query_micros.keys()).chain(&refused)
        {
            measured.entry(tenant.clone()).or_insert_with(|| measure(tenant));
        }
        measured
    }
}

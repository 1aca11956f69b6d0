//! Stores the number of a tenant's series as series of that tenant (`docs/format/usage.md`), and reads its trend back.
//!
//! Invariant: only a tenant with a series limit and with other active series is written to, so an abandoned tenant
//! expires. The series have the name of the other usage series, which take no room from a tenant's own.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use pharos_append::{FreshSample, SampleBatch, Sink};
use pharos_model::labels::{METRIC_NAME, USAGE_METRIC};
use pharos_model::supervisor::Need;
use pharos_model::{LabelSet, PartitionId, Sample, TenantId, TimestampMs};
use pharos_query::{Point, QueryError, QueryOptions, Value};
use pharos_replica::tasks::Tasks;
use pharos_write::tenant_usage::TenantUsage;
use tracing::warn;

use super::index::Index;
use super::{QUANTITY_LABEL, Reads};
use crate::App;

const INTERVAL: Duration = Duration::from_secs(60);
/// The number of tenants that are written to at once.
const CONCURRENT_TENANTS: usize = 16;
/// The number of a tenant's largest metrics whose series are stored.
const METRICS_MAX: usize = 5;
/// The time over which the trend is measured. It evens out the rollouts and the load of a day.
const TREND_WINDOW: &str = "1d";

impl Reads {
    /// Starts storing the usage of tenants. The leader of the first partition does that for the cluster.
    pub fn start_storing_usage(self: &Arc<Self>, tasks: &Tasks) {
        tasks.spawn("usage of tenants", Need::Optional, Arc::clone(self), Self::keep_storing_usage);
    }

    async fn keep_storing_usage(self: Arc<Self>) {
        loop {
            pharos_tick::tick(INTERVAL).await;
            if self.node.local.owner(PartitionId(0)).is_some() && self.node.router().has_series_limits() {
                Box::pin(self.store_usage()).await;
            }
        }
    }

    async fn store_usage(&self) {
        let all = self.node.usage().collect(None).await;
        if !all.has_all_series {
            return;
        }

        let mut batches = Vec::new();
        for (name, usage) in all.tenants.iter().filter(|(_, usage)| usage.series() > 0) {
            let Ok(tenant) = TenantId::new(name) else { continue };
            if let Some(limit) = self.node.limits().of(&tenant).max_global_series_per_user.filter(|limit| *limit > 0) {
                let fresh = samples(usage, limit, self.node.clock().now_ms());
                batches.push(Arc::new(SampleBatch { tenant, fresh, ..SampleBatch::default() }));
            }
        }

        let mut errors = Vec::<String>::new();
        for some in batches.chunks(CONCURRENT_TENANTS) {
            let mut stores = Vec::new();
            for batch in some {
                stores.push(self.store_if_current(Arc::clone(batch)));
            }
            errors.extend(join_all(stores).await.into_iter().filter_map(Result::err));
        }
        if let Some(err) = errors.first() {
            warn!(tenants = errors.len(), %err, "cannot store the usage of all tenants");
        }
    }

    /// A current sample would make those of a sender that only backfills too old.
    async fn store_if_current(&self, batch: Arc<SampleBatch>) -> Result<(), String> {
        let names = Index::of_active_series(self, &batch.tenant).names(Vec::new()).await;
        if names.map_err(|error| error.to_string())?.iter().all(|name| name == USAGE_METRIC) {
            return Ok(());
        }
        self.node.router().append(batch).await.map(drop).map_err(|error| error.to_string())
    }
}

impl App {
    /// Returns by how many series a tenant grows in a day, or `None` if too little of its usage is stored.
    pub async fn series_trend(&self, tenant: &TenantId) -> Result<Option<f64>, QueryError> {
        if self.node.limits().of(tenant).max_global_series_per_user.is_none_or(|limit| limit == 0) {
            return Ok(None);
        }

        let text = format!("86400 * deriv({USAGE_METRIC}{{{QUANTITY_LABEL}=\"series\"}}[{TREND_WINDOW}])");
        let options = QueryOptions { is_unobserved: true, ..QueryOptions::default() };
        let result = self.engine.instant(tenant, &text, self.node.clock().now_ms(), options).await?;
        let Value::Vector(elements) = result.value else { unreachable!("a function of a range is a vector") };
        Ok(match elements.first().map(|element| &element.point) {
            Some(Point::Float(trend)) if trend.is_finite() => Some(*trend),
            _ => None,
        })
    }
}

fn samples(usage: &TenantUsage, limit: u64, ts: TimestampMs) -> Vec<FreshSample> {
    let sample = |quantity: &str, metric: Option<&str>, value: u64| {
        let pairs = [(METRIC_NAME, USAGE_METRIC), (QUANTITY_LABEL, quantity)];
        let labels = LabelSet::from_pairs(pairs.into_iter().chain(metric.map(|name| ("metric", name))));
        FreshSample { labels, sample: Sample { ts, value: value as f64 } }
    };

    let mut samples = vec![sample("series", None, usage.series()), sample("series_limit", None, limit)];
    for (metric, series) in usage.largest_metrics().into_iter().take(METRICS_MAX) {
        samples.push(sample("metric_series", Some(metric), series));
    }
    samples
}

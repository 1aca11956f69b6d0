//! Applies the document [`LIMITS_DOCUMENT`], which sets the limits of tenants on all nodes.

mod alerting;
mod blocked;
mod checked_query;
mod document;
mod otlp;
mod rates;
mod reads;
mod receiving;

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use pharos_cluster::meta::Documents;
use pharos_config::PromDuration;
use pharos_model::{Clock, TenantId, TimestampMs, metrics};
use pharos_replica::applied_version::AppliedVersion;
use pharos_replica::peer_request;
use pharos_replica::peers::partition_locator::PartitionLocator;
use pharos_replica::peers::{Empty, Handlers, client};
use pharos_watch::Latest;
use prometheus::{IntCounterVec, Opts, Registry};
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};
use tracing::{error, info};

pub use self::checked_query::{CheckedQuery, spellings};
pub use self::document::{Keys, Limits};
use self::rates::{Buckets, Exceeded, REPORT_INTERVAL, Rates, Report};
use crate::router::WriteRouter;

/// The name of the document with the limits of tenants.
pub const LIMITS_DOCUMENT: &str = "limits.yml";
/// Timeout of a report to another node. It bounds how many are in flight.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);
const QUERY_LENGTH: &str = "max_total_query_length";
const QUERY_SIZE: &str = "max_query_expression_size_bytes";

/// A request that exceeds a limit of its tenant.
#[derive(Debug, thiserror::Error)]
#[error("tenant {tenant} exceeds the limit {key} of limits.yml: {detail}")]
pub struct LimitError {
    tenant: TenantId,
    key: &'static str,
    /// The value of the limit and the usage.
    detail: String,
    /// `None` if a retry would fail too.
    pub retry_after: Option<Duration>,
    /// Whether the limit is exceeded only because of requests that failed or were canceled.
    pub is_unconfirmed: bool,
}

/// Reports what the caller has accepted from tenants that have rate limits.
#[derive(Serialize, Deserialize)]
struct RatesRequest(Report);
peer_request!(RatesRequest: Call(Rates) -> Empty);

/// The limits in effect, other than the series limits, which the write router applies.
#[derive(Debug)]
pub struct TenantLimits {
    limits: ArcSwap<Limits>,
    replaced: watch::Sender<()>,
    buckets: Mutex<Buckets>,
    /// Signals that a bucket has changed, so that a node without rate limits does no periodic work.
    changed: Notify,
    clock: Arc<dyn Clock>,
    refused: IntCounterVec,
}

impl TenantLimits {
    pub fn new(series_limit: Option<u32>, clock: Arc<dyn Clock>, registry: &Registry) -> prometheus::Result<Self> {
        let help = "Requests that were refused because they exceed a limit in limits.yml.";
        let refused = IntCounterVec::new(Opts::new("pharos_tenant_limit_refusals_total", help), &["limit"])?;
        for key in ["ingestion_rate", "request_rate", QUERY_LENGTH, QUERY_SIZE, blocked::KEY]
            .into_iter()
            .chain(alerting::KEYS)
            .chain(reads::KEYS)
        {
            refused.with_label_values(&[key]).reset();
        }
        Ok(Self {
            limits: ArcSwap::from_pointee(Limits::of_flags(series_limit)),
            replaced: watch::Sender::new(()),
            buckets: Mutex::default(),
            changed: Notify::new(),
            clock,
            refused: metrics::register(registry, refused)?,
        })
    }

    pub fn of(&self, tenant: &TenantId) -> Keys {
        self.limits.load().of(tenant)
    }

    /// Returns a watch that signals each new version of the limits.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.replaced.subscribe()
    }

    /// Counts a write request, unless the tenant exceeds one of its rates.
    pub fn admit_write(&self, tenant: &TenantId) -> Result<(), LimitError> {
        let admitted = self.with_buckets(tenant, |buckets, rates, now| buckets.admit(tenant, rates, now));
        admitted.unwrap_or(Ok(())).map_err(|exceeded| self.refuse_rate(tenant, exceeded))
    }

    /// Fails if the tenant exceeds its `ingestion_rate` for a share of a split request with this newest sample.
    pub fn admit_share(&self, tenant: &TenantId, newest_ms: TimestampMs) -> Result<(), LimitError> {
        let admitted = self
            .with_buckets(tenant, |buckets, rates, now| buckets.admit_share(tenant, rates, self.age(newest_ms), now));
        admitted.unwrap_or(Ok(())).map_err(|exceeded| self.refuse_rate(tenant, exceeded))
    }

    /// Counts the samples that such a share has stored.
    pub fn count_share(&self, tenant: &TenantId, newest_ms: TimestampMs, samples: usize) {
        self.with_buckets(tenant, |buckets, rates, now| {
            buckets.add_share(tenant, rates, samples as u64, self.age(newest_ms), now);
        });
    }

    fn age(&self, ts: TimestampMs) -> Duration {
        Duration::from_millis(self.clock.now_ms().saturating_sub(ts).max(0) as u64)
    }

    fn refuse_rate(&self, tenant: &TenantId, exceeded: Exceeded) -> LimitError {
        let Exceeded { key, rate, used, is_unconfirmed } = exceeded;
        let per_second = rate.per_second;
        let burst = rate.burst;
        let detail = format!("it allows {per_second} per second and a burst of {burst}, of which {used:.0} are used");
        LimitError { is_unconfirmed, ..self.refuse(tenant, key, detail, Some(exceeded.wait())) }
    }

    /// Counts the samples that a write request has stored.
    pub fn count_samples(&self, tenant: &TenantId, samples: usize) {
        self.with_buckets(tenant, |buckets, rates, now| buckets.add_samples(tenant, rates, samples as u64, now));
    }

    /// Counts the samples that a failed or canceled write request may have stored.
    pub fn count_unconfirmed(&self, tenant: &TenantId, samples: usize) {
        self.with_buckets(tenant, |buckets, rates, now| buckets.add_unconfirmed(tenant, rates, samples as u64, now));
    }

    pub fn has_blocked_queries(&self, tenant: &TenantId) -> bool {
        self.of(tenant).blocked_queries.is_some_and(|list| !list.is_empty())
    }

    /// Checks the expression and the times of a query.
    pub fn check_query(&self, tenant: &TenantId, query: CheckedQuery<'_>) -> Result<(), LimitError> {
        let CheckedQuery { text, length_ms, .. } = query;
        let keys = self.of(tenant);
        if let Some(max) = keys.max_query_expression_size_bytes.filter(|max| (1..text.len()).contains(max)) {
            let detail = format!("it allows {max} bytes, and the expression has {}", text.len());
            return Err(self.refuse(tenant, QUERY_SIZE, detail, None));
        }
        if let Some(detail) =
            keys.blocked_queries.as_deref().unwrap_or_default().iter().find_map(|it| it.refusal(&query))
        {
            return Err(self.refuse(tenant, blocked::KEY, detail, None));
        }
        if let Some(max) = keys.max_total_query_length.filter(|max| (1..length_ms).contains(&max.0)) {
            let detail = format!("it allows {max}, and the query covers {}", PromDuration(length_ms));
            return Err(self.refuse(tenant, QUERY_LENGTH, detail, None));
        }
        Ok(())
    }

    pub(crate) fn serve_peers(self: &Arc<Self>, handlers: &Handlers) {
        handlers.serve_call(self, |limits, RatesRequest(report)| async move {
            limits.receive(report);
            Ok(Empty)
        });
    }

    /// Counts what another node has accepted.
    fn receive(&self, report: Report) {
        for (name, usage) in report {
            if let Ok(tenant) = TenantId::new(&name) {
                self.with_buckets(&tenant, |buckets, rates, now| buckets.add_reported(&tenant, rates, usage, now));
            }
        }
    }

    /// Tells the other nodes what this one has accepted, until the future is dropped.
    pub fn report(self: Arc<Self>, locator: PartitionLocator) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            loop {
                self.changed.notified().await;
                tokio::time::sleep(REPORT_INTERVAL).await;
                let report = self.buckets.lock().take_report(|tenant| self.of(tenant).rates(), self.clock.monotonic());
                if report.is_empty() {
                    continue;
                }
                let topology = locator.topology.latest();
                let others =
                    topology.current_members().map(|member| member.spec.id).filter(|node| *node != locator.own);
                let others = locator.liveness.filter_alive(others);
                let peers = locator.peers().clone();
                let request = RatesRequest(report);
                // A slow node must not delay the next report to the others. A lost report only lets a tenant write more.
                tokio::spawn(async move {
                    join_all(others.into_iter().map(|node| client::call(&*peers, node, &request, REPORT_TIMEOUT)))
                        .await;
                });
            }
        })
    }

    /// Runs `change` if the tenant has a rate limit.
    fn with_buckets<T>(&self, tenant: &TenantId, change: impl FnOnce(&mut Buckets, Rates, Duration) -> T) -> Option<T> {
        let rates = Some(self.of(tenant).rates()).filter(|rates| *rates != Rates::default())?;
        let result = change(&mut self.buckets.lock(), rates, self.clock.monotonic());
        self.changed.notify_one();
        Some(result)
    }

    fn refuse(
        &self,
        tenant: &TenantId,
        key: &'static str,
        detail: String,
        retry_after: Option<Duration>,
    ) -> LimitError {
        self.refused.with_label_values(&[key]).inc();
        LimitError { tenant: tenant.clone(), key, detail, retry_after, is_unconfirmed: false }
    }
}

/// Applies the newest version of the document, unless it has already been tried. An invalid version changes nothing.
pub fn apply_new_version(
    seen: &AppliedVersion,
    documents: &Documents,
    in_effect: &TenantLimits,
    router: &WriteRouter,
    of_flags: Option<u32>,
) {
    let Some(current) = seen.take_new(documents, LIMITS_DOCUMENT) else { return };
    match Limits::read(&current.content, of_flags) {
        Ok(limits) => {
            let series = limits.series();
            let tenants = series.tenants.len();
            router.set_series_limits(series);
            in_effect.limits.store(Arc::new(limits));
            in_effect.replaced.send_replace(());
            info!(version = current.version, tenants, "using the limits of the cluster's document limits.yml");
        }
        Err(error) => {
            error!(
                version = current.version,
                err = error,
                "the cluster's document limits.yml is invalid, the previous limits stay in effect"
            );
        }
    }
}

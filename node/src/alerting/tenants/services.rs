//! Keeps one service running for each tenant that has configured it.
//!
//! Each tenant has its own task, so a slow change delays no other tenant. The services have their own threads, so an
//! expensive template does not stall ingestion or the cluster's own alerts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io, thread};

use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use pharos_cluster::meta::TenantConfig;
use pharos_model::supervisor::catch_panic;
use pharos_model::{TenantId, metrics};
use pharos_write::tenant_limits::Keys;
use prometheus::{IntCounterVec, IntGauge, IntGaugeVec, Registry};
use tokio::runtime::{Builder, Handle};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::Node;
use crate::owned_runtime::OwnedRuntime;

/// How long a request waits for a change to take effect. A changed group first finishes its evaluation.
const APPLY_WAIT_MAX: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_secs(10);
const CORES_PER_THREAD: usize = 4;
const THREADS_MIN: usize = 2;

/// What runs for one tenant: its ruler or its Alertmanager.
pub(super) trait Service: Send + Sync + Sized + 'static {
    /// The name in metrics and logs.
    const NAME: &'static str;
    type Context: Send + Sync;

    fn is_configured(config: &TenantConfig) -> bool;
    fn new(tenant: TenantId, context: Arc<Self::Context>) -> Self;
    /// Applies a configuration, which is empty once it has been deleted. Calls do not overlap.
    fn apply(&self, config: Arc<TenantConfig>, limits: Keys) -> BoxFuture<'_, Result<(), String>>;
    fn stop(&self) -> BoxFuture<'_, ()>;
}

pub(super) struct Services<S: Service> {
    pub context: Arc<S::Context>,
    pub runtime: Handle,
    node: Arc<Node>,
    running: Mutex<BTreeMap<String, Running<S>>>,
    metrics: Metrics,
    stop: CancellationToken,
    _threads: OwnedRuntime,
}

struct Running<S> {
    service: Arc<S>,
    applied: watch::Receiver<Applied>,
}

/// The outcome of applying a revision of the metadata.
#[derive(Clone, Default)]
struct Applied {
    revision: u64,
    error: Option<String>,
}

#[derive(Clone)]
pub(super) struct Metrics {
    services: IntGaugeVec,
    failures: IntCounterVec,
    bytes: IntGauge,
}

impl<S: Service> Services<S> {
    pub(super) fn start(node: Arc<Node>, context: Arc<S::Context>, metrics: Metrics) -> io::Result<Arc<Self>> {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        let threads = OwnedRuntime::start(
            Builder::new_multi_thread()
                .worker_threads((cores / CORES_PER_THREAD).max(THREADS_MIN))
                .thread_name(format!("tenant-{}", S::NAME)),
        )?;
        metrics.failures.with_label_values(&[S::NAME]).reset();
        metrics.services.with_label_values(&[S::NAME]).set(0);
        let services = Arc::new(Self {
            context,
            runtime: threads.handle().clone(),
            node,
            running: Mutex::default(),
            metrics,
            stop: CancellationToken::new(),
            _threads: threads,
        });
        services.spawn(Box::pin(services.clone().start_new_tenants()));
        Ok(services)
    }

    /// Returns a tenant's service once it has applied the configuration that this node knows.
    pub(super) async fn current(self: &Arc<Self>, tenant: &TenantId) -> Result<Option<Arc<S>>, String> {
        let (_, config) = self.config(tenant);
        if !S::is_configured(&config) {
            return Ok(None);
        }
        self.ensure_started(tenant);
        let Some(mut applied) = self.running.lock().get(tenant.as_str()).map(|it| it.applied.clone()) else {
            return Ok(None);
        };
        let error = match timeout(APPLY_WAIT_MAX, applied.wait_for(|it| it.revision >= config.revision)).await {
            Ok(Ok(applied)) => applied.error.clone(),
            Ok(Err(_)) => Some("it is shutting down".to_owned()),
            Err(_) => Some("it is still busy with the previous one".to_owned()),
        };
        match error {
            Some(error) => Err(format!("this node has not applied the tenant's configuration: {error}")),
            None => Ok(self.get(tenant.as_str())),
        }
    }

    pub(super) fn get(&self, tenant: &str) -> Option<Arc<S>> {
        self.running.lock().get(tenant).map(|running| running.service.clone())
    }

    pub(super) fn all(&self) -> Vec<Arc<S>> {
        self.running.lock().values().map(|running| running.service.clone()).collect()
    }

    pub(super) fn ensure_started(self: &Arc<Self>, tenant: &TenantId) {
        self.running.lock().entry(tenant.to_string()).or_insert_with(|| {
            let service = Arc::new(S::new(tenant.clone(), self.context.clone()));
            let (report, applied) = watch::channel(Applied::default());
            self.metrics.services.with_label_values(&[S::NAME]).inc();
            self.spawn(Box::pin(self.clone().follow(tenant.clone(), service.clone(), report)));
            Running { service, applied }
        });
    }

    pub(super) async fn stop(&self) {
        self.stop.cancel();
        let services = self.all();
        join_all(services.iter().map(|service| service.stop()).collect::<Vec<_>>()).await;
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        self.runtime.spawn(self.stop.clone().run_until_cancelled_owned(task));
    }

    /// Returns the revision of the local metadata, and the tenant's configuration in it.
    fn config(&self, tenant: &TenantId) -> (u64, Arc<TenantConfig>) {
        let configs = self.node.meta().tenant_configs().borrow().clone();
        (configs.revision, configs.tenants.get(tenant.as_str()).cloned().unwrap_or_default())
    }

    async fn start_new_tenants(self: Arc<Self>) {
        let mut changes = self.node.meta().tenant_configs();
        changes.mark_changed();
        while changes.changed().await.is_ok() {
            let configs = changes.borrow().clone();
            self.metrics.bytes.set(configs.bytes() as i64);
            let configured = configs.tenants.iter().filter(|(_, config)| S::is_configured(config));
            configured.filter_map(|(name, _)| TenantId::new(name).ok()).for_each(|it| self.ensure_started(&it));
        }
    }

    /// Applies each change of a tenant's configuration or limits, until the configuration is deleted.
    async fn follow(self: Arc<Self>, tenant: TenantId, service: Arc<S>, report: watch::Sender<Applied>) {
        let deletion_id = || self.node.meta().deletions().get(tenant.as_str()).map(|deletion| deletion.id);
        let started_after = deletion_id();
        loop {
            let ((revision, config), limits) = (self.config(&tenant), self.node.limits().of(&tenant));
            if deletion_id() != started_after {
                // The state of a deleted tenant is abandoned. A new service cleans up, or serves the name's next owner.
                service.stop().await;
                self.running.lock().remove(tenant.as_str());
                self.metrics.services.with_label_values(&[S::NAME]).dec();
                return self.ensure_started(&tenant);
            }
            let error = catch_panic(service.apply(config.clone(), limits.clone())).await.flatten().err();
            let previous = report.send_replace(Applied { revision, error: error.clone() });
            if let Some(error) = &error {
                self.metrics.failures.with_label_values(&[S::NAME]).inc();
                if previous.error.is_none() {
                    warn!(%tenant, service = S::NAME, error, "cannot apply the configuration of a tenant, retrying");
                }
            } else if !S::is_configured(&config) && self.remove(&tenant) {
                return;
            }
            tokio::select! {
                () = self.changed(&tenant, config.revision, &limits) => {}
                () = sleep(RETRY_PAUSE), if error.is_some() => {}
            }
        }
    }

    /// Waits until the tenant's revision or limits differ from these.
    async fn changed(&self, tenant: &TenantId, revision: u64, limits: &Keys) {
        let (mut configs, mut all_limits) = (self.node.meta().tenant_configs(), self.node.limits().changes());
        while self.config(tenant).1.revision == revision && self.node.limits().of(tenant) == *limits {
            // The node owns both senders, so they outlive this task.
            tokio::select! {
                _ = configs.changed() => {}
                _ = all_limits.changed() => {}
            }
        }
    }

    /// Removes a tenant unless it has been configured again. The lock orders this with [`Self::ensure_started`].
    fn remove(&self, tenant: &TenantId) -> bool {
        let mut running = self.running.lock();
        let is_deleted = !S::is_configured(&self.config(tenant).1);
        if is_deleted {
            running.remove(tenant.as_str());
            self.metrics.services.with_label_values(&[S::NAME]).dec();
        }
        is_deleted
    }
}

impl<S: Service> fmt::Debug for Services<S> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Services").field(&S::NAME).finish()
    }
}

impl Metrics {
    pub(super) fn register(registry: &Registry) -> prometheus::Result<Self> {
        Ok(Self {
            services: metrics::gauges(
                registry,
                "pharos_tenant_services",
                "Tenants that have their own rule groups or their own Alertmanager.",
                &["service"],
            )?,
            failures: metrics::counters(
                registry,
                "pharos_tenant_config_failures_total",
                "Failed attempts to apply the stored rule groups or Alertmanager configuration of a tenant.",
                &["service"],
            )?,
            bytes: metrics::gauge(
                registry,
                "pharos_tenant_config_bytes",
                "Bytes of the rule groups, Alertmanager configurations and silences of all tenants.",
            )?,
        })
    }
}

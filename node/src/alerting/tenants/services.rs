//! Keeps one service running for each tenant that has configured it.
//!
//! Each tenant has its own task, so a slow change delays no other tenant. The services have their own threads, so an
//! expensive template does not stall ingestion or the cluster's own alerts. The threads start with the first service.
//! One task watches the metadata and the limits, and wakes only the tenants that a change concerns.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use futures::future::{BoxFuture, join, join_all};
use parking_lot::Mutex;
use pharos_cluster::meta::{TenantConfig, TenantConfigs};
use pharos_model::supervisor::{Need, catch_panic};
use pharos_model::tenant::ANONYMOUS;
use pharos_model::{TenantId, metrics};
use pharos_replica::tasks::Tasks;
use pharos_watch::{Latest, TakeLatest};
use pharos_write::tenant_limits::Keys;
use prometheus::{IntCounterVec, IntGauge, IntGaugeVec, Registry};
use tokio::runtime::Builder;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::warn;

use crate::Node;
use crate::alerting::objects::{AlertingObjects, ObjectsByTenant};
use crate::owned_runtime::OwnedRuntime;

/// How long a request waits for a change to take effect. A changed group first finishes its evaluation.
const APPLY_WAIT_MAX: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_secs(10);
const TASK: &str = "tenant-services";
const CORES_PER_THREAD: usize = 4;
const THREADS_MIN: usize = 2;

/// What runs for one tenant: its ruler or its Alertmanager.
pub(super) trait Service: Send + Sync + Sized + 'static {
    /// The name in metrics and logs.
    const NAME: &'static str;
    type Context: Send + Sync;

    fn is_configured(config: &TenantConfig, objects: &AlertingObjects) -> bool;
    /// The current runtime is that of the services.
    fn new(tenant: TenantId, context: Arc<Self::Context>) -> Self;
    /// Applies a configuration, which is empty once it has been deleted. Calls do not overlap.
    fn apply(
        &self,
        config: Arc<TenantConfig>,
        objects: Arc<AlertingObjects>,
        limits: Keys,
    ) -> BoxFuture<'_, Result<(), String>>;
    fn stop(&self) -> BoxFuture<'_, ()>;
}

pub(super) struct Services<S: Service> {
    pub context: Arc<S::Context>,
    node: Arc<Node>,
    objects: watch::Receiver<Arc<ObjectsByTenant>>,
    running: Mutex<BTreeMap<String, Running<S>>>,
    metrics: Metrics,
    tasks: Tasks,
    threads: Mutex<Option<OwnedRuntime>>,
}

struct Running<S> {
    service: Arc<S>,
    desired: watch::Sender<Desired>,
    applied: watch::Receiver<Applied>,
}

/// The state of a tenant's task.
#[derive(Clone)]
struct Follower {
    tenant: TenantId,
    /// The id of the tenant's newest deletion when the service started.
    started_after: Option<u64>,
    changes: watch::Receiver<Desired>,
    report: watch::Sender<Applied>,
}

/// What a tenant's service should apply.
#[derive(Clone)]
struct Desired {
    /// The revision of the metadata from which `config` was read.
    revision: u64,
    config: Arc<TenantConfig>,
    objects: Arc<AlertingObjects>,
    limits: Keys,
}

impl Desired {
    fn of(tenant: &TenantId, configs: &TenantConfigs, limits: Keys) -> Self {
        let config = configs.tenants.get(tenant.as_str()).cloned().unwrap_or_default();
        Self { revision: configs.revision, config, objects: Arc::default(), limits }
    }

    /// Wakes the tenant's task only if its own configuration, objects or limits have changed.
    fn publish(self, to: &watch::Sender<Self>) {
        to.send_if_modified(|desired| {
            let has_changed = (desired.config.revision, &desired.objects, &desired.limits)
                != (self.config.revision, &self.objects, &self.limits);
            *desired = self;
            has_changed
        });
    }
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
    pub(super) fn start(
        node: Arc<Node>,
        context: Arc<S::Context>,
        objects: watch::Receiver<Arc<ObjectsByTenant>>,
        metrics: Metrics,
    ) -> Arc<Self> {
        metrics.failures.with_label_values(&[S::NAME]).reset();
        metrics.services.with_label_values(&[S::NAME]).set(0);

        let tasks = Tasks::new(node.supervisor().clone());
        let services = Arc::new(Self {
            context,
            node,
            objects,
            running: Mutex::default(),
            metrics,
            tasks,
            threads: Mutex::default(),
        });
        services.tasks.spawn(TASK, Need::Optional, services.clone(), Self::watch_changes);
        services
    }

    /// Returns a tenant's service once it has applied the configuration that this node knows.
    pub(super) async fn current(self: &Arc<Self>, tenant: &TenantId) -> Result<Option<Arc<S>>, String> {
        let Desired { config, objects, .. } = self.desired(tenant);
        if !S::is_configured(&config, &objects) {
            return Ok(None);
        }
        self.update(tenant).map_err(|error| format!("this node cannot start the threads for tenants: {error}"))?;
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

    /// Passes a tenant's current configuration and limits to its service, which is started if it is not running.
    pub(super) fn update(self: &Arc<Self>, tenant: &TenantId) -> io::Result<()> {
        let mut running = self.running.lock();
        // This is read under the lock, so that an older value never replaces a newer one.
        let desired = self.desired(tenant);
        match running.get(tenant.as_str()) {
            Some(running) => desired.publish(&running.desired),
            None => drop(running.insert(tenant.to_string(), self.start_service(tenant, desired)?)),
        }
        Ok(())
    }

    pub(super) async fn stop(&self) {
        let services = self.all();
        join(self.tasks.shutdown(), join_all(services.iter().map(|service| service.stop()).collect::<Vec<_>>())).await;
    }

    fn desired(&self, tenant: &TenantId) -> Desired {
        let configs = self.node.meta().tenant_configs().latest();
        // The objects of `anonymous` belong to the cluster's own rules and Alertmanager.
        let objects = self.objects.latest().get(tenant.as_str()).filter(|_| tenant.as_str() != ANONYMOUS).cloned();
        Desired { objects: objects.unwrap_or_default(), ..Desired::of(tenant, &configs, self.node.limits().of(tenant)) }
    }

    fn deletion_id(&self, tenant: &TenantId) -> Option<u64> {
        self.node.meta().deletions().get(tenant.as_str()).map(|deletion| deletion.id)
    }

    fn start_service(self: &Arc<Self>, tenant: &TenantId, desired: Desired) -> io::Result<Running<S>> {
        let mut threads = self.threads.lock();
        let threads = match &mut *threads {
            Some(threads) => threads,
            none => none.insert(start_threads(S::NAME, self.node.cores)?),
        };
        let _runtime = threads.handle().enter();

        let started_after = self.deletion_id(tenant);
        let service = Arc::new(S::new(tenant.clone(), self.context.clone()));
        let (desired, changes) = watch::channel(desired);
        let (report, applied) = watch::channel(Applied::default());
        self.metrics.services.with_label_values(&[S::NAME]).inc();

        let follower = Follower { tenant: tenant.clone(), started_after, changes, report };
        self.tasks.spawn(
            TASK,
            Need::Optional,
            (self.clone(), service.clone(), follower),
            |(services, service, follower)| services.follow(service, follower),
        );
        Ok(Running { service, desired, applied })
    }

    async fn watch_changes(self: Arc<Self>) -> io::Result<()> {
        let mut changes = self.node.meta().tenant_configs();
        let mut limits = self.node.limits().changes();
        let mut object_changes = self.objects.clone();

        loop {
            let configs = changes.take_latest();
            let objects = object_changes.take_latest();
            self.metrics.bytes.set(configs.bytes() as i64);
            for (tenant, running) in &*self.running.lock() {
                if let Ok(tenant) = TenantId::new(tenant) {
                    self.desired(&tenant).publish(&running.desired);
                }
            }

            let new = configs.tenants.keys().chain(objects.keys()).filter(|name| self.get(name).is_none());
            for tenant in new.filter_map(|name| TenantId::new(name).ok()) {
                let Desired { config, objects, .. } = self.desired(&tenant);
                if S::is_configured(&config, &objects) {
                    self.update(&tenant)?;
                }
            }

            // The node owns both senders, so they outlive this task.
            tokio::select! {
            _ = changes.changed() => {}
            _ = limits.changed() => {}
            Ok(()) = object_changes.changed() => {}
            }
        }
    }

    /// Applies each change of a tenant's configuration or limits, until the configuration is deleted.
    async fn follow(self: Arc<Self>, service: Arc<S>, follower: Follower) {
        let Follower { tenant, started_after, mut changes, report } = follower;
        loop {
            let Desired { revision, config, objects, limits } = changes.take_latest();
            if self.deletion_id(&tenant) != started_after {
                // The state of a deleted tenant is abandoned. A new service cleans up, or serves the name's next owner.
                service.stop().await;
                self.running.lock().remove(tenant.as_str());
                self.metrics.services.with_label_values(&[S::NAME]).dec();
                return self.update(&tenant).expect("only the first service can fail to start");
            }

            let error = catch_panic(service.apply(config.clone(), objects.clone(), limits)).await.flatten().err();
            let previous = report.send_replace(Applied { revision, error: error.clone() });
            if let Some(error) = &error {
                self.metrics.failures.with_label_values(&[S::NAME]).inc();
                if previous.error.is_none() {
                    warn!(%tenant, service = S::NAME, error, "cannot apply the configuration of a tenant, retrying");
                }
            } else if !S::is_configured(&config, &objects) && self.remove(&tenant) {
                return;
            }

            tokio::select! {
                _ = changes.changed() => {}
                () = sleep(RETRY_PAUSE), if error.is_some() => {}
            }
        }
    }

    /// Removes a tenant unless it has been configured again. The lock orders this with [`Self::update`].
    fn remove(&self, tenant: &TenantId) -> bool {
        let mut running = self.running.lock();
        let desired = self.desired(tenant);
        let is_deleted = !S::is_configured(&desired.config, &desired.objects);
        if is_deleted {
            running.remove(tenant.as_str());
            self.metrics.services.with_label_values(&[S::NAME]).dec();
        } else if let Some(running) = running.get(tenant.as_str()) {
            // The watcher would miss a configuration that is deleted again before it looks.
            desired.publish(&running.desired);
        }
        is_deleted
    }
}

fn start_threads(service: &str, cores: usize) -> io::Result<OwnedRuntime> {
    OwnedRuntime::start(
        Builder::new_multi_thread()
            .worker_threads((cores / CORES_PER_THREAD).max(THREADS_MIN))
            .thread_name(format!("tenant-{service}")),
    )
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_is_woken_only_by_its_own_changes() {
        let tenant = TenantId::new("a").unwrap();
        let mut configs = TenantConfigs::default();
        let (desired, mut changes) = watch::channel(Desired::of(&tenant, &configs, Keys::default()));
        let mut wakes = |changed: &str, series_limit| {
            configs.revision += 1;
            let config = TenantConfig { revision: configs.revision, ..TenantConfig::default() };
            configs.tenants.insert(changed.to_owned(), Arc::new(config));
            let mut limits = Keys::default();
            limits.series_limit = series_limit;
            Desired::of(&tenant, &configs, limits).publish(&desired);
            let has_changed = changes.has_changed().unwrap();
            changes.mark_unchanged();
            has_changed
        };
        assert_eq!([wakes("b", None), wakes("a", None), wakes("b", None)], [false, true, false]);
        assert_eq!([wakes("b", Some(1)), wakes("b", Some(1))], [true, false]);
    }
}

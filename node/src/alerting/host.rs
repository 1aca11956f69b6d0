//! Opens, reconfigures and stops one Alertmanager, which is the cluster's own or that of a tenant.
//!
//! The two sources of configuration, [`super::alertmanager`] and [`super::tenants`], decide how far a configuration is
//! trusted and where the state is stored.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_alertmanager::alertmanager::{Alertmanager, Owner, Settings};
use pharos_alertmanager::dispatch::{ActiveConfig, Options};
use pharos_alertmanager::mute::silence::SilenceLimits;
use pharos_alertmanager::send::{self, SenderOptions};
use pharos_alertmanager::untrusted::Loaded;
use pharos_model::TenantId;
use pharos_model::supervisor::Need;
use pharos_replica::tasks::Tasks;
use pharos_write::sample_rates::WriteRates;
use prometheus::Registry;

use super::history::HistoryRecorder;
use super::instance::AlertmanagerInstance;
use super::silences::ClusterSilences;
use crate::Node;
use crate::flags::{AlertmanagerFlags, ServerFlags};
use crate::write::scraping::clouds;

/// What all Alertmanagers of a node share.
#[derive(Debug)]
pub(super) struct HostContext {
    pub node: Arc<Node>,
    pub flags: AlertmanagerFlags,
    pub storage_path: PathBuf,
    /// The URL at which users reach this node, without a trailing slash.
    pub external_url: Arc<str>,
    pub sending: SenderOptions,
    pub history: Option<HistoryRecorder>,
}

#[derive(Debug)]
pub(super) struct Host {
    pub context: Arc<HostContext>,
    /// `None` for the cluster's own Alertmanager.
    tenant: Option<TenantId>,
    /// Serializes changes. It is separate from `running`, so that readers do not wait for the disk.
    applying: Mutex<()>,
    running: Mutex<Option<(AlertmanagerInstance, Tasks)>>,
}

/// Counts the failed notifications of a tenant in the metrics by tenant.
#[derive(Debug)]
struct TenantOwner {
    tenant: TenantId,
    rates: Arc<WriteRates>,
}

impl Owner for TenantOwner {
    fn tenant(&self) -> &TenantId {
        &self.tenant
    }

    fn count_failed(&self, integration: &'static str) {
        self.rates.metrics.count_failed_notification(&self.tenant, integration);
    }
}

impl HostContext {
    pub(super) fn new(
        node: Arc<Node>,
        flags: &ServerFlags,
        external_url: Arc<str>,
        registry: &Registry,
    ) -> prometheus::Result<Self> {
        let sending = SenderOptions {
            http: node.client_context(),
            metrics: send::metrics::Metrics::register(registry)?,
            clouds: clouds(),
            firewall: None,
        };
        let history = HistoryRecorder::new(node.id(), node.router().clone(), node.clock().clone(), registry)?;
        let storage_path = flags.node.storage_path.clone();
        let flags = flags.alertmanager.clone();
        Ok(Self { history: flags.records_history.then_some(history), node, flags, storage_path, external_url, sending })
    }
}

/// Returns the external URL for the templates and alerts of a tenant. The links below it open the web UI in that tenant.
pub(super) fn url_of_tenant(external_url: &str, tenant: &str) -> Arc<str> {
    format!("{external_url}/tenant/{tenant}").into()
}

impl Host {
    pub(super) fn new(context: Arc<HostContext>, tenant: Option<TenantId>) -> Self {
        Self { context, tenant, applying: Mutex::default(), running: Mutex::default() }
    }

    /// Returns the running Alertmanager, or `None` if there is no configuration.
    pub(super) fn instance(&self) -> Option<AlertmanagerInstance> {
        self.running.lock().as_ref().map(|(instance, _)| instance.clone())
    }

    /// Returns a new handle to this Alertmanager's silences.
    pub(super) fn silences(&self, limits: SilenceLimits) -> Arc<ClusterSilences> {
        let node = &self.context.node;
        let silences = ClusterSilences::new(node.meta().clone(), node.clock().clone(), limits);
        Arc::new(silences.of_tenant(self.tenant.clone()).with_history(self.history()))
    }

    /// Reconfigures the running Alertmanager, which keeps its alerts. If none is running, opens one on the state in
    /// `dir`, and calls `before_start` before it can receive an alert or send a notification.
    pub(super) fn apply(
        &self,
        Loaded { config, templates, senders, .. }: Loaded,
        version: u64,
        silences: Arc<ClusterSilences>,
        dir: &Path,
        before_start: impl FnOnce(&AlertmanagerInstance),
    ) -> io::Result<()> {
        let _applying = self.applying.lock();
        let node = &self.context.node;
        let external_url = self.external_url();
        if let Some(AlertmanagerInstance { alertmanager, loaded_silences, .. }) = self.instance() {
            alertmanager.apply(config, version, senders);
            if let Some((instance, _)) = &mut *self.running.lock() {
                *instance = AlertmanagerInstance { alertmanager, silences, loaded_silences, templates, external_url };
            }
            return Ok(());
        }

        let config = ActiveConfig::new(config, version);
        let peers = node.alertmanager_peers(self.tenant.clone());
        let alertmanager =
            Alertmanager::open(node.id().0, dir, self.settings(), config, senders, peers, node.clock().clone())?;
        let loaded_silences = Arc::default();
        let instance = AlertmanagerInstance { alertmanager, silences, loaded_silences, templates, external_url };

        // The first flush would otherwise send notifications for silenced alerts.
        instance.load_silences();
        before_start(&instance);

        let tasks = Tasks::new(node.supervisor().clone());
        let name = if self.tenant.is_some() { "tenant-alertmanager" } else { "alertmanager-dispatch" };
        tasks.spawn(name, Need::Optional, instance.alertmanager.clone(), Alertmanager::run);
        *self.running.lock() = Some((instance, tasks));
        Ok(())
    }

    /// Completes the notifications in flight and saves the state. Requests are still served afterwards.
    pub(super) async fn finish(&self) {
        if let Some(instance) = self.instance() {
            instance.alertmanager.finish().await;
        }
    }

    /// Finishes and removes the Alertmanager, so that the next configuration opens a new one.
    pub(super) async fn close(&self) {
        self.finish().await;
        *self.running.lock() = None;
    }

    fn settings(&self) -> Settings {
        let HostContext { node, flags, sending, .. } = &*self.context;
        Settings {
            options: Options {
                settle_timeout: flags.settle_timeout,
                retention_ms: flags.silences.retention_ms,
                alerts: flags.alerts,
                external_url: self.external_url(),
            },
            files: node.host.files(),
            metrics: sending.metrics.clone(),
            gc_interval: flags.alerts_gc_interval,
            // A node that takes no lease also logs no notification, which would suppress the first real one.
            start_delay: if flags.is_dry_run { Duration::MAX } else { flags.start_delay },
            observer: self.history().map(|history| Arc::new(history) as _),
            owner: self
                .tenant
                .clone()
                .map(|tenant| Arc::new(TenantOwner { tenant, rates: node.usage().rates.clone() }) as _),
        }
    }

    fn external_url(&self) -> Arc<str> {
        let url = &self.context.external_url;
        self.tenant.as_ref().map_or_else(|| Arc::clone(url), |tenant| url_of_tenant(url, tenant.as_str()))
    }

    fn history(&self) -> Option<HistoryRecorder> {
        Some(self.context.history.as_ref()?.of_tenant(self.tenant.clone().unwrap_or_else(TenantId::anonymous)))
    }
}

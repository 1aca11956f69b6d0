//! The Alertmanager of one tenant. It runs while the tenant has a configuration, and its state is deleted with that.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use pharos_alertmanager::alertmanager::{Alertmanager, Settings};
use pharos_alertmanager::alerts::store::Limits;
use pharos_alertmanager::dispatch::{ActiveConfig, StaleRules};
use pharos_alertmanager::mute::silence::SilenceLimits;
use pharos_alertmanager::send::{SenderOptions, Senders};
use pharos_alertmanager::untrusted::{self, Loaded};
use pharos_cluster::meta::TenantConfig;
use pharos_fs::{Disk, FileSystem};
use pharos_model::TenantId;
use pharos_model::causes::with_causes;
use pharos_model::supervisor::Need;
use pharos_replica::tasks::Tasks;
use pharos_write::tenant_limits::Keys;
use tokio::task::block_in_place;

use super::group_names;
use super::services::Service;
use crate::Node;
use crate::alerting::alertmanager::OwnAlertmanager;
use crate::alerting::history::HistoryRecorder;
use crate::alerting::instance::{AlertmanagerInstance, load_silences};
use crate::flags::{AlertmanagerFlags, ServerFlags};
use crate::silences::ClusterSilences;

/// The directory in the storage path that has a subdirectory for each tenant.
const DIR: &str = "tenant-alertmanagers";

pub(super) struct Context {
    node: Arc<Node>,
    flags: AlertmanagerFlags,
    settings: Settings,
    sending: SenderOptions,
    history: Option<HistoryRecorder>,
    storage_path: PathBuf,
}

pub(super) struct TenantAlertmanager {
    tenant: TenantId,
    context: Arc<Context>,
    running: Mutex<Option<Running>>,
}

struct Running {
    instance: AlertmanagerInstance,
    /// The revision of the configuration, and the limits, that the instance was built from.
    built_from: (u64, Keys),
    task: Tasks,
}

impl Context {
    pub(super) fn new(node: Arc<Node>, own: &OwnAlertmanager, flags: &ServerFlags) -> Self {
        let (settings, sending) = (own.settings(), own.sender_options().clone());
        Self {
            node,
            flags: flags.alertmanager.clone(),
            settings,
            sending,
            history: own.history.clone(),
            storage_path: flags.node.storage_path.clone(),
        }
    }

    pub(super) fn load(&self, upload: &str, limits: &Keys) -> Result<Loaded, String> {
        untrusted::load(upload, self.flags.grammar, &self.sending, limits.firewall())
    }

    pub(super) fn tenants_on_disk(&self) -> Vec<TenantId> {
        let entries = std::fs::read_dir(self.storage_path.join(DIR)).into_iter().flatten().flatten();
        entries.filter_map(|entry| TenantId::new(entry.file_name().to_str()?).ok()).collect()
    }
}

impl Service for TenantAlertmanager {
    const NAME: &'static str = "alertmanager";
    type Context = Context;

    fn is_configured(config: &TenantConfig) -> bool {
        config.alertmanager.is_some()
    }

    fn new(tenant: TenantId, context: Arc<Context>) -> Self {
        Self { tenant, context, running: Mutex::default() }
    }

    fn apply(&self, config: Arc<TenantConfig>, limits: Keys) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let Some(upload) = &config.alertmanager else { return self.delete().await };
            let built_from = (config.alertmanager_revision, limits);
            let kept =
                self.running.lock().as_ref().filter(|it| it.built_from == built_from).map(|it| it.instance.clone());
            let instance =
                kept.map_or_else(|| block_in_place(|| self.build(upload, built_from.0, &built_from.1)), Ok)?;
            // Both must be known before the first flush.
            self.set_rule_groups(&instance.alertmanager, &config);
            load_silences(&instance.alertmanager, instance.silences.clone(), self.context.node.clock().now_ms()).await;
            let mut running = self.running.lock();
            let task = running.take().map_or_else(|| self.run(instance.alertmanager.clone()), |running| running.task);
            *running = Some(Running { instance, built_from, task });
            Ok(())
        })
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some(instance) = self.instance() {
                instance.alertmanager.finish().await;
            }
        })
    }
}

impl TenantAlertmanager {
    pub(super) fn instance(&self) -> Option<AlertmanagerInstance> {
        self.running.lock().as_ref().map(|running| running.instance.clone())
    }

    /// Passes on the tenant's part of the stale rules of the cluster.
    pub(super) fn set_stale_rules(&self, stale: &StaleRules) {
        let Some(instance) = self.instance() else { return };
        let prefix = group_names::file(&self.tenant, "");
        let own = stale.by_group.range(prefix.clone()..).take_while(|(group, _)| group.starts_with(&prefix));
        let by_group = own.map(|(group, rules)| (group.clone(), rules.clone())).collect();
        instance.alertmanager.set_stale_rules(StaleRules { all: stale.all, by_group });
    }

    /// Reconfigures the running Alertmanager, or opens one.
    fn build(&self, upload: &str, revision: u64, limits: &Keys) -> Result<AlertmanagerInstance, String> {
        let Context { node, flags, settings, .. } = &*self.context;
        let Loaded { config, templates, senders } = self.context.load(upload, limits)?;
        let alertmanager = match self.instance() {
            Some(AlertmanagerInstance { alertmanager, .. }) => {
                alertmanager.apply(config, revision, senders);
                alertmanager
            }
            None => self
                .open(ActiveConfig::new(config, revision), senders)
                .map_err(|error| format!("cannot open the notification log: {error}"))?,
        };
        let count = limits.alertmanager_max_alerts_count.unwrap_or(0);
        alertmanager.set_alert_limits(Limits { per_alertname: 0, total_bytes: limits.alerts_bytes_max(), count });
        let limits = SilenceLimits { silences: limits.alertmanager_max_silences_count.unwrap_or(0), ..flags.silences };
        let silences = ClusterSilences::new(node.meta().clone(), node.clock().clone(), limits);
        let silences = Arc::new(silences.of_tenant(self.tenant.clone()).with_history(self.history()));
        Ok(AlertmanagerInstance {
            alertmanager,
            silences,
            templates,
            external_url: settings.options.external_url.clone(),
        })
    }

    fn open(&self, config: Arc<ActiveConfig>, senders: Senders) -> io::Result<Alertmanager> {
        let Context { node, settings, storage_path, .. } = &*self.context;
        let (dir, peers) = (self.state_dir(), node.alertmanager_peers(Some(self.tenant.clone())));
        // The new directories must survive a power loss, because alerts are acknowledged once they are in them.
        Disk.create_dir_all(&dir)?;
        Disk.sync_dir(&self.dir())?;
        Disk.sync_dir(&storage_path.join(DIR))?;
        Disk.sync_dir(storage_path)?;
        let settings = Settings { observer: self.history().map(|history| Arc::new(history) as _), ..settings.clone() };
        Alertmanager::open(node.id().0, &dir, settings, config, senders, peers, node.clock().clone())
    }

    fn run(&self, alertmanager: Alertmanager) -> Tasks {
        let tasks = Tasks::new(self.context.node.supervisor().clone());
        tasks.spawn("tenant-alertmanager", Need::Optional, alertmanager, Alertmanager::run);
        tasks
    }

    fn set_rule_groups(&self, alertmanager: &Alertmanager, config: &TenantConfig) {
        let groups = config.groups().map(|(namespace, name, group)| {
            let key = format!("{};{name}", group_names::file(&self.tenant, namespace));
            (key.into(), Duration::from_millis(group.interval_ms.unsigned_abs()))
        });
        alertmanager.set_rule_groups(&groups.collect());
    }

    async fn delete(&self) -> Result<(), String> {
        self.stop().await;
        *self.running.lock() = None;
        // After a restart, the local metadata may be older than the acknowledged alerts on the disk.
        let configs = self.context.node.meta().read_tenant_configs().await.map_err(|error| with_causes(&error))?;
        if configs.tenants.get(self.tenant.as_str()).is_some_and(|config| Self::is_configured(config)) {
            return Ok(());
        }
        match tokio::fs::remove_dir_all(self.dir()).await {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(format!("cannot delete the notification log: {error}"))
            }
            _ => Ok(()),
        }
    }

    fn history(&self) -> Option<HistoryRecorder> {
        self.context.history.as_ref().map(|history| history.of_tenant(self.tenant.clone()))
    }

    /// A node that was down during a deletion still has the old state, which the name's next owner must not open.
    fn state_dir(&self) -> PathBuf {
        let deletion = self.context.node.meta().deletions().get(self.tenant.as_str());
        deletion.map_or_else(|| self.dir(), |deletion| self.dir().join(deletion.id.to_string()))
    }

    fn dir(&self) -> PathBuf {
        self.context.storage_path.join(DIR).join(self.tenant.as_str())
    }
}

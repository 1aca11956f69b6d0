//! The Alertmanager of one tenant. It runs while the tenant has a configuration, and its state is deleted with that.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use pharos_alerting::budget::{Account, Use};
use pharos_alertmanager::alertmanager::Alertmanager;
use pharos_alertmanager::alerts::store::Limits;
use pharos_alertmanager::dispatch::StaleRules;
use pharos_alertmanager::mute::silence::SilenceLimits;
use pharos_alertmanager::untrusted::{self, Loaded};
use pharos_cluster::meta::TenantConfig;
use pharos_fs::{Disk, FileSystem};
use pharos_model::TenantId;
use pharos_model::causes::with_causes;
use pharos_write::tenant_limits::Keys;
use tokio::runtime::Handle;
use tokio::task::block_in_place;

use super::services::Service;
use super::{group_names, stale_rules};
use crate::alerting::host::{Host, HostContext};
use crate::alerting::instance::AlertmanagerInstance;
use crate::alerting::objects::{AlertingObjects, NOBODY, Routing, merge};

/// The directory in the storage path that has a subdirectory for each tenant.
const DIR: &str = "tenant-alertmanagers";

pub(super) struct TenantAlertmanager {
    /// The threads of the tenants' Alertmanagers. Whatever can start a notification must run on them.
    pub runtime: Handle,
    tenant: TenantId,
    host: Host,
    /// The revision of the configuration, the limits and the routings that are in effect.
    built_from: Mutex<Option<(u64, Keys, Vec<Routing>)>>,
    pub config_memory: Account,
    posted_memory: Account,
}

/// Parses and validates an upload, which is not trusted.
pub(super) fn load(context: &HostContext, tenant: &TenantId, upload: &str, limits: &Keys) -> Result<Loaded, String> {
    untrusted::load(tenant, upload, context.flags.grammar, &context.sending, limits.firewall())
}

pub(super) fn tenants_on_disk(storage_path: &Path) -> Vec<TenantId> {
    let entries = std::fs::read_dir(storage_path.join(DIR)).into_iter().flatten().flatten();
    entries.filter_map(|entry| TenantId::new(entry.file_name().to_str()?).ok()).collect()
}

impl Service for TenantAlertmanager {
    const NAME: &'static str = "alertmanager";
    type Context = HostContext;

    fn is_configured(config: &TenantConfig, objects: &AlertingObjects) -> bool {
        config.alertmanager.is_some() || !objects.routings.is_empty()
    }

    fn new(tenant: TenantId, context: Arc<HostContext>) -> Self {
        let [config_memory, posted_memory] =
            [Use::Configs, Use::Posted].map(|used_for| context.node.alert_budget.account(tenant.as_str(), used_for));
        let host = Host::new(context, Some(tenant.clone()));
        Self { runtime: Handle::current(), tenant, host, built_from: Mutex::default(), config_memory, posted_memory }
    }

    fn apply(
        &self,
        config: Arc<TenantConfig>,
        objects: Arc<AlertingObjects>,
        limits: Keys,
    ) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            if !Self::is_configured(&config, &objects) {
                return self.delete().await;
            }

            let source = (config.alertmanager_revision, limits, objects.routings.clone());
            if self.built_from.lock().as_ref() != Some(&source) {
                block_in_place(|| self.build(&config, &objects, &source.1))?;
            }
            if let Some(instance) = self.instance() {
                self.configure(&instance.alertmanager, &config, &objects, &source.1);
                instance.reload_silences().await;
            }

            *self.built_from.lock() = Some(source);
            Ok(())
        })
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.host.finish())
    }
}

impl TenantAlertmanager {
    pub(super) fn instance(&self) -> Option<AlertmanagerInstance> {
        self.host.instance()
    }

    /// Charges the posted alerts to the memory budget, and lets them grow by what is left of it.
    pub(super) fn charge_posted_alerts(&self) {
        let Some(AlertmanagerInstance { alertmanager, .. }) = self.instance() else { return };
        self.posted_memory.set(alertmanager.posted_bytes());
        alertmanager.set_posted_ceiling(self.posted_memory.bytes() + self.posted_memory.room());
    }

    /// Passes on the tenant's part of the stale rules of the cluster.
    pub(super) fn set_stale_rules(&self, stale: &StaleRules) {
        let Some(instance) = self.instance() else { return };
        instance.alertmanager.set_stale_rules(stale_rules::of_tenant(&self.tenant, stale));
    }

    /// Reconfigures the running Alertmanager, or opens one.
    fn build(&self, config: &TenantConfig, objects: &AlertingObjects, limits: &Keys) -> Result<(), String> {
        let context = &*self.host.context;
        let dir = self.state_dir();
        let nobody = format!("alertmanager_config: {NOBODY:?}");
        let mut loaded = load(context, &self.tenant, config.alertmanager.as_deref().unwrap_or(&nobody), limits)?;
        merge(&objects.routings, &mut loaded, &context.sending, &limits.firewall());
        self.config_memory.set(loaded.bytes);
        let silences = limits.alertmanager_max_silences_count.unwrap_or(0);
        let silence_bytes = limits.alertmanager_max_silence_size_bytes.unwrap_or(context.flags.silences.silence_bytes);
        let silences = self.host.silences(SilenceLimits { silences, silence_bytes, ..context.flags.silences });
        let configure =
            |instance: &AlertmanagerInstance| self.configure(&instance.alertmanager, config, objects, limits);
        let created = if self.instance().is_none() { self.create_dir(&dir) } else { Ok(()) };
        created
            .and_then(|()| self.host.apply(loaded, config.alertmanager_revision, silences, &dir, configure))
            .map_err(|error| format!("cannot open the notification log: {error}"))
    }

    /// The new directories must survive a power loss, because alerts are acknowledged once they are in them.
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        Disk.create_dir_all(dir)?;
        // These are the tenant's directory, the directory of all tenants, and the storage path.
        self.dir().ancestors().take(3).try_for_each(|dir| Disk.sync_dir(dir))
    }

    /// Passes on the tenant's limits and rule groups.
    fn configure(&self, alertmanager: &Alertmanager, config: &TenantConfig, objects: &AlertingObjects, limits: &Keys) {
        let count = limits.alertmanager_max_alerts_count.unwrap_or(0);
        alertmanager.set_alert_limits(Limits { per_alertname: 0, total_bytes: limits.alerts_bytes_max(), count });
        let uploaded = config.groups().map(|(namespace, name, group)| (namespace, name, group.interval_ms));
        let of_objects = objects.groups.iter().map(|it| (&*it.file, &*it.group.name, it.interval_ms));
        let groups = uploaded.chain(of_objects).map(|(namespace, name, interval_ms)| {
            let key = format!("{};{name}", group_names::file(&self.tenant, namespace));
            (key.into(), Duration::from_millis(interval_ms.unsigned_abs()))
        });
        alertmanager.set_rule_groups(&groups.collect());
    }

    async fn delete(&self) -> Result<(), String> {
        *self.built_from.lock() = None;
        self.host.close().await;
        // After a restart, the local metadata may be older than the acknowledged alerts on the disk.
        let configs = self.host.context.node.meta().read_tenant_configs().await.map_err(|error| with_causes(&error))?;
        if configs.tenants.get(self.tenant.as_str()).is_some_and(|config| config.alertmanager.is_some()) {
            return Ok(());
        }
        match tokio::fs::remove_dir_all(self.dir()).await {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(format!("cannot delete the notification log: {error}"))
            }
            _ => Ok(()),
        }
    }

    /// A node that was down during a deletion still has the old state, which the name's next owner must not open.
    fn state_dir(&self) -> PathBuf {
        let deletion = self.host.context.node.meta().deletions().get(self.tenant.as_str());
        deletion.map_or_else(|| self.dir(), |deletion| self.dir().join(deletion.id.to_string()))
    }

    fn dir(&self) -> PathBuf {
        self.host.context.storage_path.join(DIR).join(self.tenant.as_str())
    }
}

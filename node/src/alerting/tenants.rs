//! Runs the rule groups and the Alertmanager of each tenant, as the metadata describes them. Every node does this for
//! every configured tenant. `docs/adr/0031-rules-and-alertmanagers-of-tenants.md` has the reasons.

mod alertmanager;
mod group_names;
mod ruler;
mod services;
mod stale_rules;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use pharos_alerting::notifier::AlertBatch;
use pharos_alertmanager::alertmanager::Alertmanager;
use pharos_alertmanager::dispatch::StaleRules;
use pharos_alertmanager::untrusted;
use pharos_cluster::meta::TenantConfig;
use pharos_memory::Account;
use pharos_model::{LabelSet, NodeId, TenantId};
use pharos_replica::ownership::OwnedPartitions;
use pharos_replica::peers::broadcast::ClusterResponse;
use pharos_replica::peers::rejected;
use pharos_rpc::peers::CallError;
use pharos_rules::configured_group::ConfiguredGroup;
use pharos_rules::group::Group;
use pharos_rules::manager::{EvaluatedGroup, RuleManager, Settings};
use pharos_rules::status::{GroupStatus, Selection};
use pharos_watch::Latest;
use prometheus::Registry;
use tokio::runtime::Handle;
use tokio::sync::watch;

use self::alertmanager::TenantAlertmanager;
pub use self::group_names::check_names;
pub(super) use self::group_names::file as namespace_file;
use self::ruler::TenantRuler;
use self::services::{Metrics, Services};
use super::alertmanager::OwnAlertmanager;
use super::instance::AlertmanagerInstance;
use super::objects::ObjectsByTenant;
use super::rules::{ClusterStore, Rules};
use crate::flags::ServerFlags;
use crate::{Completeness, Node};

/// The interval of a group that sets none. It is Mimir's, and does not depend on a node's configuration file.
pub const INTERVAL_MS_DEFAULT: i64 = 60_000;
/// The query offset of a new group that sets none. As in Mimir, it leaves time for remote write to deliver the samples.
pub const DELAY_MS_DEFAULT: i64 = 60_000;

#[derive(Debug, thiserror::Error)]
pub enum TenantsError {
    #[error("cannot start the threads for the rules and Alertmanagers of tenants")]
    Threads(#[from] std::io::Error),
    #[error("cannot register the metrics of tenants")]
    Metrics(#[from] prometheus::Error),
}

/// A handle to the services of all tenants. Its errors are temporary, and their text may be shown to the tenant.
#[derive(Clone, Debug)]
pub struct Tenants {
    node: Arc<Node>,
    rulers: Arc<Services<TenantRuler>>,
    alertmanagers: Arc<Services<TenantAlertmanager>>,
    objects: watch::Sender<Arc<ObjectsByTenant>>,
}

impl Tenants {
    /// Starts the services. The arguments are those of `anonymous`, whose settings and metrics the tenants share.
    pub(crate) fn start(
        store: ClusterStore,
        led: Arc<OwnedPartitions>,
        rules: &Rules,
        own: &OwnAlertmanager,
        objects: Arc<ObjectsByTenant>,
        flags: &ServerFlags,
        registry: &Registry,
    ) -> Result<Self, TenantsError> {
        let node = store.node.clone();
        let metrics = Metrics::register(registry)?;
        let hosts = &own.host.context;
        let objects = watch::Sender::new(objects);
        let alertmanagers = Services::start(node.clone(), hosts.clone(), objects.subscribe(), metrics.clone());
        // A configuration may have been deleted while this node was down.
        alertmanager::tenants_on_disk(&hosts.storage_path)
            .iter()
            .try_for_each(|tenant| alertmanagers.update(tenant))?;

        let external_url = hosts.external_url.clone();
        let settings = Settings { external_labels: LabelSet::empty(), external_url, outage: flags.rules_outage };
        let context = ruler::Context {
            store,
            led,
            settings,
            metrics: rules.metrics().clone(),
            alertmanagers: alertmanagers.clone(),
        };
        let rulers = Services::start(node.clone(), Arc::new(context), objects.subscribe(), metrics);
        Ok(Self { node, rulers, alertmanagers, objects })
    }

    /// Replaces what Kubernetes objects add to the configurations.
    pub(crate) fn set_objects(&self, objects: Arc<ObjectsByTenant>) {
        self.objects.send_replace(objects);
    }

    /// Returns a tenant's groups, each with its namespace.
    pub async fn groups_by_namespace(&self, tenant: &TenantId) -> Result<Vec<(String, Arc<ConfiguredGroup>)>, String> {
        let prefix_bytes = group_names::file(tenant, "").len();
        let groups = self.configured_groups(tenant).await?;
        Ok(groups.into_iter().map(|group| (group.file[prefix_bytes..].to_owned(), group)).collect())
    }

    /// Returns the status of a tenant's selected groups in the whole cluster, with their namespaces as files.
    pub async fn rule_groups(
        &self,
        tenant: &TenantId,
        selection: &Selection,
        completeness: Completeness,
        memory: &Account,
    ) -> Result<ClusterResponse<Vec<GroupStatus>>, String> {
        let Some(ruler) = self.rulers.current(tenant).await? else {
            return Ok(ClusterResponse { merged: Vec::new(), warnings: Vec::new() });
        };
        let groups = self.node.rule_groups(&ruler.manager, Some(tenant), selection, completeness, memory).await;
        let mut groups = groups.map_err(|error| error.to_string())?;
        let prefix_bytes = group_names::file(tenant, "").len();
        for group in &mut groups.merged {
            group.file.replace_range(..prefix_bytes, "");
        }
        Ok(groups)
    }

    pub(super) async fn configured_groups(&self, tenant: &TenantId) -> Result<Vec<Arc<ConfiguredGroup>>, String> {
        Ok(self.rulers.current(tenant).await?.map(|ruler| ruler.manager.configured()).unwrap_or_default())
    }

    /// Returns the groups that this node has loaded for each tenant.
    pub(crate) fn all_groups(&self) -> Vec<(TenantId, Vec<Arc<ConfiguredGroup>>)> {
        self.rulers.all().iter().map(|ruler| (ruler.tenant.clone(), ruler.manager.configured())).collect()
    }

    pub(super) fn rule_managers(&self) -> Vec<(TenantId, Arc<RuleManager>)> {
        self.rulers.all().iter().map(|ruler| (ruler.tenant.clone(), ruler.manager.clone())).collect()
    }

    /// Returns a tenant's Alertmanager, or `None` if it has no configuration.
    pub async fn alertmanager(&self, tenant: &TenantId) -> Result<Option<AlertmanagerInstance>, String> {
        Ok(self.alertmanagers.current(tenant).await?.and_then(|service| service.instance()))
    }

    /// Validates an uploaded Alertmanager configuration, and checks that it fits into the memory budget.
    pub fn check_alertmanager(&self, tenant: &TenantId, upload: &str) -> Result<(), String> {
        let limits = self.node.limits();
        let loaded = alertmanager::load(&self.alertmanagers.context, tenant, upload, &limits.of(tenant))?;
        let sizes = untrusted::template_sizes(upload)?;
        limits.check_templates(tenant, &sizes).map_err(|error| error.to_string())?;
        let old_bytes = self.alertmanagers.get(tenant.as_str()).map_or(0, |service| service.config_memory.bytes());
        self.node.alert_budget.check_config(tenant.as_str(), old_bytes, loaded.bytes).map_err(|it| it.to_string())
    }

    /// Checks that an uploaded rule group fits into the memory budget.
    pub fn check_group(&self, tenant: &TenantId, namespace: &str, group: &Group) -> Result<(), String> {
        let running = self.rulers.get(tenant.as_str()).map(|ruler| ruler.manager.configured()).unwrap_or_default();
        let file = group_names::file(tenant, namespace);
        let old = running.iter().find(|old| old.file == file && old.group.name == group.name);
        let old_bytes = old.map_or(0, |old| old.group.estimated_bytes());
        let new_bytes = group.estimated_bytes();
        self.node.alert_budget.check_config(tenant.as_str(), old_bytes, new_bytes).map_err(|it| it.to_string())
    }

    /// Returns the default delay to store with a group. One that replaces another keeps its timing.
    pub fn default_delay_ms(&self, config: &TenantConfig, namespace: &str, name: &str) -> i64 {
        config.group(namespace, name).map_or(DELAY_MS_DEFAULT, |stored| stored.default_delay_ms)
    }

    /// Returns the query offset of a group that sets none, once it is uploaded. `file` is a [`namespace_file`].
    pub(super) fn delay_ms(&self, tenant: &TenantId, file: &str, name: &str) -> i64 {
        let config =
            self.node.meta().tenant_configs().latest().tenants.get(tenant.as_str()).cloned().unwrap_or_default();
        let namespace = file.strip_prefix(&namespace_file(tenant, "")).unwrap_or(file);
        self.node.limits().of(tenant).evaluation_delay_ms(self.default_delay_ms(&config, namespace, name))
    }

    pub(crate) fn evaluated_here(&self, tenant: &str, selection: &Selection) -> Vec<EvaluatedGroup> {
        self.rulers
            .get(tenant)
            .map(|ruler| self.node.emergency.evaluated_here(tenant, &ruler.manager, selection))
            .unwrap_or_default()
    }

    /// Handles the messages of a peer, whose first line is the tenant.
    pub(crate) async fn receive(&self, from: NodeId, body: Bytes) -> Result<(), CallError> {
        let line_end = body.iter().position(|byte| *byte == b'\n').ok_or_else(|| rejected("the tenant is missing"))?;
        let header = String::from_utf8_lossy(&body[..line_end]).into_owned();
        let tenant = header.split(' ').next().unwrap_or_default();
        if header != self.node.alerts_header(tenant) {
            return Err(rejected(format!("only one of the two nodes knows that tenant {tenant} was deleted")));
        }
        let (alertmanager, runtime) = self.running(tenant)?;
        // A message can start a notification, which must be rendered on the tenants' threads.
        let received = runtime.spawn(async move { alertmanager.receive(from.0, &body[line_end + 1..]) });
        let received = received.await.map_err(|error| rejected(error.to_string()))?;
        received.map_err(|error| rejected(error.to_string()))
    }

    /// Writes a tenant's posted alerts to disk for a peer.
    pub(crate) async fn save(&self, tenant: &str) -> Result<(), CallError> {
        self.running(tenant)?.0.save().await.map_err(rejected)
    }

    /// Raises built-in alerts in a tenant's Alertmanager, if it has one. The caller repeats them.
    pub(super) fn raise(&self, tenant: &str, batch: AlertBatch) {
        let Ok((alertmanager, runtime)) = self.running(tenant) else { return };
        runtime.spawn(async move { alertmanager.raise(&batch) });
    }

    fn running(&self, tenant: &str) -> Result<(Alertmanager, Handle), CallError> {
        self.alertmanagers
            .get(tenant)
            .and_then(|service| Some((service.instance()?.alertmanager, service.runtime.clone())))
            .ok_or_else(|| rejected(format!("it has no Alertmanager for tenant {tenant}")))
    }

    /// Returns the alerting rules that this node has long been unable to evaluate, by group.
    pub(crate) fn stale_rules(&self) -> BTreeMap<String, BTreeSet<String>> {
        let rulers = self.rulers.all();
        stale_rules::report(rulers.iter().map(|ruler| (ruler.tenant.clone(), ruler.manager.stale_rules())).collect())
    }

    pub(crate) fn set_stale_rules(&self, stale: &StaleRules) {
        self.alertmanagers.all().iter().for_each(|service| service.set_stale_rules(stale));
    }

    pub(crate) fn charge_posted_alerts(&self) {
        self.alertmanagers.all().iter().for_each(|service| service.charge_posted_alerts());
    }

    /// Waits until the services of all tenants have tried to apply the configuration that this node knows.
    pub(crate) async fn loaded(&self) {
        let configs = self.node.meta().tenant_configs().latest();
        let objects = self.objects.latest();
        for name in configs.tenants.keys().chain(objects.keys()) {
            let Ok(tenant) = TenantId::new(name) else { continue };
            // A service logs and retries its own failure, which must not concern the other tenants.
            drop(self.alertmanagers.current(&tenant).await);
            drop(self.rulers.current(&tenant).await);
        }
    }

    pub(crate) async fn stop_rules(&self) {
        self.rulers.stop().await;
    }

    /// Completes the notifications in flight.
    pub(crate) async fn finish(&self) {
        self.alertmanagers.stop().await;
    }
}

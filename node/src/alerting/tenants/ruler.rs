//! Evaluates the rule groups of one tenant, and passes their alerts to its Alertmanager.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use pharos_alerting::budget::{Account, Use};
use pharos_alerting::notifier::{AlertBatch, Notifier};
use pharos_alertmanager::alertmanager::{Peers, forward};
use pharos_cluster::meta::TenantConfig;
use pharos_model::{Clock, TenantId};
use pharos_replica::ownership::OwnedPartitions;
use pharos_rules::configured_group::ConfiguredGroup;
use pharos_rules::group::{Group, Rule};
use pharos_rules::manager::{Ports, RuleManager, Settings};
use pharos_rules::metrics::RuleMetrics;
use pharos_rules::single_group;
use pharos_write::tenant_limits::Keys;
use tokio::task::block_in_place;

use super::alertmanager::TenantAlertmanager;
use super::group_names;
use super::services::{Service, Services};
use crate::alerting::host::url_of_tenant;
use crate::alerting::objects::AlertingObjects;
use crate::alerting::rules::ClusterStore;

pub(super) struct Context {
    pub store: ClusterStore,
    pub led: Arc<OwnedPartitions>,
    pub settings: Settings,
    pub metrics: RuleMetrics,
    pub alertmanagers: Arc<Services<TenantAlertmanager>>,
}

pub(super) struct TenantRuler {
    pub manager: Arc<RuleManager>,
    pub tenant: TenantId,
    context: Arc<Context>,
    /// The configuration and the limits in effect, whose groups need not be parsed again. It is empty after a failure.
    applied: Mutex<(Arc<TenantConfig>, Keys)>,
    config_memory: Account,
}

impl Service for TenantRuler {
    const NAME: &'static str = "ruler";
    type Context = Context;

    fn is_configured(config: &TenantConfig, objects: &AlertingObjects) -> bool {
        !config.rules.is_empty() || !objects.groups.is_empty()
    }

    fn new(tenant: TenantId, context: Arc<Context>) -> Self {
        let node = &context.store.node;
        let notifier = TenantNotifier {
            tenant: tenant.clone(),
            alertmanagers: context.alertmanagers.clone(),
            peers: node.alertmanager_peers(Some(tenant.clone())),
            clock: node.clock().clone(),
        };

        let manager = RuleManager::new(Ports {
            store: Arc::new(ClusterStore { tenant: tenant.clone(), ..context.store.clone() }),
            log: Some(Arc::new(node.rule_log(tenant.clone()))),
            leadership: Arc::new(context.led.of_tenant(tenant.clone())),
            notifiers: vec![Arc::new(notifier)],
            clock: node.clock().clone(),
            supervisor: node.supervisor().clone(),
            metrics: context.metrics.clone(),
            permits: None,
        });

        let config_memory = node.alert_budget.account(tenant.as_str(), Use::Configs);
        Self { manager: Arc::new(manager), tenant, context, applied: Mutex::default(), config_memory }
    }

    fn apply(
        &self,
        config: Arc<TenantConfig>,
        objects: Arc<AlertingObjects>,
        limits: Keys,
    ) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let (previous, previous_limits) = std::mem::take(&mut *self.applied.lock());
            let previous = if previous_limits == limits { previous } else { Arc::default() };
            let (mut groups, result) = block_in_place(|| self.parse(&config, &previous, &limits));
            groups.extend(objects.groups.iter().filter_map(|ConfiguredGroup { file, group, interval_ms, .. }| {
                let file = group_names::file(&self.tenant, file);
                let group = within_limits(group.clone(), 0, &limits)?;
                Some(ConfiguredGroup { file_key: file.clone(), file, group, interval_ms: *interval_ms })
            }));
            self.config_memory.set(groups.iter().map(|configured| configured.group.estimated_bytes()).sum());
            let external_url = url_of_tenant(&self.context.settings.external_url, self.tenant.as_str());
            self.manager.apply(groups, &Settings { external_url, ..self.context.settings.clone() }).await;
            result.map(|()| *self.applied.lock() = (config, limits))
        })
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.manager.stop())
    }
}

impl TenantRuler {
    /// Returns the groups to run, and an error if this node cannot parse one, for example because it lacks a feature
    /// flag. Such a group keeps its previous version.
    fn parse(
        &self,
        config: &TenantConfig,
        previous: &TenantConfig,
        limits: &Keys,
    ) -> (Vec<ConfiguredGroup>, Result<(), String>) {
        let running = self.manager.configured();
        let running: BTreeMap<_, _> = running.iter().map(|it| ((&*it.file, &*it.group.name), &it.group)).collect();

        let mut groups = Vec::new();
        let mut result = Ok(());
        for (namespace, name, stored) in config.groups() {
            let file = group_names::file(&self.tenant, namespace);
            let mut group = running.get(&(&*file, name)).copied().cloned();
            if previous.group(namespace, name) != Some(stored) {
                match single_group::read(&stored.content, &self.context.store.engine.options().parser) {
                    Ok(parsed) => group = within_limits(parsed.group, stored.default_delay_ms, limits),
                    Err(error) => result = Err(format!("namespace {namespace:?}: {error}")),
                }
            }
            let interval_ms = stored.interval_ms;
            groups.extend(group.map(|group| ConfiguredGroup { file_key: file.clone(), file, group, interval_ms }));
        }
        (groups, result)
    }
}

/// Applies a tenant's limits to one of its groups. Returns `None` if they disable all of its rules.
fn within_limits(mut group: Group, default_delay_ms: i64, limits: &Keys) -> Option<Group> {
    group.query_offset_ms.get_or_insert(limits.evaluation_delay_ms(default_delay_ms));
    let results_max = [group.limit, limits.ruler_max_rule_evaluation_results.unwrap_or(0)];
    group.limit = results_max.into_iter().filter(|max| *max > 0).min().unwrap_or(0);
    group.rules.retain(|rule| match rule {
        Rule::Recording(_) => limits.ruler_recording_rules_evaluation_enabled.unwrap_or(true),
        Rule::Alerting(_) => limits.ruler_alerting_rules_evaluation_enabled.unwrap_or(true),
    });
    (!group.rules.is_empty()).then_some(group)
}

#[derive(Debug)]
struct TenantNotifier {
    tenant: TenantId,
    peers: Arc<dyn Peers>,
    clock: Arc<dyn Clock>,
    alertmanagers: Arc<Services<TenantAlertmanager>>,
}

impl Notifier for TenantNotifier {
    /// An Alertmanager that starts later gets the alerts with the next evaluation.
    fn notify(&self, batch: Arc<AlertBatch>) {
        let Some(service) = self.alertmanagers.get(self.tenant.as_str()) else { return };
        let _threads = service.runtime.enter();
        if let Some(instance) = service.instance() {
            instance.alertmanager.notify(batch);
        } else if batch.is_newest {
            // It is configured but has not started here, for example because the disk is full.
            let peers = self.peers.clone();
            let now = self.clock.now_ms();
            tokio::spawn(async move { forward(&batch, &*peers, now).await });
        }
    }
}

//! The fourth phase of the start: reads the Kubernetes objects, and starts all that depends on them. That is the
//! Alertmanagers, the rules, and outgoing remote write, whose external labels an object may set.

use std::sync::Arc;

use pharos_alerting::notifier::Notifier;
use pharos_alerting::remote_alertmanagers::Alertmanagers;
use pharos_cluster::meta::Documents;
use pharos_config::Loaded;
use pharos_ingest::scrape::target::ExternalAddress;
use pharos_model::TenantId;
use pharos_remote_write::manager::{Origin, RemoteWrite};
use pharos_remote_write::{Clients, KnownMetadata, Metrics as RemoteWriteMetrics};
use pharos_rules::manager::RuleManager;
use pharos_write::remote_write::LedPartitions;

use super::ingestion::Ingestion;
use super::queries::Queries;
use super::store::OpenStore;
use crate::alerting::alertmanager::{Checked, OwnAlertmanager};
use crate::alerting::budget::BudgetMonitor;
use crate::alerting::health::HealthMonitor;
use crate::alerting::peer_handlers;
use crate::alerting::rules::shared::with_shared;
use crate::alerting::rules::{ClusterStore, RuleFiles, Rules};
use crate::alerting::tenants::Tenants;
use crate::cluster_move;
use crate::flags::ServerFlags;
use crate::kubernetes::{self, Kubernetes};
use crate::start_error::StartError;
use crate::write::scraping;

/// What the earlier phases have started.
#[derive(Clone, Copy)]
pub(super) struct AlertingInputs<'a> {
    pub(super) store: &'a OpenStore,
    pub(super) flags: &'a ServerFlags,
    pub(super) documents: &'a Documents,
    pub(super) address: &'a ExternalAddress,
    pub(super) queries: &'a Queries,
    pub(super) ingestion: &'a Ingestion,
    pub(super) rule_store: &'a ClusterStore,
}

/// The services that evaluate rules, and those that send alerts and samples elsewhere.
pub(super) struct Alerting {
    pub(super) kubernetes: Kubernetes,
    /// The external Alertmanagers.
    pub(super) alertmanagers: Alertmanagers,
    pub(super) alertmanager: Arc<OwnAlertmanager>,
    pub(super) rules: Rules,
    pub(super) tenants: Tenants,
    pub(super) remote_write: RemoteWrite,
}

impl Alerting {
    /// Starts the services, and adds the external labels of the Kubernetes objects to `loaded`.
    pub(super) async fn start(
        inputs: AlertingInputs<'_>,
        loaded: &mut Loaded,
        rule_files: RuleFiles,
    ) -> Result<Self, StartError> {
        let AlertingInputs { store, flags, address, ingestion, rule_store, .. } = inputs;
        let OpenStore { node, registry, .. } = store;
        let Ingestion { scraping, led, .. } = ingestion;
        let url: Arc<str> = format!("{}://{}{}", address.scheme, address.host, flags.web_external_prefix).into();

        let discovery = scraping.alertmanager_discovery();
        let alertmanagers = Alertmanagers::start(flags.notifications, discovery, node.supervisor().clone(), registry)?;
        let alertmanager = Arc::new(OwnAlertmanager::new(node.clone(), flags, url.clone(), registry)?);
        alertmanager.take_over_silences().await;
        cluster_move::finish(&alertmanager, &flags.node).await.map_err(StartError::Move)?;
        let alertmanager_config = alertmanager.read_first(inputs.documents)?;

        // Alerting starts with the objects, because it would otherwise take their alerts for resolved.
        let settings = kubernetes::inputs(loaded, alertmanager_config.as_ref().and_then(Checked::global), node);
        let kubernetes = Box::pin(Kubernetes::open(flags, node, settings, scraping, registry)).await?;
        let objects = kubernetes.applied();
        let own_objects = objects.of_anonymous();
        objects.add_external_labels(loaded);
        if !objects.jobs.is_empty() {
            objects.note_failed_jobs(&scraping.apply_jobs(loaded, &objects.jobs).await);
        }

        alertmanagers.apply(&loaded.config).await.map_err(|error| StartError::Alertmanagers(error.to_string()))?;
        let groups = with_shared([&rule_files.groups[..], &own_objects.groups[..]].concat(), node, flags, loaded);
        alertmanager.set_rules(&loaded.config, groups.iter());
        alertmanager.set_routings(own_objects.routings.clone());
        alertmanager.apply(alertmanager_config).map_err(StartError::NotificationLog)?;
        peer_handlers::serve_own(&node.handlers, &alertmanager);

        // Only now does this node know all of its targets.
        ingestion.scrapes.serve_peers(&node.handlers);

        let notifiers: Vec<Arc<dyn Notifier>> = vec![alertmanagers.notifier(), alertmanager.clone()];
        let threads = store.query_threads.rule_groups();
        let rules = Rules::new(rule_store.clone(), led.clone(), notifiers, flags, url.clone(), threads, registry)?;
        let remote_write = start_remote_write(store, ingestion, rules.manager().clone(), loaded)?;
        rules.apply(rule_files, groups, loaded).await;

        let of_tenants = objects.alerting.clone();
        let tenants =
            Tenants::start(rule_store.clone(), led.clone(), &rules, &alertmanager, of_tenants, flags, registry)?;
        peer_handlers::serve_tenants(&node.handlers, &tenants);

        let alerting = Self { kubernetes, alertmanagers, alertmanager, rules, tenants, remote_write };
        alerting.start_monitors(inputs, url)?;
        Ok(alerting)
    }

    /// Starts the built-in alerts, and the budget for the memory of alerts.
    fn start_monitors(&self, inputs: AlertingInputs<'_>, external_url: Arc<str>) -> Result<(), StartError> {
        let AlertingInputs { store, flags, queries, .. } = inputs;
        let health = HealthMonitor {
            node: store.node.clone(),
            rules: self.rules.manager().clone(),
            scrapes: inputs.ingestion.scraping.status(),
            receiver: inputs.ingestion.receiver.clone(),
            alertmanager: self.alertmanager.clone(),
            tenants: self.tenants.clone(),
            views: queries.views.clone(),
            external_alertmanagers: self.alertmanagers.notifier(),
            external_url,
            has_rules: !flags.node.is_only_alertmanager && !flags.node.is_query_node(),
        };
        health.start(&store.registry)?;

        let budget = BudgetMonitor {
            node: store.node.clone(),
            alertmanager: self.alertmanager.clone(),
            tenants: self.tenants.clone(),
            queries: store.memory.clone(),
            shares: store.shares,
        };
        budget.start(&store.registry)?;
        Ok(())
    }
}

fn start_remote_write(
    store: &OpenStore,
    ingestion: &Ingestion,
    rules: Arc<RuleManager>,
    loaded: &Loaded,
) -> Result<RemoteWrite, StartError> {
    let OpenStore { node, registry, .. } = store;
    let scrapes = ingestion.scrapes.clone();
    let metadata = KnownMetadata::new(move || {
        let families = scrapes.families(&TenantId::anonymous(), None).into_iter();
        families.map(|family| (family.name, family.metadata)).chain(rules.recorded_metadata()).collect()
    });
    let cluster = http::HeaderValue::from_str(node.cluster_id()).expect("a cluster's id is a hexadecimal number");

    let remote_write = RemoteWrite::start(
        Arc::new(LedPartitions::new(node.local.clone())),
        Clients { context: node.client_context(), clouds: scraping::clouds() },
        node.supervisor().clone(),
        RemoteWriteMetrics::register(registry)?,
        Origin { cluster, tenant: TenantId::anonymous(), metadata },
    );
    remote_write.apply(&loaded.config)?;
    Ok(remote_write)
}

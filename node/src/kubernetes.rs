//! Configures the cluster from the Prometheus Operator's objects. `docs/adr/0046-kubernetes-objects.md` has the reasons.
//!
//! The leader of the metadata group [watches](watcher) the objects, [judges](judge) them and commits a [record] of each.
//! Every node [translates](translator) the accepted ones with the [Secrets](sources) that it reads itself, and applies
//! the result beside its own configuration. `pharos_operator` knows what the objects mean.

mod applied;
mod controller;
mod events;
mod judge;
mod record;
mod sources;
mod status;
mod translator;
mod watcher;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_alertmanager::config::Global;
use pharos_config::{Loaded, ScrapeConfig};
use pharos_discovery::KubernetesClient;
use pharos_model::TenantId;
use pharos_model::causes::with_causes;
use pharos_model::supervisor::Need;
use pharos_replica::off_thread;
use pharos_watch::Latest;
use prometheus::Registry;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::warn;

use crate::flags::ServerFlags;
use crate::self_monitoring::Members;
use crate::start_error::StartError;
use crate::write::scraping::{Discovered, Scraping};
use crate::{App, Node, parser_options};
pub(crate) use applied::Applied;
use controller::{Controller, Inputs, Step};
use events::Events;
pub use status::KubernetesStatus;
use status::Metrics;

/// The pause between two steps, in which a burst of changes becomes one.
const STEP_PAUSE: Duration = Duration::from_millis(500);
/// How long a node that starts waits for its Secrets, and for the objects if none have been replicated yet.
const SOURCES_WAIT_MAX: Duration = Duration::from_secs(10);
const LIST_WAIT_MAX: Duration = Duration::from_secs(60);
const START_PAUSE: Duration = Duration::from_millis(50);

/// The Kubernetes objects of a node. There are none without `--kubernetes.read-objects`.
pub(crate) struct Kubernetes {
    enabled: Option<(KubernetesClient, Arc<Mutex<Controller>>)>,
    applied: Mutex<Arc<Applied>>,
    /// The number of times that the replicated objects have been read and applied.
    rounds: watch::Sender<u64>,
    discovered: Discovered,
    /// Lets one request at a time count targets.
    counting: Arc<tokio::sync::Mutex<()>>,
    metrics: Metrics,
}

impl Kubernetes {
    /// Translates the replicated objects, so that the node starts with them.
    pub(crate) async fn open(
        flags: &ServerFlags,
        node: &Node,
        inputs: Inputs,
        scraping: &Scraping,
        registry: &Registry,
    ) -> Result<Self, StartError> {
        let mut enabled = None;
        let mut applied = Arc::default();
        if let Some(mut own) = flags.kubernetes.clone() {
            let client = KubernetesClient::new(own.kubeconfig.clone(), scraping.discovery_options());
            let client = client.map_err(|error| StartError::Kubernetes(error.to_string()))?;
            (own.policy.parser, own.policy.grammar) =
                (parser_options(|name| flags.feature(name)), flags.alertmanager.grammar);

            let controller = Arc::new(Mutex::new(Controller::new(*own, client.clone())));

            let began = Instant::now();
            loop {
                applied = step(&controller, node, inputs.clone(), false).await.applied;
                let wait_max = if applied.is_listed { SOURCES_WAIT_MAX } else { LIST_WAIT_MAX };
                if applied.is_listed && applied.has_sources || began.elapsed() >= wait_max {
                    break;
                }
                sleep(START_PAUSE).await;
            }
            enabled = Some((client, controller));
        }

        let discovered = scraping.discovered();
        let metrics = Metrics::register(registry)?;
        Ok(Self {
            enabled,
            applied: Mutex::new(applied),
            rounds: watch::Sender::new(0),
            discovered,
            counting: Arc::default(),
            metrics,
        })
    }

    /// Waits until the objects that this node's metadata has now, or else those of a first list, are in effect.
    pub(crate) async fn loaded(&self) {
        if self.enabled.is_some() {
            // The round in progress may have read older metadata.
            let target = self.rounds.latest() + 2;
            drop(self.rounds.subscribe().wait_for(|rounds| *rounds >= target && self.applied().is_listed).await);
        }
    }

    /// Returns the objects in effect.
    pub(crate) fn applied(&self) -> Arc<Applied> {
        self.applied.lock().clone()
    }
}

impl fmt::Debug for Kubernetes {
    /// Leaves out the state, which holds the values of Secrets.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Kubernetes").finish_non_exhaustive()
    }
}

/// Returns the settings of a node that the translation of objects depends on.
pub(crate) fn inputs(loaded: &Loaded, alertmanager: Option<Global>, node: &Node) -> Inputs {
    let mut global = loaded.config.global.clone();
    // This leaves only those of an adopted object in the policy.
    global.external_labels.clear();
    Inputs {
        global,
        jobs: loaded.scrape_configs.iter().map(|job| job.job_name.clone()).collect(),
        alertmanager,
        firewall: node.limits().of(&TenantId::anonymous()).firewall(),
    }
}

async fn step(controller: &Arc<Mutex<Controller>>, node: &Node, inputs: Inputs, is_leader: bool) -> Step {
    let controller = controller.clone();
    let stored = node.meta().kubernetes_objects();
    off_thread(move || controller.lock().step(inputs, stored, is_leader)).await
}

pub(crate) fn start(app: &Arc<App>) {
    if let Some((client, controller)) = app.kubernetes.enabled.clone() {
        let state = (app.clone(), client, controller);
        app.tasks.spawn("kubernetes", Need::Optional, state, |(app, client, controller)| async move {
            let (events, sending) =
                Events::new(client, app.clock.clone(), app.kubernetes.metrics.events_dropped.clone());
            futures::future::join(follow(&app, &controller, events), sending).await;
        });
    }
}

async fn follow(app: &App, controller: &Arc<Mutex<Controller>>, mut events: Events) {
    let node = &*app.node;
    let mut is_failing = false;
    loop {
        let is_leader = node.cluster.meta_group().status().is_leader;
        let inputs = inputs(&app.config().loaded, app.alertmanager.global(), node);
        let Step { changes, applied } = step(controller, node, inputs, is_leader).await;

        app.apply_objects(applied.clone()).await;
        app.kubernetes.rounds.send_modify(|rounds| *rounds += 1);
        app.kubernetes.metrics.show(&applied);

        let mut pause = STEP_PAUSE;
        for (change, news) in changes {
            if let Err(error) = node.meta().change_kubernetes_objects(change).await {
                if !std::mem::replace(&mut is_failing, true) {
                    warn!(error = with_causes(&error), "cannot replicate Kubernetes objects, retrying");
                }
                break;
            }
            news.iter().for_each(|record| events.report_verdict(record));
            // The leader applies its own changes sooner, but still limits their rate.
            (is_failing, pause) = (false, STEP_PAUSE / 2);
        }

        // This follows the verdicts, so that the newest Event of a failing object is not its acceptance.
        events.report_failures(&applied, is_leader);
        sleep(pause).await;
    }
}

impl App {
    /// Returns the job of the members, and those of the configuration and of Kubernetes objects.
    pub fn scrape_jobs(&self) -> Vec<Arc<ScrapeConfig>> {
        let loaded = &self.config().loaded;
        let of_members = Vec::from_iter(Members::new(&self.node, &self.registry, &self.flags).job(loaded));
        [&of_members[..], &loaded.scrape_configs[..], &self.kubernetes.applied().jobs[..]].concat()
    }

    /// Passes on the parts that have changed. The configuration is not read again, so it may be invalid meanwhile.
    async fn apply_objects(&self, new: Arc<Applied>) {
        let old = self.kubernetes.applied();
        if Arc::ptr_eq(&old, &new) {
            return;
        }

        // The lock keeps a reload from running at the same time.
        let guard = self.scraping.lock().await;
        let (Some(scraping), config) = (guard.as_ref(), self.config()) else { return };

        let is_same = |(new, old): (&Arc<ScrapeConfig>, &Arc<ScrapeConfig>)| Arc::ptr_eq(new, old);
        if new.jobs.len() != old.jobs.len() || !new.jobs.iter().zip(&old.jobs).all(is_same) {
            new.note_failed_jobs(&scraping.apply_jobs(&config.loaded, &new.jobs).await);
        }

        let own = new.of_anonymous();
        let own_before = old.of_anonymous();
        if own.groups != own_before.groups {
            self.apply_rule_groups(&own.groups, &config.loaded).await;
        }
        if own.routings != own_before.routings {
            let alertmanager = self.alertmanager.clone();
            off_thread(move || alertmanager.set_routings(own.routings.clone())).await;
        }

        self.tenants.set_objects(new.alerting.clone());
        let has_other_labels = new.external_labels != old.external_labels;
        *self.kubernetes.applied.lock() = new;
        drop(guard);

        if has_other_labels {
            // A failure has been logged, and the next successful reload adds the labels.
            let _ = self.reload().await;
        }
    }
}

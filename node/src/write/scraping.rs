//! Runs service discovery and scraping as one component of the server.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use http::HeaderValue;
use pharos_append::Sink;
use pharos_config::{Loaded, ScrapeConfig};
use pharos_discovery::{Discovery, DiscoveryMetrics, DiscoveryOptions, ServiceAccount, TargetSets, system_resolver};
use pharos_emergency::ScrapeSetup;
use pharos_fs::Disk;
use pharos_http_client::cloud::Clouds;
use pharos_http_client::{ClientContext, EnvironmentProxies, check_clients};
use pharos_ingest::drop_rules::DropRules;
use pharos_ingest::scrape::orphans::OrphanSweeper;
use pharos_ingest::scrape::{
    Ownership, PoolError, SYNC_PAUSE_DEFAULT, ScrapeFeatures, ScrapeManager, ScrapeMetrics, ScrapeOptions,
    ScrapeStatus, StarvationListener,
};
use pharos_ingest::series_hash::SeriesHasher;
use pharos_memory::MemoryBudget;
use pharos_model::Clock;
use pharos_model::supervisor::Need;
use pharos_overload::Deadlines;
use pharos_watch::Latest;
use prometheus::Registry;
use tokio::sync::watch;

use crate::self_monitoring::Members;
use crate::write::scrape_threads::ScrapeThreads;
use crate::{App, build_info};

/// Maximum time to wait for scrapes in progress on shutdown. Slower scrapes are lost, as if the target had timed out.
const FINISH_MAX: Duration = Duration::from_secs(3);

/// The running discovery and scrape loops. Dropping this stops all of them.
#[derive(Debug)]
pub(crate) struct Scraping {
    options: DiscoveryOptions,
    discovery: Discovery,
    manager: ScrapeManager,
    scrape_options: ScrapeOptions,
    members: Members,
    /// Declared after the manager, so that no loop outlives its runtime.
    _threads: ScrapeThreads,
}

/// A handle to the discovered targets.
#[derive(Debug)]
pub(crate) struct Discovered {
    targets: watch::Receiver<Arc<TargetSets>>,
    pending: watch::Receiver<BTreeSet<String>>,
}

impl Discovered {
    /// Returns the target groups of the jobs whose mechanisms have all reported.
    pub(crate) fn known(&self) -> TargetSets {
        let pending = self.pending.latest();
        let mut targets = TargetSets::clone(&self.targets.latest());
        targets.retain(|job, _| !pending.contains(job));
        targets
    }
}

/// Returns the context that the HTTP clients of this process share.
pub fn client_context(clock: Arc<dyn Clock>) -> ClientContext {
    ClientContext {
        fs: Arc::new(Disk),
        clock,
        proxies: EnvironmentProxies::from_lookup(|name: &str| std::env::var(name).ok()),
        user_agent: HeaderValue::from_static(build_info::USER_AGENT),
        servers: None,
    }
}

/// Returns the discovery options for a process on this machine.
pub fn discovery_options(context: ClientContext, metrics: DiscoveryMetrics) -> DiscoveryOptions {
    let service_account = ServiceAccount::from_lookup(|name: &str| std::env::var(name).ok());
    DiscoveryOptions { context, resolver: system_resolver(), service_account, clouds: clouds(), metrics }
}

/// Returns the cloud settings from the environment of this process.
pub(crate) fn clouds() -> Clouds {
    Clouds::of_process(|name| std::env::var(name).ok())
}

/// Reports a panic of the scrape manager or of discovery as a vital task that keeps failing. Neither can be restarted,
/// because its state is lost, and a node that scrapes nothing must not appear ready.
pub(crate) fn start_watching(app: &App, status: ScrapeStatus, pending: watch::Receiver<BTreeSet<String>>) {
    app.tasks.spawn("scraping", Need::Vital, (status, pending), |(status, mut pending)| async move {
        let discovery_ended = async { while pending.changed().await.is_ok() {} };
        let ended = tokio::select! {
            () = status.ended() => "the scrape manager",
            () = discovery_ended => "service discovery",
        };
        Err::<(), _>(format!("{ended} has stopped, and the node needs a restart"))
    });
}

/// Starts ending the series of targets that no job has.
pub(crate) fn start_sweeping(app: &Arc<App>, sweeper: OrphanSweeper) {
    app.tasks.spawn("orphaned-series", Need::Optional, (Arc::clone(app), sweeper), |(app, sweeper)| {
        sweeper.run(move |job: &str| is_unloaded(&app, job))
    });
}

fn is_unloaded(app: &App, job: &str) -> bool {
    // A starting node may still have the documents and objects from before it stopped.
    if app.node.cluster.is_starting() {
        return true;
    }
    let objects = app.kubernetes.applied();
    objects.is_failing(job) || (objects.lacks_jobs() && app.scrape_jobs().iter().all(|known| known.job_name != job))
}

/// The inputs for starting to scrape.
#[derive(Debug)]
pub(crate) struct ScrapingContext {
    /// Decides which targets this node scrapes.
    pub ownership: Arc<dyn Ownership>,
    pub members: Members,
    /// The seed of scrape offsets. All nodes share it, so that a target keeps its offset on whichever node scrapes it.
    pub seed: u64,
    /// A random key for hashing series.
    pub secret: u128,
    pub features: ScrapeFeatures,
    pub drop_rules: DropRules,
    /// The memory for the bodies of all targets.
    pub bodies_bytes_max: usize,
    pub query_memory: MemoryBudget,
    pub deadlines: Deadlines,
    pub starvation_listener: Arc<dyn StarvationListener>,
    pub threads: ScrapeThreads,
}

impl Scraping {
    /// Starts scraping without any jobs.
    pub(crate) fn start(
        sink: Arc<dyn Sink>,
        client: ClientContext,
        context: ScrapingContext,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let metrics = DiscoveryMetrics::new(registry)?;
        let discovery_options = discovery_options(client.clone(), metrics);
        let discovery = Discovery::start(discovery_options.clone());

        let options = ScrapeOptions {
            context: client,
            sink,
            ownership: context.ownership,
            direct: Some(Arc::new(context.members.clone())),
            offset_seed: context.seed,
            hasher: SeriesHasher::new(context.secret),
            metrics: ScrapeMetrics::new(registry)?,
            sync_pause: SYNC_PAUSE_DEFAULT,
            timeout_min: Duration::ZERO,
            runtimes: context.threads.runtimes(),
            features: context.features,
            drop_rules: context.drop_rules,
            bodies_bytes_max: context.bodies_bytes_max,
            query_memory: context.query_memory,
            deadlines: context.deadlines,
            starvation_listener: Some(context.starvation_listener),
        };

        let manager = ScrapeManager::start(options.clone(), discovery.targets());
        Ok(Self {
            options: discovery_options,
            discovery,
            manager,
            scrape_options: options,
            members: context.members,
            _threads: context.threads,
        })
    }

    pub(crate) fn sweeper(&self) -> OrphanSweeper {
        let options = self.scrape_options.clone();
        OrphanSweeper { options, status: self.status(), pending: self.discovery.pending() }
    }

    /// Returns the options for discovering Alertmanagers, which are those for targets with separate metrics.
    pub(crate) fn alertmanager_discovery(&self) -> DiscoveryOptions {
        DiscoveryOptions { metrics: self.options.metrics.of_alertmanagers(), ..self.options.clone() }
    }

    pub(crate) fn discovery_options(&self) -> &DiscoveryOptions {
        &self.options
    }

    pub(crate) fn discovered(&self) -> Discovered {
        Discovered { targets: self.discovery.targets(), pending: self.discovery.pending() }
    }

    /// Applies the jobs of the members, of a configuration and of Kubernetes objects, and returns the ones that failed.
    /// Of two jobs with the same name, the first counts.
    pub(crate) async fn apply_jobs(&self, loaded: &Loaded, of_objects: &[Arc<ScrapeConfig>]) -> Vec<PoolError> {
        let mut jobs = Vec::from_iter(self.members.job(loaded));
        jobs.extend(loaded.scrape_configs.iter().chain(of_objects).cloned());
        let mut names = BTreeSet::new();
        jobs.retain(|job| names.insert(job.job_name.clone()));

        self.discovery.apply(&jobs).await;
        self.manager.apply(&jobs).await
    }

    /// Applies a new configuration. If its HTTP client settings are invalid, nothing is applied. The jobs of objects
    /// cannot make it fail.
    pub(crate) async fn apply(&self, loaded: &Loaded, of_objects: &[Arc<ScrapeConfig>]) -> Result<(), String> {
        check_clients(loaded, &self.options.context).map_err(|error| error.to_string())?;
        // This can fail only if a file changed since the check. The jobs that fail keep their old configuration.
        let mut failed = self.apply_jobs(loaded, of_objects).await;
        failed.retain(|error| loaded.scrape_configs.iter().any(|job| job.job_name == error.job));
        if failed.is_empty() {
            return Ok(());
        }
        Err(failed.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))
    }

    /// Stops scraping, and waits up to `FINISH_MAX` for the scrapes in progress to be stored.
    pub(crate) async fn finish(self) {
        let Self { manager, _threads: threads, .. } = self;
        manager.finish(FINISH_MAX).await;
        drop(threads);
    }

    /// Returns what another scrape manager needs to scrape the same targets.
    pub(crate) fn setup(&self) -> ScrapeSetup {
        ScrapeSetup { options: self.scrape_options.clone(), targets: self.discovery.targets(), status: self.status() }
    }

    pub(crate) fn status(&self) -> ScrapeStatus {
        self.manager.status()
    }
}

//! Discovery and scraping as one part of the server.

use std::sync::Arc;
use std::time::Duration;

use http::HeaderValue;
use pharos_append::Sink;
use pharos_config::Loaded;
use pharos_discovery::{Discovery, DiscoveryMetrics, DiscoveryOptions, ServiceAccount, system_resolver};
use pharos_fs::Disk;
use pharos_http_client::cloud::Clouds;
use pharos_http_client::{ClientContext, EnvironmentProxies, check_clients};
use pharos_ingest::scrape::{
    Ownership, SYNC_PAUSE_DEFAULT, ScrapeFeatures, ScrapeManager, ScrapeMetrics, ScrapeOptions, ScrapeStatus,
};
use pharos_ingest::series_hash::SeriesHasher;
use pharos_model::{Clock, TenantId};
use prometheus::Registry;

use crate::build_info;
use crate::node::write::scrape_threads::ScrapeThreads;

/// Scrapes that are under way when the node ends are waited for so long. Slower ones are missing, as if the target had been slow.
const FINISH_MAX: Duration = Duration::from_secs(3);

/// What runs as long as the server scrapes; dropping it ends every loop.
#[derive(Debug)]
pub struct Scraping {
    options: DiscoveryOptions,
    discovery: Discovery,
    manager: ScrapeManager,
    /// After the manager, so that no loop outlives its runtime.
    _threads: ScrapeThreads,
}

/// What HTTP clients of this process share.
pub fn client_context(clock: Arc<dyn Clock>) -> ClientContext {
    ClientContext {
        fs: Arc::new(Disk),
        clock,
        proxies: EnvironmentProxies::from_lookup(|name: &str| std::env::var(name).ok()),
        user_agent: HeaderValue::from_static(build_info::USER_AGENT),
    }
}

/// How targets are found by a process on this machine.
pub fn discovery_options(context: ClientContext, metrics: DiscoveryMetrics) -> DiscoveryOptions {
    let service_account = ServiceAccount::from_lookup(|name: &str| std::env::var(name).ok());
    DiscoveryOptions { context, resolver: system_resolver(), service_account, clouds: clouds(), metrics }
}

/// What the environment says of this process in a cloud.
pub fn clouds() -> Clouds {
    Clouds::of_process(|name| std::env::var(name).ok())
}

/// What scraping is started under.
#[derive(Debug)]
pub struct ScrapingContext {
    /// Which targets this node scrapes.
    pub ownership: Arc<dyn Ownership>,
    /// Shared by all nodes of the cluster, so that a target keeps its phase whoever scrapes it.
    pub seed: u64,
    /// Random.
    pub secret: u128,
    pub features: ScrapeFeatures,
    pub threads: ScrapeThreads,
}

impl Scraping {
    /// Starts without any job.
    pub fn start(
        sink: Arc<dyn Sink>,
        clock: Arc<dyn Clock>,
        context: ScrapingContext,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let client = client_context(clock);
        let metrics = DiscoveryMetrics::new(registry)?;
        let discovery_options = discovery_options(client.clone(), metrics);
        let discovery = Discovery::start(discovery_options.clone());
        let options = ScrapeOptions {
            context: client,
            sink,
            tenant: TenantId::anonymous(),
            ownership: context.ownership,
            offset_seed: context.seed,
            hasher: SeriesHasher::new(context.secret),
            metrics: ScrapeMetrics::new(registry)?,
            sync_pause: SYNC_PAUSE_DEFAULT,
            timeout_min: Duration::ZERO,
            runtimes: context.threads.runtimes(),
            features: context.features,
        };
        let manager = ScrapeManager::start(options, discovery.targets());
        Ok(Self { options: discovery_options, discovery, manager, _threads: context.threads })
    }

    /// How Alertmanagers are found: as targets are.
    pub fn alertmanager_discovery(&self) -> DiscoveryOptions {
        DiscoveryOptions { metrics: self.options.metrics.of_alertmanagers(), ..self.options.clone() }
    }

    /// Takes the jobs of a configuration, or none of them and says why.
    pub async fn apply(&self, loaded: &Loaded) -> Result<(), String> {
        check_clients(loaded, &self.options.context).map_err(|error| error.to_string())?;
        self.discovery.apply(&loaded.scrape_configs).await;
        // Only a file that changed since can fail here; the jobs that are named keep their old configuration.
        let failed = self.manager.apply(&loaded.scrape_configs).await;
        if failed.is_empty() {
            return Ok(());
        }
        Err(failed.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))
    }

    /// Ends when what is being scraped is stored, or soon after.
    pub async fn finish(self) {
        let Self { manager, _threads: threads, .. } = self;
        manager.finish(FINISH_MAX).await;
        drop(threads);
    }

    pub fn status(&self) -> ScrapeStatus {
        self.manager.status()
    }
}

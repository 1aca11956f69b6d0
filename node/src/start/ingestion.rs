//! The third phase of the start: builds the receiver of pushes, and starts scraping.

use std::sync::Arc;

use pharos_config::Loaded;
use pharos_ingest::ha::Tracker;
use pharos_ingest::receive::{self, MetadataStore, Receiver, ReceiverConfig};
use pharos_ingest::scrape::ScrapeFeatures;
use pharos_ingest::scrape::target::ExternalAddress;
use pharos_maintenance::open_error::random_bytes;
use pharos_model::TenantId;
use pharos_replica::ownership::OwnedPartitions;
use pharos_write::ha_log::HomePartitions;

use super::store::OpenStore;
use crate::LocalScrapes;
use crate::alerting::health::StarvationAnnouncer;
use crate::flags::ServerFlags;
use crate::self_monitoring::Members;
use crate::start_error::StartError;
use crate::write::scrape_threads::ScrapeThreads;
use crate::write::scraping::{Scraping, ScrapingContext};

/// Maximum number of metrics per tenant for which senders may store metadata such as type and help.
const METADATA_METRICS_MAX: usize = 20_000;
/// Waiting pushes leave this many connections for running pushes, queries and probes.
const CONNECTIONS_WITHOUT_WAITING_PUSHES: usize = 1024;

/// The services that write samples.
pub(super) struct Ingestion {
    pub(super) receiver: Arc<Receiver>,
    pub(super) ha_tracker: Arc<Tracker>,
    /// The partitions that this node leads, which decide what it scrapes and evaluates.
    pub(super) led: Arc<OwnedPartitions>,
    pub(super) scraping: Scraping,
    pub(super) scrapes: Arc<LocalScrapes>,
}

impl Ingestion {
    pub(super) async fn start(
        store: &OpenStore,
        flags: &ServerFlags,
        loaded: &Loaded,
        address: ExternalAddress,
        connections_max: usize,
    ) -> Result<Self, StartError> {
        let OpenStore { node, clock, registry, .. } = store;
        let receiver = receiver(store, flags, connections_max)?;
        let home_partitions = Arc::new(HomePartitions(node.cluster.clone()));
        let ha_tracker = Arc::new(Tracker::new(home_partitions, clock.clone(), registry)?);

        let led = node.led(TenantId::anonymous());
        let context = scraping_context(store, flags, &led)?;
        let scraping = Scraping::start(node.router().clone(), node.client_context(), context, registry)?;
        scraping.apply(loaded, &[]).await.map_err(StartError::Scrape)?;

        let metadata = receiver.metadata().clone();
        let scrapes = Arc::new(LocalScrapes {
            status: scraping.status(),
            emergency: node.emergency.clone(),
            external: address,
            metadata,
        });
        Ok(Self { receiver, ha_tracker, led, scraping, scrapes })
    }
}

fn receiver(store: &OpenStore, flags: &ServerFlags, connections_max: usize) -> Result<Arc<Receiver>, StartError> {
    let config = ReceiverConfig {
        metadata_labels: flags.feature("type-and-unit-labels"),
        cache_bytes_max: store.shares.series_cache_max(),
        requests_waiting_max: connections_max.saturating_sub(CONNECTIONS_WITHOUT_WAITING_PUSHES),
        cores: flags.node.cores,
        ..ReceiverConfig::new(u128::from_le_bytes(random_bytes()?))
    };
    Ok(Receiver::new(
        config,
        store.node.router().clone(),
        Arc::new(MetadataStore::new(METADATA_METRICS_MAX)),
        store.clock.clone(),
        receive::Metrics::register(&store.registry)?,
    ))
}

fn scraping_context(
    store: &OpenStore,
    flags: &ServerFlags,
    led: &Arc<OwnedPartitions>,
) -> Result<ScrapingContext, StartError> {
    let node = &store.node;
    Ok(ScrapingContext {
        ownership: node.ownership(led),
        members: Members::new(node, &store.registry, flags),
        seed: node.cluster_seed(),
        secret: u128::from_le_bytes(random_bytes()?),
        features: ScrapeFeatures {
            start_timestamps: flags.reads_starts(),
            start_synthesis: flags.feature("st-synthesis"),
            type_and_unit_labels: flags.feature("type-and-unit-labels"),
            openmetrics2: flags.feature("openmetrics2"),
            metadata_relabeling: flags.feature("metadata-relabeling"),
        },
        drop_rules: node.drop_rules().clone(),
        bodies_bytes_max: store.shares.scrape_bodies,
        query_memory: store.memory.clone(),
        deadlines: node.deadlines.clone(),
        starvation_listener: Arc::new(StarvationAnnouncer::new(Arc::clone(node))),
        threads: ScrapeThreads::start(&*node.host, node.cores)
            .map_err(|error| StartError::Scrape(error.to_string()))?,
    })
}

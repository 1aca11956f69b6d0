//! Tests scraping of loopback servers into a recording store.
//!
//! Scrape intervals are a few milliseconds, and the tests wait only for conditions in the store or the manager. Tests
//! that concern only timing contact no target and use the runtime's paused clock ([`virtual_time`]).

mod exporters;
mod failures;
mod features;
mod lifecycle;
mod lists;
mod log;
mod ownership;
mod samples;
mod snapshots;
mod starved;
mod targets;
mod virtual_time;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http::HeaderValue;
use parking_lot::Mutex;
use pharos_append::{
    AppendError, AppendOutcome, RejectReason, SampleBatch, SamplePosition, SeriesExemplar, SeriesHandle, Sink,
};
use pharos_config::{ScrapeConfig, TargetGroup};
use pharos_discovery::TargetSets;
use pharos_fs::InMemory;
use pharos_http_client::{ClientContext, EnvironmentProxies};
use pharos_model::clock::SystemClock;
use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::sample::is_stale;
use pharos_model::{Clock, LabelSet, Metadata, Sample, TenantId, TimestampMs};
use pharos_test_server::{TestServer, metrics};
use prometheus::Registry;
use tokio::sync::watch;

use super::*;

/// A mock store that records everything and can inject failures.
#[derive(Debug)]
pub(super) struct Recorder {
    kept: Mutex<StoredSample>,
    appends: watch::Sender<usize>,
    /// Appends block while this is true.
    held: watch::Sender<bool>,
    waiting: watch::Sender<usize>,
}

#[derive(Debug, Default)]
struct StoredSample {
    series: Vec<(LabelSet, Vec<Sample>)>,
    handles: HashMap<LabelSet, SeriesHandle>,
    exemplars: Vec<SeriesExemplar>,
    /// The histograms, formatted together with the labels of their series.
    histograms: Vec<String>,
    /// The number of samples sent by labels in each append.
    fresh: Vec<usize>,
    /// Handles that will be reported as stale once.
    stale: Vec<SeriesHandle>,
    /// The errors that the next appends return.
    errors: Vec<AppendError>,
    /// The number of staleness marker batches that fail before one succeeds.
    markers_unavailable: usize,
    /// Whether the next append panics, to simulate a bug.
    panics: bool,
    /// Metrics whose samples are all rejected, with the reason.
    refuse: Vec<(&'static str, RejectReason)>,
    stores_whole_scrapes: bool,
}

impl Default for Recorder {
    fn default() -> Self {
        let appends = watch::channel(0).0;
        let held = watch::channel(false).0;
        let waiting = watch::channel(0).0;
        Self { kept: Mutex::default(), appends, held, waiting }
    }
}

#[async_trait]
impl Sink for Recorder {
    async fn append(&self, batch: Arc<SampleBatch>) -> Result<AppendOutcome, AppendError> {
        self.waiting.send_modify(|count| *count += 1);
        let waited = self.held.subscribe().wait_for(|held| !held).await.is_ok();
        assert!(waited, "the sender is this store's own");
        self.waiting.send_modify(|count| *count -= 1);
        let outcome = self.kept.lock().append(Arc::unwrap_or_clone(batch));
        self.appends.send_modify(|count| *count += 1);
        outcome
    }

    fn stores_whole_scrapes(&self) -> bool {
        self.kept.lock().stores_whole_scrapes
    }
}

impl StoredSample {
    fn append(&mut self, batch: SampleBatch) -> Result<AppendOutcome, AppendError> {
        assert_eq!(batch.tenant, TenantId::anonymous());
        assert!(!std::mem::take(&mut self.panics), "as the test wants it");
        // Markers must come in their own batch, because they may not be appended out of order.
        assert!(batch.known.iter().all(|sample| is_stale(sample.value) == batch.in_order_only));
        if batch.in_order_only && self.markers_unavailable > 0 {
            self.markers_unavailable -= 1;
            return Err(AppendError::Unavailable { reason: "election".into(), retry_after: Duration::from_secs(60) });
        }
        if !self.errors.is_empty() {
            return Err(self.errors.remove(0));
        }
        let mut outcome = AppendOutcome::default();
        if batch.creates_series_only {
            outcome.handles = batch.fresh.into_iter().map(|fresh| Some(self.handle_of(fresh.labels))).collect();
            return Ok(outcome);
        }
        if let Some(markers) = batch.scrape_markers {
            self.append(Arc::unwrap_or_clone(markers))?;
        }
        for (i, known) in batch.known.iter().enumerate() {
            if let Some(at) = self.stale.iter().position(|stale| *stale == known.series) {
                self.stale.swap_remove(at);
                outcome.unknown_handles.push(i);
                continue;
            }
            self.keep_histogram(known.series, &batch.histograms.known, i);
            let sample = Sample { ts: known.ts, value: known.value };
            self.store(known.series, sample, SamplePosition::Known(i), &mut outcome);
        }
        self.fresh.push(batch.fresh.len());
        for (i, fresh) in batch.fresh.into_iter().enumerate() {
            let series = self.handle_of(fresh.labels);
            self.keep_histogram(series, &batch.histograms.fresh, i);
            let taken = self.store(series, fresh.sample, SamplePosition::Fresh(i), &mut outcome);
            outcome.handles.push(taken.then_some(series));
        }
        self.exemplars.extend(batch.exemplars);
        Ok(outcome)
    }

    fn handle_of(&mut self, labels: LabelSet) -> SeriesHandle {
        let next = SeriesHandle(self.series.len() as u64);
        let series = *self.handles.entry(labels.clone()).or_insert(next);
        if series == next {
            self.series.push((labels, Vec::new()));
        }
        series
    }

    fn keep_histogram(&mut self, series: SeriesHandle, histograms: &[(usize, PackedHistogram)], position: usize) {
        let found = histograms.iter().find(|(at, _)| *at == position);
        let labels = &self.series[series.0 as usize].0;
        self.histograms.extend(found.map(|(_, histogram)| format!("{labels} {}", histogram.to_float())));
    }

    fn store(
        &mut self,
        series: SeriesHandle,
        sample: Sample,
        position: SamplePosition,
        outcome: &mut AppendOutcome,
    ) -> bool {
        let (labels, samples) = &mut self.series[series.0 as usize];
        match self.refuse.iter().find(|(name, _)| labels.metric_name() == Some(name)) {
            Some((_, refusal)) => {
                outcome.rejected.push((position, *refusal));
                false
            }
            None => {
                samples.push(sample);
                true
            }
        }
    }
}

impl Recorder {
    /// Waits until `condition` holds for the stored data.
    async fn wait_for(&self, what: &str, mut condition: impl FnMut(&Self) -> bool) {
        let mut appends = self.appends.subscribe();
        let waited = tokio::time::timeout(Duration::from_secs(60), async {
            while !condition(self) {
                appends.mark_unchanged();
                if !condition(self) {
                    appends.changed().await.unwrap();
                }
            }
        });
        assert!(waited.await.is_ok(), "never {what}; there is\n{}", self.shown());
    }

    /// Returns the samples of the series whose labels format as `series`.
    fn samples(&self, series: &str) -> Vec<Sample> {
        let kept = self.kept.lock();
        let found = kept.series.iter().find(|(labels, _)| labels.to_string() == series);
        found.map(|(_, samples)| samples.clone()).unwrap_or_default()
    }

    /// Returns the latest value of a series, or `None` if it has no samples.
    fn last(&self, series: &str) -> Option<f64> {
        self.samples(series).last().map(|sample| sample.value)
    }

    fn ended(&self, series: &str) -> bool {
        self.last(series).is_some_and(is_stale)
    }

    fn count(&self, series: &str) -> usize {
        self.samples(series).len()
    }

    /// Returns all series except the report series, sorted.
    fn exposed_series(&self) -> Vec<String> {
        let own = |name: &str| name == "up" || name.starts_with("scrape_");
        let kept = self.kept.lock();
        let exposed = kept.series.iter().filter(|(labels, _)| !labels.metric_name().is_some_and(own));
        let mut names: Vec<_> = exposed.map(|(labels, _)| labels.to_string()).collect();
        names.sort();
        names
    }

    fn has_markers(&self) -> bool {
        self.kept.lock().series.iter().any(|(_, samples)| samples.iter().any(|sample| is_stale(sample.value)))
    }

    fn shown(&self) -> String {
        let kept = self.kept.lock();
        kept.series
            .iter()
            .map(|(labels, samples)| format!("{labels} {:?}\n", samples.iter().rev().take(5).collect::<Vec<_>>()))
            .collect()
    }
}

/// A scrape manager with its test environment.
struct World {
    sink: Arc<Recorder>,
    registry: Registry,
    fs: Arc<InMemory>,
    targets: watch::Sender<Arc<TargetSets>>,
    manager: ScrapeManager,
}

/// The dependencies of a test node, which several nodes may share.
struct Setting {
    sink: Arc<Recorder>,
    clock: Arc<dyn Clock>,
    ownership: Arc<dyn Ownership>,
    sync_pause: Duration,
    /// A lower bound on the scrape timeout. A timeout cannot exceed its interval, but a busy machine can stall for
    /// longer than that.
    timeout_min: Duration,
    bodies_bytes_max: usize,
    starvation_listener: Option<Arc<dyn StarvationListener>>,
}

impl Default for Setting {
    fn default() -> Self {
        let clock = Arc::new(SystemClock::default());
        let ownership = Arc::new(OwnsAll);
        Self {
            sink: Arc::default(),
            clock,
            ownership,
            sync_pause: Duration::ZERO,
            timeout_min: Duration::from_secs(60),
            bodies_bytes_max: BODIES_BYTES_MAX,
            starvation_listener: None,
        }
    }
}

impl World {
    fn new() -> Self {
        Self::within(Setting::default())
    }

    fn within(setting: Setting) -> Self {
        let Setting { sink, clock, ownership, sync_pause, timeout_min, bodies_bytes_max, starvation_listener } =
            setting;
        let registry = Registry::new();
        let fs = Arc::new(InMemory::default());
        let options = ScrapeOptions {
            context: ClientContext {
                fs: fs.clone(),
                clock,
                proxies: EnvironmentProxies::default(),
                user_agent: HeaderValue::from_static("Pharos/test"),
                servers: None,
            },
            sink: sink.clone(),
            ownership,
            direct: None,
            offset_seed: 0,
            bodies_bytes_max,
            query_memory: MemoryBudget::unlimited(),
            deadlines: Deadlines::default(),
            starvation_listener,
            hasher: SeriesHasher::new(7),
            metrics: ScrapeMetrics::new(&registry).unwrap(),
            sync_pause,
            timeout_min,
            runtimes: [Handle::current()].into(),
            features: ScrapeFeatures::default(),
            drop_rules: DropRules::default(),
        };
        let (targets, found) = watch::channel(Arc::default());
        let manager = ScrapeManager::start(options, found);
        Self { sink, registry, fs, targets, manager }
    }

    /// Scrapes one server as `instance="x"` of job `j`. `keys` holds additional job settings.
    async fn scraping(server: &TestServer, keys: &str) -> Self {
        let world = Self::new();
        world.discover(&[("j", &server.address.to_string())]);
        world.apply(&[job("j", keys)]).await;
        world
    }

    async fn apply(&self, jobs: &[Arc<ScrapeConfig>]) {
        let failed = self.manager.apply(jobs).await;
        assert!(failed.is_empty(), "{failed:?}");
    }

    /// Replaces the discovered targets with the given pairs of job and address.
    fn discover(&self, found: &[(&str, &str)]) {
        let mut sets: BTreeMap<String, Vec<Arc<TargetGroup>>> = BTreeMap::new();
        for (job, address) in found {
            let labels = BTreeMap::from([("instance".to_owned(), "x".to_owned())]);
            let group = TargetGroup { targets: vec![(*address).to_owned()], labels, ..TargetGroup::default() };
            sets.entry((*job).to_owned()).or_default().push(Arc::new(group));
        }
        self.targets.send_replace(Arc::new(sets));
    }

    async fn wait_for_status(&self, condition: impl Fn(&status::Pools) -> bool) {
        let mut status = self.manager.status();
        while !condition(&status.pools()) {
            assert!(status.changed().await, "scraping has ended");
        }
    }

    /// Returns the status of the only target.
    fn target(&self) -> TargetStatus {
        self.manager.status().pools().values().flat_map(|pool| pool.active.clone()).next().expect("one target")
    }

    /// Waits for the target to fail and returns its last error.
    async fn error(&self) -> String {
        self.error_where(|_| true).await
    }

    async fn error_where(&self, is_wanted: impl Fn(&str) -> bool) -> String {
        let mut found = String::new();
        let is_down = |sink: &Recorder| {
            found = self.target().last_scrape().error;
            sink.last(UP) == Some(0.0) && !found.is_empty() && is_wanted(&found)
        };
        self.sink.wait_for("down", is_down).await;
        found
    }

    fn metric(&self, name: &str) -> f64 {
        let text = prometheus::TextEncoder::new().encode_to_string(&self.registry.gather()).unwrap();
        let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        line.unwrap_or_else(|| panic!("no {name} in\n{text}")).parse().unwrap()
    }
}

const UP: &str = r#"{__name__="up", instance="x", job="j"}"#;

/// Builds a job with a default scrape interval of 20 ms.
pub(super) fn job(name: &str, keys: &str) -> Arc<ScrapeConfig> {
    let interval = if keys.contains("scrape_interval") { "" } else { "scrape_interval: 20ms," };
    let text = format!("scrape_configs: [{{job_name: {name}, {interval} {keys}}}]");
    let fs = InMemory::new([("/p.yml", text)]);
    let loaded = pharos_config::load(std::path::Path::new("/p.yml"), &fs, &|_| None);
    loaded.unwrap_or_else(|e| panic!("{keys}: {e}")).scrape_configs.remove(0)
}

/// Returns the stored labels of one of the scraped server's series.
fn series(name: &str) -> String {
    format!("{{__name__=\"{name}\", instance=\"x\", job=\"j\"}}")
}

/// Starts a server whose body can be replaced.
async fn serving(body: &str) -> (TestServer, Arc<Mutex<String>>) {
    let body = Arc::new(Mutex::new(body.to_owned()));
    let served = body.clone();
    (TestServer::start(move |_| metrics(Bytes::from(served.lock().clone()))).await, body)
}

fn ts_of(samples: &[Sample]) -> Vec<TimestampMs> {
    samples.iter().map(|sample| sample.ts).collect()
}

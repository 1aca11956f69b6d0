//! The scrape pool of one job: its targets, and a loop for each one that this node owns.

mod loop_handle;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use pharos_config::{ScrapeConfig, TargetGroup};
use pharos_http_client::{ClientError, HttpClient};
use pharos_model::LabelSet;
use tokio::task::JoinSet;
use tracing::error;

pub(super) use loop_handle::StoppingLoops;
use loop_handle::{LoopHandle, LoopPhase};

use super::body_budget::BodyBudget;
use super::fallback::{self, ScrapedUrls};
use super::fetch::Request;
use super::scrape_loop::Spec;
use super::status::{PoolStatus, TargetStatus};
use super::target::{BUDGET_LABEL, DroppedTarget, RelabelOutcome, Target, each_target};
use super::{ScrapeError, ScrapeOptions};

/// The estimated memory of a target besides its labels and URL.
const TARGET_BYTES: usize = 4 << 10;

/// The scrape pool of one job.
#[derive(Debug)]
pub(super) struct ScrapePool {
    name: Arc<str>,
    options: ScrapeOptions,
    config: Arc<ScrapeConfig>,
    client: HttpClient,
    budget: BodyBudget,
    loops: Vec<LoopHandle>,
    /// Targets that other nodes own.
    elsewhere: Vec<Arc<Target>>,
    /// Targets that this fallback job leaves to other jobs. They are shown as dropped.
    yielded: Vec<Target>,
    /// If set, every scrape of every target fails with this error.
    forced: Option<ScrapeError>,
    dropped: Vec<DroppedTarget>,
    dropped_count: usize,
    /// The groups of the last sync. `None` forces the next sync to rebuild all targets.
    groups: Option<Vec<Arc<TargetGroup>>>,
    size: Size,
}

#[derive(Debug, Default)]
struct Size {
    /// The estimated memory of the targets.
    bytes: usize,
    /// The room that the last sync had, if some targets did not fit into it.
    exceeded: Option<usize>,
}

impl ScrapePool {
    /// Creates a pool without targets. Fails if no HTTP client can be built from the job's configuration.
    pub(super) fn new(
        config: Arc<ScrapeConfig>,
        options: ScrapeOptions,
        budget: BodyBudget,
    ) -> Result<Self, ClientError> {
        let client = HttpClient::new(config.http.clone(), options.context.clone())?;
        let name = Arc::from(config.job_name.as_str());
        // Create the counter up front, so that the first failure shows as an increase.
        options.metrics.sync_failed.with_label_values(&[&name]);

        let loops = Vec::new();
        let elsewhere = Vec::new();
        let dropped = Vec::new();
        let forced = None;
        let dropped_count = 0;
        let groups = None;
        let size = Size::default();
        Ok(Self {
            name,
            options,
            config,
            client,
            budget,
            loops,
            elsewhere,
            yielded: Vec::new(),
            forced,
            dropped,
            dropped_count,
            groups,
            size,
        })
    }

    /// Applies a new configuration. The targets are updated by the next sync. On failure, the pool is unchanged.
    pub(super) fn reconfigure(&mut self, config: Arc<ScrapeConfig>) -> Result<(), ClientError> {
        if *config == *self.config {
            return Ok(());
        }
        if config.http != self.config.http {
            self.client = HttpClient::new(config.http.clone(), self.options.context.clone())?;
        }
        (self.config, self.groups) = (config, None);
        Ok(())
    }

    /// Returns the name of the memory budget that the targets count towards, if there is one, and how much they take.
    pub(super) fn target_budget(&self) -> Option<(String, usize)> {
        let last = self.config.relabel_configs.last().filter(|step| step.target_label == BUDGET_LABEL)?;
        Some((last.replacement.clone(), self.size.bytes))
    }

    pub(super) fn is_fallback(&self) -> bool {
        fallback::is_fallback(&self.config)
    }

    /// Returns the targets that fallback jobs leave to this one. A job beyond its `target_limit` scrapes none, and
    /// behind a proxy the same URL may be that of another machine.
    pub(super) fn covered_targets(&self) -> impl Iterator<Item = &Target> {
        let covers = self.forced.is_none() && self.config.http.proxy.url().is_none();
        self.targets().filter(move |_| covers)
    }

    /// Returns the targets, whichever node scrapes them.
    fn targets(&self) -> impl Iterator<Item = &Target> {
        let scraped = self.loops.iter().filter(|running| running.is_scraping());
        scraped.map(|running| &running.spec.target).chain(&self.elsewhere).map(Arc::as_ref)
    }

    /// Updates the loops to match the targets in `groups` that this node owns, as far as they fit into `room` bytes.
    /// Those in `taken` are left out. Returns whether anything changed.
    pub(super) fn sync(
        &mut self,
        groups: &[Arc<TargetGroup>],
        room: usize,
        taken: &ScrapedUrls,
        running: &mut JoinSet<()>,
    ) -> bool {
        let same = |known: &Vec<Arc<TargetGroup>>| {
            known.len() == groups.len() && known.iter().zip(groups).all(|(a, b)| Arc::ptr_eq(a, b) || a == b)
        };

        self.forget_ended_loops();
        if self.targets().any(|it| taken.contains(it)) || !self.yielded.iter().all(|it| taken.contains(it)) {
            self.groups = None;
        }
        if self.groups.as_ref().is_some_and(same) && self.size.exceeded.is_none_or(|before| room <= before) {
            return false;
        }

        let started = self.options.context.clock.monotonic();
        let targets = self.make_targets(groups, room, taken);
        self.forced = self.target_limit(targets.len());
        self.assign(targets, running);
        self.groups = Some(groups.to_vec());
        self.observe_sync(self.options.context.clock.monotonic().saturating_sub(started).as_secs_f64());
        true
    }

    /// Rechecks the ownership of all targets. Returns whether anything changed.
    pub(super) fn assign_targets(&mut self, running: &mut JoinSet<()>) -> bool {
        let mut scraped = self.loops.iter().filter(|running| running.is_scraping());
        if scraped.all(|running| self.scrapes(&running.spec.target))
            && !self.elsewhere.iter().any(|target| self.scrapes(target))
        {
            return false;
        }
        let mut targets = std::mem::take(&mut self.elsewhere);
        let scraped = self.loops.iter().filter(|running| running.is_scraping());
        targets.extend(scraped.map(|running| running.spec.target.clone()));
        self.assign(targets, running);
        self.observe_targets();
        true
    }

    /// Returns whether this node scrapes the target.
    fn scrapes(&self, target: &Target) -> bool {
        target.is_local || self.options.ownership.owns(&target.tenant, &target.labels)
    }

    /// Removes the loops that have exited. A loop that was not told to exit has panicked, and the next sync starts a
    /// new one for its target.
    fn forget_ended_loops(&mut self) {
        let mut broken = 0;
        self.loops.retain(|running| {
            let phase = running.phase();
            broken += u64::from(phase == LoopPhase::Broken);
            phase == LoopPhase::Runs
        });
        if broken > 0 {
            self.options.metrics.loops_restarted.inc_by(broken);
            self.groups = None;
        }
    }

    /// Builds the distinct targets of the groups, regardless of ownership.
    fn make_targets(&mut self, groups: &[Arc<TargetGroup>], room: usize, taken: &ScrapedUrls) -> Vec<Arc<Target>> {
        (self.dropped, self.dropped_count, self.size) = (Vec::new(), 0, Size::default());
        self.yielded.clear();

        let mut targets: Vec<(u64, Target)> = Vec::new();
        let kept = usize::try_from(self.config.keep_dropped_targets).unwrap_or(usize::MAX);
        let config = Arc::clone(&self.config);

        for made in groups.iter().flat_map(|group| each_target(group, &config)) {
            let is_shown = kept == 0 || self.dropped.len() < kept;
            let bytes = match &made {
                Ok(RelabelOutcome::Target(it)) => {
                    TARGET_BYTES + it.discovered.as_bytes().len() + it.labels.as_bytes().len() + 2 * it.url_text.len()
                }
                Ok(RelabelOutcome::Dropped(discovered)) if is_shown => discovered.as_bytes().len(),
                _ => 0,
            };

            if self.size.bytes + bytes > room {
                error!(job = &*self.name, room, "omitting targets that exceed the memory budget of their namespace");
                self.options.metrics.sync_failed.with_label_values(&[&self.name]).inc();
                self.size.exceeded = Some(room);
                break;
            }
            self.size.bytes += bytes;

            match made {
                Ok(RelabelOutcome::Target(target)) if taken.contains(&target) => {
                    self.record_dropped(is_shown.then(|| target.discovered.clone()));
                    self.yielded.push(*target);
                }
                Ok(RelabelOutcome::Target(target)) => targets.push((target.identity(), *target)),
                Ok(RelabelOutcome::Dropped(discovered)) => self.record_dropped(is_shown.then_some(discovered)),
                Err(error) => {
                    error!(job = &*self.name, %error, "creating target failed");
                    self.options.metrics.sync_failed.with_label_values(&[&self.name]).inc();
                }
            }
        }

        targets.sort_by(|(a_id, a), (b_id, b)| (&a.url_text, a_id).cmp(&(&b.url_text, b_id)));
        targets.dedup_by_key(|(identity, _)| *identity);
        targets.into_iter().map(|(_, target)| Arc::new(target)).collect()
    }

    fn record_dropped(&mut self, shown: Option<LabelSet>) {
        self.dropped_count += 1;
        self.dropped.extend(shown.map(|discovered| DroppedTarget { discovered, job: self.name.clone() }));
    }

    /// Returns an error if `target_limit` is exceeded. The limit applies to the whole job, including targets that other
    /// nodes scrape.
    fn target_limit(&self, targets: usize) -> Option<ScrapeError> {
        let limit = self.config.target_limit;
        if limit == 0 || targets as u64 <= limit {
            return None;
        }
        self.options.metrics.exceeded_target_limit.inc();
        Some(ScrapeError::TargetLimit { targets, limit })
    }

    /// Assigns a loop to each target that this node owns. In order of preference, this is its current loop, the loop of
    /// a removed target with the same tenant and labels, or a new loop.
    ///
    /// Loops whose target belongs to another node stop without staleness markers. All remaining loops end their series.
    fn assign(&mut self, targets: Vec<Arc<Target>>, running: &mut JoinSet<()>) {
        let loops = std::mem::take(&mut self.loops);
        let mut by_identity: HashMap<u64, LoopHandle> =
            loops.into_iter().map(|running| (running.identity, running)).collect();
        let (owned, elsewhere): (Vec<_>, Vec<_>) = targets.into_iter().partition(|target| self.scrapes(target));

        let mut homeless = Vec::new();
        for target in owned {
            match by_identity.remove(&target.identity()) {
                Some(own) => homeless.extend(self.continue_loop(own, target)),
                None => homeless.push(target),
            }
        }
        for target in &elsewhere {
            if let Some(lost) = by_identity.remove(&target.identity()) {
                self.hand_over(lost);
            }
        }

        let mut by_series: HashMap<_, Vec<LoopHandle>> = HashMap::new();
        for left_over in by_identity.into_values() {
            by_series.entry(left_over.spec.target.series_key()).or_default().push(left_over);
        }
        for target in homeless {
            let left = match by_series.get_mut(&target.series_key()).and_then(Vec::pop) {
                Some(free) => self.continue_loop(free, target),
                None => Some(target),
            };
            if let Some(target) = left {
                self.loops.push(LoopHandle::start(self.spec(target), &self.options, running));
            }
        }

        for target in &elsewhere {
            if let Some(lost) = by_series.get_mut(&target.series_key()).and_then(Vec::pop) {
                self.hand_over(lost);
            }
        }
        for left in by_series.into_values().flatten() {
            left.end();
            self.loops.push(left);
        }

        self.elsewhere = elsewhere;
    }

    fn spec(&self, target: Arc<Target>) -> Arc<Spec> {
        let request = Request::new(&self.config, target.timeout, self.options.timeout_min, self.budget.clone());
        let client = match &target.socket {
            None => self.client.clone(),
            Some(socket) => self.client.over_socket(socket),
        };
        let config = self.config.clone();
        let features = self.options.features;
        Arc::new(Spec { target, config, features, client, request, forced: self.forced.clone() })
    }

    /// Makes an existing loop scrape `target`. Returns the target if the loop is already exiting.
    fn continue_loop(&mut self, mut running: LoopHandle, target: Arc<Target>) -> Option<Arc<Target>> {
        let spec = &running.spec;
        let unchanged = running.is_scraping()
            && (Arc::ptr_eq(&spec.target, &target) || spec.target == target)
            && Arc::ptr_eq(&spec.config, &self.config)
            && spec.forced == self.forced;
        if !unchanged && !running.scrape(self.spec(target.clone())) {
            return Some(target);
        }
        self.loops.push(running);
        None
    }

    /// Stops a loop whose target another node owns. The handle is kept until the loop exits, because the target may
    /// come back first.
    fn hand_over(&mut self, lost: LoopHandle) {
        if lost.is_scraping() {
            self.options.metrics.loops_handed_over.inc();
        }
        lost.hand_over();
        self.loops.push(lost);
    }

    /// Tells all loops to end, and returns them so that they can finish writing staleness markers.
    pub(super) fn end(self) -> StoppingLoops {
        self.loops.iter().for_each(LoopHandle::end);
        self.options.metrics.forget_job(&self.name);
        StoppingLoops(self.loops)
    }

    pub(super) fn status(&self) -> PoolStatus {
        let mut active: Vec<TargetStatus> = self
            .loops
            .iter()
            .filter(|running| running.is_scraping())
            .map(|running| TargetStatus {
                target: running.spec.target.clone(),
                pool: self.name.clone(),
                live: running.live.clone(),
            })
            .collect();
        active.sort_by(|TargetStatus { target: a, .. }, TargetStatus { target: b, .. }| {
            (&a.url_text, &a.labels).cmp(&(&b.url_text, &b.labels))
        });

        let mut tenants: BTreeMap<_, usize> = BTreeMap::new();
        let all = active.iter().map(|status| &status.target).chain(&self.elsewhere);
        let shared = all.clone().filter(|target| !target.is_local).cloned().collect();
        for target in all {
            *tenants.entry(target.tenant.clone()).or_default() += 1;
        }

        let config = self.config.clone();
        let dropped = self.dropped.as_slice().into();
        PoolStatus {
            config,
            tenants,
            active,
            elsewhere: self.elsewhere.len(),
            shared,
            dropped,
            dropped_count: self.dropped_count,
        }
    }

    /// Removes the loops that have exited and updates the metadata gauges.
    pub(super) fn remove_finished(&mut self) {
        self.forget_ended_loops();
        let caches = self.loops.iter().map(|running| running.live.metadata.lock());
        let (entries, bytes) = caches.fold((0, 0), |(e, b), cache| (e + cache.len(), b + cache.text_bytes()));
        let metrics = &self.options.metrics;
        metrics.metadata_entries.with_label_values(&[&self.name]).set(entries as i64);
        metrics.metadata_bytes.with_label_values(&[&self.name]).set(bytes as i64);
    }

    fn observe_targets(&self) {
        let metrics = &self.options.metrics;
        let active = self.loops.iter().filter(|running| running.is_scraping()).count();
        metrics.pool_targets.with_label_values(&[&self.name]).set(active as i64);
        metrics.pool_targets_elsewhere.with_label_values(&[&self.name]).set(self.elsewhere.len() as i64);
    }

    fn observe_sync(&self, seconds: f64) {
        let metrics = &self.options.metrics;
        self.observe_targets();
        metrics.pool_target_limit.with_label_values(&[&self.name]).set(self.config.target_limit as i64);
        metrics.pool_syncs.with_label_values(&[&self.name]).inc();
        metrics.sync_length.observe([&self.name], seconds);
        metrics.sync_length_histogram.with_label_values(&[&self.name]).observe(seconds);
    }
}

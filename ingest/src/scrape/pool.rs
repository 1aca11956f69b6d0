//! The scrape pool of one job: its targets, and a loop for each one that this node owns.

mod job_targets;
mod loop_handle;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use pharos_config::{ScrapeConfig, TargetGroup};
use pharos_http_client::{ClientError, HttpClient};
use tokio::task::JoinSet;

use job_targets::JobTargets;
pub(super) use loop_handle::StoppingLoops;
use loop_handle::{LoopHandle, LoopPhase};

use super::body_budget::BodyBudget;
use super::fallback::{self, ScrapedUrls, UrlHash};
use super::fetch::Request;
use super::scrape_loop::Spec;
use super::status::{PoolStatus, TargetStatus};
use super::summary::{TargetDigest, TargetSummary};
use super::target::{BUDGET_LABEL, Target};
use super::{ScrapeError, ScrapeOptions};

/// The scrape pool of one job.
#[derive(Debug)]
pub(super) struct ScrapePool {
    name: Arc<str>,
    options: ScrapeOptions,
    config: Arc<ScrapeConfig>,
    client: HttpClient,
    budget: BodyBudget,
    loops: Vec<LoopHandle>,
    targets: JobTargets,
    /// If set, every scrape of every target fails with this error.
    forced: Option<ScrapeError>,
    /// The groups of the last sync. `None` forces the next sync to rebuild all targets.
    groups: Option<Vec<Arc<TargetGroup>>>,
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

        let targets = JobTargets::default();
        Ok(Self { name, options, config, client, budget, loops: Vec::new(), targets, forced: None, groups: None })
    }

    /// Applies a new configuration. A sync must follow at once, to update the targets. On failure, the pool is unchanged.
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
        Some((last.replacement.clone(), self.targets.bytes))
    }

    pub(super) fn is_fallback(&self) -> bool {
        fallback::is_fallback(&self.config)
    }

    /// Returns the URLs that fallback jobs leave to this one. A job beyond its `target_limit` scrapes none, and behind a
    /// proxy the same URL may be that of another machine.
    pub(super) fn covered_urls(&self) -> impl Iterator<Item = UrlHash> {
        let covers = self.forced.is_none() && self.config.http.proxy.url().is_none();
        self.targets.urls().filter(move |_| covers)
    }

    fn scraping_loops(&self) -> impl Iterator<Item = &LoopHandle> {
        self.loops.iter().filter(|running| running.is_scraping())
    }

    /// Returns the targets that no loop of this node scrapes.
    fn elsewhere(&self) -> impl Iterator<Item = &TargetSummary> {
        let scraped: HashSet<u64> = self.scraping_loops().map(|running| running.identity).collect();
        self.targets.kept.iter().filter(move |target| !scraped.contains(&target.identity))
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
        if self.targets.urls().any(|it| taken.contains(&it))
            || !self.targets.yielded.iter().all(|it| taken.contains(it))
        {
            self.groups = None;
        }
        if self.groups.as_ref().is_some_and(same) && self.targets.exceeded.is_none_or(|before| room <= before) {
            return false;
        }

        let started = self.options.context.clock.monotonic();
        let (targets, owned) = JobTargets::relabel(groups, &self.config, room, taken, |target| self.scrapes(target));
        let failures = targets.invalid + usize::from(targets.exceeded.is_some());
        self.options.metrics.sync_failed.with_label_values(&[&self.name]).inc_by(failures as u64);
        self.forced = self.target_limit(targets.kept.len() - targets.invalid);
        self.targets = targets;
        self.assign(owned, running);
        self.groups = Some(groups.to_vec());
        self.observe_sync(self.options.context.clock.monotonic().saturating_sub(started).as_secs_f64());
        true
    }

    /// Rechecks the ownership of all targets. Returns whether anything changed.
    pub(super) fn assign_targets(&mut self, running: &mut JoinSet<()>) -> bool {
        let current = self.scraping_loops().map(|running| &running.spec.target);
        let (mut owned, lost): (Vec<_>, Vec<_>) = current.cloned().partition(|target| self.scrapes(target));
        let gained: Vec<_> = self
            .elsewhere()
            .filter(|summary| summary.is_local() || self.options.ownership.may_own(&summary.tenant, summary.key))
            .map(|summary| Arc::new(summary.rebuild(&self.config)))
            .filter(|target| self.scrapes(target))
            .collect();
        if lost.is_empty() && gained.is_empty() {
            return false;
        }

        owned.extend(gained);
        self.assign(owned, running);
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
    fn assign(&mut self, mut owned: Vec<Arc<Target>>, running: &mut JoinSet<()>) {
        let loops = std::mem::take(&mut self.loops);
        let mut by_identity: HashMap<u64, LoopHandle> =
            loops.into_iter().map(|running| (running.identity, running)).collect();
        let identities: HashSet<u64> = owned.iter().map(|target| target.identity()).collect();
        let all = Arc::clone(&self.targets.kept);
        let elsewhere = all.iter().filter(|target| !identities.contains(&target.identity));
        let job = Arc::clone(&self.name);
        let series_of = |target: &Target| TargetDigest::new(&job, target).name;

        let mut homeless = Vec::new();
        owned.sort_by(|a, b| a.url_text.cmp(&b.url_text));
        for target in owned {
            match by_identity.remove(&target.identity()) {
                Some(own) => homeless.extend(self.continue_loop(own, target)),
                None => homeless.push(target),
            }
        }
        for target in elsewhere.clone() {
            if let Some(lost) = by_identity.remove(&target.identity) {
                self.hand_over(lost);
            }
        }

        let mut by_series: HashMap<u64, Vec<LoopHandle>> = HashMap::new();
        for left_over in by_identity.into_values() {
            by_series.entry(series_of(&left_over.spec.target)).or_default().push(left_over);
        }
        for target in homeless {
            let left = match by_series.get_mut(&series_of(&target)).and_then(Vec::pop) {
                Some(free) => self.continue_loop(free, target),
                None => Some(target),
            };
            if let Some(target) = left {
                self.loops.push(LoopHandle::start(self.spec(target), &self.options, running));
            }
        }

        for target in elsewhere {
            if let Some(lost) = by_series.get_mut(&target.digest.name).and_then(Vec::pop) {
                self.hand_over(lost);
            }
        }
        for left in by_series.into_values().flatten() {
            left.end();
            self.loops.push(left);
        }
    }

    fn spec(&self, target: Arc<Target>) -> Arc<Spec> {
        let request = Request::new(&self.config, target.timeout, self.options.timeout_min, self.budget.clone());
        let zone = target.endpoint.as_ref().ok().and_then(|endpoint| endpoint.zone.as_deref());
        let client = match (&target.socket, zone) {
            (Some(socket), _) => self.client.over_socket(socket),
            (None, Some(zone)) => self.client.in_zone(zone),
            (None, None) => self.client.clone(),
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
            .scraping_loops()
            .map(|running| TargetStatus {
                target: running.spec.target.clone(),
                pool: self.name.clone(),
                live: running.live.clone(),
            })
            .collect();
        active.sort_by(|TargetStatus { target: a, .. }, TargetStatus { target: b, .. }| {
            (&a.url_text, &a.labels).cmp(&(&b.url_text, &b.labels))
        });

        PoolStatus {
            config: self.config.clone(),
            tenants: self.targets.tenants.clone(),
            elsewhere: self.targets.kept.len() - active.len(),
            active,
            targets: Arc::clone(&self.targets.kept),
            dropped: Arc::clone(&self.targets.dropped),
            dropped_count: self.targets.dropped_count,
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
        let active = self.scraping_loops().count();
        metrics.pool_targets.with_label_values(&[&self.name]).set(active as i64);
        metrics.pool_targets_elsewhere.with_label_values(&[&self.name]).set((self.targets.kept.len() - active) as i64);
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

//! Keeps the scrape pools of all jobs in sync with the configuration and with service discovery.
//!
//! One task owns the pools and publishes their status. It applies the latest discovery state at most once per sync
//! pause, and also with each change of the configuration or of ownership. Dropping the handle stops all scraping at once
//! and without staleness markers, as for a restart. [`ScrapeManager::finish`] instead waits for the scrapes in flight.

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_config::ScrapeConfig;
use pharos_discovery::TargetSets;
use pharos_http_client::ClientError;
use pharos_watch::TakeLatest;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Duration, Instant, sleep_until, timeout};
use tracing::{error, warn};

use super::ScrapeOptions;
use super::body_budget::BodyBudget;
use super::fallback::ScrapedUrls;
use super::pool::{ScrapePool, StoppingLoops};
use super::status::{Pools, ScrapeStatus};

/// Capacity of the task's command queue.
const COMMANDS_MAX: usize = 16;
/// The memory for the targets of the jobs that share a budget, which are those of an untrusted namespace.
const TARGET_BUDGET_BYTES: usize = 128 << 20;
/// How often the metadata gauges are updated.
const METADATA_GAUGES_EVERY: Duration = Duration::from_secs(15);

/// A handle to the scrape manager's task.
#[derive(Debug)]
pub struct ScrapeManager {
    commands: mpsc::Sender<Command>,
    status: watch::Receiver<Arc<Pools>>,
    task: JoinSet<()>,
}

#[derive(Debug)]
struct Command {
    jobs: Vec<Arc<ScrapeConfig>>,
    done: oneshot::Sender<Vec<PoolError>>,
}

/// The error of a job whose new configuration could not be applied. The job keeps its old configuration, if it has one.
#[derive(Debug, thiserror::Error)]
#[error("job {job:?}: {source}")]
pub struct PoolError {
    pub job: String,
    pub source: ClientError,
}

impl ScrapeManager {
    /// Starts the manager with no jobs. `targets` comes from [`pharos_discovery::Discovery::targets`].
    pub fn start(options: ScrapeOptions, targets: watch::Receiver<Arc<TargetSets>>) -> Self {
        let (commands, queue) = mpsc::channel(COMMANDS_MAX);
        let (publish, status) = watch::channel(Arc::default());
        let budget =
            BodyBudget::new(options.bodies_bytes_max, &options.query_memory, options.metrics.body_bytes.clone());
        let pools = BTreeMap::new();
        let ending = Vec::new();
        let running = JoinSet::new();
        let state = State { options, budget, targets, pools, ending, running, publish };
        let mut task = JoinSet::new();
        task.spawn(state.run(queue));
        Self { commands, status, task }
    }

    /// Replaces the set of jobs. Call this after [`pharos_discovery::Discovery::apply`].
    ///
    /// When it returns, a loop is running for every discovered target that this node owns. Jobs that could not be
    /// applied are logged and returned.
    pub async fn apply(&self, jobs: &[Arc<ScrapeConfig>]) -> Vec<PoolError> {
        let (done, applied) = oneshot::channel();
        // Both calls fail only if the task has exited, and then there is nothing to wait for.
        if self.commands.send(Command { jobs: jobs.to_vec(), done }).await.is_err() {
            return Vec::new();
        }
        applied.await.unwrap_or_default()
    }

    /// Stops starting scrapes, and waits until those in flight are stored. Scrapes that are unfinished after
    /// `time_limit` are dropped.
    pub async fn finish(self, time_limit: Duration) {
        let Self { commands, mut task, .. } = self;
        drop(commands);
        if timeout(time_limit, task.join_next()).await.is_err() {
            warn!(waited = ?time_limit, "dropping scrapes that did not finish before shutdown");
        }
    }

    pub fn status(&self) -> ScrapeStatus {
        ScrapeStatus(self.status.clone())
    }
}

/// The state that the manager's task owns.
struct State {
    options: ScrapeOptions,
    /// The memory budget for the bodies of all pools.
    budget: BodyBudget,
    targets: watch::Receiver<Arc<TargetSets>>,
    pools: BTreeMap<String, ScrapePool>,
    ending: Vec<StoppingLoops>,
    running: JoinSet<()>,
    publish: watch::Sender<Arc<Pools>>,
}

impl State {
    async fn run(mut self, mut queue: mpsc::Receiver<Command>) {
        let mut next_sync = Instant::now();
        let mut gauges = tokio::time::interval(METADATA_GAUGES_EVERY);
        let mut discovering = true;
        let mut owners = self.options.ownership.changes();
        let mut dealing = true;

        loop {
            let found = async {
                sleep_until(next_sync).await;
                self.targets.changed().await
            };
            tokio::select! {
                command = queue.recv() => {
                    let Some(command) = command else { return self.finish().await };
                    let failed = self.apply(&command.jobs);
                    // New discovery mechanisms are about to report, and a node that has just started has no targets yet.
                    next_sync = Instant::now();
                    // The caller may have stopped waiting.
                    let _ = command.done.send(failed);
                }
                found = found, if discovering => {
                    discovering = found.is_ok();
                    next_sync = Instant::now() + self.options.sync_pause;
                    self.sync();
                }
                changed = owners.changed(), if dealing => {
                    dealing = changed.is_ok();
                    self.assign_targets();
                }
                Some(ended) = self.running.join_next() => self.handle_loop_exit(ended),
                _ = gauges.tick() => self.pools.values_mut().for_each(ScrapePool::remove_finished),
            }
            self.ending.retain(|ending| !ending.is_over());
        }
    }

    /// Drops the pools and waits for their loops, which exit after their current scrape.
    async fn finish(self) {
        let Self { pools, ending, mut running, .. } = self;
        drop((pools, ending));
        while running.join_next().await.is_some() {}
    }

    /// Restarts a loop that panicked. The target's next scrape then waits for its phase.
    fn handle_loop_exit(&mut self, ended: Result<(), JoinError>) {
        if let Err(panicked) = ended {
            error!(error = %panicked, "scrape loop panicked");
            self.sync();
        }
    }

    fn apply(&mut self, jobs: &[Arc<ScrapeConfig>]) -> Vec<PoolError> {
        let clock = self.options.context.clock.clone();
        let mut failed = Vec::new();
        let mut old = std::mem::take(&mut self.pools);
        for config in jobs {
            let started = clock.monotonic();
            let name = config.job_name.clone();
            let (pool, error) = self.apply_job(config, old.remove(&name));
            if let Some(source) = error {
                error!(job = name, error = %source, "error creating or reloading scrape pool");
                failed.push(PoolError { job: name.clone(), source });
            }
            if let Some(pool) = pool {
                self.pools.insert(name, pool);
            }

            let took = clock.monotonic().saturating_sub(started).as_secs_f64();
            self.options.metrics.reload_length.observe([&config.scrape_interval.to_string()], took);
        }

        self.ending.extend(old.into_values().map(ScrapePool::end));
        self.sync();
        self.publish();
        failed
    }

    /// Returns the job's pool with the new configuration. On failure, returns the old pool, if any, and the error.
    fn apply_job(
        &self,
        config: &Arc<ScrapeConfig>,
        old: Option<ScrapePool>,
    ) -> (Option<ScrapePool>, Option<ClientError>) {
        let metrics = &self.options.metrics;
        let Some(mut pool) = old else {
            metrics.pools.inc();
            return match ScrapePool::new(config.clone(), self.options.clone(), self.budget.clone()) {
                Ok(pool) => (Some(pool), None),
                Err(error) => {
                    metrics.pools_failed.inc();
                    (None, Some(error))
                }
            };
        };

        metrics.pool_reloads.inc();
        let error = pool.reconfigure(config.clone()).err();
        if error.is_some() {
            metrics.pool_reloads_failed.inc();
        }
        (Some(pool), error)
    }

    fn sync(&mut self) {
        let sets = self.targets.take_latest();
        let mut changed = false;

        let mut used = BTreeMap::<String, usize>::new();
        for (budget, bytes) in self.pools.values().filter_map(ScrapePool::target_budget) {
            *used.entry(budget).or_default() += bytes;
        }

        let mut sync_pool = |name: &str, pool: &mut ScrapePool, taken: &ScrapedUrls| {
            let of_others = pool.target_budget().map(|(budget, own)| used[&budget] - own);
            let room = of_others.map_or(usize::MAX, |bytes| TARGET_BUDGET_BYTES.saturating_sub(bytes));
            changed |= pool.sync(sets.get(name).map_or(&[], Vec::as_slice), room, taken, &mut self.running);
            used.extend(pool.target_budget().zip(of_others).map(|((budget, own), others)| (budget, own + others)));
        };

        let (fallbacks, others): (Vec<_>, Vec<_>) = self.pools.iter_mut().partition(|(_, pool)| pool.is_fallback());
        let mut taken = ScrapedUrls::default();
        for (name, pool) in others {
            sync_pool(name, pool, &ScrapedUrls::default());
            if !fallbacks.is_empty() {
                taken.extend(pool.covered_urls());
            }
        }
        for (name, pool) in fallbacks {
            sync_pool(name, pool, &taken);
            taken.extend(pool.covered_urls());
        }

        if changed {
            self.publish();
        }
    }

    /// Starts scraping the targets that this node has gained, and stops scraping those that it has lost.
    fn assign_targets(&mut self) {
        // The previous owner may have scraped targets that still wait for a sync here. Their series would be ended.
        if self.targets.has_changed().unwrap_or(false) {
            self.sync();
        }

        let mut changed = false;
        for pool in self.pools.values_mut() {
            changed |= pool.assign_targets(&mut self.running);
        }
        if changed {
            self.publish();
        }
    }

    fn publish(&self) {
        let pools = self.pools.iter().map(|(name, pool)| (Arc::from(name.as_str()), pool.status()));
        self.publish.send_replace(Arc::new(pools.collect()));
    }
}

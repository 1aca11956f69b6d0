//! Ends the series of targets that have left discovery, if the node that scraped them does not.
//!
//! The leader of a partition looks for series lists without a target. It first records when their series end, so that a
//! further failover does not postpone that. It then waits as a scrape loop does, because another target may continue
//! the series.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use pharos_model::{PartitionId, TenantId, TimestampMs};
use pharos_watch::Latest;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::debug;

use super::ScrapeOptions;
use super::append::markers;
use super::series_lists::{Change, ListKey, ListLog, SeriesList, commit};
use super::status::{Pools, ScrapeStatus};
use super::summary::TargetSummary;
use super::target::offset_of;

const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// The head start of a scrape loop that still runs, so that markers are seldom sent twice.
const HEAD_START_MS: i64 = 500;
/// Maximum number of lists that are handled at the same time.
const LISTS_AT_ONCE: usize = 32;

/// The task that ends orphaned series.
#[derive(Clone, Debug)]
pub struct OrphanSweeper {
    pub options: ScrapeOptions,
    pub status: ScrapeStatus,
    /// The jobs whose discovery is incomplete.
    pub pending: watch::Receiver<BTreeSet<String>>,
}

/// What to do with a list that has no target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    SetEnd(TimestampMs),
    MarkStale(TimestampMs),
    Forget,
}

/// The targets that this node has discovered, whoever scrapes them.
#[derive(Default)]
struct Known {
    pools: Arc<Pools>,
    /// The jobs that may have further targets, each with the time at which its discovery was last incomplete.
    incomplete: HashMap<String, Instant>,
}

impl Known {
    fn target(&self, key: &ListKey) -> Option<&TargetSummary> {
        let targets = &self.pools.get(key.job.as_str())?.targets;
        let at = targets.binary_search_by_key(&key.identity, |target| target.identity).ok()?;
        Some(&targets[at]).filter(|target| !target.is_local())
    }

    /// Returns whether the target still exists and may list series with its own timestamps. Such a series could accept a
    /// marker and then reject its next samples.
    fn may_lag(&self, key: &ListKey) -> bool {
        self.target(key).is_some()
            && self.pools.get(key.job.as_str()).is_some_and(|pool| pool.config.track_timestamps_staleness)
    }

    fn note_unloaded(&mut self, log: &dyn ListLog, is_unloaded: &dyn Fn(&str) -> bool) {
        let mut jobs = BTreeSet::<String>::new();
        for partition in log.led_partitions() {
            let Some(lists) = log.lists(partition) else { continue };
            for (key, _) in lists.all() {
                if self.target(&key).is_none() {
                    jobs.insert(key.job);
                }
            }
        }
        jobs.retain(|job| is_unloaded(job.as_str()));
        self.incomplete.extend(jobs.into_iter().map(|job| (job, Instant::now())));
    }
}

impl OrphanSweeper {
    /// `is_unloaded` returns whether a job may exist, or have further targets, once the node has loaded all it needs.
    pub fn run(self, is_unloaded: impl Fn(&str) -> bool + Send + 'static) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let incomplete = self.status.pools().keys().map(|job| (job.to_string(), Instant::now())).collect();
            let mut known = Known { incomplete, ..Known::default() };
            loop {
                if let Some(log) = self.options.ownership.list_log() {
                    self.update(&mut known);
                    known.note_unloaded(log, &is_unloaded);
                    self.sweep(log, &known).await;
                }
                pharos_tick::tick(SWEEP_INTERVAL).await;
            }
        })
    }

    fn update(&self, known: &mut Known) {
        // The pools follow discovery only after a pause.
        known.incomplete.retain(|_, at| at.elapsed() <= self.options.sync_pause + 2 * SWEEP_INTERVAL);
        known.incomplete.extend(self.pending.latest().into_iter().map(|job| (job, Instant::now())));
        known.pools = self.status.pools();
    }

    async fn sweep(&self, log: &dyn ListLog, known: &Known) {
        let now = self.options.context.clock.now_ms();
        let mut steps = Vec::new();
        for partition in log.led_partitions() {
            let Some(lists) = log.lists(partition) else { continue };
            for (key, list) in lists.all() {
                // A target that has moved to another partition has a new list there.
                let has_target = known.target(&key).is_some_and(|it| log.partition_of(&it.tenant, it.key) == partition);
                let may_have_target = list.ends_at.is_none() && known.incomplete.contains_key(&key.job);
                if !(has_target || may_have_target)
                    && let Some(step) = next_step(&key, &list, now, self.options.offset_seed)
                {
                    let step = if known.may_lag(&key) { Step::Forget } else { step };
                    steps.push(self.carry_out(step, log, partition, key, list).boxed());
                }
            }
        }
        stream::iter(steps).buffer_unordered(LISTS_AT_ONCE).collect::<()>().await;
    }

    async fn carry_out(&self, step: Step, log: &dyn ListLog, partition: PartitionId, key: ListKey, list: SeriesList) {
        let ScrapeOptions { sink, metrics, .. } = &self.options;
        let at = match step {
            Step::SetEnd(at) => return commit(log, partition, &key, Change::End(at), metrics).await,
            Step::MarkStale(at) => at,
            Step::Forget => return commit(log, partition, &key, Change::Remove(()), metrics).await,
        };
        if let Ok(tenant) = TenantId::new(&key.tenant)
            && sink.check_tenant(&tenant).is_ok()
            && let Err(error) = sink.append(Arc::new(markers(tenant, &list.series(), at))).await
        {
            debug!(job = key.job, %error, "cannot end the series of a removed target, retrying");
            return;
        }
        commit(log, partition, &key, Change::Remove(()), metrics).await;
    }
}

/// As in Prometheus, series end at the first scrape that is left out, and are marked a little after the second.
fn next_step(key: &ListKey, list: &SeriesList, now: TimestampMs, seed: u64) -> Option<Step> {
    let interval_ms = list.interval_ms.max(1);
    let Some(at) = list.ends_at else {
        return Some(Step::SetEnd(now + offset_of(key.identity, interval_ms, now, seed).as_millis() as i64));
    };
    (now - at >= interval_ms + interval_ms / 10 + HEAD_START_MS).then_some(Step::MarkStale(at))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_end_in_the_phase_of_their_target_and_are_marked_an_interval_later() {
        let key = ListKey { identity: 3_000, ..ListKey::default() };
        let step = |ends_at, now| {
            next_step(&key, &SeriesList { interval_ms: 10_000, ends_at, ..SeriesList::default() }, now, 0)
        };
        assert_eq!(step(None, 14_000), Some(Step::SetEnd(23_000)));
        assert_eq!(step(Some(23_000), 34_000), None);
        assert_eq!(step(Some(23_000), 35_000), Some(Step::MarkStale(23_000)));
    }
}

//! Estimates the CPU usage of the scrapes and rules of each partition that this node leads, for the controller to balance.
//!
//! The estimate counts the samples of the last scrape of each target, and of the last evaluation of each rule group. Their
//! durations would mostly measure waiting, and would change whenever a leadership moves.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use pharos_cluster::group::LeaderCost;
use pharos_cluster::node::RaftNode;
use pharos_ingest::scrape::ScrapeStatus;
use pharos_model::{PartitionId, TimestampMs};
use prometheus::Gauge;
use tokio::time::Instant;

use crate::ownership::OwnedPartitions;

const INTERVAL: Duration = Duration::from_secs(10);
/// A new leader has done all its work once by then, if the intervals are at most the default of a minute.
const KNOWN_AFTER: Duration = Duration::from_secs(65);

// The CPU time on the leader, from a profile of `versus --parts steady`. The work of query workers is left out.
const SCRAPE_NS: u64 = 300_000;
const SCRAPED_SAMPLE_NS: u64 = 800;
const QUERY_NS: u64 = 1_000_000;
const HELD_SAMPLE_NS: u64 = 1_000;
const RESULT_SAMPLE_NS: u64 = 6_000;

/// The costs of all rule groups of a node. A group counts until its [`RuleGroupCost`] is dropped.
#[derive(Debug, Default)]
pub struct RuleCosts(Mutex<Vec<Weak<RuleGroupCost>>>);

#[derive(Debug)]
pub struct RuleGroupCost {
    partition: PartitionId,
    interval: Duration,
    evaluations: Mutex<Evaluations>,
}

/// The cost of the last two evaluations, of which the newer may still be running.
#[derive(Debug, Default)]
struct Evaluations {
    at: TimestampMs,
    newer_ns: u64,
    older_ns: u64,
}

impl RuleCosts {
    pub fn add_group(&self, partition: PartitionId, interval: Duration) -> Arc<RuleGroupCost> {
        let group = Arc::new(RuleGroupCost { partition, interval, evaluations: Mutex::default() });
        self.0.lock().push(Arc::downgrade(&group));
        group
    }

    fn microcores(&self) -> BTreeMap<PartitionId, u64> {
        let mut costs = BTreeMap::new();
        let mut groups = self.0.lock();
        groups.retain(|group| group.strong_count() > 0);
        for group in groups.iter().filter_map(Weak::upgrade) {
            let last = group.evaluations.lock();
            *costs.entry(group.partition).or_default() += microcores(last.newer_ns.max(last.older_ns), group.interval);
        }
        costs
    }
}

impl RuleGroupCost {
    /// Counts a query of the evaluation at `at`.
    pub fn add_query(&self, at: TimestampMs, peak_samples: u64, result_samples: usize) {
        let mut last = self.evaluations.lock();
        if at != last.at {
            *last = Evaluations { at, newer_ns: 0, older_ns: last.newer_ns };
        }
        last.newer_ns += QUERY_NS + peak_samples * HELD_SAMPLE_NS + result_samples as u64 * RESULT_SAMPLE_NS;
    }
}

fn microcores(nanoseconds: u64, interval: Duration) -> u64 {
    nanoseconds / (interval.as_millis() as u64).max(1)
}

/// Keeps the costs in the reports of this node's leaders up to date.
#[derive(Clone, Debug)]
pub struct CostReporter {
    pub cluster: Arc<RaftNode>,
    pub led: Arc<OwnedPartitions>,
    pub scrapes: ScrapeStatus,
    pub rules: Arc<RuleCosts>,
    pub gauge: Gauge,
}

impl CostReporter {
    pub fn gauge() -> prometheus::Result<Gauge> {
        let help = "Estimated CPU usage of the scrapes and rules of the partitions that this node leads.";
        Gauge::new("pharos_leader_cost_cores", help)
    }

    pub async fn run(self) {
        let mut led_since = BTreeMap::new();
        loop {
            pharos_tick::tick(INTERVAL).await;
            let costs = self.microcores();
            let before = std::mem::take(&mut led_since);
            let mut total = 0;
            for partition in self.cluster.led_partitions() {
                let Some(group) = self.cluster.replica(partition) else { continue };
                let cost = LeaderCost { term: group.term(), microcores: costs.get(&partition).copied().unwrap_or(0) };
                let since = before.get(&(partition, cost.term)).copied().unwrap_or_else(Instant::now);
                led_since.insert((partition, cost.term), since);
                if since.elapsed() >= KNOWN_AFTER {
                    group.set_leader_cost(cost);
                }
                total += cost.microcores;
            }
            self.gauge.set(total as f64 / 1e6);
        }
    }

    fn microcores(&self) -> BTreeMap<PartitionId, u64> {
        let mut costs = self.rules.microcores();
        for status in self.scrapes.pools().values().flat_map(|pool| &pool.active) {
            let target = &status.target;
            let nanoseconds = SCRAPE_NS + status.samples() * SCRAPED_SAMPLE_NS;
            let partition = self.led.partition_of_target(&target.tenant, target.key());
            *costs.entry(partition).or_default() += microcores(nanoseconds, target.interval);
        }
        costs
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_group_costs_a_whole_evaluation_until_it_is_removed() {
        let costs = RuleCosts::default();
        let partition = PartitionId(3);
        let group = costs.add_group(partition, Duration::from_secs(1));
        let after_query = |at, samples: usize| {
            group.add_query(at, samples as u64, samples);
            costs.microcores()[&partition]
        };
        assert_eq!([after_query(1, 0), after_query(1, 1_000)], [1_000, 9_000]);
        assert_eq!(after_query(2, 0), 9_000, "the second rule may still follow");
        assert_eq!(after_query(3, 0), 1_000);
        drop(group);
        assert_eq!(costs.microcores(), BTreeMap::new());
    }
}

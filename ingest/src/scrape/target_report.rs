//! Serializable snapshots of the scrape [`status`](super::status). Nodes send them to each other, and API responses are
//! built from them. `merge` and [`merge_metadata`] combine the snapshots of several nodes.
//!
//! Metadata is transferred separately from targets, because it is much larger and different requests need it. A target
//! takes about 1 KiB in JSON.

mod merge;
#[cfg(test)]
mod tests;
mod wire;

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::{LabelSet, Metadata, NodeId, TimestampMs};
use serde::{Deserialize, Serialize};

pub use merge::{merge, merge_metadata};

use super::status::{LastScrape, PoolStatus, Pools, TargetStatus};
use super::target::ExternalAddress;

/// The snapshots of all scrape pools, by job name.
pub type PoolSnapshots = BTreeMap<String, PoolSnapshot>;

/// Selects the pools and targets that a snapshot includes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetFilter {
    /// The only job to include. `None` means all jobs.
    pub pool: Option<String>,
    /// Whether to include [`PoolSnapshot::active`] and [`PoolSnapshot::elsewhere`].
    pub active: bool,
    /// Whether to include [`PoolSnapshot::dropped`] and its count.
    pub dropped: bool,
}

/// One job's targets.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PoolSnapshot {
    /// The active targets, sorted by URL and then by labels.
    pub active: Vec<TargetSnapshot>,
    /// The number of the job's targets that are not in `active` because other nodes scrape them.
    pub elsewhere: usize,
    /// The dropped targets, up to the `keep_dropped_targets` limit.
    pub dropped: Vec<DroppedSnapshot>,
    /// The total number of dropped targets.
    pub dropped_count: usize,
}

/// One target and the outcome of its last scrape.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TargetSnapshot {
    #[serde(with = "wire::labels")]
    pub discovered: LabelSet,
    #[serde(with = "wire::labels")]
    pub labels: LabelSet,
    pub url: String,
    /// The URL for users who are not on the host of the node that scrapes the target.
    pub global_url: String,
    pub interval_ms: u64,
    pub timeout_ms: u64,
    pub last: LastScrape,
    /// The node that scrapes the target. It is not sent, because the receiver knows which node it asked.
    #[serde(skip)]
    pub node: Option<NodeId>,
}

/// A target that relabelling dropped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DroppedSnapshot {
    #[serde(with = "wire::labels")]
    pub discovered: LabelSet,
}

/// The metric metadata of one target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetMetadata {
    pub pool: String,
    #[serde(with = "wire::labels")]
    pub labels: LabelSet,
    pub url: String,
    /// The time of the target's last scrape.
    pub scraped_at: Option<TimestampMs>,
    /// The metric families, sorted by name.
    pub families: Vec<Family>,
}

/// The metadata of one metric family.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Family {
    pub name: String,
    #[serde(with = "wire::metadata")]
    pub metadata: Metadata,
}

/// Takes a snapshot of the selected targets. `external` is the address at which users reach this node.
pub fn of_pools(pools: &Pools, choice: &TargetFilter, external: &ExternalAddress) -> PoolSnapshots {
    let chosen = pools.iter().filter(|(name, _)| choice.pool.as_deref().is_none_or(|only| only == &***name));
    chosen.map(|(name, pool)| (name.to_string(), of_pool(pool, choice, external))).collect()
}

fn of_pool(pool: &PoolStatus, choice: &TargetFilter, external: &ExternalAddress) -> PoolSnapshot {
    let mut snapshot = PoolSnapshot::default();
    if choice.active {
        snapshot.active = pool.active.iter().map(|target| TargetSnapshot::new(target, external)).collect();
        snapshot.elsewhere = pool.elsewhere;
    }
    if choice.dropped {
        snapshot.dropped =
            pool.dropped.iter().map(|it| DroppedSnapshot { discovered: it.labels(&pool.config) }).collect();
        snapshot.dropped_count = pool.dropped_count;
    }
    snapshot
}

impl TargetSnapshot {
    fn new(status: &TargetStatus, external: &ExternalAddress) -> Self {
        let target = &status.target;
        Self {
            discovered: target.discovered.clone(),
            labels: target.labels.clone(),
            url: target.url_text.clone(),
            global_url: target.global_url(external),
            interval_ms: target.interval.as_millis() as u64,
            timeout_ms: target.timeout.as_millis() as u64,
            last: status.last_scrape(),
            node: None,
        }
    }
}

/// Returns the metadata of the targets for which `is_requested` holds, for one family or for all. At most `families_max`
/// families are returned in total.
pub fn metadata_of(
    pools: &Pools,
    is_requested: impl Fn(&LabelSet) -> bool,
    family: Option<&str>,
    families_max: usize,
) -> Vec<TargetMetadata> {
    let mut left = families_max;
    let mut found = Vec::new();
    for status in targets(pools).filter(|status| is_requested(&status.target.labels)) {
        if left == 0 {
            break;
        }

        let mut families = families_of(status, family);
        families.truncate(left);
        left -= families.len();
        if !families.is_empty() {
            found.push(TargetMetadata {
                pool: status.pool.to_string(),
                labels: status.target.labels.clone(),
                url: status.target.url_text.clone(),
                scraped_at: status.last_scrape().at,
                families,
            });
        }
    }

    found
}

/// Returns the distinct metadata that any target exposes, for one family or for all. Targets may disagree. To combine
/// several nodes, take the union.
pub fn families(pools: &Pools, family: Option<&str>) -> BTreeSet<Family> {
    targets(pools).flat_map(|status| families_of(status, family)).collect()
}

fn targets(pools: &Pools) -> impl Iterator<Item = &TargetStatus> {
    pools.values().flat_map(|pool| &pool.active)
}

fn families_of(status: &TargetStatus, family: Option<&str>) -> Vec<Family> {
    let families = match family {
        Some(name) => status.metadata_of(name).map(|metadata| (name.to_owned(), metadata)).into_iter().collect(),
        None => status.metadata(),
    };
    families.into_iter().map(|(name, metadata)| Family { name, metadata }).collect()
}

//! Ownership of scrape targets and rule groups. A node owns those of the partitions that it leads.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use pharos_cluster::generation::Generation;
use pharos_cluster::meta::{MetaClient, PartitionPlacement, RegistryStatus};
use pharos_cluster::node as cluster;
use pharos_ingest::scrape::Ownership;
use pharos_model::partition::TargetKey;
use pharos_model::supervisor::Need;
use pharos_model::{Clock, LabelSet, PartitionId, Supervisor, TenantId, partition};
use pharos_rules::manager::Leadership;
use pharos_watch::Latest;
use tokio::sync::watch;

use crate::tasks::Tasks;

/// Interval for checking that the other replicas of a partition are still reachable. Leadership changes are seen
/// immediately.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// This node's share of the targets and of a tenant's rule groups. It is kept up to date until it is dropped.
#[derive(Clone, Debug)]
pub struct OwnedPartitions {
    tenant: TenantId,
    /// Rule groups stay on the partitions that the cluster was created with.
    partitions: u16,
    meta: MetaClient,
    led: Arc<ArcSwap<Led>>,
    changes: watch::Receiver<u64>,
    _watching: Arc<Tasks>,
}

/// The state that ownership depends on.
#[derive(Debug, Default, PartialEq, Eq)]
struct Led {
    partitions: BTreeSet<PartitionId>,
    /// A registration can move the targets of a tenant.
    registry: RegistryStatus,
    /// Targets move when an era starts, so that their samples are written where they are scraped.
    era: usize,
    generations: Vec<Generation>,
    /// The monotonic time at which the generation of a partition was last seen to rise, or at which this node started
    /// from a restore or a recovery.
    recovered_at: Option<Duration>,
}

impl Led {
    fn of(cluster: &cluster::RaftNode, clock: &dyn Clock, before: &Self) -> Self {
        // This comes first, so that a restarted partition is never led without its new generation.
        let partitions = cluster.led_partitions();
        let topology = cluster.meta().topology().latest();
        let generations: Vec<Generation> = topology.placement.iter().map(|placed| placed.generation).collect();
        Self {
            partitions,
            registry: cluster.meta().registry_status(),
            era: cluster.meta().schedule().era_at(clock.now_ms()),
            recovered_at: before.misses_restart(&generations).then(|| clock.monotonic()).or(before.recovered_at),
            generations,
        }
    }

    /// The partitions that growth has added do not count, because they have lost nothing.
    fn misses_restart(&self, generations: &[Generation]) -> bool {
        self.generations.iter().zip(generations).any(|(known, current)| known < current)
    }
}

impl OwnedPartitions {
    /// `is_restored` says whether this process has taken its data over from the object store.
    pub fn watch(
        cluster: &Arc<cluster::RaftNode>,
        tenant: TenantId,
        is_restored: bool,
        clock: Arc<dyn Clock>,
        supervisor: &Supervisor,
    ) -> Self {
        let partitions = cluster.cluster().partitions;
        let is_recovered = shows_recovery(&cluster.meta().topology().latest().placement, partitions);
        let initial = Led { recovered_at: (is_restored || is_recovered).then(|| clock.monotonic()), ..Led::default() };
        let led = Arc::new(ArcSwap::from_pointee(Led::of(cluster, &*clock, &initial)));
        let (sender, changes) = watch::channel(0);
        let watching = Tasks::new(supervisor.clone());
        let state = (Arc::clone(cluster), Arc::clone(&led), clock, sender);
        watching.spawn("scrape-ownership", Need::Vital, state, |(cluster, led, clock, sender)| {
            keep(cluster, led, clock, sender)
        });
        Self { tenant, partitions, meta: cluster.meta().clone(), led, changes, _watching: Arc::new(watching) }
    }

    /// Returns the share of another tenant, which the same task keeps up to date.
    pub fn of_tenant(&self, tenant: TenantId) -> Self {
        Self { tenant, ..self.clone() }
    }

    /// Returns the partition whose leader scrapes the tenant's target with this key.
    pub fn partition_of_target(&self, tenant: &TenantId, key: TargetKey) -> PartitionId {
        partition_of_target(&self.meta, self.led.load().era, tenant, key)
    }
}

/// Returns the partition of the tenant's target with this key in an era.
pub fn partition_of_target(meta: &MetaClient, era: usize, tenant: &TenantId, key: TargetKey) -> PartitionId {
    // The first scrape of a new tenant registers it.
    let layouts = meta.layouts_of(tenant).unwrap_or_else(|| meta.schedule().of_wide_tenant(tenant));
    layouts.in_era(era).of_target_key(key)
}

/// Returns whether a partition has been restarted and has not got further replicas yet. Only the first `partitions`
/// count, because those that growth adds start in a later generation.
fn shows_recovery(placement: &[PartitionPlacement], partitions: u16) -> bool {
    placement.iter().take(partitions.into()).any(|placed| !placed.generation.is_first() && placed.replicas.len() == 1)
}

async fn keep(
    cluster: Arc<cluster::RaftNode>,
    led: Arc<ArcSwap<Led>>,
    clock: Arc<dyn Clock>,
    changes: watch::Sender<u64>,
) {
    let mut statuses = cluster.statuses();
    loop {
        // The status channel closes when the node has shut down.
        if let Ok(Err(_)) = tokio::time::timeout_at(pharos_tick::next_tick(CHECK_INTERVAL), statuses.changed()).await {
            return;
        }
        let now = Led::of(&cluster, &*clock, &led.load());
        if now != **led.load() {
            led.store(Arc::new(now));
            changes.send_modify(|change| *change += 1);
        }
    }
}

impl Ownership for OwnedPartitions {
    fn owns(&self, tenant: &TenantId, labels: &LabelSet) -> bool {
        self.may_own(tenant, TargetKey::new(tenant, labels))
    }

    fn may_own(&self, tenant: &TenantId, key: TargetKey) -> bool {
        self.led.load().partitions.contains(&self.partition_of_target(tenant, key))
    }

    fn changes(&self) -> watch::Receiver<u64> {
        self.changes.clone()
    }
}

impl Leadership for OwnedPartitions {
    fn is_leader(&self, file_key: &str, group: &str) -> bool {
        self.led.load().partitions.contains(&partition::of_rule_group(&self.tenant, file_key, group, self.partitions))
    }

    fn changes(&self) -> watch::Receiver<u64> {
        self.changes.clone()
    }

    fn recovered_at(&self) -> Option<Duration> {
        self.led.load().recovered_at
    }
}

#[cfg(test)]
mod tests {
    use pharos_model::NodeId;

    use super::*;

    #[test]
    fn a_restarted_partition_counts_as_a_recovery_and_an_added_one_does_not() {
        let led = Led { generations: vec![Generation(0), Generation(1)], ..Led::default() };
        assert!(led.misses_restart(&[0, 2].map(Generation)));
        assert!(!led.misses_restart(&[0, 1, 1].map(Generation)));
    }

    #[test]
    fn a_recovery_shows_until_the_partition_has_further_replicas() {
        let placed = |generation, replicas| PartitionPlacement {
            epoch: 1,
            revision: 1,
            replicas: (1..=replicas).map(NodeId).collect(),
            replica_move: None,
            generation: Generation(generation),
        };
        let placement = [placed(0, 1), placed(1, 3), placed(1, 1)];
        assert!(shows_recovery(&placement, 3) && !shows_recovery(&placement, 2));
    }
}

//! Ownership of scrape targets and rule groups. A node owns those of the partitions that it leads.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use pharos_cluster::meta::{MetaClient, RegistryStatus};
use pharos_cluster::node as cluster;
use pharos_ingest::scrape::Ownership;
use pharos_model::supervisor::Need;
use pharos_model::{Clock, Feature, LabelSet, PartitionId, Supervisor, TenantId, partition, tenant};
use pharos_rules::manager::Leadership;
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
#[derive(Debug, PartialEq, Eq)]
struct Led {
    partitions: BTreeSet<PartitionId>,
    protocol: u32,
    /// A registration can move the targets of a tenant.
    registry: RegistryStatus,
    /// Targets move when an era starts, so that their samples are written where they are scraped.
    era: usize,
}

impl Led {
    fn of(cluster: &cluster::RaftNode, clock: &dyn Clock) -> Self {
        Self {
            partitions: cluster.led_partitions(),
            protocol: cluster.protocol(),
            registry: cluster.meta().registry_status(),
            era: cluster.meta().schedule().era_at(clock.now_ms()),
        }
    }

    fn scrapes(&self, tenant: &TenantId, partition: PartitionId) -> bool {
        let is_supported = Feature::ScrapeTenants.is_in(self.protocol) || tenant.as_str() == tenant::ANONYMOUS;
        is_supported && self.partitions.contains(&partition)
    }
}

impl OwnedPartitions {
    pub fn watch(
        cluster: &Arc<cluster::RaftNode>,
        tenant: TenantId,
        clock: Arc<dyn Clock>,
        supervisor: &Supervisor,
    ) -> Self {
        let led = Arc::new(ArcSwap::from_pointee(Led::of(cluster, &*clock)));
        let (sender, changes) = watch::channel(0);
        let watching = Tasks::new(supervisor.clone());
        let state = (Arc::clone(cluster), Arc::clone(&led), clock, sender);
        watching.spawn("scrape-ownership", Need::Vital, state, |(cluster, led, clock, sender)| {
            keep(cluster, led, clock, sender)
        });
        let partitions = cluster.cluster().partitions;
        Self { tenant, partitions, meta: cluster.meta().clone(), led, changes, _watching: Arc::new(watching) }
    }

    /// Returns the share of another tenant, which the same task keeps up to date.
    pub fn of_tenant(&self, tenant: TenantId) -> Self {
        Self { tenant, ..self.clone() }
    }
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
        if let Ok(Err(_)) = tokio::time::timeout(CHECK_INTERVAL, statuses.changed()).await {
            return;
        }
        let now = Led::of(&cluster, &*clock);
        if now != **led.load() {
            led.store(Arc::new(now));
            changes.send_modify(|change| *change += 1);
        }
    }
}

impl Ownership for OwnedPartitions {
    fn owns(&self, tenant: &TenantId, labels: &LabelSet) -> bool {
        // The first scrape of a new tenant registers it.
        let led = self.led.load();
        let layouts = self.meta.layouts_of(tenant).unwrap_or_else(|| self.meta.schedule().of_wide_tenant(tenant));
        led.scrapes(tenant, layouts.in_era(led.era).of_scrape_target(tenant, labels))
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
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_targets_of_tenants_wait_for_the_end_of_an_upgrade() {
        let scraped = |protocol| {
            let led =
                Led { partitions: [PartitionId(0)].into(), protocol, registry: RegistryStatus::default(), era: 0 };
            ["anonymous", "a"].map(|name| led.scrapes(&TenantId::new(name).unwrap(), PartitionId(0)))
        };
        assert_eq!(
            (scraped(Feature::ScrapeTenants.since() - 1), scraped(Feature::ScrapeTenants.since())),
            ([true, false], [true, true])
        );
    }
}

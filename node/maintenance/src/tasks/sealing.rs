//! The passes that seal blocks and apply the global retention in the partitions that this node leads.
//!
//! A pass lists each partition once, and runs the sealer only for the tenants that have work.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use pharos_model::{PartitionId, TenantId, TimestampMs};
use pharos_storage::head::{HeadExtent, SealRule, closed_blocks};
use pharos_storage::manifest::{Catalog, PointerError, WriterTerm};
use pharos_storage::retention::{Keep, RetentionRule};
use pharos_storage::seal::{SealReport, SealWork, Sealer};
use pharos_storage::select::PartitionReader;
use pharos_storage::stalls::Work;
use tracing::warn;

use super::{Maintenance, NewestSamples, RaftHeadLog, SMALL_SERIES_MAX, look_pause};
use crate::retention::RETENTION_DEFAULT_MS;

/// Maximum number of small tenants that are sealed at the same time.
const SMALL_SEALS_AT_ONCE: usize = 8;
/// Maximum number of otherwise idle manifests of a partition that one pass takes over from an earlier leader. Each
/// costs a commit and three listings.
const TAKEOVERS_MAX: usize = 32;
/// All partitions' blocks end at the same time. Their sealing is spread over this fraction of the block duration, so
/// that the nodes do not all write to the object store at once.
const SEAL_SPREAD_PARTS: i64 = 24;
/// A head whose newest sample has not changed for this fraction of the block duration follows the tenant's other
/// partitions. One that still advances is being backfilled or has a lagging sender, and keeps its own pace.
const QUIET_PARTS: i64 = 24;

/// Returns how much later than the first partition this partition is sealed.
fn seal_delay_ms(block_ms: i64, partition: PartitionId, partitions: u16) -> i64 {
    block_ms / SEAL_SPREAD_PARTS * i64::from(partition.0) / i64::from(partitions.max(1))
}

/// Returns how far a quiet head stays behind the tenant's other partitions. Its sender may return with a backlog that a
/// sealed block would reject, so it waits until the samples expire, unless their series have moved elsewhere.
fn quiet_lag_ms(rule: &SealRule, has_ended: bool, retention_ms: Option<i64>) -> i64 {
    if has_ended { 0 } else { rule.idle_grace_ms.max(retention_ms.unwrap_or_default()) }
}

/// The time since which the newest sample of each head has not changed. A restart resets it, which only delays a seal.
#[derive(Debug, Default)]
pub struct IdleTimes(HashMap<(PartitionId, TenantId), (Option<TimestampMs>, Duration)>);

impl IdleTimes {
    /// Returns how long `max_ts` has been unchanged at the monotonic time `now`.
    fn unchanged_for(&mut self, head: (PartitionId, TenantId), max_ts: Option<TimestampMs>, now: Duration) -> Duration {
        let (seen, since) = self.0.entry(head).or_insert((max_ts, now));
        if *seen != max_ts {
            (*seen, *since) = (max_ts, now);
        }
        now.saturating_sub(*since)
    }
}

pub(super) async fn seal_loop(maintenance: Arc<Maintenance>) {
    let pause = look_pause(maintenance.seal_interval);
    loop {
        tokio::time::sleep(maintenance.local.pass_pause(pause)).await;
        maintenance.seal().await;
    }
}

impl Maintenance {
    /// Makes one pass. A failure is logged and retried in the next.
    pub(super) async fn seal(&self) {
        self.resign();
        let after_ms = self.expired_by_size_until().await;
        self.local.report_damage();

        let newest = NewestSamples::default();
        let mut deferred = Vec::new();
        for (reader, owner) in self.local.led_partitions() {
            let partition = reader.catalog().partition();
            let pass = PartitionPass { maintenance: self, newest: &newest, reader, owner, after_ms };
            match pass.plan().await {
                Ok(Plan { large, small, takeovers }) => {
                    pass.run_all(large, 1).await;
                    pass.run_all(small, SMALL_SEALS_AT_ONCE).await;
                    deferred.push((pass, takeovers));
                }
                Err(error) => {
                    warn!(%error, %partition, "cannot write data files yet, retrying: samples stay in memory and in the WAL");
                }
            }
        }

        for (pass, takeovers) in deferred {
            pass.run_all(takeovers, SMALL_SEALS_AT_ONCE).await;
        }
    }
}

/// The tenants of a partition that have work.
#[derive(Debug, Default)]
struct Plan {
    large: Vec<TenantId>,
    small: Vec<TenantId>,
    takeovers: Vec<TenantId>,
}

/// What the listing of a partition shows of a tenant.
#[derive(Clone, Copy, Debug, Default)]
struct Listed {
    manifest_version: u64,
    extent: Option<HeadExtent>,
}

/// The part of a pass that concerns one partition.
struct PartitionPass<'a> {
    maintenance: &'a Maintenance,
    newest: &'a NewestSamples,
    reader: PartitionReader,
    owner: WriterTerm,
    /// Files that end at or before this time exceed the retention size.
    after_ms: Option<TimestampMs>,
}

impl PartitionPass<'_> {
    async fn plan(&self) -> Result<Plan, PointerError> {
        let mut tenants = BTreeMap::<TenantId, Listed>::new();
        for (tenant, version) in self.reader.catalog().versions().await? {
            tenants.entry(tenant).or_default().manifest_version = version;
        }
        for (tenant, extent) in self.reader.partition().extents() {
            tenants.entry(tenant).or_default().extent = Some(extent);
        }

        let check = |(tenant, listed): (TenantId, Listed)| async move {
            let work = self.check(&tenant, listed).await;
            (tenant, listed.extent.map_or(0, |extent| extent.series), work)
        };
        let mut checked = stream::iter(tenants).map(check).buffer_unordered(Catalog::TENANTS_AT_ONCE);

        let mut plan = Plan::default();
        while let Some((tenant, series, work)) = checked.next().await {
            match work {
                SealWork::Due if series > SMALL_SERIES_MAX => plan.large.push(tenant),
                SealWork::Due => plan.small.push(tenant),
                SealWork::Takeover => plan.takeovers.push(tenant),
                SealWork::Nothing => {}
            }
            tokio::task::coop::consume_budget().await;
        }

        // A random choice, so that takeovers that keep failing do not block the garbage collection of other tenants.
        let order = RandomState::new();
        plan.takeovers.sort_by_cached_key(|tenant| order.hash_one(tenant));
        plan.takeovers.truncate(TAKEOVERS_MAX);
        Ok(plan)
    }

    /// Returns the work of a tenant. If none is due, updates the metrics as a run would.
    async fn check(&self, tenant: &TenantId, listed: Listed) -> SealWork {
        let Maintenance { metrics, clock, damage, .. } = self.maintenance;
        let catalog = self.reader.catalog();
        // A run reports an unreadable manifest.
        let Ok(manifest) = catalog.listed(tenant, listed.manifest_version).await else { return SealWork::Due };
        let mut sealer = self.sealer(tenant, listed.extent).await;
        if sealer.may_expire(&manifest) {
            self.find_newest_sample(tenant, &mut sealer.retention).await;
        }
        let work = sealer.work(tenant, &manifest, listed.extent, self.owner, clock.now_ms());
        if work != SealWork::Due {
            metrics.reloads.inc();
            metrics.stalls.set(Work::Sealing, catalog.partition(), tenant, None);
            metrics.observe(tenant, catalog.partition(), manifest.totals());
            damage.note((catalog.partition(), tenant.clone()), &Ok(SealReport::default()), clock.monotonic());
        }
        work
    }

    async fn run_all(&self, tenants: Vec<TenantId>, at_once: usize) {
        stream::iter(tenants).for_each_concurrent(at_once, |tenant| self.run(tenant)).await;
    }

    async fn run(&self, tenant: TenantId) {
        let Maintenance { local, clock, damage, .. } = self.maintenance;
        let partition = self.reader.catalog().partition();
        let now = clock.monotonic();
        if local.owner(partition) != Some(self.owner) {
            return;
        }
        let mut sealer = self.sealer(&tenant, self.reader.partition().extent(&tenant)).await;
        self.find_newest_sample(&tenant, &mut sealer.retention).await;
        let sealed = sealer.run(&tenant, self.owner, clock.now_ms()).await;
        damage.note((partition, tenant.clone()), &sealed, now);
        self.maintenance.metrics.stalls.record_attempt(Work::Sealing, partition, &tenant, sealed.as_ref().err());
        if let Err(error) = sealed {
            let error = &error as &dyn std::error::Error;
            warn!(error, %tenant, %partition, "cannot write data files, retrying: samples stay in memory and in the WAL");
        }
    }

    async fn find_newest_sample(&self, tenant: &TenantId, keep: &mut Keep) {
        if keep.time_ms.is_some() {
            keep.tenant_newest_ms = self.newest.of(tenant, &self.maintenance.local, &*self.maintenance.clock).await;
        }
    }

    async fn sealer(&self, tenant: &TenantId, extent: Option<HeadExtent>) -> Sealer {
        let Maintenance { local, metrics, clock, retention, idle, damage, .. } = self.maintenance;
        let block_ms = self.maintenance.seal_interval.as_millis() as i64;
        let partition = self.reader.catalog().partition();
        let head = (partition, tenant.clone());
        let now = clock.monotonic();

        let mut rule = SealRule { block_ms, settled_ms: clock.settled_ms(), ..SealRule::default() };
        rule.grace_ms += seal_delay_ms(block_ms, partition, local.cluster.partitions());
        let quiet = idle.lock().unchanged_for(head.clone(), extent.and_then(|extent| extent.max_ts), now);
        rule.idle = quiet.as_millis() as i64 >= rule.idle_seal_delay_ms();

        // Retention by series is enforced together with compaction, not here.
        let retention = retention.enforced();
        let time_ms = retention.rule().time_ms.filter(|_| retention.of_series(tenant).is_none());

        if let Some(extent) = extent.filter(|_| quiet.as_millis() as i64 >= block_ms / QUIET_PARTS) {
            // A head has ended if it received samples until just before a change of the layout.
            let has_ended = extent
                .max_ts
                .zip(local.cluster.meta().layouts_of(tenant))
                .is_some_and(|(ts, layouts)| layouts.at(ts) != layouts.at(ts.saturating_add(rule.grace_ms)));
            // A store that keeps everything waits as long as one with the default retention.
            let keeps_everything =
                retention.rule() == RetentionRule::default() && retention.of_series(tenant).is_none();
            let lag_ms = quiet_lag_ms(&rule, has_ended, time_ms.or(keeps_everything.then_some(RETENTION_DEFAULT_MS)));
            // The lookup reads the metadata, so it is made only if a current sample would close a block.
            let if_current = SealRule { tenant_newest_ms: Some(rule.settled_ms.saturating_sub(lag_ms)), ..rule };
            if !closed_blocks(&extent, &if_current, clock.now_ms()).is_empty() {
                let newest_ms = self.newest.of(tenant, local, &**clock).await;
                rule.tenant_newest_ms = newest_ms.map(|newest_ms| newest_ms.saturating_sub(lag_ms));
            }
        }

        Sealer {
            partition: self.reader.partition().clone(),
            catalog: self.reader.catalog().clone(),
            cache: local.cache.clone(),
            log: Arc::new(RaftHeadLog(local.cluster.clone())),
            metrics: metrics.clone(),
            rule,
            retention: Keep {
                time_ms,
                after_ms: self.after_ms,
                downsampled_ms: retention.downsampled_ms(),
                downsamples: retention.needs_downsampling(),
                tenant_newest_ms: None,
            },
            damage: damage.verdict(&head, now),
        }
    }
}

#[cfg(test)]
mod tests {
    use pharos_append::{FreshSample, SampleBatch, Sink};
    use pharos_model::{LabelSet, Sample};

    use super::super::wrong_clock_tests::{Cluster, HOUR_MS};
    use super::*;

    #[test]
    fn partitions_seal_a_block_one_after_another() {
        let delays: Vec<i64> = (0..24).map(|at| seal_delay_ms(7_200_000, PartitionId(at), 24)).collect();
        assert!(delays.windows(2).all(|pair| pair[1] - pair[0] == 12_500), "{delays:?}");
        assert_eq!(delays[0], 0);
    }

    #[test]
    fn a_head_is_idle_from_its_last_change_on() {
        let mut idle = IdleTimes::default();
        let mut at = |max_ts, secs| {
            idle.unchanged_for((PartitionId(0), TenantId::anonymous()), Some(max_ts), Duration::from_secs(secs))
                .as_secs()
        };
        assert_eq!((at(1, 10), at(1, 15), at(2, 20), at(2, 90)), (0, 5, 0, 70));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn sealed_tenants_have_no_work_and_a_new_leader_takes_them_over_in_batches() {
        let cluster = Cluster::of(1).await;
        let maintenance = &cluster.first;
        let newest = &NewestSamples::default();
        let tenants = TAKEOVERS_MAX + 3;
        for (number, age_ms) in (0..tenants).flat_map(|number| [(number, 36 * HOUR_MS), (number, 30 * HOUR_MS)]) {
            let sample = Sample { ts: maintenance.clock.now_ms() - age_ms, value: 1.0 };
            let fresh = vec![FreshSample { labels: LabelSet::from_pairs([("__name__", "m")]), sample }];
            let tenant = TenantId::new(&format!("t{number}")).unwrap();
            maintenance.router.append(Arc::new(SampleBatch { tenant, fresh, ..SampleBatch::default() })).await.unwrap();
        }
        let planned = async |later_terms: u64| {
            let (reader, mut owner) = maintenance.local.led_partitions().remove(0);
            owner.term += later_terms;
            let plan = PartitionPass { maintenance, newest, reader, owner, after_ms: None }.plan().await.unwrap();
            [plan.large.len(), plan.small.len(), plan.takeovers.len()]
        };
        assert_eq!(planned(0).await, [0, tenants, 0]);
        maintenance.seal().await;
        assert_eq!(maintenance.metrics.blocks_loaded.get(), tenants as i64);
        // The second pass looks for orphans beside the first files.
        maintenance.seal().await;
        assert_eq!(planned(0).await, [0, 0, 0]);
        assert_eq!(planned(1).await, [0, 0, TAKEOVERS_MAX]);
    }
}

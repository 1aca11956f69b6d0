//! Notices targets that have too many series for one partition, and requests an era in which they are spread.

use std::time::Duration;

use pharos_cluster::placement::REPLICATION_FACTOR_MAX;
use pharos_model::causes::with_causes;
use pharos_model::{Era, SpreadTarget, TenantId};
use pharos_replica::off_thread;
use pharos_watch::Latest;
use tracing::{info, warn};

use super::{EraRequest, Eras, Reshape, newest};

/// Number of checks per block duration, which is one per minute by default.
const CHECKS_PER_BLOCK: i64 = 120;
const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(1);

impl Eras {
    pub(super) async fn spread_huge_targets(&self) {
        let Some(series_min) = self.spread_target_series else { return };
        let interval = Duration::from_millis((self.block_ms / CHECKS_PER_BLOCK) as u64).max(CHECK_INTERVAL_MIN);
        let mut is_failing = false;

        loop {
            tokio::time::sleep(interval).await;
            let changes = self.find_huge_targets(series_min).await;
            if changes.is_empty() {
                continue;
            }

            let request = EraRequest { changes, from_ms: None, force: false };
            let requested = self.request(&request).await;
            match &requested {
                Ok(era) => info!(era, changes = ?request.changes, "spreading huge targets over all partitions"),
                Err(_) if is_failing => {}
                Err(error) => {
                    warn!(error = with_causes(error), changes = ?request.changes, "cannot spread huge targets yet, retrying");
                }
            }
            is_failing = requested.is_err();
        }
    }

    /// Searches the partitions that this node leads.
    async fn find_huge_targets(&self, series_min: usize) -> Vec<Reshape> {
        let meta = self.local.cluster.meta();
        let topology = meta.topology().latest();
        // While every node holds every partition, spreading saves nothing.
        let is_useful = topology.active().count() > REPLICATION_FACTOR_MAX;
        if !is_useful || topology.next_era.is_some() {
            return Vec::new();
        }
        let led = self.local.led_partitions();
        let search = move || led.iter().flat_map(|(reader, _)| reader.partition().large_targets(series_min)).collect();
        let found: Vec<(TenantId, String, String)> = off_thread(search).await;
        let has_room = |tenant: &TenantId| meta.layouts_of(tenant).is_some_and(|layouts| layouts.newest().width() > 1);
        let era = newest(&topology);
        let found = found.into_iter().filter(|(tenant, ..)| has_room(tenant));
        found.filter_map(|(tenant, job, instance)| change_for(&era, tenant, job, instance)).collect()
    }
}

/// Returns the change that spreads a huge target, unless it is spread already. The second huge instance of a job
/// spreads the whole job, because an exporter in Kubernetes gets a new instance whenever it restarts.
fn change_for(era: &Era, tenant: TenantId, job: String, instance: String) -> Option<Reshape> {
    let spread = era.spread.get(tenant.as_str()).map_or(&[][..], |targets| targets);
    if spread.iter().any(|target| target.covers(&job, &instance)) {
        return None;
    }
    let instance = spread.iter().all(|target| target.job != job).then_some(instance);
    Some(Reshape::Spread { tenant, target: SpreadTarget { job, instance } })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_whose_huge_instance_is_replaced_is_spread_as_a_whole() {
        let mut era = Era { from_ms: 0, partitions: 4, spread: Default::default() };
        let mut notice = |instance: &str| {
            let change = change_for(&era, TenantId::anonymous(), "ksm".into(), instance.into())?;
            change.apply(&mut era).unwrap();
            Some(era.spread["anonymous"][0].instance.clone())
        };
        assert_eq!(["a", "a", "b", "c"].map(&mut notice), [Some(Some("a".to_owned())), None, Some(None), None]);
    }
}

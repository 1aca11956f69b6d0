//! Clusters that start from old copies of their disks, beside a store that has moved on.

use std::time::Duration;

use pharos_fs::sim::Sim;
use pharos_model::causes::with_causes;
use tokio::time::sleep;

use super::Run;
use crate::cluster::{STORE_URL, Violation, until};
use crate::plan::Step;

/// Time for a restarted node to record that it has run since its disk was copied.
const COUNT_WAIT: Duration = Duration::from_secs(4);
/// Time after which a node that does not wait for its store would be ready.
const OUTAGE_WAIT: Duration = Duration::from_secs(30);
/// Time for which old disks meet an unreliable store, and again while they catch up.
const UNRELIABLE_TIME: Duration = Duration::from_secs(6);
/// Time within which old disks have been compared with a store that works.
const COMPARISON_TIME: Duration = Duration::from_secs(20);
/// The shift of a backlog against the write that it repeats. No other step uses it.
const BACKLOG_OFFSET_MS: i64 = 37;

/// Copies of all disks. They are of use only as long as the cluster has the same members.
pub(super) struct DiskCopies {
    pub disks: Vec<Sim>,
    /// Whether the copies lack a deletion or a replacement, which also applies to what they accept before a catch-up (D4).
    pub lack_change: bool,
}

impl DiskCopies {
    pub(super) fn note(&mut self, step: Step) {
        self.lack_change |= matches!(
            step,
            Step::Delete { .. }
                | Step::ReplaceSamples { .. }
                | Step::DeleteTenant
                | Step::TakeAndGiveBack { during_tenant_deletion: true, .. }
        );
    }
}

impl Run {
    pub(super) async fn copy_disks(&mut self) -> Result<(), Violation> {
        self.cluster.heal_fully().await?;
        self.cluster.crash_all(false);
        self.disk_copies = Some(DiskCopies { disks: self.cluster.copy_disks(), lack_change: false });
        self.cluster.heal().await?;
        sleep(COUNT_WAIT).await;
        Ok(())
    }

    /// Loses what was not shipped (D4).
    pub(super) async fn start_from_copies(&mut self) -> Result<(), Violation> {
        if self.put_copies_back().await? { self.take_over_store(None).await } else { Ok(()) }
    }

    pub(super) async fn start_from_copies_in_outage(&mut self) -> Result<(), Violation> {
        if self.put_copies_back().await? {
            self.name_owner_of_store().await?;
            self.cluster.set_store_down(true);
            self.cluster.start_all();
            self.lacks_replicas = true;
            sleep(OUTAGE_WAIT).await;
        }
        Ok(())
    }

    /// A quorum of old disks is enough to serve.
    pub(super) async fn start_from_copies_without(&mut self, absent: usize) -> Result<(), Violation> {
        let machines = self.cluster.machines.len();
        if machines > 1 && self.put_copies_back().await? {
            self.name_owner_of_store().await?;
            (0..machines).filter(|machine| *machine != absent).for_each(|machine| self.cluster.start(machine));
            self.lacks_replicas = true;
            until("the other nodes are ready", async || Ok(self.cluster.servers()?.len() == machines - 1)).await?;
        }
        Ok(())
    }

    /// The nodes exit, report the mismatch or have all that was shipped. The catch-up keeps what they have accepted (D4).
    pub(super) async fn start_from_copies_unnoticed(&mut self, backlog: Option<usize>) -> Result<(), Violation> {
        if !self.put_copies_back().await? {
            return Ok(());
        }
        self.name_owner_of_store().await?;
        let owner = self.cluster.restore_from.take();
        self.cluster.world.clock.set_ahead(Duration::ZERO);
        if let Some(back) = backlog.filter(|_| self.disk_copies.as_ref().is_some_and(|it| !it.lack_change)) {
            self.cluster.set_store_down(true);
            self.cluster.start_all();
            until("all nodes are ready", async || Ok(self.cluster.servers()?.len() == self.cluster.machines.len()))
                .await?;
            self.rewrite(back, BACKLOG_OFFSET_MS, None).await?;
        }
        self.start_on_unreliable_store().await;
        sleep(COMPARISON_TIME).await;
        let servers = self.cluster.servers().unwrap_or_default();
        if let Some(server) = servers.first()
            && server.node.cluster_status().await.problems().is_empty()
        {
            self.check(server).await.map_err(|violation| format!("the status has no problem, but {violation}"))?;
        }
        self.cluster.crash_all(false);
        self.cluster.restore_from = owner;
        self.start_on_unreliable_store().await;
        self.cluster.heal().await.map(drop)
    }

    async fn start_on_unreliable_store(&mut self) {
        self.cluster.make_store_unreliable();
        self.cluster.start_all();
        sleep(UNRELIABLE_TIME).await;
        self.cluster.set_store_down(false);
    }

    /// Stops all machines and gives them the copies of their disks. Returns whether there are any.
    async fn put_copies_back(&mut self) -> Result<bool, Violation> {
        let Some(DiskCopies { disks, .. }) = &self.disk_copies else { return Ok(false) };
        self.cluster.crash_all(false);
        self.cluster.machines.iter_mut().zip(disks).for_each(|(machine, copy)| machine.disk = copy.kill());
        self.lacks_replicas = false;
        if self.cluster.world.lacks_safeguards {
            self.cluster.set_store_down(false);
            let bucket = self.operators_bucket(STORE_URL);
            for key in bucket.list("state/nodes").await.map_err(|error| with_causes(&error))? {
                bucket.delete(&key).await.map_err(|error| with_causes(&error))?;
            }
        }
        Ok(true)
    }
}

//! The loss of disks, and the ways back that `docs/manual/recovery.md` describes.

use std::path::Path;
use std::time::Duration;

use pharos_maintenance::recovery::Recovery;
use pharos_model::Clock;
use pharos_model::causes::with_causes;
use pharos_storage::object::{Bucket, ObjectMetrics};
use prometheus::Registry;
use tokio::time::sleep;

use super::Run;
use crate::cluster::{STORAGE_PATH, STORE_URL, Violation, retry, within};
use crate::host::SimHost;
use crate::model::Model;
use crate::network::Link;
use crate::plan::Crash;

pub(super) struct Snapshot {
    pub url: String,
    pub model: Model,
}

impl Run {
    /// Loses nothing (W2).
    pub(super) async fn replace(&mut self, machine: usize) -> Result<(), Violation> {
        if self.cluster.machines.len() > 1 {
            self.spare(machine).await?;
            self.cluster.lose_disk(machine);
            (self.lacks_replicas, self.disk_copies) = (true, None);
            self.cluster.heal().await?;
        }
        Ok(())
    }

    /// Loses what was not shipped (D1, D2). The restored cluster survives the loss of a node at once (R4).
    pub(super) async fn restore(&mut self, crash_after: Option<Duration>) -> Result<(), Violation> {
        (0..self.cluster.machines.len()).for_each(|machine| self.cluster.lose_disk(machine));
        (self.lacks_replicas, self.disk_copies) = (false, None);
        self.take_over_store(crash_after).await
    }

    /// Loses nothing if the survivor was up to date, and otherwise what was not shipped (D3).
    pub(super) async fn recover(&mut self, survivor: usize) -> Result<(), Violation> {
        let machines = self.cluster.machines.len();
        if machines == 1 {
            return Ok(());
        }
        if self.lacks_replicas {
            self.spare(survivor).await?;
        }
        self.cluster.set_store_down(false);
        match self.cluster.server(survivor)? {
            // A query makes the node catch up. In a larger cluster, it lacks some partitions.
            Some(server) if machines == 3 => self.check(&server).await?,
            _ => self.model.allow_loss_of_unshipped(),
        }
        (0..machines).filter(|machine| *machine != survivor).for_each(|machine| self.cluster.lose_disk(machine));
        self.cluster.crash(Crash { machine: survivor, loses_power: false });
        (self.lacks_replicas, self.disk_copies) = (true, None);
        self.restart_notice();

        let host = SimHost::new(&self.cluster.world, &self.cluster.machines[survivor].disk);
        let now_ms = self.cluster.world.clock.now_ms();
        let recovering =
            async { Recovery::open(host.clone(), Path::new(STORAGE_PATH), Some(STORE_URL)).await?.run(now_ms).await };
        within("the recovery", recovering).await?.map_err(|error| with_causes(&error))?;
        host.link.send_replace(Link::Dead);
        self.cluster.crash(Crash { machine: survivor, loses_power: true });
        self.cluster.heal().await.map(drop)
    }

    pub(super) async fn take_snapshot(&mut self) -> Result<(), Violation> {
        // In a larger cluster, no node has all partitions.
        if self.cluster.machines.len() > 3 {
            return Ok(());
        }
        let server = self.server_with_store().await?;
        let snapshot = async || server.node.admin().snapshot(false).await.map_err(|error| with_causes(&error));
        let name = retry("a snapshot", snapshot).await?;
        self.snapshot =
            Some(Snapshot { url: format!("file://{STORAGE_PATH}/snapshots/{name}"), model: self.model.clone() });
        Ok(())
    }

    /// Returns to exactly the samples at the time of the snapshot (D5).
    pub(super) async fn restore_snapshot(&mut self) -> Result<(), Violation> {
        let Some(Snapshot { url, model }) = &self.snapshot else { return Ok(()) };
        self.cluster.world.stores.copy(url, STORE_URL);
        self.model = model.clone();
        self.model.mark_shipped();
        self.restore(None).await
    }

    pub(super) async fn take_over_store(&mut self, crash_after: Option<Duration>) -> Result<(), Violation> {
        self.name_owner_of_store().await?;
        if let Some(delay) = crash_after {
            self.cluster.start_all();
            sleep(delay).await;
            self.cluster.crash_all(true);
        }
        self.cluster.heal().await.map(drop)
    }

    /// Puts the ID of the store's owner into `--object-store.restore-from`.
    pub(super) async fn name_owner_of_store(&mut self) -> Result<(), Violation> {
        self.model.allow_loss_of_unshipped();
        self.restart_notice();
        self.cluster.set_store_down(false);
        let metrics = ObjectMetrics::register(&Registry::new()).expect("the registry is new");
        let claim = Bucket::new(self.cluster.world.stores.objects(STORE_URL), "", metrics).read_claim().await;
        self.cluster.restore_from = Some(claim.ok().flatten().ok_or("the store has no owner")?.cluster);
        Ok(())
    }
}

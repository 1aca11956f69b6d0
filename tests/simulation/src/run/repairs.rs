//! Machines that stay down until the cluster has repaired itself.

use std::time::Duration;

use pharos_cluster::status::{ClusterStatus, NodeName, PartitionState};
use tokio::time::sleep;

use super::Run;
use crate::cluster::{Violation, until};
use crate::plan::Crash;

/// The default of `--cluster.repair-after`.
const DEFAULT_SECONDS: u64 = 30 * 60;
/// The last message of a node may precede its crash by this long.
const SLACK: Duration = Duration::from_secs(2);

impl Run {
    /// Nobody acts. The machine keeps its replicas for the configured time, and then all are rebuilt on others (R14). It
    /// returns when the faults end.
    pub(super) async fn abandon(&mut self, machine: usize, loses_disk: bool) -> Result<(), Violation> {
        let server = self.server_with_store().await?;
        let status = server.node.cluster_status().await;
        if !is_whole(&status) || self.cluster.servers()?.len() <= 3 || self.cluster.is_impaired(machine) {
            self.cluster.heal_fully().await?;
        }
        let Some(victim) = self.cluster.server(machine)?.filter(|_| self.cluster.machines.len() > 3) else {
            return Ok(());
        };
        let name = NodeName::from(victim.node.id());
        let is_at_rest = async || {
            let status = victim.node.cluster_status().await;
            Ok(is_whole(&status) && status.left.replicas == 0)
        };
        until("no replica moves", is_at_rest).await?;
        let before = replicas_on(&victim.node.cluster_status().await, &name);
        drop((server, victim));

        if loses_disk {
            self.cluster.lose_disk(machine);
            self.disk_copies = None;
        } else {
            self.cluster.crash(Crash { machine, loses_power: true });
        }
        self.lacks_replicas = true;

        let delay = Duration::from_secs(self.cluster.repair_seconds.map_or(DEFAULT_SECONDS, u64::from));
        sleep(delay - SLACK).await;
        let server = self.cluster.any_server()?.ok_or("no node is ready")?;
        let now = replicas_on(&server.node.cluster_status().await, &name);
        if now != before {
            return Err(format!("the node had {before:?} replicas, and has {now:?} before its time is up"));
        }
        until("the cluster has repaired itself", async || Ok(is_whole(&server.node.cluster_status().await))).await
    }
}

fn replicas_on(status: &ClusterStatus, name: &NodeName) -> Option<usize> {
    status.nodes.iter().find(|node| node.id == *name).map(|node| node.replicas)
}

/// Returns whether each group has at least three voters, and all of them are alive.
fn is_whole(status: &ClusterStatus) -> bool {
    let voters = &status.metadata.voters;
    let are_voters_alive = status.nodes.iter().all(|node| node.alive || !voters.contains(&node.id));
    let mut partitions = status.partitions.iter();
    let are_replicated = partitions.all(|it| it.state == PartitionState::Ok && it.replicas.len() == 3);
    are_replicated && are_voters_alive && voters.len() >= 3
}

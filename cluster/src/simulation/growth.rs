//! What the application does on each member when the cluster grows. Fences and the state backup belong to the layers
//! that are not simulated.

use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use pharos_model::Era;
use pharos_watch::Latest;
use tokio::time::sleep;

use crate::meta::{EraChange, MetaError, Topology};
use crate::node::RaftNode;
use crate::placement::are_new_partitions_replicated;

/// Creates the partitions that wait for this node. On the metadata leader, it also grows the cluster to `wanted`.
pub(super) async fn run(node: &RaftNode, wanted: &AtomicU16) {
    loop {
        sleep(Duration::from_millis(300)).await;
        // Every step that fails is repeated in the next round.
        for partition in node.pending_restarts() {
            drop(node.restart_replica(partition, |_, _| std::future::ready(Ok(()))).await);
        }
        let topology = node.meta().topology().latest();
        let wanted = wanted.load(Ordering::SeqCst);
        if node.meta_group().status().is_leader && topology.partitions_in_use() < wanted {
            drop(node.restart_unused_partitions(&topology).await);
            drop(advance(node, &topology, wanted).await);
        }
    }
}

async fn advance(node: &RaftNode, topology: &Topology, partitions: u16) -> Result<(), MetaError> {
    let meta = node.meta();
    let number = topology.eras.len() + 1;
    let from_ms = number as i64;
    if topology.next_era.is_none() {
        let era = Era { from_ms, partitions, spread: Default::default() };
        let founders = topology.active().map(|member| member.spec.id).collect();
        meta.change_eras(EraChange::Plan { number, era, is_exact: true, founders }).await?;
    } else if are_new_partitions_replicated(topology) {
        meta.change_eras(EraChange::Fence { number, from_ms, restarts: topology.restarts() }).await?;
        meta.change_eras(EraChange::Activate { number, from_ms }).await?;
    }
    Ok(())
}

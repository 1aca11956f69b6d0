//! Executes a controller step on its target node. The step may have been planned long ago, so it is first checked to be
//! still valid.

use std::time::Duration;

use pharos_model::PartitionId;
use pharos_wal::entry::{GroupId, META_GROUP, partition_of};
use pharos_watch::Latest;

use super::messages::{StepGuard, StepRequest};
use crate::group::{ConfigPosition, Group};
use crate::node::RaftNode;

/// The reason why a step was not executed, which is returned to the controller.
type RejectReason = String;

/// Executes a step. A replica is not dropped if a leader has contacted it within `lead_silence`.
pub(super) async fn carry_out(node: &RaftNode, task: StepRequest, lead_silence: Duration) -> Result<(), RejectReason> {
    match task {
        StepRequest::Change { at, step } => {
            let group = guarded_group(node, at)?;
            group
                .step(ConfigPosition { term: at.term, config: at.config }, step)
                .await
                .map_err(|error| error.to_string())
        }
        StepRequest::Transfer { at, to } => {
            let group = guarded_group(node, at)?;
            group.check(ConfigPosition { term: at.term, config: at.config }).map_err(|error| error.to_string())?;
            group.transfer(to).await.map_err(|error| error.to_string())
        }
        StepRequest::Drop { partition, epoch, config } => {
            let partition = PartitionId(partition);
            check_drop(node, partition, epoch, config, lead_silence)?;
            node.drop_replica(partition, config).await.map_err(|error| error.to_string())
        }
        StepRequest::Outvoted { partition, mark } => {
            node.note_outvoted(PartitionId(partition), mark);
            Ok(())
        }
    }
}

/// Returns the group that a step applies to, if the local placement has the step's epoch.
fn guarded_group(node: &RaftNode, at: StepGuard) -> Result<std::sync::Arc<Group>, RejectReason> {
    let id = GroupId(at.group);
    if let Some(partition) = partition_of(id) {
        check_epoch(node, partition, at.epoch)?;
    }
    let open =
        if id == META_GROUP { Some(node.meta_group()) } else { partition_of(id).and_then(|at| node.replica(at)) };
    open.ok_or_else(|| format!("this node has no replica of {id}"))
}

fn check_epoch(node: &RaftNode, partition: PartitionId, epoch: u64) -> Result<(), RejectReason> {
    let topology = node.meta().topology();
    let here = topology.latest().placement.get(usize::from(partition.0)).map(|placed| placed.epoch);
    if here == Some(epoch) {
        return Ok(());
    }
    let here = here.map_or_else(|| "unknown here".to_owned(), |here| format!("now {here}"));
    Err(format!("the step for partition {partition} is outdated: it is for epoch {epoch} of the placement, {here}"))
}

fn check_drop(
    node: &RaftNode,
    partition: PartitionId,
    epoch: u64,
    config: u64,
    lead_silence: Duration,
) -> Result<(), RejectReason> {
    check_epoch(node, partition, epoch)?;
    let topology = node.meta().topology();
    let named = topology.latest().placement.get(usize::from(partition.0)).is_some_and(|at| at.includes(node.node_id()));
    if named {
        return Err(format!("partition {partition} belongs on this node"));
    }

    let Some(group) = node.replica(partition) else { return Ok(()) };
    if group.config() > config {
        return Err(format!("the step for partition {partition} is outdated: its members have changed since"));
    }
    let lately = group.since_leader_contact().is_some_and(|silence| silence < lead_silence);
    // A leader that lacks the step's configuration has been deposed. If its followers have dropped their replicas, none
    // is left to tell it so.
    let leads = group.status().is_leader && group.config() == config;
    if lately || leads {
        return Err(format!("partition {partition} has a leader that still uses this replica"));
    }
    Ok(())
}

//! Placement changes. Each is a compare-and-swap, on the partition's epoch or the version of the cells, and takes effect
//! at most once, however often it is retried.

use pharos_model::NodeId;

use super::cell::Cells;
use super::topology::{PartitionPlacement, ReplicaMove, Topology};

/// The reason why a placement change is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PlacementRejection {
    /// The epoch differs, or another move is in progress.
    Conflict,
    /// The change would be invalid at any epoch.
    Refused(String),
}

impl Topology {
    /// Starts a move if the placement is still at `epoch` and no other move is in progress.
    pub(crate) fn begin_move(
        &mut self,
        partition: u16,
        epoch: u64,
        moving: ReplicaMove,
    ) -> Result<(), PlacementRejection> {
        let placed = self.placed(partition)?;
        if placed.epoch != epoch {
            return Err(PlacementRejection::Conflict);
        }
        match placed.replica_move {
            Some(now) if now == moving => return Ok(()),
            Some(_) => return Err(PlacementRejection::Conflict),
            None => (),
        }

        let ReplicaMove { add, remove } = moving;
        if (add.is_none() && remove.is_none()) || !self.move_fits(placed, moving) {
            let replicas: Vec<String> = placed.replicas.iter().map(|node| node.to_string()).collect();
            return Err(PlacementRejection::Refused(format!(
                "cannot {moving}: the replicas of partition {partition} are at {}",
                replicas.join(", ")
            )));
        }
        if let Some(node) = add.filter(|node| !self.is_active(*node)) {
            return Err(PlacementRejection::Refused(format!("node {node} is not an active member")));
        }
        if let Some(node) = add.filter(|node| self.stop_leases.contains_key(node)) {
            return Err(PlacementRejection::Refused(format!("node {node} has permission to stop")));
        }

        self.change_placement(partition, |placed| placed.replica_move = Some(moving));
        Ok(())
    }

    /// Completes the move that started at `epoch`, adding and removing the replicas that it names.
    pub(crate) fn finish_move(
        &mut self,
        partition: u16,
        epoch: u64,
        moving: ReplicaMove,
    ) -> Result<(), PlacementRejection> {
        self.end_move(partition, epoch, moving, true)
    }

    /// Cancels the move that started at `epoch`.
    pub(crate) fn cancel_move(
        &mut self,
        partition: u16,
        epoch: u64,
        moving: ReplicaMove,
    ) -> Result<(), PlacementRejection> {
        self.end_move(partition, epoch, moving, false)
    }

    fn end_move(
        &mut self,
        partition: u16,
        epoch: u64,
        moving: ReplicaMove,
        finish: bool,
    ) -> Result<(), PlacementRejection> {
        let placed = self.placed(partition)?;
        // Treat a retry of a change that has already been applied as a success. The caller missed the first result.
        if epoch.checked_add(1) == Some(placed.epoch) && ended(placed, moving, finish) {
            return Ok(());
        }
        if placed.epoch != epoch || placed.replica_move != Some(moving) {
            return Err(PlacementRejection::Conflict);
        }

        let replicas = if finish { placed.after_move() } else { placed.replicas.clone() };
        self.change_placement(partition, |placed| {
            (placed.epoch, placed.replicas, placed.replica_move) = (epoch + 1, replicas, None);
        });
        Ok(())
    }

    /// Makes a replica the preferred leader, if the placement is still at `epoch` and no move is in progress.
    pub(crate) fn set_preferred_leader(
        &mut self,
        partition: u16,
        epoch: u64,
        leader: NodeId,
    ) -> Result<(), PlacementRejection> {
        let placed = self.placed(partition)?;
        if epoch.checked_add(1) == Some(placed.epoch) && placed.replicas.first() == Some(&leader) {
            return Ok(());
        }
        if placed.epoch != epoch || placed.replica_move.is_some() {
            return Err(PlacementRejection::Conflict);
        }

        let Some(at) = placed.replicas.iter().position(|node| *node == leader) else {
            return Err(PlacementRejection::Refused(format!("node {leader} has no replica of partition {partition}")));
        };
        self.change_placement(partition, |placed| {
            placed.epoch += 1;
            placed.replicas[..=at].rotate_right(1);
        });
        Ok(())
    }

    /// Replaces the cells with their next version.
    pub(crate) fn set_cells(&mut self, cells: Cells) -> Result<(), String> {
        if self.cells.as_ref() == Some(&cells) {
            return Ok(());
        }
        let current = self.cells.as_ref().map_or(0, |cells| cells.version);
        if current.checked_add(1) != Some(cells.version) {
            return Err("the cells have changed meanwhile".to_owned());
        }

        self.cells = Some(cells);
        self.next_revision();
        Ok(())
    }

    pub(super) fn placed(&self, partition: u16) -> Result<&PartitionPlacement, PlacementRejection> {
        let reason = || {
            PlacementRejection::Refused(format!(
                "there is no partition {partition}, the cluster has {}",
                self.placement.len()
            ))
        };
        self.placement.get(usize::from(partition)).ok_or_else(reason)
    }

    pub(super) fn change_placement(&mut self, partition: u16, change: impl FnOnce(&mut PartitionPlacement)) {
        let revision = self.next_revision();
        let placed = &mut self.placement[usize::from(partition)];
        change(placed);
        placed.revision = revision;
    }
}

/// Returns whether the replicas reflect the completed move if `finish` is set, or the cancelled move if it is not.
fn ended(placed: &PartitionPlacement, moving: ReplicaMove, finish: bool) -> bool {
    let has = |node: NodeId| placed.replicas.contains(&node);
    moving.add.is_none_or(|node| has(node) == finish) && moving.remove.is_none_or(|node| has(node) != finish)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use crate::meta::recovery_test_topology;
    use crate::meta::state::State;

    /// Commands, and on the last line the cells that they lead to in a checkpoint.
    const FIXTURE: &str = include_str!("../../testdata/cells-protocol-10.jsonl");

    #[test]
    fn only_the_next_version_of_the_cells_is_accepted() {
        let (commands, cells) = FIXTURE.trim_end().rsplit_once('\n').unwrap();
        let topology = Arc::new(recovery_test_topology(&[&[1, 2, 3], &[3, 4, 5]], &[]));
        let mut state = State { topology, ..State::default() };
        for command in commands.lines().chain(commands.lines()) {
            state.apply_command(serde_json::from_str(command).unwrap());
        }

        let checkpoint = state.to_json();
        assert!(String::from_utf8_lossy(&checkpoint).contains(&cells[1..cells.len() - 1]), "{checkpoint:?}");
        assert_eq!(State::from_json(&checkpoint).unwrap().topology, state.topology);
    }
}

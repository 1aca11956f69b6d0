//! The leases that permit nodes to stop. See `docs/adr/0047-stop-leases.md`.
//!
//! Invariant: a lease is granted only at the revision for which it was decided, and each grant raises the revision. Of
//! two nodes that decide at the same time, one must therefore decide again.

use pharos_model::NodeId;
use serde::{Deserialize, Serialize};

use super::topology::{StopLease, Topology};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum LeaseChange {
    /// Grants or renews a lease, if the topology is at the revision before the lease's.
    Grant { node: NodeId, lease: StopLease },
    /// Ends a node's lease, unless it has been renewed since `revision`.
    End { node: NodeId, revision: u64 },
}

impl Topology {
    /// Applies a change. Repeating one has no further effect.
    pub(super) fn change_stop_lease(&mut self, change: LeaseChange) -> Result<(), String> {
        match change {
            LeaseChange::Grant { node, lease } if self.stop_leases.get(&node) == Some(&lease) => {}
            LeaseChange::Grant { node, lease } => {
                if lease.revision != self.revision + 1 {
                    return Err("the cluster has changed meanwhile".to_owned());
                }
                if !self.may_hold_replicas(node) {
                    return Err(format!("node {node} stores no data"));
                }
                self.stop_leases.insert(node, lease);
                self.next_revision();
            }
            LeaseChange::End { node, revision } => {
                if self.stop_leases.get(&node).is_some_and(|lease| lease.revision == revision) {
                    self.stop_leases.remove(&node);
                    self.next_revision();
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::meta::state::State;
    use crate::meta::{ReplicaMove, recovery_test_topology};

    /// Commands, and on the last line the leases that they lead to in a checkpoint.
    const FIXTURE: &str = include_str!("stop_leases/protocol-8.jsonl");

    fn grant(topology: &mut Topology, node: u64, revision: u64) -> bool {
        let lease = StopLease { revision, process: 7, duration_ms: 1000 };
        topology.change_stop_lease(LeaseChange::Grant { node: NodeId(node), lease }).is_ok()
    }

    #[test]
    fn the_commands_of_protocol_8_lead_to_its_checkpoint_even_if_they_are_repeated() {
        let (commands, leases) = FIXTURE.trim_end().rsplit_once('\n').unwrap();
        let mut state = State { topology: Arc::new(recovery_test_topology(&[&[1, 2, 3]], &[])), ..State::default() };
        for command in commands.lines().chain(commands.lines()) {
            state.apply_command(serde_json::from_str(command).unwrap());
        }
        let checkpoint = state.to_json();
        assert!(String::from_utf8_lossy(&checkpoint).contains(&leases[1..leases.len() - 1]), "{checkpoint:?}");
        assert_eq!(State::from_json(&checkpoint).unwrap().topology, state.topology);
    }

    #[test]
    fn only_one_of_two_decisions_at_the_same_revision_is_granted() {
        let mut topology = recovery_test_topology(&[&[1, 2, 3]], &[5]);
        assert_eq!([1, 2, 1].map(|node| grant(&mut topology, node, 1)), [true, false, true]);
        assert!(!grant(&mut topology, 5, 2), "it was removed");
    }

    #[test]
    fn no_replica_moves_to_a_node_with_a_lease() {
        let mut topology = recovery_test_topology(&[&[1, 2, 3]], &[]);
        assert!(grant(&mut topology, 4, 1));
        let to = |node| ReplicaMove { add: Some(NodeId(node)), remove: Some(NodeId(3)) };
        assert_eq!([4, 5].map(|node| topology.begin_move(0, 4, to(node)).is_ok()), [false, true]);
    }
}

//! Says what happens to the replicas of the nodes that are absent.

use pharos_model::{NodeId, duration};
use serde::{Deserialize, Serialize};

use super::NodeName;
use crate::controller::Repair;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RepairState {
    Waiting,
    Blocked,
    Rebuilding,
    Done,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairStatus {
    pub node: NodeName,
    pub state: RepairState,
    /// The number of replicas that are still placed on the node.
    pub replicas: usize,
    /// The state in a sentence, with the remaining time or the obstacle.
    pub message: String,
}

impl RepairStatus {
    pub(super) fn new(node: NodeId, repair: Repair, replicas: usize) -> Self {
        let (state, predicate) = match repair {
            Repair::Waiting(left) => {
                let left = duration::format_ms(left.as_secs().saturating_add(1).saturating_mul(1000) as i64);
                (RepairState::Waiting, format!("will be rebuilt on other nodes unless it returns within {left}"))
            }
            Repair::Blocked(obstacle) => (RepairState::Blocked, format!("are not rebuilt, because {obstacle}")),
            Repair::Rebuilding => {
                (RepairState::Rebuilding, format!("are being rebuilt on other nodes: {replicas} left"))
            }
            Repair::Done => (RepairState::Done, "are on other nodes. Start the node again, or remove it".to_owned()),
        };
        Self { node: node.into(), state, replicas, message: format!("The replicas of node {node} {predicate}.") }
    }
}

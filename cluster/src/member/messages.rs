//! Messages between members that are outside of Raft: reports, steps and join requests. They are few and small, so they
//! use JSON for readability. The layout is in `docs/format/wire.md`.

use std::collections::BTreeMap;

use bytes::Bytes;
use pharos_model::NodeId;
use pharos_rpc::peers::CallError;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::StoreProof;
use super::absences::Silences;
use crate::controller::{GroupKey, GroupReport, Guard, Step};
use crate::group::MembershipChange;
use crate::health::NodeHealth;
use crate::log_hash::HashMark;
use crate::meta::Cluster;
use pharos_wal::entry::{META_GROUP, group_of};

/// A node's report about itself and the groups that it leads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Report {
    /// The topology revision that the node had applied before it collected the other fields.
    pub revision: u64,
    /// The partitions of which the node has any data on disk.
    pub replicas: Vec<u16>,
    /// The replicas that are damaged and are waiting to be rebuilt.
    #[serde(default)]
    pub damaged: Vec<u16>,
    /// The reports of the groups that the node leads, by group number.
    pub leads: Vec<(u32, GroupReport)>,
    /// The node accepts no leadership, because it is shutting down or its disk is full or slow.
    #[serde(default)]
    pub leaving: bool,
    /// The newest protocol version that the node supports.
    pub protocol: u32,
    /// How far the node's clock is ahead of the agreed time, if there is an agreement.
    #[serde(default)]
    pub clock_ahead_ms: Option<i64>,
    #[serde(default)]
    pub health: NodeHealth,
    /// The nodes that may not lead one of this node's groups because of their network; see [`crate::links`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub excluded: Vec<NodeId>,
    /// The recent hashes of each replica, by group number.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub hashes: BTreeMap<u32, Vec<HashMark>>,
    /// The storage members that the node has not heard from recently.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silences: Option<Silences>,
}

/// The term, configuration and placement epoch for which a change to a group was planned. The receiver rejects the
/// change if any of them differs; see [`crate::controller`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StepGuard {
    pub group: u32,
    pub term: u64,
    pub config: u64,
    pub epoch: u64,
}

/// A controller step that is sent to one node: a group's leader, or the node that holds a replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum StepRequest {
    Change { at: StepGuard, step: MembershipChange },
    Transfer { at: StepGuard, to: NodeId },
    Drop { partition: u16, epoch: u64, config: u64 },
    Outvoted { partition: u16, mark: HashMark },
}

/// The details of a join request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct JoinRequest {
    pub http: String,
    pub zone: String,
    pub replaces: Option<NodeId>,
    /// Release 0.3.0 sends none.
    #[serde(default)]
    pub store: Option<StoreProof>,
}

/// A join request. That of a query node is nested.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Application {
    Storage(JoinRequest),
    Query { query: JoinRequest },
}

/// The response to a join request that need not be repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum JoinOutcome {
    Admitted(JoinResponse),
    OtherStore { other_store: bool },
}

/// The response to a successful join request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct JoinResponse {
    pub cluster: Cluster,
    pub revision: u64,
    pub members: Vec<(NodeId, String)>,
}

impl StepGuard {
    fn of(guard: Guard) -> Self {
        let group = match guard.group {
            GroupKey::Meta => META_GROUP,
            GroupKey::Partition(partition) => group_of(partition),
        };
        Self { group: group.0, term: guard.term, config: guard.config, epoch: guard.epoch }
    }
}

impl StepRequest {
    /// Returns the node that executes `step` and the request for it, or `None` for a metadata change.
    pub(super) fn of(step: &Step) -> Option<(NodeId, Self)> {
        let change = |guard: &Guard, step| Some((guard.leader, Self::Change { at: StepGuard::of(*guard), step }));
        match step {
            Step::BeginMove { .. }
            | Step::FinishMove { .. }
            | Step::CancelMove { .. }
            | Step::PreferLeader { .. }
            | Step::SetCells(_)
            | Step::RaiseProtocol { .. }
            | Step::RemoveQueryNode { .. } => None,
            Step::AddLearner { guard, node } => change(guard, MembershipChange::AddLearner(*node)),
            Step::RemoveLearner { guard, node } => change(guard, MembershipChange::RemoveLearner(*node)),
            Step::ChangeVoters { guard, voters } => change(guard, MembershipChange::ChangeVoters(voters.clone())),
            Step::TransferLeader { guard, to } => {
                Some((guard.leader, Self::Transfer { at: StepGuard::of(*guard), to: *to }))
            }
            Step::DropReplica { partition, node, epoch, config } => {
                Some((*node, Self::Drop { partition: partition.0, epoch: *epoch, config: *config }))
            }
        }
    }
}

pub(super) fn encode(message: &impl Serialize) -> Bytes {
    Bytes::from(serde_json::to_vec(message).expect("numbers, strings and lists of them always have a JSON form"))
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CallError> {
    serde_json::from_slice(bytes).map_err(|error| rejected(format!("a message cannot be read: {error}")))
}

pub(super) fn rejected(reason: impl Into<String>) -> CallError {
    CallError::Rejected { reason: reason.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_have_the_documented_form() {
        let report: Report =
            decode(br#"{"revision":1,"replicas":[],"leads":[],"protocol":11,"hashes":{"2":[[64,9]]}}"#).unwrap();
        assert_eq!(report.hashes, [(2, vec![HashMark(64, 9)])].into());
        let request = StepRequest::Outvoted { partition: 1, mark: HashMark(64, 9) };
        assert_eq!(encode(&request), r#"{"outvoted":{"partition":1,"mark":[64,9]}}"#);
    }
}

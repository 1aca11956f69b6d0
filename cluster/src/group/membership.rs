//! Membership changes, executed on a group's leader. All are idempotent: repeating a completed change succeeds.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::{BasicNode, ChangeMembers};
use pharos_model::NodeId;
use serde::{Deserialize, Serialize};

use super::{Group, GroupStatus};
use crate::proposer::leader_text;
use crate::raft::{Peek, TypeConfig, send_or_drop};

/// Timeout for a quorum to commit a change. The change may still complete afterwards.
const CHANGE_MAX: Duration = Duration::from_secs(10);

/// Whether the voters that a membership change removes stay in the group as learners or leave it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovedVoters {
    AsLearner,
    Entirely,
}

/// The reason why a membership change failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    #[error("this node is not the leader, {}", leader_text(*leader))]
    NotLeader { leader: Option<NodeId> },
    #[error("another change of members is in progress")]
    InProgress,
    #[error("node {node} has no replica yet, it has to be a learner first")]
    NotMember { node: NodeId },
    #[error("leader or members have changed since: now in term {term}, with the members of entry {config}")]
    Changed { term: u64, config: u64 },
    #[error("a group needs a voter")]
    NoVoters,
    /// The outcome is unknown, and the change may still complete. The caller should retry.
    #[error("no quorum confirmed the change within {waited:?}")]
    Unconfirmed { waited: Duration },
    #[error("the replica is stopped: {reason}")]
    Stopped { reason: String },
}

/// The term and configuration for which a change was planned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConfigPosition {
    pub term: u64,
    /// Log index of the configuration.
    pub config: u64,
}

/// A change of a group's members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MembershipChange {
    AddLearner(NodeId),
    RemoveLearner(NodeId),
    /// Sets the voters. Current voters that are not in the set leave the group.
    ChangeVoters(BTreeSet<NodeId>),
}

impl Group {
    /// Executes a change, in bounded time, if the group is still in the state for which it was planned.
    pub async fn step(&self, at: ConfigPosition, step: MembershipChange) -> Result<(), MembershipError> {
        let (change, leaving) = match step {
            MembershipChange::AddLearner(node) => {
                (ChangeMembers::AddNodes([(node, BasicNode::default())].into()), RemovedVoters::AsLearner)
            }
            MembershipChange::RemoveLearner(node) => {
                (ChangeMembers::RemoveNodes([node].into()), RemovedVoters::Entirely)
            }
            MembershipChange::ChangeVoters(voters) if voters.is_empty() => return Err(MembershipError::NoVoters),
            MembershipChange::ChangeVoters(voters) => {
                (ChangeMembers::ReplaceAllVoters(voters), RemovedVoters::Entirely)
            }
        };
        let Ok(_turn) = self.changing.try_lock() else { return Err(MembershipError::InProgress) };
        self.check(at)?;
        self.apply_change(change, leaving).await
    }

    /// Fails unless this node is the leader in the given term and with the given configuration.
    pub fn check(&self, at: ConfigPosition) -> Result<(), MembershipError> {
        let now = ConfigPosition { term: self.leader_status()?.term, config: self.config() };
        if now == at { Ok(()) } else { Err(MembershipError::Changed { term: now.term, config: now.config }) }
    }

    /// Adds a learner, which receives all entries but has no vote. Returns once the change is committed; the learner
    /// catches up afterwards.
    pub async fn add_learner(&self, node: NodeId) -> Result<(), MembershipError> {
        let change = || ChangeMembers::AddNodes([(node, BasicNode::default())].into());
        self.change(|status| status.is_member(node), change, RemovedVoters::AsLearner).await
    }

    /// Returns whether a member lags by at most `lag` entries. Fails unless this node is the leader.
    pub fn caught_up(&self, node: NodeId, lag: u64) -> Result<bool, MembershipError> {
        let status = self.leader_status()?;
        if !status.is_member(node) {
            return Err(MembershipError::NotMember { node });
        }
        let next = |id: Option<pharos_wal::entry::LogId>| id.map_or(0, |id| id.index + 1);
        let matched = next(self.matched(node));
        let last = next(self.last());
        Ok(node == self.node_id || (matched > 0 && matched + lag >= last))
    }

    /// Sets the voters. If this node is not among them, leadership passes to another node.
    pub async fn change_voters(&self, voters: BTreeSet<NodeId>, leaving: RemovedVoters) -> Result<(), MembershipError> {
        if voters.is_empty() {
            return Err(MembershipError::NoVoters);
        }
        let done = |status: &GroupStatus| status.voters == [voters.clone()];
        self.change(done, || ChangeMembers::ReplaceAllVoters(voters.clone()), leaving).await
    }

    /// Removes a member, voter or not.
    pub async fn remove(&self, node: NodeId) -> Result<(), MembershipError> {
        let status = self.leader_status()?;
        if status.is_voter(node) {
            let target = status.voters.last().into_iter().flatten().copied().filter(|&voter| voter != node);
            self.change_voters(target.collect(), RemovedVoters::Entirely).await?;
        }
        let done = |status: &GroupStatus| !status.is_member(node);
        self.change(done, || ChangeMembers::RemoveNodes([node].into()), RemovedVoters::Entirely).await
    }

    fn leader_status(&self) -> Result<GroupStatus, MembershipError> {
        let status = self.status();
        if status.is_leader { Ok(status) } else { Err(MembershipError::NotLeader { leader: status.leader }) }
    }

    /// Executes a change unless `done` shows that it is already in effect.
    async fn change(
        &self,
        done: impl Fn(&GroupStatus) -> bool,
        change: impl FnOnce() -> ChangeMembers<NodeId, BasicNode>,
        leaving: RemovedVoters,
    ) -> Result<(), MembershipError> {
        let Ok(_turn) = self.changing.try_lock() else { return Err(MembershipError::InProgress) };
        if done(&self.leader_status()?) && self.members_committed() {
            return Ok(());
        }
        self.apply_change(change(), leaving).await
    }

    async fn apply_change(
        &self,
        change: ChangeMembers<NodeId, BasicNode>,
        leaving: RemovedVoters,
    ) -> Result<(), MembershipError> {
        let term = self.leader_status()?.term;
        let changed = async {
            // Openraft refuses a change until the leader's first entry is committed.
            drop(self.wait_read_index(term, CHANGE_MAX).await);
            let written = self.raft.change_membership(change, leaving == RemovedVoters::AsLearner).await?;
            // The group's reported membership is updated slightly later, so wait for it.
            let mut statuses = self.raft.server_metrics();
            let _ = statuses.wait_until(|now| *now.membership_config.log_id() >= Some(written.log_id)).await;
            Ok(())
        };
        match tokio::time::timeout(CHANGE_MAX, changed).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => Err(from_raft_error(error)),
            Err(_) => Err(MembershipError::Unconfirmed { waited: CHANGE_MAX }),
        }
    }

    /// Ends the leadership of this node once a change that has removed it is committed.
    pub(crate) fn step_down_if_removed(&self, status: &GroupStatus) {
        if status.is_leader && !status.is_member(self.node_id) && self.members_committed() {
            send_or_drop(self.raft.trigger().refresh_server_state(None, None));
        }
    }

    /// Returns whether the configuration in effect is committed.
    pub(super) fn members_committed(&self) -> bool {
        let metrics = self.raft.server_metrics();
        let since = metrics.peek(|metrics| *metrics.membership_config.log_id());
        since <= self.machine.applied()
    }
}

fn from_raft_error(error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> MembershipError {
    let error = match error {
        RaftError::Fatal(fatal) => return MembershipError::Stopped { reason: fatal.to_string() },
        RaftError::APIError(error) => error,
    };

    match error {
        ClientWriteError::ForwardToLeader(to) | ClientWriteError::LogEntryDiscarded(to) => {
            MembershipError::NotLeader { leader: to.leader_id }
        }
        ClientWriteError::ChangeMembershipError(ChangeMembershipError::EmptyMembership(_)) => MembershipError::NoVoters,
        ClientWriteError::ChangeMembershipError(ChangeMembershipError::LearnerNotFound(missing)) => {
            MembershipError::NotMember { node: missing.node_id }
        }
        // With majorities as quorums, the other errors mean that an earlier change or election has not finished.
        ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_) => {
            MembershipError::InProgress
        }
    }
}

//! Leadership transfer to another voter.
//!
//! Openraft's own transfer needs messages that release 0.3.0 does not know. An election on a voter that lacks an
//! entry, or while the leader is still writing, leaves the group without a leader for seconds. The leader therefore
//! pauses proposals, waits until the target has all entries, and then requests it to start an election. Commands that
//! arrive in the meantime wait and are then redirected to the new leader. If the transfer fails, they are proposed here.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use pharos_model::NodeId;
use pharos_rpc::peers::CallError;
use pharos_wal::entry::LogId;

use super::{Group, GroupStatus};
use crate::election_gate::election_delay;
use crate::group_messages;
use crate::method;
use crate::proposer::leader_text;

/// Timeout for the proposals in flight to complete. The transfer fails after it.
const SETTLE_MAX: Duration = Duration::from_secs(2);
/// Timeout for the target to catch up. The transfer fails after it.
const CATCH_UP_MAX: Duration = Duration::from_secs(2);
/// Timeout for the election. With more than three voters, those that recently heard from the leader reject votes for up
/// to the maximum election timeout.
const ELECT_MAX: Duration = Duration::from_secs(5);
/// The same for up to three voters, where the target needs only this node's vote. Each request makes it raise its term,
/// so a target that cannot send would keep the others from electing a leader for as long as it is asked.
const SMALL_GROUP_ELECT_MAX: Duration = Duration::from_secs(2);
/// Timeout of a request to start an election. A slow link to the target extends it, and that of the election too.
const CALL_MAX: Duration = Duration::from_millis(500);
/// Delay between two attempts.
const PAUSE: Duration = Duration::from_millis(10);

/// The reason why a leadership transfer failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LeaderTransferError {
    #[error("this node is not the leader, {}", leader_text(*leader))]
    NotLeader { leader: Option<NodeId> },
    #[error("node {node} has no vote")]
    NotVoter { node: NodeId },
    #[error("node {node} may not lead, because its network is slow or lossy")]
    Excluded { node: NodeId },
    #[error("another change of members or leader is in progress")]
    InProgress,
    #[error("writes in flight were not confirmed within {waited:?}")]
    ProposalsPending { waited: Duration },
    #[error("node {node} did not catch up within {waited:?}")]
    Behind { node: NodeId, waited: Duration },
    #[error("node {node} was not elected within {waited:?}")]
    NotElected { node: NodeId, waited: Duration },
    #[error(transparent)]
    Call(#[from] CallError),
}

impl Group {
    /// Transfers leadership to `to`, in bounded time. Succeeds immediately if `to` is already the leader.
    pub async fn transfer(&self, to: NodeId) -> Result<(), LeaderTransferError> {
        let Ok(_turn) = self.changing.try_lock() else { return Err(LeaderTransferError::InProgress) };
        let status = self.status();
        if status.leader == Some(to) {
            return Ok(());
        }
        if !status.is_leader {
            return Err(LeaderTransferError::NotLeader { leader: status.leader });
        }
        if !status.is_voter(to) {
            return Err(LeaderTransferError::NotVoter { node: to });
        }

        let last_before = self.last();
        // Writes are not paused for a target that is far behind.
        self.wait_matched(to, || last_before).await?;
        self.check_may_lead(to)?;

        let hold = self.proposer.pause();
        let waited = SETTLE_MAX;
        let settled = tokio::time::timeout(waited, hold.wait_in_flight()).await;
        settled.map_err(|_| LeaderTransferError::ProposalsPending { waited })?;
        self.wait_matched(to, || self.last()).await?;

        let elect_max = if status.all_voters().len() <= 3 { SMALL_GROUP_ELECT_MAX } else { ELECT_MAX };
        self.send_timeout_now(to, status.term, elect_max).await?;
        self.metrics.transfers.inc();
        Ok(())
    }

    /// An excluded node would get no vote from this leader, and with its raised term it would accept no entries either.
    fn check_may_lead(&self, node: NodeId) -> Result<(), LeaderTransferError> {
        if self.excludes(node) { Err(LeaderTransferError::Excluded { node }) } else { Ok(()) }
    }

    /// Waits until a member has the entry that `wanted` returns.
    async fn wait_matched(&self, node: NodeId, wanted: impl Fn() -> Option<LogId>) -> Result<(), LeaderTransferError> {
        let mut changes = self.raft.data_metrics();
        let matched = async {
            while self.matched(node) < wanted() {
                if changes.changed().await.is_err() {
                    break;
                }
            }
        };
        let waited = CATCH_UP_MAX;
        tokio::time::timeout(waited, matched).await.map_err(|_| LeaderTransferError::Behind { node, waited })
    }

    async fn send_timeout_now(&self, node: NodeId, term: u64, elect_max: Duration) -> Result<(), LeaderTransferError> {
        // If this leader resumed its writes while the target campaigns, the group would be left without a leader.
        let extension = election_delay(self.links.lock().heartbeat_delay(node));
        let waited = elect_max + extension;
        let request = group_messages::TimeoutNow { group: self.id, term };

        let attempts = async {
            loop {
                self.check_may_lead(node)?;
                let response = self.peers.call(node, method::ELECT, request.encode(), CALL_MAX + extension).await?;
                if group_messages::decode_bool(&response) == Ok(true) {
                    return Ok(());
                }
                // If this leader rejected the vote because of its own lease, it learns the higher term from the
                // heartbeat response.
                drop(self.raft.trigger().heartbeat().await);
                tokio::time::sleep(PAUSE).await;
                let now = self.status();
                if now.term > term && now.leader.is_some_and(|leader| leader != self.node_id) {
                    return if now.leader == Some(node) { Ok(()) } else { Err(not_leader(&now)) };
                }
            }
        };

        tokio::time::timeout(waited, attempts).await.unwrap_or(Err(LeaderTransferError::NotElected { node, waited }))
    }

    /// Starts an election at the request of the leader of `term`. Returns whether this node has become the leader.
    pub(crate) async fn handle_timeout_now(&self, leader: NodeId, term: u64) -> bool {
        let status = self.status();
        let after = |status: &GroupStatus| status.term > term;
        if status.is_leader && after(&status) {
            return true;
        }
        if !self.may_campaign() || self.is_yielding() {
            return false;
        }
        // Proceed only if this node follows the requesting leader, or is a candidate from an earlier request.
        if !(self.has_voted_for(leader, term) || self.has_voted_for(self.node_id, status.term) && after(&status)) {
            return false;
        }

        // Another election would void the vote that the leader has yet to send.
        let awaits_leader = after(&status) && self.awaited.waits().contains_key(&leader);
        if !awaits_leader {
            self.awaited.insert(leader, status.term + 1);
            if self.raft.trigger().elect(false).await.is_err() {
                return false;
            }
        }

        let mut changes = self.watch_status();
        let led = async {
            loop {
                let status = changes.status();
                if status.is_leader && after(&status) || !changes.next().await {
                    break;
                }
            }
        };
        drop(tokio::time::timeout(CALL_MAX / 4, led).await);

        let status = self.status();
        status.is_leader && after(&status)
    }
}

fn not_leader(status: &GroupStatus) -> LeaderTransferError {
    LeaderTransferError::NotLeader { leader: status.leader }
}

//! Serves the group requests of other nodes. Every vote and every entry is on disk before it is acknowledged.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::future::join_all;
use pharos_model::NodeId;
use pharos_model::binary::Malformed;
use pharos_rpc::peers::{ByteStream, CallError, Method, Service};
use pharos_wal::Log;
use pharos_wal::entry::GroupId;
use tokio::sync::Semaphore;
use tracing::warn;

use crate::group::Group;
use crate::group_messages::{self, ConfirmLeadership, Propose, ReadIndexRequest, TimeoutNow};
use crate::leader_router::LeaderRouter;
use crate::method;
use crate::metrics::RaftMetrics;
use crate::proposer::ProposeError;
use crate::raft::{
    AppendResponse, IncomingSnapshot, ReplicaState, SnapshotHeader, Vote, decode_append, decode_vote,
    encode_append_response, encode_replica_state, encode_snapshot_response, encode_vote_response, is_state_request,
    received_snapshot, to_log_id,
};
use crate::read_index::ReadIndexer;
use crate::state_machine::CheckpointError;

/// Maximum number of snapshots that are received at the same time. Each needs as much memory as a checkpoint.
const SNAPSHOTS_MAX: usize = 1;
/// A snapshot is abandoned if its sender pauses for longer than this.
const PIECE_WAIT_MAX: Duration = Duration::from_secs(60);

/// The RPC service of the Raft groups. It is created before its node, because opening a node requires contact with
/// other nodes. It rejects requests until then.
#[derive(Debug, Default)]
pub struct GroupService {
    node: OnceLock<Serving>,
}

#[derive(Debug)]
struct Serving {
    router: Arc<LeaderRouter>,
    reads: Arc<ReadIndexer>,
    /// The service may outlive its node, and must not keep the WAL open.
    log: Weak<Log>,
    receiving: Semaphore,
    metrics: RaftMetrics,
}

impl GroupService {
    pub(crate) fn serve(&self, router: Arc<LeaderRouter>, reads: Arc<ReadIndexer>, log: &Arc<Log>) {
        let metrics = router.metrics.clone();
        let serving =
            Serving { router, reads, log: Arc::downgrade(log), receiving: Semaphore::new(SNAPSHOTS_MAX), metrics };
        assert!(self.node.set(serving).is_ok(), "a service has one node");
    }

    fn serving(&self) -> Result<&Serving, CallError> {
        self.node.get().ok_or_else(|| rejected("the node is not open yet"))
    }
}

fn rejected(reason: impl Into<String>) -> CallError {
    CallError::Rejected { reason: reason.into() }
}

/// Converts a decoding error to a rejection.
fn readable<T>(decoded: Result<T, Malformed>) -> Result<T, CallError> {
    decoded.map_err(|_| rejected("the request cannot be read"))
}

#[async_trait]
impl Service for GroupService {
    async fn call(&self, from: NodeId, method: Method, body: Bytes) -> Result<Bytes, CallError> {
        let serving = self.serving()?;
        match method {
            method::APPEND => serving.append(from, &body).await,
            method::HEARTBEATS => serving.heartbeats(from, &body),
            method::VOTE => serving.vote(from, &body).await,
            method::CONFIRM => serving.confirm(from, &body),
            method::CHECK_VOTES => serving.check_votes(from, &body),
            method::READ_INDEXES => serving.read_indexes(&body).await,
            method::PROPOSE => serving.propose(&body).await,
            method::PROPOSE_MANY => serving.propose_many(&body).await,
            method::ELECT => serving.elect(from, &body).await,
            _ => Err(rejected("unknown group call method")),
        }
    }

    async fn upload(
        &self,
        from: NodeId,
        method: Method,
        header: Bytes,
        pieces: ByteStream,
    ) -> Result<Bytes, CallError> {
        let serving = self.serving()?;
        match method {
            method::SNAPSHOT => serving.snapshot(from, &header, pieces).await,
            _ => Err(rejected("unknown group upload method")),
        }
    }

    async fn download(&self, _: NodeId, _: Method, _: Bytes) -> Result<ByteStream, CallError> {
        Err(rejected("groups have no downloads"))
    }
}

impl Serving {
    fn group(&self, id: GroupId) -> Result<Arc<Group>, CallError> {
        self.router.groups.get(id).ok_or_else(|| rejected(format!("this node has no replica of {id}")))
    }

    async fn append(&self, from: NodeId, body: &Bytes) -> Result<Bytes, CallError> {
        let (group, request) = readable(decode_append(body))?;
        check_sender(from, request.vote.leader_id.node_id)?;
        let group = self.group(group)?;
        check_not_excluded(&group, from, request.vote.leader_id.term)?;
        if let Some(newer) = group.newer_vote_of_peer(from, request.vote.leader_id.term) {
            return Ok(encode_append_response(&AppendResponse::HigherVote(Vote::new(newer.term, newer.node))));
        }
        check_may_follow(&group, from, request.vote.leader_id.term)?;
        group.record_leader_contact(&request.vote, request.leader_commit);
        let response = group.raft().append_entries(request).await;
        response.map(|response| encode_append_response(&response.into())).map_err(|error| rejected(error.to_string()))
    }

    fn heartbeats(&self, from: NodeId, body: &Bytes) -> Result<Bytes, CallError> {
        let accepted = readable(group_messages::decode_heartbeats(body))?.into_iter().map(|heartbeat| {
            self.router.groups.get(heartbeat.group).is_some_and(|group| group.accept_shared_heartbeat(from, heartbeat))
        });
        Ok(group_messages::encode_bools(accepted))
    }

    async fn vote(&self, from: NodeId, body: &Bytes) -> Result<Bytes, CallError> {
        let (group, request) = readable(decode_vote(body))?;
        check_sender(from, request.vote.leader_id.node_id)?;
        if is_state_request(&request) {
            return self.replica_state(group).map(encode_replica_state);
        }
        let group = self.group(group)?;
        check_not_excluded(&group, from, request.vote.leader_id.term)?;

        if group.is_vote_suspended() {
            return Err(rejected(format!(
                "the replica of {} on this node is still being copied and cannot vote",
                group.id()
            )));
        }
        if group.is_within_shared_lease() {
            return Err(rejected(format!("the leader of {} is still in contact with this node", group.id())));
        }

        let term = request.vote.leader_id.term;
        check_may_follow(&group, from, term)?;
        if !group.may_elect(request.last_log_id.as_ref().map(to_log_id)) {
            return Err(rejected(format!("another replica of {} may have entries that node {from} lacks", group.id())));
        }
        let response = group.vote(request).await.map_err(|error| rejected(error.to_string()))?;
        if response.vote_granted {
            group.awaited.insert(from, term);
        }
        Ok(encode_vote_response(&response))
    }

    /// Reads the state from the WAL, so that it is available while the replica is still being replayed.
    fn replica_state(&self, id: GroupId) -> Result<ReplicaState, CallError> {
        let log = self.log.upgrade().ok_or_else(|| rejected("the node has shut down"))?;
        let group = log.group(id);
        // A damaged replica is never elected, so nobody should wait for it.
        let last = group.last().filter(|_| !log.damage().has(id));
        Ok(ReplicaState { vote: group.hard_state().vote.unwrap_or_default(), last })
    }

    fn confirm(&self, from: NodeId, body: &Bytes) -> Result<Bytes, CallError> {
        let ConfirmLeadership(requested) = readable(ConfirmLeadership::decode(body))?;
        let votes =
            requested.iter().map(|&(id, term)| self.router.groups.get(id).is_some_and(|g| g.has_voted_for(from, term)));
        Ok(group_messages::encode_bools(votes))
    }

    fn check_votes(&self, from: NodeId, body: &Bytes) -> Result<Bytes, CallError> {
        let checks = readable(group_messages::decode_vote_checks(body))?;
        Ok(group_messages::encode_votes_checked(checks.into_iter().map(|check| self.reads.check_vote(from, check))))
    }

    async fn read_indexes(&self, body: &Bytes) -> Result<Bytes, CallError> {
        let ReadIndexRequest { timeout, groups } = readable(ReadIndexRequest::decode(body))?;
        let points = groups.iter().map(|&group| self.reads.leader_read_index(group, timeout));
        Ok(group_messages::encode_read_indexes(&join_all(points).await))
    }

    async fn propose(&self, body: &Bytes) -> Result<Bytes, CallError> {
        let Propose { group, generation, linger, timeout, command } = readable(Propose::decode(body))?;
        let outcome = self.router.propose_here(&*self.group(group)?, generation, command, linger, timeout).await;
        Ok(group_messages::encode_proposed(&outcome))
    }

    async fn propose_many(&self, body: &Bytes) -> Result<Bytes, CallError> {
        let requests = readable(group_messages::decode_list(body))?;
        let responses = requests.iter().map(|request| async {
            // A rejected proposal had no effect, so the caller tries the next candidate for it.
            let elsewhere = |_| group_messages::encode_proposed(&Err(ProposeError::NotLeader { leader: None }));
            self.propose(request).await.unwrap_or_else(elsewhere)
        });
        Ok(group_messages::encode_list(&join_all(responses).await))
    }

    async fn elect(&self, from: NodeId, body: &Bytes) -> Result<Bytes, CallError> {
        let TimeoutNow { group, term } = readable(TimeoutNow::decode(body))?;
        Ok(group_messages::encode_bool(self.group(group)?.handle_timeout_now(from, term).await))
    }

    /// Receives and installs a Raft snapshot. It is on disk before the response is sent.
    async fn snapshot(&self, from: NodeId, header: &Bytes, pieces: ByteStream) -> Result<Bytes, CallError> {
        let header = readable(SnapshotHeader::decode(header))?;
        check_sender(from, header.vote.leader_id.node_id)?;
        let group = self.group(header.group)?;
        check_may_follow(&group, from, header.vote.leader_id.term)?;
        // The sender was deposed before it exported its state. Openraft would take that for corruption, and panic.
        if header.state.applied.is_some_and(|applied| applied.leader_id > header.vote.leader_id) {
            return Err(rejected("the Raft snapshot has entries of a later leader than its sender"));
        }

        let _permit = self.receiving.acquire().await.map_err(|error| rejected(error.to_string()))?;
        let vote = header.vote;
        let arrival = receive(&group, header, pieces).await?;
        let _installing = group.begin_install();
        let response = group.raft().install_full_snapshot(vote, received_snapshot(arrival)).await;
        let response = response.map_err(|error| rejected(error.to_string()))?;
        self.metrics.snapshots_received.inc();
        Ok(encode_snapshot_response(&response.vote))
    }
}

/// Checks that a message carries the vote of the node that sent it.
fn check_sender(from: NodeId, local_node: NodeId) -> Result<(), CallError> {
    if from == local_node {
        Ok(())
    } else {
        Err(rejected(format!("node {from} sent a message on behalf of node {local_node}")))
    }
}

/// Rejects a leader or candidate that is excluded, so that the others hold an election without it. For Raft, this is
/// only a lost message. An outdated vote passes, because the response tells its sender that it has been replaced.
fn check_not_excluded(group: &Group, node: NodeId, term: u64) -> Result<(), CallError> {
    if group.excludes(node) && !group.has_newer_vote(node, term) {
        return Err(rejected(format!("node {node} may not lead {}: its network is slow or lossy", group.id())));
    }
    Ok(())
}

/// Rejects a leader or candidate that a vote which this replica has forgotten may have replaced; see
/// [`crate::rollback_guard`].
fn check_may_follow(group: &Group, node: NodeId, term: u64) -> Result<(), CallError> {
    if !group.may_follow() {
        return Err(rejected(format!("the replica of {} on this node is waiting for its peers", group.id())));
    }
    if group.newer_vote_of_peer(node, term).is_some() {
        return Err(rejected(format!("another replica of {} has a newer vote than that of node {node}", group.id())));
    }
    Ok(())
}

/// Writes a snapshot to disk alongside the store, piece by piece. An aborted transfer leaves nothing behind.
async fn receive(group: &Group, header: SnapshotHeader, mut pieces: ByteStream) -> Result<IncomingSnapshot, CallError> {
    let failed = |error: CheckpointError| {
        let error = &error as &dyn std::error::Error;
        warn!(group = %group.id(), error, "cannot store a Raft snapshot from another node, it will be sent again");
        rejected(format!("cannot store the Raft snapshot: {error}"))
    };

    let mut arrival = group.begin_snapshot_import(header.state).await.map_err(failed)?;
    let mut left = header.bytes;
    let mut crc = crc32fast::Hasher::new();
    loop {
        let piece = tokio::time::timeout(PIECE_WAIT_MAX, pieces.next()).await;
        let Some(piece) = piece.map_err(|_| rejected("the Raft snapshot transfer stalled"))? else { break };
        let piece = piece?;
        left = left
            .checked_sub(piece.len() as u64)
            .ok_or_else(|| rejected("the Raft snapshot is longer than announced"))?;
        crc.update(&piece);
        arrival = arrival.then(move |import| import.write(&piece)).await.map_err(failed)?;
    }

    if left > 0 || crc.finalize() != header.crc {
        return Err(rejected("the Raft snapshot was corrupted in transit"));
    }
    arrival.then(|import| import.finish()).await.map_err(failed)
}

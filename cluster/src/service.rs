//! What this node's groups do for those of other nodes. Every vote and every entry that is answered for is on disk.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::future::join_all;
use pharos_model::NodeId;
use pharos_model::binary::Malformed;
use pharos_rpc::peers::{ByteStream, CallError, Method, Service};
use pharos_wal::entry::GroupId;
use tokio::sync::Semaphore;
use tracing::warn;

use crate::group::Group;
use crate::group_messages::{self, ConfirmLeadership, Propose, ReadIndexRequest, TimeoutNow};
use crate::leader_router::LeaderRouter;
use crate::method;
use crate::metrics::RaftMetrics;
use crate::raft::{
    Arrival, SnapshotHeader, decode_append, decode_vote, encode_append_answer, encode_snapshot_response,
    encode_vote_answer, received_snapshot,
};
use crate::read_index::ReadIndexer;
use crate::state_machine::CheckpointError;

/// Copies of stores that are taken in at once: each takes as much memory as a checkpoint.
const SNAPSHOTS_MAX: usize = 1;
/// A sender that pauses for longer in the middle of a snapshot is given up.
const PIECE_WAIT_MAX: Duration = Duration::from_secs(60);

/// The groups' end of the port to other nodes. Made before its node, for a node needs others to open; until then it refuses.
#[derive(Debug, Default)]
pub struct GroupService {
    node: OnceLock<Serving>,
}

#[derive(Debug)]
struct Serving {
    router: Arc<LeaderRouter>,
    reads: Arc<ReadIndexer>,
    receiving: Semaphore,
    metrics: RaftMetrics,
}

impl GroupService {
    pub(crate) fn serve(&self, router: Arc<LeaderRouter>, reads: Arc<ReadIndexer>) {
        let metrics = router.metrics.clone();
        let serving = Serving { router, reads, receiving: Semaphore::new(SNAPSHOTS_MAX), metrics };
        assert!(self.node.set(serving).is_ok(), "a service has one node");
    }

    fn serving(&self) -> Result<&Serving, CallError> {
        self.node.get().ok_or_else(|| rejected("the node is not open yet"))
    }
}

fn rejected(reason: impl Into<String>) -> CallError {
    CallError::Rejected { reason: reason.into() }
}

/// What was received, unless it cannot be read.
fn readable<T>(decoded: Result<T, Malformed>) -> Result<T, CallError> {
    decoded.map_err(|_| rejected("the request cannot be read"))
}

#[async_trait]
impl Service for GroupService {
    async fn call(&self, from: NodeId, method: Method, body: Bytes) -> Result<Bytes, CallError> {
        let serving = self.serving()?;
        match method {
            method::APPEND => serving.append(from, &body).await,
            method::VOTE => serving.vote(from, &body).await,
            method::CONFIRM => serving.confirm(from, &body),
            method::READ_INDEXES => serving.read_indexes(&body).await,
            method::PROPOSE => serving.propose(&body).await,
            method::ELECT => serving.elect(from, &body).await,
            _ => Err(rejected("groups know no such call")),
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
            _ => Err(rejected("groups know no such upload")),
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
        group.record_leader_contact();
        let answer = group.raft().append_entries(request).await;
        answer.map(|answer| encode_append_answer(&answer)).map_err(|error| rejected(error.to_string()))
    }

    async fn vote(&self, from: NodeId, body: &Bytes) -> Result<Bytes, CallError> {
        let (group, request) = readable(decode_vote(body))?;
        check_sender(from, request.vote.leader_id.node_id)?;
        let group = self.group(group)?;
        if group.is_vote_suspended() {
            return Err(rejected(format!(
                "the replica of {} on this node is still being copied and cannot vote",
                group.id()
            )));
        }
        let answer = group.raft().vote(request).await;
        answer.map(|answer| encode_vote_answer(&answer)).map_err(|error| rejected(error.to_string()))
    }

    fn confirm(&self, from: NodeId, body: &Bytes) -> Result<Bytes, CallError> {
        let ConfirmLeadership(asked) = readable(ConfirmLeadership::decode(body))?;
        let votes =
            asked.iter().map(|&(id, term)| self.router.groups.get(id).is_some_and(|g| g.has_voted_for(from, term)));
        Ok(group_messages::encode_bools(votes))
    }

    async fn read_indexes(&self, body: &Bytes) -> Result<Bytes, CallError> {
        let ReadIndexRequest { timeout, groups } = readable(ReadIndexRequest::decode(body))?;
        let points = groups.iter().map(|&group| self.reads.leader_read_index(group, timeout));
        Ok(group_messages::encode_read_indexes(&join_all(points).await))
    }

    async fn propose(&self, body: &Bytes) -> Result<Bytes, CallError> {
        let Propose { group, linger, timeout, command } = readable(Propose::decode(body))?;
        let outcome = self.group(group)?.propose_if_leader(command, linger, timeout).await;
        Ok(group_messages::encode_proposed(&outcome))
    }

    async fn elect(&self, from: NodeId, body: &Bytes) -> Result<Bytes, CallError> {
        let TimeoutNow { group, term } = readable(TimeoutNow::decode(body))?;
        Ok(group_messages::encode_bool(self.group(group)?.handle_timeout_now(from, term).await))
    }

    /// Takes a copy of a store in. It is on disk when the answer goes.
    async fn snapshot(&self, from: NodeId, header: &Bytes, pieces: ByteStream) -> Result<Bytes, CallError> {
        let header = readable(SnapshotHeader::decode(header))?;
        check_sender(from, header.vote.leader_id.node_id)?;
        let group = self.group(header.group)?;
        let _permit = self.receiving.acquire().await.map_err(|error| rejected(error.to_string()))?;
        let vote = header.vote;
        let arrival = receive(&group, header, pieces).await?;
        let _installing = group.begin_install();
        let answer = group.raft().install_full_snapshot(vote, received_snapshot(arrival)).await;
        let answer = answer.map_err(|error| rejected(error.to_string()))?;
        self.metrics.snapshots_received.inc();
        Ok(encode_snapshot_response(&answer.vote))
    }
}

/// Nobody speaks for another.
fn check_sender(from: NodeId, local_node: NodeId) -> Result<(), CallError> {
    if from == local_node { Ok(()) } else { Err(rejected(format!("node {from} speaks for node {local_node}"))) }
}

/// Writes a copy down beside the store, piece by piece. Given up, it leaves nothing.
async fn receive(group: &Group, header: SnapshotHeader, mut pieces: ByteStream) -> Result<Arrival, CallError> {
    let failed = |error: CheckpointError| {
        let error = &error as &dyn std::error::Error;
        warn!(group = %group.id(), error, "cannot store the copy of a replica that another node sends, it is sent again");
        rejected(format!("cannot store the copy: {error}"))
    };
    let mut arrival = group.begin_arrival(header.state).await.map_err(failed)?;
    let (mut left, mut crc) = (header.bytes, crc32fast::Hasher::new());
    loop {
        let piece = tokio::time::timeout(PIECE_WAIT_MAX, pieces.next()).await;
        let Some(piece) = piece.map_err(|_| rejected("the copy of the replica stopped midway"))? else { break };
        let piece = piece?;
        left = left
            .checked_sub(piece.len() as u64)
            .ok_or_else(|| rejected("the copy of the replica is longer than announced"))?;
        crc.update(&piece);
        arrival = arrival.then(move |import| import.write(&piece)).await.map_err(failed)?;
    }
    if left > 0 || crc.finalize() != header.crc {
        return Err(rejected("the copy of the replica was damaged on the way"));
    }
    arrival.then(|import| import.finish()).await.map_err(failed)
}

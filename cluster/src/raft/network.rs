//! A group's links to its other members, over the port to other nodes.
//!
//! Whatever fails counts as a peer that cannot be reached: the library tries others of its errors again at once, without a pause.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use openraft::error::{Fatal, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::{BasicNode, OptionalSend, Snapshot, Vote};
use pharos_model::NodeId;
use pharos_model::binary::Malformed;
use pharos_rpc::peers::{CallError, Peers};
use pharos_wal::entry::GroupId;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep};
use tracing::info;

use super::TypeConfig;
use super::snapshot::SnapshotData;
use super::snapshot_retention::SnapshotReceivers;
use super::snapshot_send::{Measure, SnapshotDelay, measure, pieces, while_it_moves};
use super::state_machine::SnapshotCopy;
use super::wire;
use crate::method;
use crate::metrics::RaftMetrics;

/// A peer that failed is asked again after so long. Shorter than [`crate::election_gate`] waits for the leader of a node that is back.
const RETRY: Duration = Duration::from_millis(200);
/// After a snapshot that failed: the next one costs a copy of the whole store.
const SNAPSHOT_RETRY: Duration = Duration::from_secs(2);
const SNAPSHOT_RETRY_MAX: Duration = Duration::from_secs(60);
/// A snapshot of which nothing goes for so long is given up, and so is one that takes as long to be taken in.
const SNAPSHOT_PAUSE_MAX: Duration = Duration::from_secs(600);
/// Larger copies are refused by members that do not speak [`ANY_SIZE_SINCE`].
const OLD_SNAPSHOT_BYTES_MAX: u64 = if cfg!(test) { 64 << 10 } else { 4 << 30 };
const ANY_SIZE_SINCE: u32 = 3;

/// Makes the links of one group.
#[derive(Clone, Debug)]
pub(crate) struct GroupNetworkFactory {
    pub group: GroupId,
    pub peers: Arc<dyn Peers>,
    /// SnapshotReceivers of stores that are in memory at once, on their way to others.
    pub snapshots: Arc<Semaphore>,
    /// Those of this group.
    pub copies: SnapshotReceivers,
    /// The version of the protocol in force.
    pub protocol: Arc<AtomicU32>,
    pub metrics: RaftMetrics,
}

/// The way of one group to one member.
#[derive(Debug)]
pub(crate) struct GroupNetwork {
    network: GroupNetworkFactory,
    to: NodeId,
    holdback: SnapshotDelay,
    /// Why the last snapshot was not sent.
    last_logged: String,
}

#[derive(Debug, thiserror::Error)]
enum LinkError {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("node {node} gave an answer that cannot be read")]
    Answer { node: NodeId },
    #[error("cannot copy the replica for node {node}: {reason}")]
    Copy { node: NodeId, reason: String },
    #[error("node {node} took nothing of the copy for {waited:?}")]
    TimedOut { node: NodeId, waited: Duration },
    #[error(
        "the copy has more than the {max} bytes that nodes of an older release take: it waits until all are upgraded"
    )]
    TooLarge { max: u64 },
    #[error("this replica is damaged, waiting for another one to send the copy: {damage}")]
    Damaged { damage: String },
}

impl RaftNetworkFactory<TypeConfig> for GroupNetworkFactory {
    type Network = GroupNetwork;

    async fn new_client(&mut self, target: NodeId, _: &BasicNode) -> GroupNetwork {
        GroupNetwork {
            network: self.clone(),
            to: target,
            holdback: SnapshotDelay::default(),
            last_logged: String::new(),
        }
    }
}

impl GroupNetwork {
    async fn call<T>(
        &self,
        method: pharos_rpc::peers::Method,
        body: Bytes,
        option: &RPCOption,
        decode: impl FnOnce(&[u8]) -> Result<T, Malformed>,
    ) -> Result<T, Unreachable> {
        let called = self.network.peers.call(self.to, method, body, option.hard_ttl()).await;
        let decoded = called.map_err(LinkError::from).and_then(|answer| self.read(&answer, decode));
        decoded.map_err(|error| Unreachable::new(&error))
    }

    fn read<T>(&self, answer: &[u8], decode: impl FnOnce(&[u8]) -> Result<T, Malformed>) -> Result<T, LinkError> {
        decode(answer).map_err(|_| LinkError::Answer { node: self.to })
    }

    /// Says why a snapshot was not sent, once for each reason.
    fn log_error(&mut self, error: &LinkError) {
        let reason = error.to_string();
        if self.last_logged != reason {
            info!(group = %self.network.group, reason, "cannot send a copy of a replica to another node, retrying");
            self.last_logged = reason;
        }
    }

    /// SnapshotReceivers the store and sends it; the receiver has it on disk when this returns.
    async fn send_snapshot(&mut self, vote: Vote<NodeId>, snapshot: SnapshotData) -> Result<Vote<NodeId>, LinkError> {
        let node = self.to;
        let failed = |reason: String| LinkError::Copy { node, reason };
        let copied = crate::blocking::spawn(move || snapshot.into_snapshot()).await;
        let copied = copied.map_err(|panicked| failed(panicked.to_string()))?;
        let SnapshotCopy { state, export } = copied.map_err(|error| failed(error.to_string()))?;
        let any_size = self.network.protocol.load(Ordering::Relaxed) >= ANY_SIZE_SINCE;
        let max = if any_size { u64::MAX } else { OLD_SNAPSHOT_BYTES_MAX };
        let Measure { bytes, crc } = measure(&export, max).await.map_err(|error| failed(error.to_string()))?;
        if bytes > max {
            return Err(LinkError::TooLarge { max });
        }
        let damage = export.damage();
        if self.holdback.holds(damage.is_some()) {
            return Err(LinkError::Damaged { damage: damage.unwrap_or_default() });
        }
        let header = wire::SnapshotHeader { group: self.network.group, vote, state, bytes, crc };
        let (moved, moves) = watch::channel(());
        let sent = self.network.peers.upload(node, method::SNAPSHOT, header.encode(), pieces(export, moved));
        let waited = SNAPSHOT_PAUSE_MAX;
        let sent = while_it_moves(sent, moves, waited).await.ok_or(LinkError::TimedOut { node, waited })?;
        self.read(&sent?, wire::decode_vote_alone)
    }
}

impl RaftNetwork<TypeConfig> for GroupNetwork {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<NodeId>, RPCError<NodeId, BasicNode, RaftError<NodeId>>> {
        let body = wire::encode_append(self.network.group, request);
        Ok(self.call(method::APPEND, body, &option, wire::decode_append_answer).await?)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<NodeId>,
        option: RPCOption,
    ) -> Result<VoteResponse<NodeId>, RPCError<NodeId, BasicNode, RaftError<NodeId>>> {
        let body = wire::encode_vote(self.network.group, &request);
        Ok(self.call(method::VOTE, body, &option, wire::decode_vote_answer).await?)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote<NodeId>,
        snapshot: Snapshot<TypeConfig>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<NodeId>, StreamingError<TypeConfig, Fatal<NodeId>>> {
        let metrics = self.network.metrics.clone();
        // The log that the library goes on with when the copy is there.
        self.network.copies.note(self.to, snapshot.meta.last_log_id.map_or(0, |last| last.index));
        let send = async {
            let snapshots = Arc::clone(&self.network.snapshots);
            // It is never closed.
            let permit = snapshots.acquire().await;
            let begun = Instant::now();
            let sent = self.send_snapshot(vote, *snapshot.snapshot).await;
            drop(permit);
            if let Err(error) = &sent {
                self.log_error(error);
                self.network.metrics.snapshots_failed.inc();
                // The more it has cost, the later it is tried again.
                sleep(begun.elapsed().clamp(SNAPSHOT_RETRY, SNAPSHOT_RETRY_MAX)).await;
            }
            sent
        };
        tokio::select! {
            closed = cancel => Err(closed.into()),
            sent = send => {
                let vote = sent.map_err(|error| Unreachable::new(&error))?;
                metrics.snapshots_sent.inc();
                Ok(SnapshotResponse::new(vote))
            }
        }
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(RETRY))
    }
}

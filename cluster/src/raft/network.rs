//! Openraft's network traits, which connect a group to its other members over `Peers`.
//!
//! Every failure is reported as an unreachable peer, because openraft retries its other errors immediately, without
//! backoff.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory};
use openraft::raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::{BasicNode, LogIdOptionExt, OptionalSend, RaftNetworkV2};
use pharos_model::NodeId;
use pharos_model::binary::Malformed;
use pharos_rpc::peers::{CallError, Peers};
use pharos_wal::entry::GroupId;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep};
use tracing::info;

use super::adapter::Snapshot;
use super::append::{Appender, LeaderSwitches, Link};
use super::awaited::{AwaitedNodes, VOTE_TIMEOUT};
use super::commit_notice::CommitNotices;
use super::send_window::SendWindows;
use super::snapshot::SnapshotData;
use super::snapshot_retention::SnapshotReceivers;
use super::snapshot_send::{Measure, SnapshotDelay, measure, pieces, with_progress_timeout};
use super::state_machine::SnapshotCopy;
use super::{LongestLog, TypeConfig, Vote, wire};
use crate::method;
use crate::metrics::RaftMetrics;

/// Delay before a failed peer is retried. It is shorter than the time for which [`crate::election_gate`] waits for the
/// leader to contact a reconnected node.
const RETRY: Duration = Duration::from_millis(200);
/// Minimum delay after a failed snapshot, because each attempt copies the whole store.
const SNAPSHOT_RETRY: Duration = Duration::from_secs(2);
const SNAPSHOT_RETRY_MAX: Duration = Duration::from_secs(60);
/// A snapshot is abandoned if its transfer makes no progress for this long, or if its installation takes this long.
const SNAPSHOT_PAUSE_MAX: Duration = Duration::from_secs(600);

/// Creates the network clients of one group.
#[derive(Clone, Debug)]
pub(crate) struct GroupNetworkFactory {
    pub group: GroupId,
    pub peers: Arc<dyn Peers>,
    /// Limits the number of outgoing snapshots that are in memory at the same time.
    pub snapshots: Arc<Semaphore>,
    /// The members of this group that are receiving a snapshot.
    pub copies: SnapshotReceivers,
    pub windows: Arc<SendWindows>,
    pub switches: Arc<LeaderSwitches>,
    pub notices: Arc<CommitNotices>,
    pub awaited: Arc<AwaitedNodes>,
    pub longest_log: Arc<LongestLog>,
    pub purging: watch::Receiver<Option<u64>>,
    pub heartbeat: Duration,
    pub metrics: RaftMetrics,
}

/// The client through which one group calls one member.
pub(crate) struct GroupNetwork {
    network: GroupNetworkFactory,
    to: NodeId,
    appender: Appender,
    holdback: SnapshotDelay,
    /// The last logged reason why a snapshot was not sent.
    last_logged: String,
}

#[derive(Debug, thiserror::Error)]
enum LinkError {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("cannot decode the response of node {node}")]
    MalformedResponse { node: NodeId },
    #[error("cannot create a Raft snapshot for node {node}: {reason}")]
    Copy { node: NodeId, reason: String },
    #[error("the Raft snapshot for node {node} made no progress for {waited:?}")]
    TimedOut { node: NodeId, waited: Duration },
    #[error("this replica is damaged, waiting for another one to send the Raft snapshot: {damage}")]
    Damaged { damage: String },
}

impl GroupNetworkFactory {
    fn appender(&self, to: NodeId) -> Appender {
        Appender::new(Link {
            group: self.group,
            to,
            peers: Arc::clone(&self.peers),
            window: self.windows.of(to),
            switches: Arc::clone(&self.switches),
            heartbeat: self.heartbeat,
            notices: Arc::clone(&self.notices),
            notices_held: self.metrics.commit_notices_held.clone(),
            purging: self.purging.clone(),
        })
    }
}

impl RaftNetworkFactory<TypeConfig> for GroupNetworkFactory {
    type Network = GroupNetwork;

    async fn new_client(&mut self, target: NodeId, _: &BasicNode) -> GroupNetwork {
        GroupNetwork {
            network: self.clone(),
            to: target,
            appender: self.appender(target),
            holdback: SnapshotDelay::default(),
            last_logged: String::new(),
        }
    }
}

impl GroupNetwork {
    fn read<T>(&self, response: &[u8], decode: impl FnOnce(&[u8]) -> Result<T, Malformed>) -> Result<T, LinkError> {
        decode(response).map_err(|_| LinkError::MalformedResponse { node: self.to })
    }

    /// Logs why a snapshot was not sent, whenever the reason changes.
    fn log_error(&mut self, error: &LinkError) {
        let reason = error.to_string();
        if self.last_logged != reason {
            info!(group = %self.network.group, reason, "cannot send a Raft snapshot to another node, retrying");
            self.last_logged = reason;
        }
    }

    /// Exports the store and sends it. On success, the receiver has it on disk.
    async fn send_snapshot(&mut self, vote: Vote, snapshot: SnapshotData) -> Result<Vote, LinkError> {
        let node = self.to;
        let failed = |reason: String| LinkError::Copy { node, reason };
        let copied = pharos_blocking::spawn(move || snapshot.into_snapshot()).await;
        let copied = copied.map_err(|panicked| failed(panicked.to_string()))?;
        let SnapshotCopy { state, export } = copied.map_err(|error| failed(error.to_string()))?;

        let Measure { bytes, crc } = measure(&export).await.map_err(|error| failed(error.to_string()))?;

        let damage = export.damage();
        if self.holdback.holds(damage.is_some()) {
            return Err(LinkError::Damaged { damage: damage.unwrap_or_default() });
        }

        let header = wire::SnapshotHeader { group: self.network.group, vote, state, bytes, crc };
        let (moved, moves) = watch::channel(());
        let sent = self.network.peers.upload(node, method::SNAPSHOT, header.encode(), pieces(export, moved));
        let waited = SNAPSHOT_PAUSE_MAX;
        let sent = with_progress_timeout(sent, moves, waited).await.ok_or(LinkError::TimedOut { node, waited })?;
        self.read(&sent?, wire::decode_vote_alone)
    }
}

impl RaftNetworkV2<TypeConfig> for GroupNetwork {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        Ok(self.appender.append(request).await?)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let body = wire::encode_vote(self.network.group, &request);
        let term = request.vote.leader_id.term;
        self.network.awaited.insert(self.to, term);
        let called = self.network.peers.call(self.to, method::VOTE, body, VOTE_TIMEOUT).await;
        self.network.awaited.remove(self.to, term);

        let decoded =
            called.map_err(LinkError::from).and_then(|response| self.read(&response, wire::decode_vote_response));
        let response = decoded.map_err(|error| Unreachable::new(&error))?;
        self.network.longest_log.record(response.last_log_id);
        if (response.last_log_id, response.vote) > (request.last_log_id, request.vote) {
            // That voter has the better claim. On a slow link, its campaign or its first append takes a while to arrive.
            self.network.awaited.insert(self.to, term);
        }
        Ok(response)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        // Retain the entries that openraft will replicate after the snapshot.
        self.network.copies.note(self.to, snapshot.meta.last_log_id.index().unwrap_or(0));

        let send = async {
            let snapshots = Arc::clone(&self.network.snapshots);
            // The semaphore is never closed.
            let permit = snapshots.acquire().await;
            let begun = Instant::now();
            let sent = self.send_snapshot(vote, snapshot.snapshot).await;
            drop(permit);

            if let Err(error) = &sent {
                self.log_error(error);
                self.network.metrics.snapshots_failed.inc();
                // The longer the attempt took, the longer the backoff.
                sleep(begun.elapsed().clamp(SNAPSHOT_RETRY, SNAPSHOT_RETRY_MAX)).await;
            }
            sent
        };

        let sent = tokio::select! {
            closed = cancel => return Err(closed.into()),
            sent = send => sent,
        };

        let vote = sent.map_err(|error| Unreachable::new(&error))?;
        self.network.metrics.snapshots_sent.inc();
        Ok(SnapshotResponse::new(vote))
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(RETRY)))
    }
}

//! Batches a group's commands into few Raft entries.
//!
//! Each entry costs a sync of the WAL, and openraft does not bound the bytes that wait for one. The proposer
//! therefore keeps at most [`ProposerOptions::in_flight_max`] entries in flight, and commands that arrive in the
//! meantime join the next entry.
//!
//! Each entry has a fixed overhead, so a small entry waits for the previous one to complete, for at most a few
//! milliseconds ([`ProposerOptions::batch_delay`]). If nothing is in flight, there is no delay. A caller that is not
//! latency-sensitive may let its command linger for longer.
//!
//! The queue is bounded by count and by bytes, and rejects commands beyond that. Disk space is reserved before an entry
//! is proposed.

mod queue;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::ClientWriteError;
use openraft::impls::ProgressResponder;
use openraft::metrics::RaftDataMetrics;
use pharos_model::{Clock, NodeId, Opaque};
use pharos_wal::payload::commands_record_len;
use pharos_wal::{LogSpace, SpaceError};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::metrics::RaftMetrics;
use crate::quorum::NoQuorum;
use crate::raft::{Commands, Peek, Raft, Responses, StateMachineDriver, TypeConfig};
use queue::{Next, PendingCommand, Queue};

/// Limits of one group's proposer.
#[derive(Clone, Copy, Debug)]
pub struct ProposerOptions {
    /// Maximum number of queued commands. Default 8192.
    pub queue_commands_max: usize,
    /// Maximum total size of the queued commands. Default 4 MiB.
    pub queue_bytes_max: usize,
    /// Maximum size of one entry, and therefore of one command. Default 1 MiB.
    pub entry_bytes_max: usize,
    /// Maximum number of entries in flight. Default 2: one is written while the next is assembled.
    pub in_flight_max: usize,
    /// How long queued commands are held back for batching while another entry is in flight. Default 10 ms.
    pub batch_delay: Duration,
    /// The queue size from which `batch_delay` no longer applies. Default 64 KiB, or about 12,000 samples; above that,
    /// an entry's fixed overhead is negligible.
    pub batch_bytes_min: usize,
    /// Timeout of a command, including its time in the queue. Default 30 s.
    pub timeout: Duration,
}

impl Default for ProposerOptions {
    fn default() -> Self {
        Self {
            queue_commands_max: 8192,
            queue_bytes_max: 4 << 20,
            entry_bytes_max: 1 << 20,
            in_flight_max: 2,
            batch_delay: Duration::from_millis(10),
            batch_bytes_min: 64 << 10,
            timeout: Duration::from_secs(30),
        }
    }
}

/// The reason why a proposal failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    #[error("too many writes are waiting ({commands}, of {bytes} bytes): retry later")]
    Overloaded { commands: usize, bytes: usize },
    #[error("too many writes in flight to other nodes (limit {max} bytes): retry later")]
    ForwardLimit { max: usize },
    #[error("a write of {bytes} bytes exceeds the Raft entry limit of {max} bytes")]
    TooLarge { bytes: usize, max: usize },
    #[error("no space on disk: {reason}")]
    DiskFull { reason: String },
    #[error("not the leader, {}", leader_text(*leader))]
    NotLeader { leader: Option<NodeId> },
    #[error(transparent)]
    NoQuorum(NoQuorum),
    #[error("timed out after {waited:?} in the queue: nothing was stored, it can be retried")]
    TimedOut { waited: Duration },
    #[error("unknown whether it was stored: {reason}")]
    OutcomeUnknown { reason: String },
    #[error("the replica is stopped: {reason}")]
    Stopped { reason: String },
}

/// Formats the part of a "not the leader" message that names the leader.
pub(crate) fn leader_text(leader: Option<NodeId>) -> String {
    leader.map_or_else(|| "and none is known".to_owned(), |node| format!("node {node} is"))
}

/// Whether a caller may retry a failed proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryAdvice {
    /// The command will never succeed.
    Never,
    /// The command was certainly not written. It may be sent again, to this node or to the leader.
    Later,
    /// The command may have been written. It may be sent again only if it is idempotent.
    IfIdempotent,
}

impl ProposeError {
    /// Returns whether the node lacked capacity. A command that meets an election or a shutdown goes to the next leader.
    fn is_backpressure(&self) -> bool {
        matches!(self, Self::Overloaded { .. } | Self::TimedOut { .. } | Self::DiskFull { .. })
    }

    pub fn retry(&self) -> RetryAdvice {
        match self {
            Self::TooLarge { .. } => RetryAdvice::Never,
            Self::OutcomeUnknown { .. } => RetryAdvice::IfIdempotent,
            Self::Overloaded { .. }
            | Self::ForwardLimit { .. }
            | Self::DiskFull { .. }
            | Self::NotLeader { .. }
            | Self::NoQuorum(_)
            | Self::TimedOut { .. }
            | Self::Stopped { .. } => RetryAdvice::Later,
        }
    }
}

impl From<SpaceError> for ProposeError {
    fn from(error: SpaceError) -> Self {
        match error {
            SpaceError::DiskFull { reason } => Self::DiskFull { reason },
            SpaceError::Failed { reason } => Self::Stopped { reason },
        }
    }
}

/// The Raft group that a proposer writes to.
pub(crate) struct RaftHandle {
    pub raft: Opaque<Raft>,
    pub machine: Arc<StateMachineDriver>,
}

impl RaftHandle {
    /// Returns whether this node leads, but no quorum has responded to it yet. Openraft refuses entries until then.
    fn awaits_quorum(metrics: &RaftDataMetrics<TypeConfig>) -> bool {
        metrics.replication.is_some() && metrics.last_quorum_acked.is_none()
    }

    /// Returns whether an entry that is proposed now is gone for good if a later leader overwrites it here. Among more
    /// than three members, another one may still have it and be elected.
    fn is_overwriting_final(&self) -> bool {
        self.raft.server_metrics().peek(|metrics| {
            [&metrics.membership_config, &metrics.committed_membership_config].iter().all(|it| it.nodes().count() <= 3)
        })
    }
}

/// Accepts commands for one group. Clones share the queue.
#[derive(Clone, Debug)]
pub struct Proposer {
    queue: Arc<Queue>,
    space: Arc<LogSpace>,
    options: ProposerOptions,
    metrics: RaftMetrics,
}

impl Proposer {
    /// Creates a proposer and its worker, a future that completes after [`Proposer::close`].
    pub(crate) fn new(
        core: RaftHandle,
        space: Arc<LogSpace>,
        options: ProposerOptions,
        metrics: RaftMetrics,
        clock: Arc<dyn Clock>,
    ) -> (Self, impl Future<Output = ()>) {
        let queue = Arc::new(Queue::new(options, metrics.clone(), Arc::clone(&clock)));
        let proposer = Self { queue, space, options, metrics };
        let worker = Worker { proposer: proposer.clone(), core, clock };
        (proposer, worker.run())
    }

    /// Proposes a command and returns its result once it is durable and applied. Fails after the configured timeout.
    pub async fn propose(&self, command: Bytes) -> Result<Bytes, ProposeError> {
        self.propose_lingering(command, Duration::ZERO).await
    }

    /// Proposes a command like [`Proposer::propose`], but waits up to `linger` for other commands to share the Raft
    /// entry. The wait ends early if another command is due or the entry is full. Dropping the future withdraws the
    /// command if it is still queued.
    pub async fn propose_lingering(&self, command: Bytes, linger: Duration) -> Result<Bytes, ProposeError> {
        self.propose_within(command, linger, self.options.timeout).await
    }

    /// Proposes a command like [`Proposer::propose_lingering`], but with the given timeout instead of the configured
    /// one.
    pub(crate) async fn propose_within(
        &self,
        command: Bytes,
        linger: Duration,
        timeout: Duration,
    ) -> Result<Bytes, ProposeError> {
        let outcome = self.wait_for(command, linger, timeout).await;
        match &outcome {
            Err(ProposeError::OutcomeUnknown { .. }) => self.metrics.proposals_unknown.inc(),
            Err(error) if error.is_backpressure() => self.metrics.proposals_rejected.inc(),
            Ok(_) | Err(_) => {}
        }
        outcome
    }

    async fn wait_for(&self, command: Bytes, linger: Duration, max: Duration) -> Result<Bytes, ProposeError> {
        self.space.check()?;
        let (ticket, response) = self.queue.push(command, linger)?;
        match timeout(max, response).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Err(unknown("the group ended")),
            Err(_) if self.queue.cancel(ticket) => Err(ProposeError::TimedOut { waited: max }),
            Err(_) => Err(unknown(&format!("no answer within {max:?}"))),
        }
    }

    /// Stops proposing until the returned guard is dropped. Commands are still accepted into the queue.
    pub(crate) fn pause(&self) -> ProposalPause {
        self.queue.hold(true);
        ProposalPause { queue: Arc::clone(&self.queue) }
    }

    /// Stops accepting commands. Queued commands are still proposed.
    pub(crate) fn close(&self) {
        self.queue.close();
    }
}

/// A guard that pauses proposals until it is dropped.
#[derive(Debug)]
pub(crate) struct ProposalPause {
    queue: Arc<Queue>,
}

impl ProposalPause {
    /// Waits until all entries in flight have completed.
    pub(crate) async fn wait_in_flight(&self) {
        self.queue.settled().await;
    }
}

impl Drop for ProposalPause {
    fn drop(&mut self) {
        self.queue.hold(false);
    }
}

fn unknown(reason: &str) -> ProposeError {
    ProposeError::OutcomeUnknown { reason: reason.to_owned() }
}

/// The background task of a proposer.
struct Worker {
    proposer: Proposer,
    core: RaftHandle,
    clock: Arc<dyn Clock>,
}

impl Worker {
    async fn run(self) {
        let queue = &self.proposer.queue;
        let mut metrics = self.core.raft.data_metrics();
        let mut is_running = true;
        let mut in_flight = FuturesUnordered::new();
        loop {
            let awaits_quorum = is_running && metrics.peek(RaftHandle::awaits_quorum);
            let mut wait = None;
            while !awaits_quorum && in_flight.len() < self.proposer.options.in_flight_max {
                match queue.next() {
                    Next::Propose(batch) => in_flight.push(self.submit(batch)),
                    Next::Wait(left) => {
                        wait = Some(left);
                        break;
                    }
                    Next::Idle => break,
                }
            }

            if in_flight.is_empty() && queue.is_done() {
                return;
            }
            tokio::select! {
                Some(()) = in_flight.next(), if !in_flight.is_empty() => {}
                () = queue.pushed(), if in_flight.len() < self.proposer.options.in_flight_max => {}
                () = sleep(wait.unwrap_or_default()), if wait.is_some() => {}
                changed = metrics.changed(), if awaits_quorum => is_running = changed.is_ok(),
            }
        }
    }

    /// Proposes one entry and delivers the results to the callers.
    async fn submit(&self, batch: Vec<PendingCommand>) {
        let mut commands = Vec::with_capacity(batch.len());
        let mut callers = Vec::with_capacity(batch.len());
        for waiting in batch {
            commands.push(waiting.command);
            callers.push(waiting.response);
        }

        let started = self.clock.monotonic();
        match self.write(commands).await {
            Ok(Responses(responses)) => {
                for (caller, response) in callers.into_iter().zip(responses) {
                    // The caller may have stopped waiting.
                    drop(caller.send(Ok(response)));
                }
            }
            Err(error) => fail_all(callers, &error),
        }

        self.proposer.queue.complete_entry();
        let took = self.clock.monotonic().saturating_sub(started);
        self.proposer.metrics.proposal_seconds.observe(took.as_secs_f64());
    }

    async fn write(&self, commands: Vec<Bytes>) -> Result<Responses, ProposeError> {
        let bytes = commands_record_len(commands.iter().map(Bytes::len));
        let _reservation = self.proposer.space.reserve(bytes as u64).await?;
        let imports = self.core.machine.imports_begun();
        let is_overwriting_final = self.core.is_overwriting_final();

        let (responder, outcome) = ProgressResponder::complete_only();
        let sent = self.core.raft.client_write_ff(Commands(commands), Some(responder)).await;
        self.proposer.metrics.entries.inc();
        sent.map_err(|fatal| ProposeError::Stopped { reason: fatal.to_string() })?;

        match outcome.await.map_err(|_| unknown("Raft stopped on this replica"))? {
            Ok(written) => Ok(written.data),
            Err(ClientWriteError::LogEntryDiscarded(_)) if self.core.machine.imports_begun() != imports => {
                Err(unknown("a snapshot replaced the log meanwhile"))
            }
            Err(ClientWriteError::LogEntryDiscarded(_)) if !is_overwriting_final => {
                Err(unknown("a later leader has overwritten it on this node"))
            }
            Err(ClientWriteError::ForwardToLeader(to) | ClientWriteError::LogEntryDiscarded(to)) => {
                Err(ProposeError::NotLeader { leader: to.leader_id })
            }
            Err(error) => Err(unknown(&error.to_string())),
        }
    }
}

fn fail_all(callers: Vec<oneshot::Sender<Result<Bytes, ProposeError>>>, error: &ProposeError) {
    for caller in callers {
        drop(caller.send(Err(error.clone())));
    }
}

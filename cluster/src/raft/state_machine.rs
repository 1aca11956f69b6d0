//! A state machine behind the port, with how far it has come: applied, checkpointed, installed.
//!
//! Invariant: one lock is held while entries are applied and while a checkpoint is captured, so the position that a checkpoint
//! carries is that of its content. Async threads never wait for it.

use std::sync::Arc;

use bytes::Bytes;
use openraft::storage::SnapshotMeta;
use openraft::{BasicNode, EntryPayload, StoredMembership};
use parking_lot::Mutex;
use pharos_model::{Clock, NodeId};
use pharos_wal::entry;
use tokio::sync::watch;

use super::TypeConfig;
use super::arrival::Arrival;
use super::codec::{AppliedState, from_log_id, to_log_id};
use super::config::{Commands, Responses};
use crate::metrics::RaftMetrics;
use crate::state_machine::{CheckpointError, Export, StateMachine};

pub(super) type RaftEntry = openraft::Entry<TypeConfig>;
pub(super) type LogId = openraft::LogId<NodeId>;
pub(super) type Meta = SnapshotMeta<NodeId, BasicNode>;

/// Up to this many bytes of commands are applied on the async thread: some 6,000 samples, half a millisecond. Handing one scrape's to
/// another thread costs about what applying them does.
const APPLY_INLINE_BYTES_MAX: usize = 32 << 10;

/// Index of the newest entry that is on disk in the state machine, or why no more can be written.
pub(crate) type DurableIndex = Result<Option<u64>, String>;

/// One group's state machine. [`super::RaftStateMachineAdapter`] is what the library holds.
pub(crate) struct StateMachineDriver {
    port: Arc<dyn StateMachine>,
    /// Held while the store's files are written as a whole; false once they may belong to another replica.
    open: Mutex<bool>,
    applied: Mutex<AppliedState>,
    /// Held for moments.
    saved: Mutex<Saved>,
    /// Told when entries are applied, before their proposers are answered.
    progress: watch::Sender<Option<entry::LogId>>,
    covered: watch::Sender<DurableIndex>,
    /// Snapshots taken in.
    install_count: watch::Sender<u64>,
    metrics: RaftMetrics,
    clock: Arc<dyn Clock>,
}

/// What is known of checkpoints.
struct Saved {
    /// The last checkpoint, as the library knows it.
    snapshot: Option<Meta>,
    /// A checkpoint that the library does not know yet.
    unreported: Option<Meta>,
    checkpoints: Checkpoints,
}

/// A state machine's copy with its position, for another node.
pub(crate) struct SnapshotCopy {
    pub state: AppliedState,
    pub export: Arc<dyn Export>,
}

/// Up to where the two newest checkpoints go. The older one is what is left if the newer is damaged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Checkpoints {
    /// `None` where there is none, or it is not known how far it goes.
    pub older: Option<LogId>,
    pub newest: Option<LogId>,
}

impl StateMachineDriver {
    /// `restored` is what the state machine's last checkpoint carried.
    pub(crate) fn new(
        port: Arc<dyn StateMachine>,
        restored: Option<AppliedState>,
        metrics: RaftMetrics,
        clock: Arc<dyn Clock>,
    ) -> Arc<Self> {
        let snapshot = restored.as_ref().map(meta);
        let applied = restored.unwrap_or_default();
        let checkpoints = Checkpoints { older: None, newest: applied.applied };
        Arc::new(Self {
            port,
            open: Mutex::new(true),
            progress: watch::Sender::new(applied.applied.as_ref().map(to_log_id)),
            covered: watch::Sender::new(Ok(applied.applied.map(|id| id.index))),
            applied: Mutex::new(applied),
            saved: Mutex::new(Saved { snapshot, unreported: None, checkpoints }),
            install_count: watch::Sender::new(0),
            metrics,
            clock,
        })
    }

    /// The newest entry that is applied.
    pub(crate) fn applied(&self) -> Option<LogId> {
        (*self.progress.borrow()).map(from_log_id)
    }

    pub(crate) fn checkpoints(&self) -> Checkpoints {
        self.saved.lock().checkpoints
    }

    /// Changes with every entry that is applied.
    pub(crate) fn progress(&self) -> watch::Receiver<Option<entry::LogId>> {
        self.progress.subscribe()
    }

    pub(super) fn covered(&self) -> watch::Receiver<DurableIndex> {
        self.covered.subscribe()
    }

    /// Counts the snapshots taken in: what they cover was applied without anybody being answered.
    pub(crate) fn install_count(&self) -> u64 {
        *self.install_count.borrow()
    }

    /// Returns when other snapshots were taken in than `known`.
    pub(crate) async fn installed(&self, known: u64) {
        // Its sender is held here.
        drop(self.install_count.subscribe().wait_for(|installs| *installs != known).await);
    }

    /// Applies entries in order; those that the state machine holds already are skipped.
    pub(crate) fn apply(&self, entries: Vec<RaftEntry>) -> Vec<Responses> {
        let started = self.clock.monotonic();
        let mut applied = self.applied.lock();
        let answers = entries.into_iter().map(|entry| Responses(self.apply_one(&mut applied, entry))).collect();
        self.progress.send_replace(applied.applied.as_ref().map(to_log_id));
        drop(applied);
        self.metrics.apply_seconds.observe(self.clock.monotonic().saturating_sub(started).as_secs_f64());
        answers
    }

    /// Whether applying entries on an async thread holds nobody else up.
    pub(super) fn applies_at_once(&self, entries: &[RaftEntry]) -> bool {
        // Held for long while a checkpoint is captured.
        let is_free = self.applied.try_lock().is_some();
        is_free
            && entries.iter().map(|entry| bytes(commands(entry))).sum::<usize>() <= APPLY_INLINE_BYTES_MAX
            && entries.iter().all(|entry| self.port.applies_at_once(commands(entry)))
    }

    fn apply_one(&self, state: &mut AppliedState, entry: RaftEntry) -> Vec<Bytes> {
        if Some(entry.log_id) <= state.applied {
            return Vec::new();
        }
        state.applied = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Blank => Vec::new(),
            EntryPayload::Normal(Commands(commands)) => {
                let answers = self.port.apply(&commands);
                assert_eq!(answers.len(), commands.len(), "a state machine answers every command");
                answers
            }
            EntryPayload::Membership(membership) => {
                state.membership = StoredMembership::new(Some(entry.log_id), membership);
                Vec::new()
            }
        }
    }

    /// Makes everything applied durable and returns up to where. Blocks; entries are applied meanwhile but for the capture.
    pub(crate) fn checkpoint(&self) -> Result<Option<LogId>, CheckpointError> {
        let started = self.clock.monotonic();
        let open = self.open.lock();
        if !*open {
            return Err(CheckpointError::Closed);
        }
        let state = self.applied.lock();
        let applied = state.clone();
        let captured = self.port.begin_checkpoint(applied.encode());
        drop(state);
        if let Err(error) = captured.and_then(|finish| finish()) {
            self.metrics.checkpoints_failed.inc();
            return Err(error);
        }
        self.metrics.checkpoints.inc();
        self.metrics.checkpoint_seconds.observe(self.clock.monotonic().saturating_sub(started).as_secs_f64());
        {
            let mut saved = self.saved.lock();
            saved.unreported = Some(meta(&applied));
            saved.checkpoints = Checkpoints { older: saved.checkpoints.newest, newest: applied.applied };
        }
        self.set_durable(applied.applied);
        Ok(applied.applied)
    }

    /// Returns when nothing writes to the store any more: its files may be removed, and another replica may have them.
    /// Blocks while a checkpoint is made.
    pub(crate) fn close(&self) {
        *self.open.lock() = false;
    }

    /// A copy of everything applied, with its position.
    pub(super) fn export(&self) -> Result<SnapshotCopy, CheckpointError> {
        let applied = self.applied.lock();
        Ok(SnapshotCopy { state: applied.clone(), export: self.port.export()?.into() })
    }

    /// Begins to receive a copy whose position is `state`. Blocks.
    pub(crate) fn begin_arrival(&self, state: AppliedState) -> Result<Arrival, CheckpointError> {
        Ok(Arrival::new(state, Arc::clone(&self.port).import()?))
    }

    pub(super) fn install(&self, meta: &Meta, arrival: Arrival) -> Result<(), CheckpointError> {
        let open = self.open.lock();
        if !*open {
            return Err(CheckpointError::Closed);
        }
        let mut state = self.applied.lock();
        let position = arrival.install()?;
        let applied = position.applied;
        *state = position;
        // Older ones belong to another log.
        let checkpoints = Checkpoints { older: applied, newest: applied };
        *self.saved.lock() = Saved { snapshot: Some(meta.clone()), unreported: None, checkpoints };
        self.install_count.send_modify(|installs| *installs += 1);
        self.progress.send_replace(applied.as_ref().map(to_log_id));
        self.set_durable(applied);
        Ok(())
    }

    /// The newest entry that is applied, with the membership at that point.
    pub(super) fn applied_state(&self) -> AppliedState {
        self.applied.lock().clone()
    }

    /// The last checkpoint that the library knows.
    pub(super) fn reported_checkpoint(&self) -> Option<Meta> {
        self.saved.lock().snapshot.clone()
    }

    pub(super) fn has_unreported_checkpoint(&self) -> bool {
        self.saved.lock().unreported.is_some()
    }

    /// The newest checkpoint, which the library knows from now on.
    pub(super) fn report_checkpoint(&self) -> Meta {
        let mut saved = self.saved.lock();
        let fresh = saved.unreported.take();
        let meta = fresh.or_else(|| saved.snapshot.clone()).expect("a checkpoint was made or taken in");
        saved.snapshot = Some(meta.clone());
        meta
    }

    /// Nothing becomes durable any more.
    pub(super) fn set_failed(&self, reason: String) {
        drop(self.covered.send_replace(Err(reason)));
    }

    fn set_durable(&self, upto: Option<LogId>) {
        self.covered.send_modify(|covered| {
            if let Ok(covered) = covered {
                *covered = upto.map(|id| id.index).max(*covered);
            }
        });
    }
}

/// The snapshot's name follows from what it covers.
pub(super) fn meta(applied: &AppliedState) -> Meta {
    let id = applied.applied.map_or_else(|| "empty".to_owned(), |id| id.to_string());
    SnapshotMeta { last_log_id: applied.applied, last_membership: applied.membership.clone(), snapshot_id: id }
}

fn commands(entry: &RaftEntry) -> &[Bytes] {
    match &entry.payload {
        EntryPayload::Normal(Commands(commands)) => commands,
        EntryPayload::Blank | EntryPayload::Membership(_) => &[],
    }
}

fn bytes(commands: &[Bytes]) -> usize {
    commands.iter().map(Bytes::len).sum()
}

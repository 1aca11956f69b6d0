//! Drives a `StateMachine` and tracks its progress: what is applied, checkpointed and installed.
//!
//! Invariant: the same lock is held while entries are applied and while a checkpoint is captured, so a checkpoint's
//! position matches its content. Async threads never wait for that lock.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use openraft::EntryPayload;
use parking_lot::Mutex;
use pharos_model::Clock;
use pharos_wal::entry;
use pharos_watch::Latest;
use tokio::sync::watch;

use super::arrival::IncomingSnapshot;
use super::codec::{AppliedState, from_log_id, to_log_id};
use super::config::{Commands, Responses};
use super::{LogId, RaftEntry, StoredMembership, TypeConfig};
use crate::log_hash::{HashMark, HashMarks, next_hash};
use crate::metrics::RaftMetrics;
use crate::state_machine::{CheckpointError, Export, StateMachine};

pub(super) type Meta = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;

/// Commands up to this size are applied on the async thread. That is about 6,000 samples, or half a millisecond.
/// Handing one scrape to another thread costs about as much as applying it.
const APPLY_INLINE_BYTES_MAX: usize = 32 << 10;

/// Index of the newest entry that is durable in the state machine, or the reason why nothing more can be written.
pub(crate) type DurableIndex = Result<Option<u64>, String>;

/// The driver of one group's state machine. Openraft holds it through [`super::RaftStateMachineAdapter`].
pub(crate) struct StateMachineDriver {
    port: Arc<dyn StateMachine>,
    /// Whether the driver may still write to the store's files. It is false once those files may belong to another
    /// replica. The lock is held while a checkpoint or snapshot rewrites them.
    open: Mutex<bool>,
    applied: Mutex<AppliedState>,
    /// The recent hashes. The lock is held only briefly.
    marks: Mutex<HashMarks>,
    /// The positions of the checkpoints. The lock is held only briefly.
    saved: Mutex<Saved>,
    /// The id of the newest applied entry. It is updated before the proposers of the entries receive their results.
    progress: watch::Sender<Option<entry::LogId>>,
    covered: watch::Sender<DurableIndex>,
    imports_begun: AtomicU64,
    metrics: RaftMetrics,
    clock: Arc<dyn Clock>,
}

/// The state of a group's checkpoints.
struct Saved {
    /// The last checkpoint that was reported to openraft.
    snapshot: Option<Meta>,
    /// A checkpoint that has not been reported to openraft yet.
    unreported: Option<Meta>,
    checkpoints: Checkpoints,
}

/// An export of a state machine with its position, to be sent to another node.
pub(crate) struct SnapshotCopy {
    pub state: AppliedState,
    pub export: Arc<dyn Export>,
}

/// The positions of the two newest checkpoints. The older one is the fallback if the newer one is corrupt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Checkpoints {
    /// The position of the second newest checkpoint, or `None` if there is none or its position is unknown.
    pub older: Option<LogId>,
    pub newest: Option<LogId>,
}

impl StateMachineDriver {
    /// Creates a driver. `restored` is the Raft state that was stored with the state machine's last checkpoint.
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
            marks: Mutex::new(first_marks(&applied)),
            applied: Mutex::new(applied),
            saved: Mutex::new(Saved { snapshot, unreported: None, checkpoints }),
            imports_begun: AtomicU64::new(0),
            metrics,
            clock,
        })
    }

    /// Returns the id of the newest applied entry.
    pub(crate) fn applied(&self) -> Option<LogId> {
        self.progress.latest().map(from_log_id)
    }

    pub(crate) fn state_machine(&self) -> Arc<dyn StateMachine> {
        Arc::clone(&self.port)
    }

    pub(crate) fn hash_marks(&self) -> Vec<HashMark> {
        self.marks.lock().list()
    }

    pub(crate) fn checkpoints(&self) -> Checkpoints {
        self.saved.lock().checkpoints
    }

    /// Returns a watch on the id of the newest applied entry.
    pub(crate) fn progress(&self) -> watch::Receiver<Option<entry::LogId>> {
        self.progress.subscribe()
    }

    pub(super) fn covered(&self) -> watch::Receiver<DurableIndex> {
        self.covered.subscribe()
    }

    /// Returns how many snapshots have begun to arrive. Entries that a snapshot covers take effect without their
    /// proposers receiving a result.
    pub(crate) fn imports_begun(&self) -> u64 {
        self.imports_begun.load(Ordering::SeqCst)
    }

    /// Applies entries in order, skipping those that the state machine already has.
    pub(crate) fn apply(&self, entries: Vec<RaftEntry>) -> Vec<Responses> {
        let started = self.clock.monotonic();
        let mut applied = self.applied.lock();
        let responses = entries.into_iter().map(|entry| Responses(self.apply_one(&mut applied, entry))).collect();
        self.progress.send_replace(applied.applied.as_ref().map(to_log_id));
        drop(applied);
        self.metrics.apply_seconds.observe(self.clock.monotonic().saturating_sub(started).as_secs_f64());
        responses
    }

    /// Returns whether the entries can be applied on an async thread without blocking other tasks.
    pub(super) fn applies_at_once(&self, entries: &[RaftEntry]) -> bool {
        // The lock is held for a long time while a checkpoint is captured.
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
        let has_commands = matches!(entry.payload, EntryPayload::Normal(_));
        state.hash = next_hash(state.hash, to_log_id(&entry.log_id), has_commands.then(|| commands(&entry)));
        if let Some(hash) = state.hash {
            self.marks.lock().record(HashMark(entry.log_id.index, hash));
        }

        match entry.payload {
            EntryPayload::Blank => Vec::new(),
            EntryPayload::Normal(Commands(commands)) if commands.is_empty() => Vec::new(),
            EntryPayload::Normal(Commands(commands)) => {
                let responses = self.port.apply(&commands);
                assert_eq!(responses.len(), commands.len(), "a state machine answers every command");
                responses
            }
            EntryPayload::Membership(membership) => {
                state.membership = StoredMembership::new(Some(entry.log_id), membership);
                Vec::new()
            }
        }
    }

    /// Makes everything that has been applied durable, and returns that position. Blocks. Entries can be applied
    /// concurrently, except while the state is captured.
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

    /// Ends all writes to the store, after which its files may be removed or used by another replica. Blocks while a
    /// checkpoint is in progress.
    pub(crate) fn close(&self) {
        *self.open.lock() = false;
    }

    /// Exports everything that has been applied, with its position.
    pub(crate) fn export(&self) -> Result<SnapshotCopy, CheckpointError> {
        let applied = self.applied.lock();
        Ok(SnapshotCopy { state: applied.clone(), export: self.port.export()?.into() })
    }

    /// Starts to receive a snapshot whose position is `state`. Blocks.
    pub(crate) fn begin_snapshot_import(&self, state: AppliedState) -> Result<IncomingSnapshot, CheckpointError> {
        self.imports_begun.fetch_add(1, Ordering::SeqCst);
        Ok(IncomingSnapshot::new(state, Arc::clone(&self.port).import()?))
    }

    pub(super) fn install(&self, meta: &Meta, arrival: IncomingSnapshot) -> Result<(), CheckpointError> {
        let open = self.open.lock();
        if !*open {
            return Err(CheckpointError::Closed);
        }
        let mut state = self.applied.lock();
        let position = arrival.install()?;
        let applied = position.applied;
        *self.marks.lock() = first_marks(&position);
        *state = position;
        // Older checkpoints belong to the Raft log that the snapshot has replaced.
        let checkpoints = Checkpoints { older: applied, newest: applied };
        *self.saved.lock() = Saved { snapshot: Some(meta.clone()), unreported: None, checkpoints };
        self.progress.send_replace(applied.as_ref().map(to_log_id));
        self.set_durable(applied);
        Ok(())
    }

    /// Returns the newest applied entry and the membership at that point.
    pub(super) fn applied_state(&self) -> AppliedState {
        self.applied.lock().clone()
    }

    /// Returns the last checkpoint that was reported to openraft.
    pub(super) fn reported_checkpoint(&self) -> Option<Meta> {
        self.saved.lock().snapshot.clone()
    }

    pub(super) fn has_unreported_checkpoint(&self) -> bool {
        self.saved.lock().unreported.is_some()
    }

    /// Returns the newest checkpoint and marks it as reported to openraft.
    pub(super) fn report_checkpoint(&self) -> Meta {
        let mut saved = self.saved.lock();
        let fresh = saved.unreported.take();
        let meta = fresh.or_else(|| saved.snapshot.clone()).expect("a checkpoint was made or taken in");
        saved.snapshot = Some(meta.clone());
        meta
    }

    /// Records that nothing more can become durable.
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

pub(super) fn meta(applied: &AppliedState) -> Meta {
    Meta { last_log_id: applied.applied, last_membership: applied.membership.clone() }
}

fn first_marks(state: &AppliedState) -> HashMarks {
    let mut marks = HashMarks::default();
    if let Some((applied, hash)) = state.applied.zip(state.hash) {
        marks.record(HashMark(applied.index, hash));
    }
    marks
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

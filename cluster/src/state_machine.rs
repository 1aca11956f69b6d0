//! The interface to the state that a group replicates.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;

/// Maximum size of a received snapshot of the metadata.
const COLLECTED_BYTES_MAX: usize = 1 << 30;

/// Writes out the state that [`StateMachine::begin_checkpoint`] captured. It runs on a blocking thread, concurrently
/// with applying entries.
pub type FinishCheckpoint = Box<dyn FnOnce() -> Result<(), CheckpointError> + Send>;

/// The state that a group replicates. There are two implementations: a partition's store (in the node crate) and the
/// metadata ([`crate::meta`]). Applying, capturing a checkpoint and installing a snapshot never overlap, and
/// [`StateMachine::export`] is called only between them.
pub trait StateMachine: Send + Sync + 'static {
    /// Applies the commands of one committed entry in order and returns one result for each. The outcome must depend
    /// only on the state and the commands, so that replicas agree. It cannot fail, because the entry is already
    /// committed.
    fn apply(&self, commands: &[Bytes]) -> Vec<Bytes>;

    /// Returns whether the commands can be applied immediately, without blocking and in time proportional to their size
    /// (about a microsecond per 64 bytes). Otherwise they are applied on a blocking thread, so that heartbeats are not
    /// delayed.
    fn applies_at_once(&self, commands: &[Bytes]) -> bool {
        let _ = commands;
        true
    }

    /// Returns the test for commands that must stay applied after a crash, even on a node that then has no quorum. Each
    /// costs a second sync before it is applied.
    fn irrevocable_commands(&self) -> Option<fn(&[u8]) -> bool> {
        None
    }

    /// Returns whether to continue without commands that are lost and that no other node has. Otherwise the node does
    /// not start.
    fn tolerates_lost_commands(&self) -> bool {
        false
    }

    /// Estimates the size of a checkpoint without blocking. A small state machine may return 0.
    fn checkpoint_bytes(&self) -> u64 {
        0
    }

    /// Returns the memory that the state needs on each replica, without blocking. The controller balances it.
    fn memory_bytes(&self) -> u64 {
        0
    }

    /// Captures everything applied so far together with `raft_state` (opaque, at most a few KiB). Returns a closure
    /// that makes both durable atomically.
    ///
    /// Once that closure has returned `Ok`, the state machine must return `raft_state` when it is next opened. If this
    /// checkpoint is corrupt by then, it must return that of the previous checkpoint; the Raft log is retained back to
    /// there.
    ///
    /// No entries are applied during the capture, so it should be short. An implementation that cannot split the work
    /// does all of it here.
    fn begin_checkpoint(&self, raft_state: Bytes) -> Result<FinishCheckpoint, CheckpointError>;

    /// Returns a snapshot of everything applied, to be sent to another node.
    fn export(&self) -> Result<Box<dyn Export>, CheckpointError>;

    /// Starts to receive a snapshot, alongside the current state.
    fn import(self: Arc<Self>) -> Result<Box<dyn Import>, CheckpointError>;
}

/// A point-in-time snapshot of a state machine, which can be read while entries are applied.
pub trait Export: Send + Sync {
    /// Returns the piece with the zero-based index `number`, or `None` after the last piece. Repeated calls return the
    /// same pieces. Blocks.
    fn piece(&self, number: usize) -> Result<Option<Bytes>, CheckpointError>;

    /// Describes the data that the disk has lost among the pieces read so far, if any.
    fn damage(&self) -> Option<String> {
        None
    }
}

/// A snapshot that is being received. The state machine is unaffected until it is installed, and dropping the import
/// before that leaves nothing behind. All methods block.
pub trait Import: Send {
    /// Appends the next bytes of the snapshot, which may be split at any point.
    fn write(&mut self, bytes: &[u8]) -> Result<(), CheckpointError>;

    /// Validates the complete snapshot, so that only a disk error can make the installation fail.
    fn finish(&mut self) -> Result<(), CheckpointError>;

    /// Replaces the whole state with the finished snapshot, and makes it durable atomically together with `raft_state`.
    fn install(self: Box<Self>, raft_state: Bytes) -> Result<(), CheckpointError>;
}

/// A single-piece snapshot, for a small state machine.
impl Export for Bytes {
    fn piece(&self, number: usize) -> Result<Option<Bytes>, CheckpointError> {
        Ok((number == 0).then(|| self.clone()))
    }
}

/// Collects a snapshot in memory, for a small state machine.
pub(crate) struct Collected<F> {
    bytes: Vec<u8>,
    install: F,
}

impl<F: FnOnce(&[u8], Bytes) -> Result<(), CheckpointError> + Send + 'static> Collected<F> {
    /// Creates an import that passes the snapshot and the group's Raft state to `install`.
    pub(crate) fn import(install: F) -> Box<dyn Import> {
        Box::new(Self { bytes: Vec::new(), install })
    }
}

impl<F: FnOnce(&[u8], Bytes) -> Result<(), CheckpointError> + Send> Import for Collected<F> {
    fn write(&mut self, bytes: &[u8]) -> Result<(), CheckpointError> {
        if self.bytes.len() + bytes.len() > COLLECTED_BYTES_MAX {
            return Err(CheckpointError::Damaged { reason: format!("it has more than {COLLECTED_BYTES_MAX} bytes") });
        }
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    fn finish(&mut self) -> Result<(), CheckpointError> {
        Ok(())
    }

    fn install(self: Box<Self>, raft_state: Bytes) -> Result<(), CheckpointError> {
        (self.install)(&self.bytes, raft_state)
    }
}

/// The reason why a checkpoint, an export or an import failed. The group continues with its current state and the Raft
/// log is retained, except after [`CheckpointError::Lost`].
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    #[error("cannot write a checkpoint")]
    Io(#[from] std::io::Error),
    #[error("checkpoint or Raft snapshot is damaged: {reason}")]
    Damaged { reason: String },
    #[error("{} has version {version}, which this release cannot read: start the newer release again", path.display())]
    Version { path: PathBuf, version: u32 },
    /// The replica has been closed. Its files may already belong to a new replica.
    #[error("the replica is closed")]
    Closed,
    #[error("cannot make a checkpoint")]
    Store(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// A sync failed, so the store may have lost data and the node must shut down. The next start rewrites the lost
    /// data from the WAL.
    #[error("fsync before a checkpoint failed")]
    Lost(#[source] Box<dyn std::error::Error + Send + Sync>),
}

//! Saves a partition as a checkpoint, and sends and installs it as a Raft snapshot.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::RwLockWriteGuard;

use super::capture::Capture;
use super::checkpoint_store::{self, CheckpointName};
use super::{Export, Import, Partition, Recorder, RecordingBudget};
use crate::chunk::files::ChunkFileList;

/// The reason why a checkpoint was not written or a Raft snapshot was not installed. The partition is unchanged and
/// remains usable, except after `Sync`.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    #[error("cannot write chunk files")]
    Chunks(#[source] io::Error),
    /// Written chunks may be lost, so no checkpoint can be made until the partition is reopened.
    #[error("fsync of chunk files failed")]
    Sync(#[source] io::Error),
    #[error("cannot write the checkpoint file")]
    Write(#[source] io::Error),
    #[error("cannot install the Raft snapshot")]
    Install(#[source] io::Error),
    #[error("a Raft snapshot replaced the replica during the checkpoint")]
    Replaced,
}

/// A point-in-time capture of a partition, to be saved as a checkpoint.
#[derive(Debug)]
pub struct CheckpointCapture {
    pub(super) heads: Capture,
    segments: ChunkFileList,
    first_segment: u32,
    chunks_dir: PathBuf,
    name: CheckpointName,
}

impl Partition {
    /// Captures and saves a checkpoint, which makes all applied commands durable together with `raft_state`.
    /// [`Self::open`] returns that state.
    pub fn checkpoint(&self, raft_state: &[u8]) -> Result<(), CheckpointError> {
        self.begin_checkpoint(raft_state).and_then(|capture| self.save_checkpoint(capture))
    }

    /// Captures the current state, which is the short first phase of a checkpoint. The caller must not apply commands
    /// during this call, but readers continue.
    pub fn begin_checkpoint(&self, raft_state: &[u8]) -> Result<CheckpointCapture, CheckpointError> {
        let name = self.store.lock().next_name();
        let mut state = self.state.write();
        let flushed = state.flush(&*self.files);
        self.record_flush(&state, &flushed);
        if let Err(error) = flushed {
            self.metrics.counters().failed_checkpoints.inc();
            return Err(CheckpointError::Chunks(error));
        }
        state.optimize();
        let state = RwLockWriteGuard::downgrade(state);
        Ok(CheckpointCapture {
            heads: self.capture(&state, raft_state, Vec::new(), self.copies.charge(self.capture_bytes())),
            segments: state.files.list().clone(),
            first_segment: checkpoint_store::first_segment(&state),
            chunks_dir: state.files.dir().to_owned(),
            name,
        })
    }

    /// Encodes a capture and writes it to disk, which is the second phase of a checkpoint. Commands may be applied concurrently. After
    /// it succeeds, the Raft log before the capture is no longer needed.
    pub fn save_checkpoint(&self, capture: CheckpointCapture) -> Result<(), CheckpointError> {
        let result = self.write_checkpoint(capture);
        let counters = self.metrics.counters();
        if result.is_ok() {
            counters.checkpoints.inc()
        } else {
            counters.failed_checkpoints.inc()
        }
        result
    }

    fn write_checkpoint(&self, capture: CheckpointCapture) -> Result<(), CheckpointError> {
        let (bytes, _charge) = capture.heads.encode();
        let mut store = self.store.lock();
        if !store.is_current(capture.name) {
            return Err(CheckpointError::Replaced);
        }
        // Without a checkpoint, a restart would apply the append again.
        if self.may_differ() {
            store.mark_as_differing().map_err(CheckpointError::Write)?;
        }
        capture.segments.iter().try_for_each(|segment| segment.sync()).map_err(CheckpointError::Sync)?;
        self.files.sync_dir(&capture.chunks_dir).map_err(CheckpointError::Sync)?;
        store.save(capture.name, &bytes, capture.first_segment).map_err(CheckpointError::Write)
    }

    /// Returns a Raft snapshot of the current state, to send to another node.
    pub fn export(&self) -> Export {
        Export::new(self, &self.state.read(), self.copies.charge(self.capture_bytes()))
    }

    /// Returns a Raft snapshot like [`Self::export`], and records the commands that follow it. Also returns the
    /// position of the first of them.
    pub(crate) fn export_and_record(&self, budget: &Arc<RecordingBudget>) -> (Export, u64) {
        let charge = self.copies.charge_in_turn(self.capture_bytes());
        let state = self.state.read();
        let export = Export::new(self, &state, charge);
        let position = self.recorder.start(budget);
        drop(state);
        (export.encoded(), position)
    }

    pub(crate) fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    /// Starts receiving a Raft snapshot that another node exported. The state is unchanged until the snapshot is
    /// installed.
    pub fn import(&self) -> io::Result<Import> {
        self.store.lock().begin_import(self.copies.charge(0))
    }

    /// Replaces the whole state, in memory and on disk, with a fully received Raft snapshot, and makes it durable
    /// together with `raft_state`. On error the state is unchanged.
    pub fn install(&self, import: Import, raft_state: &[u8]) -> Result<(), CheckpointError> {
        let mut store = self.store.lock();
        let state = store.install(import, raft_state).map_err(CheckpointError::Install)?;
        let mut current = self.state.write();
        self.captures.complete(&current);
        *current = state;
        self.may_differ.store(false, Ordering::Relaxed);
        self.removals.fetch_add(1, Ordering::Relaxed);
        self.charged_bytes.store(current.charged_bytes(), Ordering::Relaxed);
        self.change_log.mark_all_changed();
        self.recorder.interrupt();
        drop(current);
        self.unwritten_bytes.store(0, Ordering::Relaxed);
        Ok(())
    }
}

//! An incoming Raft snapshot. All blocking work on it, including discarding it, runs on blocking threads.

use std::fmt;

use tokio::runtime::Handle;

use super::codec::AppliedState;
use crate::state_machine::{CheckpointError, Import};

/// The part of a snapshot that has been received so far, and the position of the complete snapshot.
pub(crate) struct IncomingSnapshot {
    pub(super) state: AppliedState,
    /// The state machine's handle for the received data. It is `Some` until the snapshot is installed or dropped.
    import: Option<Box<dyn Import>>,
}

impl IncomingSnapshot {
    pub(super) fn new(state: AppliedState, import: Box<dyn Import>) -> Self {
        Self { state, import: Some(import) }
    }

    /// Runs `work` on the import, on a blocking thread.
    pub(crate) async fn then(
        mut self,
        work: impl FnOnce(&mut dyn Import) -> Result<(), CheckpointError> + Send + 'static,
    ) -> Result<Self, CheckpointError> {
        let done = pharos_blocking::spawn(move || self.work(work).map(|()| self));
        done.await.map_err(|panicked| CheckpointError::Store(panicked.into()))?
    }

    pub(super) fn work(
        &mut self,
        work: impl FnOnce(&mut dyn Import) -> Result<(), CheckpointError>,
    ) -> Result<(), CheckpointError> {
        work(self.import.as_mut().expect("a copy that has come is there").as_mut())
    }

    /// Replaces the content of the state machine with the snapshot.
    pub(super) fn install(mut self) -> Result<AppliedState, CheckpointError> {
        let import = self.import.take().expect("a copy that has come is there");
        import.install(self.state.encode())?;
        Ok(std::mem::take(&mut self.state))
    }
}

impl Drop for IncomingSnapshot {
    fn drop(&mut self) {
        // Discard the received data on a blocking thread, because that may delete many files.
        if let Some(import) = self.import.take()
            && Handle::try_current().is_ok()
        {
            drop(pharos_blocking::spawn(move || drop(import)));
        }
    }
}

impl fmt::Debug for IncomingSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IncomingSnapshot").field("state", &self.state).finish_non_exhaustive()
    }
}

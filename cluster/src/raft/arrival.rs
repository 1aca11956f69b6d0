//! A copy of a store on its way in. What blocks of it is done on threads of its own, giving it up too.

use std::fmt;

use tokio::runtime::Handle;

use super::codec::AppliedState;
use crate::state_machine::{CheckpointError, Import};

/// As much of a copy as has come, and the position that it has as a whole.
pub(crate) struct Arrival {
    pub(super) state: AppliedState,
    /// There until it is installed or dropped.
    import: Option<Box<dyn Import>>,
}

impl Arrival {
    pub(super) fn new(state: AppliedState, import: Box<dyn Import>) -> Self {
        Self { state, import: Some(import) }
    }

    /// Has something done with the copy.
    pub(crate) async fn then(
        mut self,
        work: impl FnOnce(&mut dyn Import) -> Result<(), CheckpointError> + Send + 'static,
    ) -> Result<Self, CheckpointError> {
        let done = crate::blocking::spawn(move || self.work(work).map(|()| self));
        done.await.map_err(|panicked| CheckpointError::Store(panicked.into()))?
    }

    pub(super) fn work(
        &mut self,
        work: impl FnOnce(&mut dyn Import) -> Result<(), CheckpointError>,
    ) -> Result<(), CheckpointError> {
        work(self.import.as_mut().expect("a copy that has come is there").as_mut())
    }

    /// Replaces what the state machine has.
    pub(super) fn install(mut self) -> Result<AppliedState, CheckpointError> {
        let import = self.import.take().expect("a copy that has come is there");
        import.install(self.state.encode())?;
        Ok(std::mem::take(&mut self.state))
    }
}

impl Drop for Arrival {
    fn drop(&mut self) {
        // Many files may have to go.
        if let Some(import) = self.import.take()
            && Handle::try_current().is_ok()
        {
            drop(crate::blocking::spawn(move || drop(import)));
        }
    }
}

impl fmt::Debug for Arrival {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Arrival").field("state", &self.state).finish_non_exhaustive()
    }
}

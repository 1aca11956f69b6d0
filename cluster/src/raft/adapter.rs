//! Openraft's state machine traits, implemented on top of [`StateMachineDriver`]. Blocking work is moved off the async
//! threads here.

use std::sync::Arc;

use openraft::storage::{RaftSnapshotBuilder, RaftStateMachine, Snapshot};
use openraft::{BasicNode, OptionalSend, StorageError, StorageIOError, StoredMembership};
use pharos_model::NodeId;

use super::TypeConfig;
use super::arrival::IncomingSnapshot;
use super::codec::AppliedState;
use super::config::Responses;
use super::snapshot::SnapshotData;
use super::state_machine::{LogId, Meta, RaftEntry, StateMachineDriver, meta};

type Result<T> = std::result::Result<T, StorageError<NodeId>>;

/// Openraft's handle to a state machine.
#[derive(Clone)]
pub(crate) struct RaftStateMachineAdapter(pub Arc<StateMachineDriver>);

impl RaftStateMachine<TypeConfig> for RaftStateMachineAdapter {
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership<NodeId, BasicNode>)> {
        let AppliedState { applied, membership, .. } = self.0.applied_state();
        Ok((applied, membership))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<Responses>>
    where
        I: IntoIterator<Item = RaftEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<RaftEntry> = entries.into_iter().collect();
        if self.0.applies_at_once(&entries) {
            return Ok(self.0.apply(entries));
        }
        let machine = Arc::clone(&self.0);
        let applied = pharos_blocking::spawn(move || machine.apply(entries)).await;
        applied.map_err(|error| StorageIOError::write_state_machine(&error).into())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<SnapshotData>> {
        Ok(Box::new(SnapshotData::empty()))
    }

    async fn install_snapshot(&mut self, meta: &Meta, snapshot: Box<SnapshotData>) -> Result<()> {
        let machine = Arc::clone(&self.0);
        let meta = meta.clone();
        let signature = meta.signature();
        let installed = pharos_blocking::spawn(move || machine.install(&meta, snapshot.into_arrival(&machine)?)).await;
        let failed = |error: openraft::AnyError| {
            self.0.set_failed(error.to_string());
            StorageError::from(StorageIOError::write_snapshot(Some(signature.clone()), error))
        };
        match installed {
            Ok(installed) => installed.map_err(|error| failed(openraft::AnyError::new(&error))),
            Err(panicked) => Err(failed(openraft::AnyError::new(&panicked))),
        }
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<TypeConfig>>> {
        let meta = self.0.reported_checkpoint();
        Ok(meta.map(|meta| Snapshot { meta, snapshot: Box::new(SnapshotData::live(Arc::clone(&self.0))) }))
    }
}

impl RaftSnapshotBuilder<TypeConfig> for RaftStateMachineAdapter {
    /// Reports the last checkpoint to openraft as a snapshot. [`crate::group`] writes the checkpoint just before this
    /// call, because openraft would treat a failure here as fatal.
    async fn build_snapshot(&mut self) -> Result<Snapshot<TypeConfig>> {
        if !self.0.has_unreported_checkpoint() {
            let machine = Arc::clone(&self.0);
            let failed = |error| StorageError::from(StorageIOError::write_snapshot(None, error));
            match pharos_blocking::spawn(move || machine.checkpoint()).await {
                Ok(Ok(_)) => {}
                Ok(Err(error)) => return Err(failed(openraft::AnyError::new(&error))),
                Err(panicked) => return Err(failed(openraft::AnyError::new(&panicked))),
            }
        }
        let meta = self.0.report_checkpoint();
        Ok(Snapshot { meta, snapshot: Box::new(SnapshotData::live(Arc::clone(&self.0))) })
    }
}

/// Wraps a snapshot received from the leader for openraft to install.
pub(crate) fn received_snapshot(arrival: IncomingSnapshot) -> Snapshot<TypeConfig> {
    Snapshot { meta: meta(&arrival.state), snapshot: Box::new(SnapshotData::received(arrival)) }
}

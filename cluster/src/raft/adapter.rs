//! Openraft's state machine traits, implemented on top of [`StateMachineDriver`]. Blocking work is moved off the async
//! threads here.

use std::io::{Error, Result};
use std::sync::Arc;

use futures::{Stream, TryStreamExt};
use openraft::OptionalSend;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};

use super::arrival::IncomingSnapshot;
use super::codec::AppliedState;
use super::snapshot::SnapshotData;
use super::state_machine::{Meta, StateMachineDriver, meta};
use super::{LogId, RaftEntry, StoredMembership, TypeConfig};

pub(super) type Snapshot = openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotData>;

/// Openraft's handle to a state machine.
#[derive(Clone)]
pub(crate) struct RaftStateMachineAdapter(pub Arc<StateMachineDriver>);

impl RaftStateMachine<TypeConfig> for RaftStateMachineAdapter {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership)> {
        let AppliedState { applied, membership, .. } = self.0.applied_state();
        Ok((applied, membership))
    }

    async fn apply<S>(&mut self, entries: S) -> Result<()>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let (entries, responders): (Vec<RaftEntry>, Vec<_>) = entries.try_collect().await?;

        let responses = if self.0.applies_at_once(&entries) {
            self.0.apply(entries)
        } else {
            let machine = Arc::clone(&self.0);
            pharos_blocking::spawn(move || machine.apply(entries)).await.map_err(Error::other)?
        };

        for (responder, response) in responders.into_iter().zip(responses) {
            if let Some(responder) = responder {
                responder.send(response);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &Meta, snapshot: SnapshotData) -> Result<()> {
        let machine = Arc::clone(&self.0);
        let meta = meta.clone();
        let installed = pharos_blocking::spawn(move || machine.install(&meta, snapshot.into_arrival(&machine)?)).await;
        let installed = installed.map_err(Error::other).and_then(|installed| installed.map_err(Error::other));
        installed.inspect_err(|error| self.0.set_failed(error.to_string()))
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>> {
        let meta = self.0.reported_checkpoint();
        Ok(meta.map(|meta| Snapshot { meta, snapshot: SnapshotData::live(Arc::clone(&self.0)) }))
    }
}

impl RaftSnapshotBuilder<TypeConfig> for RaftStateMachineAdapter {
    type SnapshotData = SnapshotData;

    /// Reports the last checkpoint to openraft as a snapshot. [`crate::group`] writes the checkpoint just before this
    /// call, because openraft would treat a failure here as fatal.
    async fn build_snapshot(&mut self) -> Result<Snapshot> {
        if !self.0.has_unreported_checkpoint() {
            let machine = Arc::clone(&self.0);
            let saved = pharos_blocking::spawn(move || machine.checkpoint()).await;
            saved.map_err(Error::other)?.map_err(Error::other)?;
        }
        let meta = self.0.report_checkpoint();
        Ok(Snapshot { meta, snapshot: SnapshotData::live(Arc::clone(&self.0)) })
    }
}

/// Wraps a snapshot received from the leader for openraft to install.
pub(crate) fn received_snapshot(arrival: IncomingSnapshot) -> Snapshot {
    Snapshot { meta: meta(&arrival.state), snapshot: SnapshotData::received(arrival) }
}

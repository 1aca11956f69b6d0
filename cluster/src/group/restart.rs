//! Restarts a group that has lost its quorum, as a new [`Generation`] with this node as its only member.
//!
//! The replica applies its whole Raft log and saves the result as the first checkpoint of the new generation, as if it
//! had installed a Raft snapshot. The old log is discarded, so new members never replay its configurations. Every step
//! can be repeated after a crash.

use std::sync::Arc;

use pharos_model::causes::with_causes;
use pharos_model::{Clock, NodeId};
use pharos_wal::GroupLog;
use pharos_wal::entry::{LogId, Vote};
use pharos_watch::Latest;
use tracing::error;

use super::{Group, GroupError, RestoredStateMachine, replay};
use crate::generation::Generation;
use crate::metrics::RaftMetrics;
use crate::raft::{AppliedState, StateMachineDriver, durable};
use crate::state_machine::StateMachine;

/// A replica whose Raft core is not running.
pub(crate) struct StoppedReplica {
    log: GroupLog,
    driver: Arc<StateMachineDriver>,
}

impl Group {
    /// Returns the generation that this replica has reached.
    pub fn generation(&self) -> Generation {
        self.machine.applied().map_or(Generation::FIRST, |id| Generation::of_term(id.leader_id.term))
    }

    /// Returns the replica of a group that has been closed.
    pub(crate) fn stopped(&self) -> StoppedReplica {
        StoppedReplica { log: self.log.clone(), driver: Arc::clone(&self.machine) }
    }
}

impl StoppedReplica {
    pub(crate) fn open(
        log: GroupLog,
        restored: RestoredStateMachine,
        metrics: RaftMetrics,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, GroupError> {
        let state = restored.raft_state.as_deref().map(AppliedState::decode).transpose();
        let state = state.map_err(|_| GroupError::Position { group: log.id() })?;
        Ok(Self { log, driver: StateMachineDriver::new(restored.machine, state, metrics, clock) })
    }

    pub(crate) fn machine(&self) -> Arc<dyn StateMachine> {
        self.driver.state_machine()
    }

    pub(crate) fn applied(&self) -> Option<LogId> {
        self.driver.progress().latest()
    }

    /// Applies the rest of the Raft log, including the entries that are not known to be committed. A follower learns
    /// of a commit only after the write has been acknowledged.
    pub(crate) async fn apply_whole_log(&self) -> Result<(), GroupError> {
        let group = self.log.id();
        let applied = self.driver.applied().map(|id| id.index);
        if let Some(purged) = self.log.gone().map(|id| id.index).filter(|purged| applied < Some(*purged)) {
            if !self.machine().tolerates_lost_commands() {
                return Err(GroupError::CheckpointLost { group, purged, applied });
            }
            error!(%group, "samples that are in neither a checkpoint nor the WAL are lost, the partition is restarted without them");
            return Ok(());
        }
        let from = applied.map_or(0, |applied| applied + 1);
        let Some(last) = self.log.last().map(|id| id.index).filter(|last| *last >= from) else { return Ok(()) };
        let log = self.log.clone();
        let driver = Arc::clone(&self.driver);
        let replayed = pharos_blocking::spawn(move || replay::replay_range(&log, &driver, from, last)).await;
        replayed.map_err(|panicked| GroupError::Apply { group, reason: panicked.to_string() })?.map(drop)
    }

    /// Makes the current state the start of `generation`. Returns the state machine from which to open the group.
    pub(crate) async fn restart(
        self,
        node: NodeId,
        generation: Generation,
    ) -> Result<RestoredStateMachine, GroupError> {
        let group = self.log.id();
        let failed = |reason: String| GroupError::Restart { group, reason };
        let start = self.start_of(generation, node);

        // The vote comes first, because Raft does not allow an entry from a later term than the vote.
        let vote = Vote { term: start.term, node, committed: false };
        let voted = durable(|done| self.log.save_vote(vote, done)).await;
        voted.map_err(|error| failed(error.to_string()))?;

        let raft_state = AppliedState::alone(node, Some(start)).encode();
        let machine = self.machine();
        let state = raft_state.clone();
        let saved = pharos_blocking::spawn(move || machine.begin_checkpoint(state).and_then(|finish| finish())).await;
        saved.map_err(|panicked| failed(panicked.to_string()))?.map_err(|error| failed(with_causes(&error)))?;

        durable(|done| self.log.purge_past_end(start, done)).await.map_err(|error| failed(error.to_string()))?;
        Ok(RestoredStateMachine { machine: self.machine(), raft_state: Some(raft_state) })
    }

    /// Returns the position of the first checkpoint. It follows whatever an earlier attempt has written.
    fn start_of(&self, generation: Generation, node: NodeId) -> LogId {
        let start = generation.start(node);
        let next_term = self.log.hard_state().vote.map_or(0, |vote| vote.term + 1);
        let next_index = self.log.last().map_or(0, |last| last.index + 1);
        LogId { term: start.term.max(next_term), node, index: start.index.max(next_index) }
    }
}

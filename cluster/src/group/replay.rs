//! Replays the Raft log into a state machine when its group is opened.

use std::sync::Arc;

use pharos_wal::GroupLog;
use tracing::error;

use super::{GroupContext, GroupError, RestoredStateMachine, StartMode};
use crate::checkpoint::REPLAY_BATCH_BYTES_MAX;
use crate::raft::{AppliedState, StateMachineDriver, from_entry};

/// Applies all entries that are known to be committed. This runs before the Raft core starts, because openraft would
/// apply the whole backlog in one batch.
pub(super) async fn replay(
    context: &GroupContext,
    log: &GroupLog,
    start: StartMode,
    restored: RestoredStateMachine,
) -> Result<Arc<StateMachineDriver>, GroupError> {
    let group = log.id();
    let state = match &restored.raft_state {
        Some(bytes) => Some(AppliedState::decode(bytes).map_err(|_| GroupError::Position { group })?),
        None => None,
    };

    let applied = state.as_ref().and_then(|state| state.applied).map(|id| id.index);
    let purged = log.gone().map(|id| id.index);
    if let Some(purged) = purged.filter(|_| applied < purged) {
        if start == StartMode::Join || !(context.is_sole)(group) || !restored.machine.tolerates_lost_commands() {
            return Err(GroupError::CheckpointLost { group, purged, applied });
        }
        error!(
            %group,
            checkpoint = applied,
            log_after = purged,
            "samples that are in neither a checkpoint nor the WAL are lost, the partition continues without them. Check the disk"
        );
        return skip_lost_entries(context, log, restored).await;
    }

    let machine = StateMachineDriver::new(restored.machine, state, context.metrics.clone(), Arc::clone(&context.clock));
    let Some(committed) = log.hard_state().committed.map(|id| id.index) else { return Ok(machine) };
    let from = applied.map_or(0, |applied| applied + 1);
    if from > committed {
        return Ok(machine);
    }

    let _permit = context.replays.acquire().await;
    let log = log.clone();
    let replaying = Arc::clone(&machine);
    let replayed = pharos_blocking::spawn(move || replay_range(&log, &replaying, from, committed)).await;
    let entries = replayed.map_err(|panicked| GroupError::Apply { group, reason: panicked.to_string() })??;
    context.metrics.replayed_entries.inc_by(entries);
    Ok(machine)
}

/// Skips to the end of the Raft log and continues with the state machine as it is. Entries after a gap are not applied,
/// because they would mean something different without the missing ones.
async fn skip_lost_entries(
    context: &GroupContext,
    log: &GroupLog,
    restored: RestoredStateMachine,
) -> Result<Arc<StateMachineDriver>, GroupError> {
    let group = log.id();
    let state = AppliedState::alone(context.node_id, log.last());
    let machine =
        StateMachineDriver::new(restored.machine, Some(state), context.metrics.clone(), Arc::clone(&context.clock));
    let saving = Arc::clone(&machine);
    // Without this checkpoint, the next start would also skip the entries that are written from here on.
    let saved = pharos_blocking::spawn(move || saving.checkpoint()).await;
    let saved = saved.map_err(|panicked| GroupError::Apply { group, reason: panicked.to_string() })?;
    saved.map(|_| machine).map_err(|error| GroupError::Apply { group, reason: error.to_string() })
}

pub(super) fn replay_range(
    log: &GroupLog,
    machine: &StateMachineDriver,
    from: u64,
    last: u64,
) -> Result<u64, GroupError> {
    let group = log.id();
    let mut next = from;
    while next <= last {
        let mut entries = Vec::new();
        let mut bytes = 0;
        while next <= last && bytes < REPLAY_BATCH_BYTES_MAX {
            let read = log.read(next, next + 1).map_err(|source| GroupError::Replay { group, source })?;
            let Some(entry) = read.into_iter().next() else { break };
            bytes += entry.payload.bytes();
            entries.push(from_entry(entry).map_err(|error| GroupError::Apply { group, reason: error.to_string() })?);
            next += 1;
        }

        if entries.is_empty() {
            return Err(GroupError::Apply { group, reason: format!("entry {next} is missing from the log") });
        }
        machine.apply(entries);
    }

    Ok(next - from)
}

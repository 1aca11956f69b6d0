//! The interface to the Raft log that stores the state of rule groups, so that any node can continue evaluating them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use pharos_model::TimestampMs;

use super::changes::{CurrentSeries, RECORD_BYTES_MAX, changes, records};
use super::record::{Change, Record, RecordId, ReplicatedGroup, RuleIdentity};
use super::snapshot::ApplyResult;
use super::state::GroupState;

/// A group writes a record at least this often, even without changes, so that a new leader knows which slots were
/// evaluated.
pub(crate) const SLOT_WRITTEN_EACH_MS: i64 = 60_000;

/// The replicated store for the state of rule groups.
#[async_trait]
pub trait StateLog: fmt::Debug + Send + Sync {
    /// Reads a group's state linearizably: the result includes every record that was acknowledged on any node before
    /// the call.
    async fn read(&self, file_key: &str, group: &str) -> Result<Option<Arc<ReplicatedGroup>>, String>;

    /// Returns the group's state on the local replica, which may lag behind.
    fn known(&self, file_key: &str, group: &str) -> Option<Arc<ReplicatedGroup>>;

    /// Writes a record.
    async fn write(&self, file_key: &str, group: &str, record: Record) -> Result<ApplyResult, WriteError>;
}

/// The reason why writing a record produced no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// The record was not written, and further writes will fail for a while.
    #[error("{0}")]
    DiskFull(String),
    /// The record may or may not have been written.
    #[error("{0}")]
    UnknownOutcome(String),
}

/// One group's view of the state log.
#[derive(Clone, Copy, Debug)]
pub struct GroupLog<'a> {
    pub log: &'a dyn StateLog,
    pub file_key: &'a str,
    pub group: &'a str,
}

/// The reason why an evaluation was not committed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum LogError {
    /// The Raft log has a newer record. Either another node has evaluated the group, or an earlier write with an
    /// unknown outcome succeeded.
    Overtaken,
    /// The Raft log accepts no records for a while. The newest record is still one that this node wrote.
    DiskFull {
        reason: String,
        newest: Option<RecordId>,
    },
    Failed(String),
}

impl From<String> for LogError {
    fn from(reason: String) -> Self {
        Self::Failed(reason)
    }
}

impl GroupLog<'_> {
    pub(crate) async fn read(&self) -> Result<Option<Arc<ReplicatedGroup>>, String> {
        self.log.read(self.file_key, self.group).await
    }

    /// Checks that `record_id` is still the group's newest record.
    pub(crate) async fn expect(&self, record_id: Option<RecordId>) -> Result<(), LogError> {
        let newest = self.read().await?.map(|replicated| replicated.record_id);
        if newest == record_id { Ok(()) } else { Err(LogError::Overtaken) }
    }

    /// Commits the differences between `state` at `slot` and the replicated state. Returns the id of the newest record
    /// afterwards.
    pub(crate) async fn keep(
        &self,
        rules: &[RuleIdentity],
        state: &GroupState,
        evaluated: &BTreeMap<usize, CurrentSeries<'_>>,
        slot: TimestampMs,
    ) -> Result<Option<RecordId>, LogError> {
        let (changes, is_due) = {
            let replicated = self.log.known(self.file_key, self.group);
            if replicated.as_ref().map(|replicated| replicated.record_id) != state.record_id {
                return Err(LogError::Overtaken);
            }

            let newest = replicated.as_ref().and_then(|replicated| replicated.slot);
            // A recorded slot from a clock that was ahead is corrected immediately.
            let is_due = newest.is_none_or(|newest| slot < newest || slot - newest >= SLOT_WRITTEN_EACH_MS);
            (changes(replicated.as_deref(), rules, state, evaluated), is_due)
        };

        if changes.is_empty() && !is_due {
            return Ok(state.record_id);
        }
        self.write(state.record_id, slot, changes).await
    }

    /// Removes the group's state, unless another node has written a record after `record_id`.
    pub(crate) async fn forget(&self, record_id: RecordId) -> Result<(), LogError> {
        self.write(Some(record_id), record_id.slot, vec![Change::Forgotten]).await.map(drop)
    }

    async fn write(
        &self,
        before: Option<RecordId>,
        slot: TimestampMs,
        changes: Vec<Change>,
    ) -> Result<Option<RecordId>, LogError> {
        let mut newest = before;
        for record in records(before, slot, changes, RECORD_BYTES_MAX).map_err(|error| error.to_string())? {
            let record_id = record.record_id();
            match self.log.write(self.file_key, self.group, record).await {
                Ok(ApplyResult::Applied) => newest = Some(record_id),
                Ok(ApplyResult::Rejected) => return Err(LogError::Overtaken),
                Ok(ApplyResult::Malformed) => {
                    return Err("the partition's leader cannot decode the record".to_owned().into());
                }
                Err(WriteError::DiskFull(reason)) => return Err(LogError::DiskFull { reason, newest }),
                Err(WriteError::UnknownOutcome(reason)) => return Err(reason.into()),
            }
        }

        Ok(newest)
    }
}

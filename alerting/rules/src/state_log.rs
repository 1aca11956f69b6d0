//! The port to the log that keeps what rule groups are like, whichever node evaluates them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use pharos_model::TimestampMs;

use super::changes::{CurrentSeries, RECORD_BYTES_MAX, changes, records};
use super::record::{Change, Record, RecordId, ReplicatedGroup, RuleIdentity};
use super::snapshot::ApplyResult;
use super::state::GroupState;

/// The log has a record of the group's slot at least this often, so that a new leader knows what was evaluated.
pub(crate) const SLOT_WRITTEN_EACH_MS: i64 = 60_000;

/// What nodes keep together of rule groups.
#[async_trait]
pub trait StateLog: fmt::Debug + Send + Sync {
    /// Whether all nodes know records. Until then nothing is written or read.
    fn is_enabled(&self) -> bool;

    /// What the log says of a group, with everything that was acknowledged before the call on any node.
    async fn read(&self, file_key: &str, group: &str) -> Result<Option<Arc<ReplicatedGroup>>, String>;

    /// What has come to this node of it.
    fn known(&self, file_key: &str, group: &str) -> Option<Arc<ReplicatedGroup>>;

    /// Writes a record.
    async fn write(&self, file_key: &str, group: &str, record: Record) -> Result<ApplyResult, WriteError>;
}

/// Why a record has no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// It is not there, and neither will others be for a while.
    #[error("{0}")]
    DiskFull(String),
    /// It may be there or not.
    #[error("{0}")]
    Unanswered(String),
}

/// The part of the log that is about one group.
#[derive(Clone, Copy, Debug)]
pub struct GroupLog<'a> {
    pub log: &'a dyn StateLog,
    pub file_key: &'a str,
    pub group: &'a str,
}

/// Why an evaluation is not in the log.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum LogError {
    /// Another node has evaluated the group since, or an earlier record of this one is there after all.
    Overtaken,
    /// The log takes no records for a while. The newest one is still this node's.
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

    /// Makes sure that nobody has evaluated the group since a record.
    pub(crate) async fn expect(&self, record_id: Option<RecordId>) -> Result<(), LogError> {
        let newest = self.read().await?.map(|replicated| replicated.record_id);
        if newest == record_id { Ok(()) } else { Err(LogError::Overtaken) }
    }

    /// Writes what the log does not say yet of the state at a slot. Returns the newest record after that.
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
            // A slot of a clock that was ahead is corrected at once.
            let is_due = newest.is_none_or(|newest| slot < newest || slot - newest >= SLOT_WRITTEN_EACH_MS);
            (changes(replicated.as_deref(), rules, state, evaluated), is_due)
        };
        if changes.is_empty() && !is_due {
            return Ok(state.record_id);
        }
        self.write(state.record_id, slot, changes).await
    }

    /// Has the log forget the group, unless somebody evaluates it still.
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
                Ok(ApplyResult::Malformed) => return Err("the record cannot be read by its leader".to_owned().into()),
                Err(WriteError::DiskFull(reason)) => return Err(LogError::DiskFull { reason, newest }),
                Err(WriteError::Unanswered(reason)) => return Err(reason.into()),
            }
        }
        Ok(newest)
    }
}

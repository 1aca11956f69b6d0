//! Recognizes the errors that workers send as text while [`Feature::TypedFailures`](pharos_model::Feature) is not in
//! effect. Releases parse these texts, so they must not change.

use pharos_memory::MemoryError;
use pharos_model::PartitionId;

use super::QueryError;
use crate::placement::WorkerId;

pub(super) const OUTDATED_LAYOUT: &str = "unexpected error: the layouts of tenants changed during the query";

impl QueryError {
    /// Parses the text of a failure of the worker itself.
    pub fn from_worker(worker: WorkerId, reason: String) -> Self {
        if reason.ends_with(OUTDATED_LAYOUT) {
            return Self::OutdatedLayout { worker: Some(worker) };
        }
        match unreadable_partition(&reason) {
            Some(partition) => Self::UnreadableReplica { worker, partition, reason },
            None => Self::Worker { worker, reason },
        }
    }

    /// Parses the text of a failure of the query, which may say that it can never fit into memory.
    pub(crate) fn from_execution_text(text: String) -> Self {
        let limit_bytes = text.split(' ').find_map(|word| word.parse().ok());
        match limit_bytes.map(|limit_bytes| MemoryError::TooMuch { limit_bytes }) {
            Some(error) if error.to_string() == text => error.into(),
            _ => Self::Execution(text),
        }
    }
}

fn unreadable_partition(reason: &str) -> Option<PartitionId> {
    let (subject, _) = reason.split_once(" cannot be read on this node now")?;
    subject.rsplit(' ').next()?.parse().ok().map(PartitionId)
}

//! Deletes series from one partition: from the head through the Raft log, and from data files with a tombstone in the
//! manifest.

use pharos_model::{Matcher, TenantId, TimeRange, TimestampMs};

use crate::manifest::{CommitError, Edit, WriterTerm};
use crate::record::{self, TooManyMatchers};
use crate::seal::{HeadLog, HeadLogError};
use crate::select::PartitionReader;

/// The reason why a deletion failed, possibly partway. Retrying is safe, but does not help if there are too many
/// matchers.
#[derive(Debug, thiserror::Error)]
pub enum DeleteError {
    #[error(transparent)]
    Matchers(#[from] TooManyMatchers),
    #[error(transparent)]
    Head(#[from] HeadLogError),
    #[error(transparent)]
    Files(#[from] CommitError),
}

/// A request to delete the samples in `range` from all series that satisfy the matchers.
#[derive(Clone, Copy, Debug)]
pub struct Deletion<'a> {
    pub tenant: &'a TenantId,
    pub matchers: &'a [Matcher],
    pub range: TimeRange,
}

impl Deletion<'_> {
    /// Runs the deletion, on the partition's leader only. It waits for a seal in progress, because that file has the
    /// head's earlier contents. The manifest gets a new version even if it has no files yet, so that a file written
    /// earlier by a previous leader cannot be committed. No such file exists if the heads have never had a sample, as
    /// after the deletion of the tenant, which may then not get a manifest.
    pub async fn run(
        &self,
        reader: &PartitionReader,
        log: &dyn HeadLog,
        owner: WriterTerm,
        now_ms: TimestampMs,
    ) -> Result<(), DeleteError> {
        let Self { tenant, matchers, range } = *self;
        let command = record::delete_and_remove_series(tenant, matchers, range)?;

        let catalog = reader.catalog();
        let change = catalog.begin_change(tenant).await;
        log.propose(catalog.partition(), command).await?;

        // Every write that precedes the command has been applied by now, and later ones are not to be deleted.
        let partition = reader.partition();
        let has_had_samples = partition.extent(tenant).is_some_and(|extent| extent.max_ts.is_some())
            || !partition.late_generations(tenant).is_empty();
        if has_had_samples || catalog.current(tenant).await?.version > 0 {
            let edit = Edit::Delete { matchers: matchers.to_vec(), range };
            change.commit(&edit, owner, now_ms).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;

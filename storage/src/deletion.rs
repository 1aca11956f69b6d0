//! Deletes series of one partition: in the head through the log, in data files by a tombstone in the manifest.

use pharos_model::{Matcher, TenantId, TimeRange, TimestampMs};

use crate::manifest::{CommitError, Edit, WriterTerm};
use crate::record::{self, TooManyMatchers};
use crate::seal::{HeadLog, HeadLogError};
use crate::select::PartitionReader;

/// Why series were not deleted, or not everywhere. Trying again is safe, and of no use with too many matchers.
#[derive(Debug, thiserror::Error)]
pub enum DeleteError {
    #[error(transparent)]
    Matchers(#[from] TooManyMatchers),
    #[error(transparent)]
    Head(#[from] HeadLogError),
    #[error(transparent)]
    Files(#[from] CommitError),
}

/// What to hide: the samples in the range of all series that satisfy the matchers.
#[derive(Clone, Copy, Debug)]
pub struct Deletion<'a> {
    pub tenant: &'a TenantId,
    pub matchers: &'a [Matcher],
    pub range: TimeRange,
}

impl Deletion<'_> {
    /// Only the partition's leader runs it. A block that is being sealed is waited for: its file has what the head had before. The
    /// manifest changes even where there is no file yet, so that one which an older leader made before cannot come into it.
    pub async fn run(
        &self,
        reader: &PartitionReader,
        log: &dyn HeadLog,
        owner: WriterTerm,
        now_ms: TimestampMs,
    ) -> Result<(), DeleteError> {
        let Self { tenant, matchers, range } = *self;
        let command = record::delete_series(tenant, matchers, range)?;
        let catalog = reader.catalog();
        let change = catalog.begin_change(tenant).await;
        log.propose(catalog.partition(), command).await?;
        let has_head = reader.partition().extent(tenant).is_some();
        if has_head || catalog.current(tenant).await?.version > 0 {
            let edit = Edit::Delete { matchers: matchers.to_vec(), range };
            change.commit(&edit, owner, now_ms).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;

//! Takes over the newest manifest in the store, together with the head that continues after it.

use pharos_model::TimestampMs;

use crate::manifest::Change;
use crate::record;
use crate::seal::{HeadLog, SealError};

/// The parameters of [`Change::adopt`].
#[derive(Clone, Copy, Debug)]
pub struct Adoption<'a> {
    /// The Raft log of the partition, through which the head is closed. With `None`, it stays open.
    pub log: Option<&'a dyn HeadLog>,
    /// The node that adopts the manifest. It need not lead the partition.
    pub node: u64,
    /// The version that the metadata has now, or 0 if it has no pointer.
    pub expected: u64,
    pub now_ms: TimestampMs,
}

impl Change<'_> {
    /// Commits the store's newest manifest as a new version, and closes the head for the blocks that it covers. Returns
    /// false if the store has nothing to adopt, or if the current version is not the expected one. It is safe to repeat
    /// after a failure at any point.
    pub async fn adopt(&self, adoption: Adoption<'_>) -> Result<bool, SealError> {
        let Adoption { log, node, expected, now_ms } = adoption;
        let Some(found) = self.find_adoptable().await? else { return Ok(false) };
        let (tenant, partition) = self.subject();
        // The head keeps its samples, because the files may lack some. The sealer writes them before it drops them.
        let until_ms = found.manifest.complete_until_ms().max(found.manifest.compacted_until_ms());
        if let Some((log, until_ms)) = log.zip(until_ms) {
            for command in record::close_head(tenant, until_ms) {
                log.propose(partition, command).await?;
            }
        }
        Ok(self.commit_adopted(found, node, expected, now_ms).await?)
    }
}

//! Takes over the newest manifest in the store, together with the head that continues after it.

use pharos_model::TimestampMs;

use crate::manifest::Change;
use crate::record;
use crate::seal::{HeadLog, SealError};

/// The parameters of [`Change::adopt`].
#[derive(Clone, Copy, Debug)]
pub struct Adoption<'a> {
    /// The Raft log of the partition.
    pub log: &'a dyn HeadLog,
    /// The node that adopts the manifest. It need not lead the partition.
    pub node: u64,
    /// The version that the metadata has now, or 0 if it has no pointer.
    pub expected: u64,
    /// The width of a sealed block.
    pub block_ms: i64,
    pub now_ms: TimestampMs,
}

impl Change<'_> {
    /// Commits the store's newest manifest as a new version, and closes the head for the blocks that it covers. Returns
    /// false if the store has nothing to adopt, or if the current version is not the expected one. It is safe to repeat
    /// after a failure at any point.
    pub async fn adopt(&self, adoption: Adoption<'_>) -> Result<bool, SealError> {
        let Adoption { log, node, expected, block_ms, now_ms } = adoption;
        let Some(found) = self.find_adoptable().await? else { return Ok(false) };
        let (tenant, partition) = self.subject();
        let covered_ms = found.sealed_until_ms(block_ms);
        // A replay skips the time of shorter blocks too, and the leader may have another seal interval than this node.
        let stored_ms = found.manifest.complete_until_ms().max(found.manifest.compacted_until_ms());
        if let Some(until_ms) = covered_ms.max(stored_ms) {
            let [create, close] = record::close_head(tenant, until_ms);
            // Without the drop, the head would acknowledge samples in a block that has a file, and later drop them as
            // sealed.
            let drop = covered_ms.map(|covered_ms| record::drop_covered(tenant, covered_ms));
            let close = (covered_ms < Some(until_ms)).then_some(close);
            for command in [Some(create), drop, close].into_iter().flatten() {
                log.propose(partition, command).await?;
            }
        }
        Ok(self.commit_adopted(found, node, expected, now_ms).await?)
    }
}

//! The partition readers of one query. Getting a reader waits for other nodes, so all selectors share the first one.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use pharos_model::TenantId;
use pharos_storage::select::PartitionReader;

use super::{ReadError, Readers};

/// The readers that a query has obtained so far, by partition.
#[derive(Debug, Default)]
pub(super) struct KeptReaders(Mutex<BTreeMap<usize, PartitionReader>>);

impl KeptReaders {
    /// Returns a reader for each partition, and gets those that are not kept yet from `all`.
    pub(super) async fn get(
        &self,
        all: &dyn Readers,
        tenant: &TenantId,
        partitions: &[usize],
    ) -> Result<Vec<PartitionReader>, ReadError> {
        let missing: Vec<usize> = {
            let kept = self.0.lock();
            partitions.iter().copied().filter(|partition| !kept.contains_key(partition)).collect()
        };
        if !missing.is_empty() {
            let readers = all.readers_for(tenant, &missing).await?;
            self.0.lock().extend(missing.into_iter().zip(readers));
        }
        Ok(self.kept(partitions.iter().copied()).expect("all readers were just kept"))
    }

    /// Returns a reader for each partition, if all of them are kept.
    pub(super) fn kept(&self, partitions: impl Iterator<Item = usize>) -> Option<Vec<PartitionReader>> {
        let kept = self.0.lock();
        partitions.map(|partition| kept.get(&partition).cloned()).collect()
    }
}

//! The partition readers of one query. Getting a reader waits for other nodes, so all selectors share the first one.
//! They also see the same scrapes through it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use pharos_model::{Matcher, PartitionId, Schedule, TenantId, TimestampMs};
use pharos_storage::select::PartitionReader;
use tokio::sync::OnceCell;

use super::rehashed::RehashedSeries;
use super::{ReadError, Readers, SelectRequest};

/// What a query has obtained so far.
#[derive(Debug, Default)]
pub(super) struct ReaderCache {
    by_partition: Mutex<BTreeMap<PartitionId, PartitionReader>>,
    /// Selectors that lack the same first partition take turns, so that only one of them calls other nodes.
    turns: Mutex<BTreeMap<PartitionId, Arc<tokio::sync::Mutex<()>>>>,
    /// The threads that share a selector must choose their units from the same eras.
    pub schedule: OnceLock<Schedule>,
    rehashed: Mutex<HashMap<RehashedKey, Arc<OnceCell<RehashedSeries>>>>,
}

/// Everything that a lookup of [`RehashedSeries`] depends on.
#[derive(Debug, PartialEq, Eq, Hash)]
struct RehashedKey {
    era: usize,
    jobs: BTreeSet<String>,
    tenant: TenantId,
    matchers: Vec<Matcher>,
    range: (TimestampMs, TimestampMs),
    may_downsample: bool,
}

impl ReaderCache {
    /// Returns a reader for each partition, and gets those that are not cached yet from `all`.
    pub(super) async fn get(
        &self,
        all: &dyn Readers,
        tenant: &TenantId,
        partitions: &[PartitionId],
    ) -> Result<Vec<PartitionReader>, ReadError> {
        if let Some(&first) = self.missing(partitions).first() {
            let turn = Arc::clone(self.turns.lock().entry(first).or_default());
            let _turn = turn.lock().await;
            let missing = self.missing(partitions);
            if !missing.is_empty() {
                let readers = all.readers_for(tenant, &missing).await?;
                let mut cached = self.by_partition.lock();
                // A selector that took another turn may be using a reader already, and this one could see a later scrape.
                for (partition, reader) in missing.into_iter().zip(readers) {
                    cached.entry(partition).or_insert_with(|| reader.without_later_scrapes());
                }
            }
        }
        Ok(self.cached(partitions.iter().copied()).expect("all readers were just kept"))
    }

    fn missing(&self, partitions: &[PartitionId]) -> Vec<PartitionId> {
        let cached = self.by_partition.lock();
        partitions.iter().copied().filter(|partition| !cached.contains_key(partition)).collect()
    }

    /// Returns the cell in which all units of a selector share their lookup.
    pub(super) fn rehashed(
        &self,
        era: usize,
        jobs: &BTreeSet<String>,
        request: &SelectRequest,
    ) -> Arc<OnceCell<RehashedSeries>> {
        let key = RehashedKey {
            era,
            jobs: jobs.clone(),
            tenant: request.tenant.clone(),
            matchers: request.matchers.clone(),
            range: (request.range.start_ms, request.range.end_ms),
            may_downsample: request.downsampling.is_some(),
        };
        Arc::clone(self.rehashed.lock().entry(key).or_default())
    }

    /// Returns a reader for each partition, if all of them are cached.
    pub(super) fn cached(&self, partitions: impl Iterator<Item = PartitionId>) -> Option<Vec<PartitionReader>> {
        let cached = self.by_partition.lock();
        partitions.map(|partition| cached.get(&partition).cloned()).collect()
    }
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;

    use super::*;
    use crate::memory_source::MemorySource;
    use crate::testing::stores::Stores;

    /// Lets calls overlap, and returns readers by which a test can tell the calls apart.
    #[derive(Debug)]
    struct ByCallSize(Arc<Stores>);

    #[async_trait]
    impl Readers for ByCallSize {
        fn schedule(&self) -> Schedule {
            Schedule::fixed(2)
        }

        async fn readers(&self, partitions: &[PartitionId]) -> Result<Vec<PartitionReader>, ReadError> {
            tokio::task::yield_now().await;
            Ok(vec![self.0.readers[partitions.len() - 1].clone(); partitions.len()])
        }
    }

    #[tokio::test]
    async fn selectors_that_get_a_partition_at_once_have_the_same_reader() {
        let all = ByCallSize(Stores::of(&MemorySource::new(2), Schedule::fixed(2)).await.unwrap());
        let tenant = TenantId::anonymous();
        let partitions = [PartitionId(0), PartitionId(1)];
        let cache = ReaderCache::default();

        let of_both = cache.get(&all, &tenant, &partitions);
        let of_second = cache.get(&all, &tenant, &partitions[1..]);
        let (of_both, of_second) = futures::future::try_join(of_both, of_second).await.unwrap();
        assert!(Arc::ptr_eq(of_both[1].partition(), of_second[0].partition()));
    }
}

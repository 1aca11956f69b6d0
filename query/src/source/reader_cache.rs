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

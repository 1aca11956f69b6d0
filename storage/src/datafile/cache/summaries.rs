//! Loads and caches label summaries. They take their memory from the indexes, many of which each one replaces.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tracing::{debug, warn};

use super::{CacheState, FileCache};
use crate::datafile::LabelSummary;
use crate::object::Bucket;
use crate::read::{ReadError, run_blocking};

/// Maximum number of summaries that are loaded at the same time.
pub(super) const LOADS_AT_ONCE: usize = 16;
/// A read goes on without a summary after this time, because its indexes may be in the disk cache.
const LOAD_TIMEOUT: Duration = Duration::from_secs(3);
/// A summary that is missing or incomplete is requested again only after this time.
const RELOAD_AFTER: Duration = Duration::from_secs(60);
/// All summaries together take at most one part in so many of the cache, and a leader keeps each to half of that.
const CACHE_SHARE: usize = 2;
/// A summary of this size still takes one request to write and one to read.
const SUMMARY_BYTES_MAX: usize = 6 << 20;

#[derive(Clone, Debug)]
pub(super) struct CachedSummary {
    summary: Arc<LabelSummary>,
    requested_at: Instant,
}

impl FileCache {
    pub(crate) fn cached_summary(&self, key: &str) -> Option<Arc<LabelSummary>> {
        self.state.lock().summaries.get(key).map(|cached| Arc::clone(&cached.summary))
    }

    /// Returns the newest summary that can be had quickly, which may be empty.
    pub(crate) async fn load_summary(&self, bucket: &Bucket, key: &str) -> Arc<LabelSummary> {
        let load = async {
            // Readers of one summary take turns, so only the first of them loads it.
            let _turn = self.summary_loads[crc32fast::hash(key.as_bytes()) as usize % LOADS_AT_ONCE].lock().await;
            match self.recent_summary(key) {
                Some(summary) => Ok(summary),
                None => Ok(self.keep_summary(key, Arc::new(self.read_summary(bucket, key).await?.unwrap_or_default()))),
            }
        };

        if let Some(summary) = self.recent_summary(key) {
            return summary;
        }

        let error = match tokio::time::timeout(LOAD_TIMEOUT, load).await {
            Ok(Ok::<_, ReadError>(summary)) => return summary,
            Ok(Err(error)) => error.to_string(),
            Err(timeout) => timeout.to_string(),
        };

        self.metrics.summary_failures.inc();
        debug!(key, error, "cannot load a label summary, reading indexes instead");
        self.keep_summary(key, self.cached_summary(key).unwrap_or_default())
    }

    /// Reads a summary from the store. A damaged one is returned as empty.
    pub(crate) async fn read_summary(&self, bucket: &Bucket, key: &str) -> Result<Option<LabelSummary>, ReadError> {
        let Some(bytes) = bucket.get_optional(key).await? else { return Ok(None) };
        let decoded = run_blocking(move || Ok(LabelSummary::decode(&bytes))).await?;
        Ok(Some(decoded.unwrap_or_else(|error| {
            self.metrics.summary_failures.inc();
            warn!(key, %error, "ignoring a damaged label summary. Queries are slower until it has been rebuilt");
            LabelSummary::default()
        })))
    }

    /// Returns the size at which a leader adds no further file to a summary.
    pub(crate) fn summary_bytes_max(&self) -> usize {
        SUMMARY_BYTES_MAX.min(self.bytes_max / CACHE_SHARE / 2)
    }

    /// Evicts the summaries whose keys begin with `prefix`, so that the next read requests them again.
    pub(crate) fn evict_summaries(&self, prefix: &str) {
        let mut state = self.state.lock();
        let keys: Vec<_> = state.summaries.keys().filter(|key| key.starts_with(prefix)).cloned().collect();
        for key in keys {
            state.summaries.remove(&key);
        }
        self.leave_rest_to_indexes(&mut state);
    }

    fn recent_summary(&self, key: &str) -> Option<Arc<LabelSummary>> {
        let cached = self.state.lock().summaries.get(key).cloned()?;
        (cached.requested_at.elapsed() < RELOAD_AFTER).then_some(cached.summary)
    }

    fn keep_summary(&self, key: &str, summary: Arc<LabelSummary>) -> Arc<LabelSummary> {
        let mut state = self.state.lock();
        let cached = CachedSummary { summary: Arc::clone(&summary), requested_at: Instant::now() };
        state.insert_summary(key.into(), cached);
        while let Some((key, evicted)) = state.summaries.evict_above((self.bytes_max / CACHE_SHARE) as u64) {
            // The time of the request stays. Otherwise summaries that do not fit together would be loaded by every read.
            if evicted.summary.file_ids().next().is_some() {
                state.insert_summary(key, CachedSummary { summary: Arc::default(), ..evicted });
            }
        }
        self.leave_rest_to_indexes(&mut state);
        summary
    }

    fn leave_rest_to_indexes(&self, state: &mut CacheState) {
        state.files.resize(self.bytes_max - state.summaries.bytes() as usize);
        self.metrics.index_cache_bytes.set(state.bytes());
    }
}

impl CacheState {
    fn insert_summary(&mut self, key: Arc<str>, cached: CachedSummary) {
        let bytes = cached.summary.memory_bytes() + key.len() + size_of::<LabelSummary>();
        self.summaries.insert(key, cached, bytes as u64);
    }
}

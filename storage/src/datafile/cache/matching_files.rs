//! Remembers which files of a manifest a long selection has had to open.
//!
//! A rule over weeks has dozens of files in each partition, and its series are in few of them. Ruling out the others would
//! take most of the time of each evaluation.

use std::sync::Arc;

use super::FileCache;
use crate::lru::Lru;

/// This holds the files of a few hundred selectors in 24 partitions.
const BYTES_MAX: u64 = 2 << 20;

/// By a hash of all that the files depend on.
pub(super) type MatchingFilesCache = Lru<u128, Arc<MatchingFiles>>;

#[derive(Debug)]
pub(crate) struct MatchingFiles {
    /// The positions among all files of the manifest, in the order in which the files are read.
    pub positions: Box<[usize]>,
    /// The coarsest resolution among the files that were read or ruled out, and among the latter alone.
    pub coarsest_ms: i64,
    pub unmatched_resolution_ms: i64,
    pub is_past_raw: bool,
}

impl FileCache {
    /// Returns nothing if a downsampled file was unreadable at this version of a manifest, because other files then take
    /// its place.
    pub(crate) fn matching_files(&self, key: u128, version: u64) -> Option<Arc<MatchingFiles>> {
        let are_all_readable = self.unreadable.lock().values().all(|failed_at| *failed_at != version);
        self.matching_files.lock().get(&key).filter(|_| are_all_readable).cloned()
    }

    pub(crate) fn keep_matching_files(&self, key: u128, files: MatchingFiles) {
        let bytes = 2 * MatchingFilesCache::ENTRY_BYTES + size_of_val(&files) + size_of_val(&*files.positions);
        let mut cache = self.matching_files.lock();
        cache.insert(key, Arc::new(files), bytes as u64);
        while cache.evict_above(BYTES_MAX).is_some() {}
    }
}

//! An in-memory cache of decompressed pages.
//!
//! A page holds hundreds of series, and fetching and decompressing it takes far longer than reading one of them. The
//! panels of a dashboard read neighbouring series, and other hosts' series are in the same pages.

use std::any::Any;
use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus::{IntCounter, IntGauge};

use super::page::DecompressedPage;
use super::page::values::Values;
use crate::disk_cache::{Piece, Policy};
use crate::metrics::StorageMetrics;

/// A [`DecompressedPage`] of any column. Each reader takes a clone, which shares the bytes but has its own position.
#[derive(Clone, Debug)]
pub(super) struct CachedPage(Arc<dyn Any + Send + Sync>);

impl CachedPage {
    pub(super) fn open<V: Values>(&self) -> Option<DecompressedPage<V>> {
        self.0.downcast_ref().cloned()
    }
}

/// The recently used pages of all partitions. A key includes the checksum of its file, so no page becomes stale.
#[derive(Debug)]
pub(crate) struct PageCache {
    state: Mutex<State>,
    hits: IntCounter,
    misses: IntCounter,
    bytes: IntGauge,
}

#[derive(Debug)]
struct State {
    policy: Policy,
    pages: HashMap<Piece, CachedPage>,
}

impl PageCache {
    pub(super) fn new(bytes_max: usize, metrics: &StorageMetrics) -> Self {
        Self {
            state: Mutex::new(State { policy: Policy::new(bytes_max as u64), pages: HashMap::new() }),
            hits: metrics.page_cache_hits.clone(),
            misses: metrics.page_cache_misses.clone(),
            bytes: metrics.page_cache_bytes.clone(),
        }
    }

    pub(super) fn get(&self, piece: Piece) -> Option<CachedPage> {
        let mut state = self.state.lock();
        let page = state.policy.touch(piece).and_then(|_| state.pages.get(&piece).cloned());
        if page.is_some() { &self.hits } else { &self.misses }.inc();
        page
    }

    /// Keeps a page if there is room, or if it has been offered before.
    pub(super) fn offer<V: Values>(&self, piece: Piece, page: &mut DecompressedPage<V>) {
        let is_admitted = self.state.lock().policy.admits(piece, page.memory_bytes() as u64);
        // If the page is damaged, the read of an affected row reports that.
        if !is_admitted || page.values.prepare_seeking().is_err() {
            return;
        }
        let mut state = self.state.lock();
        state.pages.insert(piece, CachedPage(Arc::new(page.clone())));
        for (evicted, _) in state.policy.insert(piece, page.memory_bytes() as u64) {
            state.pages.remove(&evicted);
        }
        self.bytes.set(state.policy.bytes() as i64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::datafile::{FILE_CACHE_BYTES_MAX, FileCache};
    use crate::object::faults::Operation;
    use crate::test_node::{BLOCK_MS, Dump, TestNode, labels, owner, tenant};

    /// Returns a node with three data files, and its samples as the head had them.
    async fn sealed(cache_bytes: usize) -> (TestNode, Dump) {
        let mut node = TestNode::new();
        for ts in (0..4 * BLOCK_MS).step_by(20_000) {
            node.append(&labels(&[("__name__", "decimal")]), ts, ts as f64 / 8.0);
            node.append(&labels(&[("__name__", "double")]), ts, (ts as f64).sqrt());
        }
        let expected = node.dump().await;
        node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
        node.cache = Arc::new(FileCache::new(FILE_CACHE_BYTES_MAX, node.metrics.clone()).with_pages(cache_bytes));
        (node, expected)
    }

    #[tokio::test]
    async fn a_second_read_needs_no_bucket() {
        let (node, expected) = sealed(1 << 20).await;
        assert_eq!(node.dump().await, expected);
        node.faults.reject(Operation::Get, "/data/");
        assert_eq!(node.dump().await, expected);
        assert_eq!(node.metrics.page_cache_hits.get(), node.metrics.page_cache_misses.get());
    }

    #[tokio::test]
    async fn a_cache_that_is_too_small_keeps_its_limit_and_changes_no_result() {
        for bytes_max in [0, 16 << 10] {
            let (node, expected) = sealed(bytes_max).await;
            for _ in 0..4 {
                assert_eq!(node.dump().await, expected);
                assert!(node.metrics.page_cache_bytes.get() as usize <= bytes_max);
                assert!(node.cache.pages().unwrap().state.lock().pages.len() <= bytes_max / 4096);
            }
        }
    }
}

//! An in-memory cache of decompressed pages, of excerpts from files, and of the rows that long windows have condensed.
//!
//! A page holds hundreds of series, and fetching and decompressing it takes far longer than reading one of them. The
//! panels of a dashboard read neighbouring series, and other hosts' series are in the same pages.
//!
//! Invariant: pages and excerpts never evict condensed rows, on which the cost of rules depends.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus::{IntCounter, IntGauge};

use super::excerpt::Excerpt;
use super::page::DecompressedPage;
use super::page::values::{AnyValues, Values};
use crate::disk_cache::{Piece, Policy, allocated};
use crate::lru::Lru;
use crate::metrics::StorageMetrics;
use crate::read::CondensedRow;

/// A [`DecompressedPage`] of any column. Each reader takes a clone, which shares the bytes but has its own position.
#[derive(Clone, Debug)]
pub(super) struct CachedPage(Arc<DecompressedPage<AnyValues>>);

impl CachedPage {
    fn new<V: Values>(page: DecompressedPage<V>) -> Self {
        Self(Arc::new(DecompressedPage { rows: page.rows, values: page.values.into() }))
    }

    /// Returns `None` if the page has another encoding.
    pub(super) fn open<V: Values>(&self) -> Option<DecompressedPage<V>> {
        let values = self.0.values.clone().try_into().ok()?;
        Some(DecompressedPage { rows: Arc::clone(&self.0.rows), values })
    }
}

#[derive(Clone, Debug)]
enum Entry {
    Page(CachedPage),
    Excerpt(Arc<Excerpt>),
}

/// The kinds of cached data that are computed from a file. Their keys never collide.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Derived {
    Excerpt,
    CondensedRows,
}

/// The recently used pages of all partitions. A key includes the checksum of its file, so no page becomes stale.
#[derive(Debug)]
pub(crate) struct PageCache {
    state: Mutex<State>,
    bytes_max: u64,
    hits: IntCounter,
    misses: IntCounter,
    excerpt_hits: IntCounter,
    excerpt_misses: IntCounter,
    condensed_hits: IntCounter,
    condensed_misses: IntCounter,
    bytes: IntGauge,
}

#[derive(Debug)]
struct State {
    /// Divides the room that the condensed rows leave.
    policy: Policy,
    /// The pages and the excerpts.
    pages: HashMap<Piece, Entry>,
    condensed: Lru<Piece, CondensedRows>,
}

/// What a condensed row takes beside its samples: its slot in a half-full table, and its reference counts.
const ROW_BYTES: usize = 80;
/// Condensed rows take at most one part in so many of the cache, so that a wide query leaves the pages of others alone.
const CONDENSED_SHARE: u64 = 2;

/// The rows of one file that were condensed in the same way. They are evicted together.
#[derive(Debug, Default)]
struct CondensedRows {
    rows: HashMap<u32, CondensedRow>,
    bytes: u64,
}

impl State {
    fn get(&mut self, piece: Piece) -> Option<Entry> {
        self.policy.touch(piece).and_then(|_| self.pages.get(&piece).cloned())
    }

    /// Adds a page or an excerpt, and evicts those that no longer fit.
    fn insert(&mut self, piece: Piece, entry: Entry, bytes: usize) {
        self.pages.insert(piece, entry);
        // The policy would report a piece whose size has changed as evicted.
        self.policy.remove(piece);
        for (evicted, _) in self.policy.insert(piece, bytes as u64) {
            self.pages.remove(&evicted);
        }
    }

    fn bytes(&self) -> u64 {
        self.policy.bytes() + self.condensed.bytes()
    }
}

impl PageCache {
    pub(super) fn new(bytes_max: usize, metrics: &StorageMetrics) -> Self {
        Self {
            state: Mutex::new(State {
                policy: Policy::new(bytes_max as u64),
                pages: HashMap::new(),
                condensed: Lru::default(),
            }),
            bytes_max: bytes_max as u64,
            hits: metrics.page_cache_hits.clone(),
            misses: metrics.page_cache_misses.clone(),
            excerpt_hits: metrics.excerpt_hits.clone(),
            excerpt_misses: metrics.excerpt_misses.clone(),
            condensed_hits: metrics.condensed_hits.clone(),
            condensed_misses: metrics.condensed_misses.clone(),
            bytes: metrics.page_cache_bytes.clone(),
        }
    }

    pub(super) fn get(&self, piece: Piece) -> Option<CachedPage> {
        let Some(Entry::Page(page)) = self.state.lock().get(piece) else {
            self.misses.inc();
            return None;
        };
        self.hits.inc();
        Some(page)
    }

    /// Returns whether there is room for a piece, or it has been offered before.
    pub(super) fn admits(&self, piece: Piece, bytes: usize) -> bool {
        self.state.lock().policy.admits(piece, bytes as u64)
    }

    /// Keeps a page if it is admitted.
    pub(super) fn offer<V: Values>(&self, piece: Piece, page: &mut DecompressedPage<V>) {
        let is_admitted = self.admits(piece, page.memory_bytes());
        // If the page is damaged, the read of an affected row reports that.
        if !is_admitted || page.values.prepare_seeking().is_err() {
            return;
        }
        let mut state = self.state.lock();
        state.insert(piece, Entry::Page(CachedPage::new(page.clone())), page.memory_bytes());
        self.bytes.set(state.bytes() as i64);
    }

    pub(super) fn excerpt(&self, piece: Piece) -> Option<Arc<Excerpt>> {
        let Some(Entry::Excerpt(excerpt)) = self.state.lock().get(piece) else {
            self.excerpt_misses.inc();
            return None;
        };
        self.excerpt_hits.inc();
        Some(excerpt)
    }

    /// Keeps an excerpt even if the cache is full, because it saves more work than a page of its size does.
    pub(super) fn keep_excerpt(&self, piece: Piece, bytes: usize, excerpt: Excerpt) {
        let mut state = self.state.lock();
        state.insert(piece, Entry::Excerpt(Arc::new(excerpt)), bytes);
        self.bytes.set(state.bytes() as i64);
    }

    pub(crate) fn condensed(&self, piece: Piece, row: u32) -> Option<CondensedRow> {
        let samples = self.state.lock().condensed.get(&piece).and_then(|of_file| of_file.rows.get(&row).cloned());
        if samples.is_some() { &self.condensed_hits } else { &self.condensed_misses }.inc();
        samples
    }

    /// Keeps a row even if the cache is full, because it saves far more work than a page of its size does.
    pub(crate) fn offer_condensed(&self, piece: Piece, row: u32, condensed: CondensedRow) {
        let mut state = self.state.lock();
        let mut of_file = state.condensed.remove(&piece).unwrap_or_default();
        let row_bytes = ROW_BYTES + size_of_val(&*condensed.samples);
        if of_file.rows.insert(row, condensed).is_none() {
            of_file.bytes += row_bytes as u64;
        }
        let bytes = of_file.bytes;
        state.condensed.insert(piece, of_file, allocated(bytes));
        while state.condensed.evict_above(self.bytes_max / CONDENSED_SHARE).is_some() {}
        let room = self.bytes_max - state.condensed.bytes();
        for (evicted, _) in state.policy.resize(room) {
            state.pages.remove(&evicted);
        }
        self.bytes.set(state.bytes() as i64);
    }
}

#[cfg(test)]
mod tests {
    use pharos_model::TimeRange;

    use super::*;
    use crate::datafile::{FILE_CACHE_BYTES_MAX, FileCache};
    use crate::disk_cache::FileId;
    use crate::object::faults::Operation;
    use crate::read::{Condensing, Preserved};
    use crate::test_node::{BLOCK_MS, Dump, TestNode, labels, owner, request, tenant};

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
    async fn the_pages_of_a_long_window_do_not_evict_its_condensed_rows() {
        let mut node = TestNode::new();
        for ts in (0..5 * BLOCK_MS).step_by(10) {
            node.append(&labels(&[("__name__", "double")]), ts, (ts as f64).sqrt());
        }
        node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
        // This holds the condensed rows of all files, but not their pages.
        node.cache = Arc::new(FileCache::new(FILE_CACHE_BYTES_MAX, node.metrics.clone()).with_pages(112 << 10));
        let middle = TimeRange::new(-100 * BLOCK_MS, 100 * BLOCK_MS);
        let mut request = request(Vec::new(), middle);
        request.start_timestamps = false;
        let mut misses = Vec::new();
        for _ in 0..8 {
            for preserved in [Preserved::Increase, Preserved::Sum, Preserved::Max] {
                let mut selection = node.reader().select(&request).await.unwrap();
                selection.condense(Condensing { preserved, middle });
                while selection.next_batch().await.unwrap().is_some() {}
            }
            misses.push(node.metrics.condensed_misses.get());
        }
        assert!(misses[0] > 0 && misses[2] == misses[7], "{misses:?}");
    }

    #[tokio::test]
    async fn other_queries_do_not_evict_condensed_rows() {
        let metrics = TestNode::new().metrics.clone();
        let cache = PageCache::new(64 << 10, &metrics);
        let piece = |file| Piece { file: FileId(file), offset: Some(0) };
        let flood = || (1..100).for_each(|file| cache.keep_excerpt(piece(file), 4096, Excerpt::default()));
        flood();
        cache.offer_condensed(piece(0), 7, CondensedRow::default());
        assert_eq!(metrics.page_cache_bytes.get(), 64 << 10);
        flood();
        assert!(cache.condensed(piece(0), 7).is_some());
        assert_eq!(cache.state.lock().pages.len(), 15);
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

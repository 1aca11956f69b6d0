//! The store for cached query results, with a size limit in bytes and least-recently-used eviction.

use std::sync::Arc;

use pharos_model::{Sample, TenantId, TimeRange};
use pharos_storage::lru::Lru;

use super::extents::{Extent, Steps};
use crate::distributed::DataVersion;
use crate::value::{HistogramSample, Series};

/// One entry may use at most the cache size divided by this number.
const ENTRY_SHARE: usize = 2;

/// The cache key, which holds everything that a result depends on besides data and time. All other engine settings are
/// fixed for the engine's lifetime.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Key {
    pub tenant: TenantId,
    /// The enforced matchers in their printed form.
    pub matchers: String,
    /// The expression in its canonical printed form.
    pub expr: String,
    pub step_ms: i64,
    /// The alignment of the steps: the time of any step modulo the step width.
    pub phase_ms: i64,
    pub lookback_ms: i64,
    pub subquery_step_ms: i64,
    pub use_start_timestamps: bool,
}

/// The cached results of one query.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The version of the stored samples for which the cached results are valid.
    pub basis: DataVersion,
    /// The cached results for ranges of consecutive steps. The ranges are disjoint and ascending.
    pub extents: Vec<Extent>,
}

/// The cache entries.
#[derive(Debug)]
pub struct ExtentStore {
    bytes_max: usize,
    entries: Entries,
}

type Entries = Lru<Key, Arc<Entry>>;

impl ExtentStore {
    pub fn new(bytes_max: usize) -> Self {
        Self { bytes_max, entries: Lru::default() }
    }

    pub fn bytes(&self) -> usize {
        self.entries.bytes() as usize
    }

    pub fn get(&mut self, key: &Key) -> Option<Arc<Entry>> {
        self.entries.get(key).cloned()
    }

    /// Inserts or replaces an entry. Returns the number of other entries that were evicted.
    pub fn insert(&mut self, key: Key, entry: Entry) -> usize {
        self.entries.remove(&key);
        let bytes = entry_bytes(&key, &entry);
        if entry.extents.is_empty() || bytes > self.bytes_max / ENTRY_SHARE {
            return 0;
        }
        let evicted = self.evict((self.bytes() + bytes).saturating_sub(self.bytes_max));
        self.entries.insert(key, Arc::new(entry), bytes as u64);
        evicted
    }

    /// Evicts the least recently used entries until `bytes` are freed or the cache is empty. Returns the number of
    /// evicted entries.
    pub fn evict(&mut self, bytes: usize) -> usize {
        let bytes_left = self.bytes().saturating_sub(bytes) as u64;
        std::iter::from_fn(|| self.entries.evict_above(bytes_left)).count()
    }
}

fn entry_bytes(key: &Key, entry: &Entry) -> usize {
    // The map stores the key twice.
    let of_key = 2 * (key.expr.len() + key.matchers.len() + key.tenant.as_str().len()) + Entries::ENTRY_BYTES;
    of_key + entry.basis.memory_bytes() + entry.extents.iter().map(extent_bytes).sum::<usize>()
}

/// Returns the size in bytes of a cached range of results, including its series.
pub fn extent_bytes(extent: &Extent) -> usize {
    size_of::<Extent>()
        + extent.series.capacity() * size_of::<Series>()
        + extent.series.iter().map(series_bytes).sum::<usize>()
}

fn series_bytes(series: &Series) -> usize {
    let histograms: usize = series.histograms.iter().map(|sample| sample.histogram.size_bytes()).sum();
    series.labels.as_bytes().len()
        + series.samples.capacity() * size_of::<Sample>()
        + series.histograms.capacity() * size_of::<HistogramSample>()
        + histograms
}

/// Returns the time range of the steps that stay cached after a query: the query's own range, extended by its length on
/// both sides. A dashboard that moves back to a nearby range thus still finds it cached, and no entry grows without
/// bound.
pub fn retained_range(requested: Steps) -> TimeRange {
    let width_ms = requested.last_ms.saturating_sub(requested.first_ms);
    TimeRange::new(requested.first_ms.saturating_sub(width_ms), requested.last_ms.saturating_add(width_ms))
}

#[cfg(test)]
mod tests {
    use pharos_model::LabelSet;

    use super::*;
    use crate::source::Revision;

    fn key(expr: &str) -> Key {
        let expr = expr.to_owned();
        let tenant = TenantId::anonymous();
        Key {
            tenant,
            matchers: String::new(),
            expr,
            step_ms: 10,
            phase_ms: 0,
            lookback_ms: 300_000,
            subquery_step_ms: 60_000,
            use_start_timestamps: false,
        }
    }

    fn entry(samples: usize) -> Entry {
        let samples = (0..samples as i64).map(|at| Sample { ts: at * 10, value: 1.0 }).collect();
        let series = vec![Series { labels: LabelSet::empty(), samples, ..Series::default() }];
        let steps = Steps { first_ms: 0, last_ms: 10, step_ms: 10 };
        Entry {
            basis: DataVersion::Here(Revision::Whole(0)),
            extents: vec![Extent { steps, series: Arc::new(series) }],
        }
    }

    #[test]
    fn a_full_cache_evicts_the_least_recently_used_entry() {
        let one = entry_bytes(&key("a"), &entry(100));
        let mut cache = ExtentStore::new(3 * one);
        assert_eq!(["a", "b", "c"].map(|expr| cache.insert(key(expr), entry(100))), [0, 0, 0]);
        assert!(cache.get(&key("a")).is_some());
        assert_eq!(cache.insert(key("d"), entry(100)), 1);
        assert_eq!(["a", "b", "c", "d"].map(|expr| cache.get(&key(expr)).is_some()), [true, false, true, true]);
        assert_eq!(cache.bytes(), 3 * one);
        // Replacing an entry with one of the same size evicts nothing.
        assert_eq!(cache.insert(key("c"), entry(100)), 0);
        assert_eq!((cache.bytes(), cache.entries.keys().count()), (3 * one, 3));
    }

    #[test]
    fn a_large_or_empty_entry_is_not_cached_and_removes_the_previous_one() {
        let mut cache = ExtentStore::new(4 * entry_bytes(&key("a"), &entry(100)));
        cache.insert(key("a"), entry(100));
        assert_eq!(cache.insert(key("a"), entry(1000)), 0);
        assert!(cache.get(&key("a")).is_none() && cache.bytes() == 0);
        cache.insert(key("a"), entry(100));
        cache.insert(key("a"), Entry { extents: Vec::new(), ..entry(0) });
        assert!(cache.get(&key("a")).is_none() && cache.bytes() == 0);
    }

    #[test]
    fn the_retained_range_extends_a_query_by_its_length_on_both_sides() {
        let requested = |first_ms, last_ms| Steps { first_ms, last_ms, step_ms: 10 };
        assert_eq!(retained_range(requested(1000, 1600)), TimeRange::new(400, 2200));
        assert_eq!(retained_range(requested(i64::MIN, i64::MAX)), TimeRange::ALL);
    }
}

//! A per-target cache of the series in the previous scrape, so that the lines of a steady target are not parsed again.
//!
//! For each series text it stores a keyed hash, the store's series handle, and whether the series was in the last
//! scrape. That is about 40 bytes per series, with no label sets. Lines that arrive in the same order as in the last
//! scrape are found without a hash table probe. Relabelling, appending and staleness markers are left to the scrape
//! loop.
//!
//! A scrape makes these calls:
//!
//! 1. Call [`LineCache::look_up`] for each sample. On [`Lookup::Fresh`], parse the labels (`Sample::labels`), relabel
//!    them, and either call [`LineCache::drop_series`] or append the sample with its labels.
//! 2. After the append, [`LineCache::insert`] the handles of the fresh samples. For the positions in
//!    `outcome.unknown_handles`, [`LineCache::forget`] their slots and process the same body again. Exactly the
//!    forgotten series then come back as fresh.
//! 3. Send staleness markers for [`LineCache::disappeared`], then call [`LineCache::commit`].
//!
//! If a scrape fails, call [`LineCache::abort`] if any lookups were made, send markers for [`LineCache::disappeared`]
//! (which is then every series of the previous scrape), and call [`LineCache::commit`]. If the target is removed, send
//! markers for [`LineCache::current`]. If its labels or relabelling rules change, send the same markers and then call
//! [`LineCache::clear`].
//!
//! Invariant: between `commit` and the next `look_up`, no entry is marked as seen in the current scrape.

use std::collections::{HashMap, HashSet};

use hashbrown::HashTable;
use pharos_append::SeriesHandle;
use pharos_model::TimestampMs;

use super::baseline::Baseline;
use crate::series_hash::SeriesHasher;

/// Number of consecutive scrapes that a series may miss before its entry is evicted.
const MISSED_SCRAPES_MAX: u8 = 10;
/// All entries that missed a scrape are evicted once they outnumber both this minimum and the remaining entries.
const MISSED_ENTRIES_MIN: usize = 1000;

/// Between scrapes, spare capacity is limited to this fraction (1/8) of the entries.
const SPARE_PART: usize = 8;

/// The position of a series in the cache. Valid until [`LineCache::commit`] or [`LineCache::clear`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Slot(u32);

/// The cached state of a series text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lookup {
    /// The store knows the series, so the sample can be appended by handle.
    Known { handle: SeriesHandle, slot: Slot },
    /// Relabelling drops the series, so there is nothing to append.
    Dropped,
    /// The series must be parsed and relabelled, followed by [`LineCache::insert`] or [`LineCache::drop_series`].
    Fresh(Slot),
}

/// The result of [`LineCache::look_up`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CachedSeries {
    pub lookup: Lookup,
    /// Whether the current scrape already had a sample with this series text.
    pub again: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Fresh,
    Known,
    Dropped,
}

#[derive(Debug)]
struct Entry {
    hash: u128,
    handle: SeriesHandle,
    state: State,
    /// Whether the series had a staleness-tracked sample in the last committed scrape (`tracked_before`) and in the
    /// current one (`tracked_now`).
    tracked_before: bool,
    tracked_now: bool,
    seen_now: bool,
    /// Whether the series has not appeared in any committed scrape yet.
    is_new: bool,
    missed_scrapes: u8,
    /// See [`LineCache::tag`].
    tag: u16,
}

impl Entry {
    /// Returns the lookup result for this entry, which is at index `at`.
    fn lookup(&self, at: usize) -> Lookup {
        match self.state {
            State::Known => Lookup::Known { handle: self.handle, slot: Slot(at as u32) },
            State::Dropped => Lookup::Dropped,
            State::Fresh => Lookup::Fresh(Slot(at as u32)),
        }
    }
}

/// The line cache of one target. The module documentation describes the order of calls.
#[derive(Debug)]
pub struct LineCache {
    hasher: SeriesHasher,
    /// The entries in order of first appearance. Nearly all exporters keep this order in later scrapes.
    entries: Vec<Entry>,
    by_hash: HashTable<u32>,
    /// The index of the entry that the next line will most likely hit.
    expected: usize,
    /// Distinguishes different series that have the same text. See [`Self::set_context`].
    context: u128,
    /// When each exemplar without a timestamp was first seen, for the last committed scrape and for the current one.
    exemplars_before: HashMap<u128, TimestampMs>,
    exemplars_now: HashMap<u128, TimestampMs>,
    /// The baselines of the last committed scrape and of the current one, so that a body can be read several times.
    baselines_before: HashMap<u128, Baseline>,
    baselines_now: HashMap<u128, Baseline>,
}

impl LineCache {
    /// Creates an empty cache. All caches of a process may share one hasher.
    pub fn new(hasher: SeriesHasher) -> Self {
        Self {
            hasher,
            entries: Vec::new(),
            by_hash: HashTable::new(),
            expected: 0,
            context: 0,
            exemplars_before: HashMap::new(),
            exemplars_now: HashMap::new(),
            baselines_before: HashMap::new(),
            baselines_now: HashMap::new(),
        }
    }

    /// Sets the context of the following lookups, for cases where the same text can denote different series. A scrape
    /// starts with an empty context.
    pub fn set_context(&mut self, context: &[u8]) {
        self.context = if context.is_empty() { 0 } else { self.hasher.hash(context) };
    }

    fn hash(&self, series: &[u8]) -> u128 {
        self.hasher.hash(series) ^ self.context
    }

    /// Looks up a sample's series by its text ([`super::Sample::series`]) and marks it as seen in the current scrape.
    ///
    /// `tracked` is whether the series gets a staleness marker when it disappears. It is false for samples with an
    /// explicit timestamp, unless `track_timestamps_staleness` is enabled.
    pub fn look_up(&mut self, series: &[u8], tracked: bool) -> CachedSeries {
        let hash = self.hash(series);
        let at = match self.entries.get(self.expected) {
            Some(entry) if entry.hash == hash => self.expected,
            _ => self.find_or_insert(hash),
        };
        self.expected = at + 1;
        let entry = &mut self.entries[at];
        let again = std::mem::replace(&mut entry.seen_now, true);
        entry.tracked_now |= tracked;
        CachedSeries { lookup: entry.lookup(at), again }
    }

    /// Returns the cached state of a series text without modifying the cache, or `None` if it was never looked up.
    pub fn peek(&self, series: &[u8]) -> Option<Lookup> {
        let at = self.find(self.hash(series))?;
        Some(self.entries[at].lookup(at))
    }

    /// Returns whether the series has not appeared in any committed scrape.
    pub fn is_new(&self, slot: Slot) -> bool {
        self.entries[slot.0 as usize].is_new
    }

    /// Returns the number that the caller has stored with a series, or 0.
    pub fn tag(&self, slot: Slot) -> u16 {
        self.entries[slot.0 as usize].tag
    }

    pub fn set_tag(&mut self, slot: Slot, tag: u16) {
        self.entries[slot.0 as usize].tag = tag;
    }

    /// Returns the timestamp for an exemplar that has none. One that the last scrape had too keeps its timestamp, so that
    /// the store recognizes it as a repeat. `exemplar` identifies it by its series, labels and value.
    pub fn exemplar_timestamp(&mut self, exemplar: &[u8], sample_ts: TimestampMs) -> TimestampMs {
        let hash = self.hasher.hash(exemplar);
        let ts = self.exemplars_before.get(&hash).copied().unwrap_or(sample_ts);
        *self.exemplars_now.entry(hash).or_insert(ts)
    }

    /// Returns the baseline that a series had in the last committed scrape.
    pub(crate) fn baseline(&self, series: &[u8]) -> Option<&Baseline> {
        self.baselines_before.get(&self.hash(series))
    }

    pub(crate) fn set_baseline(&mut self, series: &[u8], baseline: Baseline) {
        self.baselines_now.insert(self.hash(series), baseline);
    }

    fn find(&self, hash: u128) -> Option<usize> {
        let found = self.by_hash.find(hash as u64, |at| self.entries[*at as usize].hash == hash);
        found.map(|at| *at as usize)
    }

    fn find_or_insert(&mut self, hash: u128) -> usize {
        if let Some(at) = self.find(hash) {
            return at;
        }
        let entries = &mut self.entries;
        let at = u32::try_from(entries.len()).expect("a body is smaller than 4 GiB, so it has fewer lines");
        entries.push(Entry {
            hash,
            handle: SeriesHandle(0),
            state: State::Fresh,
            tracked_before: false,
            tracked_now: false,
            seen_now: false,
            is_new: true,
            missed_scrapes: 0,
            tag: 0,
        });
        self.by_hash.insert_unique(hash as u64, at, |at| entries[*at as usize].hash as u64);
        at as usize
    }

    /// Records the handle that the store assigned to a fresh series.
    pub fn insert(&mut self, slot: Slot, handle: SeriesHandle) {
        let entry = &mut self.entries[slot.0 as usize];
        entry.state = State::Known;
        entry.handle = handle;
    }

    /// Records that relabelling dropped a fresh series. Later lookups return [`Lookup::Dropped`].
    pub fn drop_series(&mut self, slot: Slot) {
        self.entries[slot.0 as usize].state = State::Dropped;
    }

    /// Discards a handle that the store no longer accepts. The series becomes [`Lookup::Fresh`] again.
    pub fn forget(&mut self, slot: Slot) {
        self.entries[slot.0 as usize].state = State::Fresh;
    }

    /// Returns the handles of the series that were in the last committed scrape but are not in the current one. A
    /// series whose text changed but whose labels did not, such as by reordering, has not disappeared.
    pub fn disappeared(&self) -> Vec<SeriesHandle> {
        let known = || self.entries.iter().filter(|entry| entry.state == State::Known);
        let gone: HashSet<SeriesHandle> =
            known().filter(|entry| entry.tracked_before && !entry.tracked_now).map(|entry| entry.handle).collect();
        if gone.is_empty() {
            return Vec::new();
        }
        let alive: HashSet<SeriesHandle> = known()
            .filter(|entry| entry.tracked_now && gone.contains(&entry.handle))
            .map(|entry| entry.handle)
            .collect();
        let mut gone: Vec<_> = gone.difference(&alive).copied().collect();
        gone.sort_unstable_by_key(|handle| handle.0);
        gone
    }

    /// Returns the distinct handles of all tracked series of the last committed scrape.
    pub fn current(&self) -> Vec<SeriesHandle> {
        self.handles(|entry| entry.tracked_before)
    }

    /// Returns the distinct handles of all tracked series of the current scrape.
    pub fn exposed(&self) -> Vec<SeriesHandle> {
        self.handles(|entry| entry.tracked_now)
    }

    /// Returns the distinct handles of the tracked series that the current scrape has, and the last committed one had not.
    pub fn appeared(&self) -> Vec<SeriesHandle> {
        self.handles(|entry| entry.tracked_now && !entry.tracked_before)
    }

    fn handles(&self, is_included: impl Fn(&Entry) -> bool) -> Vec<SeriesHandle> {
        let tracked = self.entries.iter().filter(|entry| entry.state == State::Known && is_included(entry));
        let mut handles: Vec<_> = tracked.map(|entry| entry.handle).collect();
        handles.sort_unstable_by_key(|handle| handle.0);
        handles.dedup();
        handles
    }

    /// Completes the current scrape, which becomes the baseline for the next one. Returns whether it tracks other
    /// series texts than the scrape before it.
    ///
    /// As in Prometheus, no series misses a scrape that failed or was empty. The target will probably return with the
    /// same series, whose labels would otherwise be parsed and replicated again.
    pub fn commit(&mut self) -> bool {
        let is_blank = !self.entries.iter().any(|entry| entry.seen_now);
        let mut has_changed = false;
        let mut missed = 0;
        for entry in &mut self.entries {
            let missed_scrapes = entry.missed_scrapes.saturating_add(u8::from(!is_blank));
            entry.missed_scrapes = if entry.seen_now { 0 } else { missed_scrapes };
            missed += usize::from(!entry.seen_now);
            entry.is_new &= !entry.seen_now;
            has_changed |= entry.tracked_before != entry.tracked_now;
            entry.tracked_before = entry.tracked_now;
            (entry.tracked_now, entry.seen_now) = (false, false);
        }

        if !is_blank {
            self.exemplars_before = std::mem::take(&mut self.exemplars_now);
            self.baselines_before = std::mem::take(&mut self.baselines_now);
        }
        self.expected = 0;
        self.entries.shrink_to(self.entries.len() + self.entries.len() / SPARE_PART);
        if is_blank {
            self.evict_uncommitted();
        } else if missed > MISSED_ENTRIES_MIN.max(self.entries.len() - missed) {
            self.keep(|entry| entry.missed_scrapes == 0);
        } else if missed > 0 {
            self.keep(|entry| entry.missed_scrapes <= MISSED_SCRAPES_MAX);
        }
        has_changed
    }

    /// Undoes the lookups since the last [`Self::commit`], as if the current scrape had exposed nothing.
    pub fn abort(&mut self) {
        for entry in &mut self.entries {
            (entry.tracked_now, entry.seen_now) = (false, false);
        }
        self.exemplars_now = HashMap::new();
        self.baselines_now = HashMap::new();
        self.expected = 0;
    }

    /// Bounds the entries that only failed scrapes have added.
    fn evict_uncommitted(&mut self) {
        let uncommitted = self.entries.iter().filter(|entry| entry.is_new).count();
        if uncommitted > MISSED_ENTRIES_MIN.max(self.entries.len() - uncommitted) {
            self.keep(|entry| !entry.is_new);
        }
    }

    /// Removes all entries.
    pub fn clear(&mut self) {
        self.entries = Vec::new();
        self.by_hash = HashTable::new();
        self.expected = 0;
    }

    /// Returns the number of cached series texts.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the cache's heap usage in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.entries.capacity() * size_of::<Entry>() + self.by_hash.allocation_size()
    }

    fn keep(&mut self, keep: impl Fn(&Entry) -> bool) {
        let before = self.entries.len();
        self.entries.retain(keep);
        if self.entries.len() == before {
            return;
        }
        self.entries.shrink_to_fit();
        self.by_hash = HashTable::with_capacity(self.entries.len());
        for (at, entry) in self.entries.iter().enumerate() {
            self.by_hash.insert_unique(entry.hash as u64, at as u32, |at| self.entries[*at as usize].hash as u64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cache() -> LineCache {
        LineCache::new(SeriesHasher::new(7))
    }

    /// Simulates one scrape of `texts`, using the first byte of each fresh series as its handle. Returns the handles
    /// that disappeared.
    fn scrape(cache: &mut LineCache, texts: &[&str]) -> Vec<u64> {
        for text in texts {
            if let Lookup::Fresh(slot) = cache.look_up(text.as_bytes(), true).lookup {
                cache.insert(slot, SeriesHandle(u64::from(text.as_bytes()[0])));
            }
        }
        let vanished = cache.disappeared().iter().map(|handle| handle.0).collect();
        cache.commit();
        vanished
    }

    fn handles(texts: &[&str]) -> Vec<u64> {
        texts.iter().map(|text| u64::from(text.as_bytes()[0])).collect()
    }

    #[test]
    fn a_steady_target_is_known_and_nothing_vanishes() {
        let mut cache = cache();
        assert_eq!(scrape(&mut cache, &["a", "b", "c"]), handles(&[]));
        assert_eq!(cache.look_up(b"a", true).lookup, Lookup::Known { handle: SeriesHandle(97), slot: Slot(0) });
        assert_eq!(cache.look_up(b"c", true).lookup, Lookup::Known { handle: SeriesHandle(99), slot: Slot(2) });
        assert_eq!(cache.look_up(b"b", true).lookup, Lookup::Known { handle: SeriesHandle(98), slot: Slot(1) });
        assert_eq!(cache.disappeared(), []);
    }

    #[test]
    fn a_series_vanishes_once_and_may_come_back() {
        let mut cache = cache();
        scrape(&mut cache, &["a", "b", "c"]);
        assert_eq!(scrape(&mut cache, &["c", "a"]), handles(&["b"]));
        assert_eq!(scrape(&mut cache, &["a", "c"]), handles(&[]));
        assert_eq!(scrape(&mut cache, &["a", "b", "c"]), handles(&[]));
        assert_eq!(scrape(&mut cache, &[]), handles(&["a", "b", "c"]));
        assert_eq!(scrape(&mut cache, &[]), handles(&[]));
    }

    #[test]
    fn another_text_of_the_same_series_is_no_vanishing() {
        let mut cache = cache();
        scrape(&mut cache, &["a1", "b"]);
        assert_eq!(scrape(&mut cache, &["a2", "b"]), handles(&[]));
        assert_eq!(scrape(&mut cache, &["b"]), handles(&["a"]));
    }

    #[test]
    fn samples_with_their_own_time_are_not_tracked() {
        let mut cache = cache();
        let Lookup::Fresh(slot) = cache.look_up(b"a", false).lookup else { panic!("a is fresh") };
        cache.insert(slot, SeriesHandle(1));
        cache.commit();
        assert_eq!(cache.disappeared(), []);
        assert_eq!(cache.current(), []);
    }

    #[test]
    fn a_failed_scrape_ends_the_series_of_the_one_before() {
        let mut cache = cache();
        scrape(&mut cache, &["a", "b"]);
        cache.look_up(b"a", true);
        cache.look_up(b"x", true);
        cache.abort();
        assert_eq!(cache.disappeared(), [SeriesHandle(97), SeriesHandle(98)]);
        cache.commit();
        assert_eq!(cache.current(), []);
    }

    #[test]
    fn failed_scrapes_keep_the_handles_and_do_not_pile_up_their_own_lines() {
        let mut cache = cache();
        let texts: Vec<String> = (0..2_000).map(|i| format!("m{i}")).collect();
        scrape(&mut cache, &texts.iter().map(String::as_str).collect::<Vec<_>>());
        for round in 0..2 * MISSED_SCRAPES_MAX {
            for i in 0..500 {
                cache.look_up(format!("{round} {i}").as_bytes(), true);
            }
            cache.abort();
            cache.commit();
            assert!(cache.len() <= 2 * texts.len());
        }
        assert!(texts.iter().all(|text| matches!(cache.peek(text.as_bytes()), Some(Lookup::Known { .. }))));
    }

    #[test]
    fn only_forgotten_series_are_fresh_on_the_second_pass() {
        let mut cache = cache();
        scrape(&mut cache, &["a", "b"]);
        let Lookup::Known { slot, .. } = cache.look_up(b"b", true).lookup else { panic!("b is known") };
        cache.forget(slot);
        assert!(matches!(cache.look_up(b"a", true).lookup, Lookup::Known { .. }));
        assert_eq!(cache.look_up(b"b", true).lookup, Lookup::Fresh(slot));
        cache.insert(slot, SeriesHandle(5));
        assert_eq!(cache.look_up(b"b", true).lookup, Lookup::Known { handle: SeriesHandle(5), slot });
        assert_eq!(cache.disappeared(), []);
    }

    #[test]
    fn dropped_series_stay_dropped_and_get_no_marker() {
        let mut cache = cache();
        let Lookup::Fresh(slot) = cache.look_up(b"a", true).lookup else { panic!("a is fresh") };
        cache.drop_series(slot);
        assert_eq!(cache.look_up(b"a", true).lookup, Lookup::Dropped);
        cache.commit();
        assert_eq!(cache.look_up(b"a", true).lookup, Lookup::Dropped);
        cache.abort();
        assert_eq!(cache.disappeared(), []);
    }

    #[test]
    fn a_series_is_new_until_a_scrape_with_it_is_committed() {
        let mut cache = cache();
        for _ in 0..2 {
            let Lookup::Fresh(slot) = cache.look_up(b"a", true).lookup else { panic!("a is fresh") };
            assert!(cache.is_new(slot));
            cache.abort();
            cache.commit();
        }
        let Lookup::Fresh(slot) = cache.look_up(b"a", true).lookup else { panic!("a is fresh") };
        cache.commit();
        assert!(!cache.is_new(slot));
    }

    #[test]
    fn a_repeated_series_within_a_scrape_is_detected() {
        let mut cache = cache();
        for _ in 0..2 {
            assert!(!cache.look_up(b"a", true).again);
            assert!(cache.look_up(b"a", true).again);
            cache.commit();
        }
    }

    #[test]
    fn a_peek_remembers_nothing() {
        let mut cache = cache();
        scrape(&mut cache, &["a"]);
        assert_eq!(cache.peek(b"a"), Some(Lookup::Known { handle: SeriesHandle(97), slot: Slot(0) }));
        assert_eq!((cache.peek(b"b"), cache.len()), (None, 1));
    }

    #[test]
    fn texts_that_never_repeat_do_not_pile_up() {
        let mut cache = cache();
        for round in 0..40 {
            let texts: Vec<String> = (0..500).map(|i| format!("{round} {i}")).collect();
            let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
            scrape(&mut cache, &texts);
        }
        assert!(cache.len() <= 500 + MISSED_ENTRIES_MIN, "{} entries", cache.len());
    }

    #[test]
    fn an_entry_is_about_forty_bytes() {
        let mut cache = cache();
        let texts: Vec<String> = (0..10_000).map(|i| format!("metric_{i}")).collect();
        scrape(&mut cache, &texts.iter().map(String::as_str).collect::<Vec<_>>());
        assert!(size_of::<Entry>() <= 32);
        assert!(cache.memory_bytes() <= 45 * cache.len(), "{}", cache.memory_bytes() / cache.len());
    }
}

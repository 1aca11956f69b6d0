//! The series index of one head. It maps labels to series, matchers to series, and series to labels.
//!
//! Every label pair is stored once, as a *piece*: the canonical bytes that it has in a label set. The label set of a
//! series is the concatenation of its pieces. A series is a list of pair numbers, and each pair has the postings of its
//! series. A series needs no heap allocation of its own. Removing a series leaves its pieces behind, and the head
//! rebuilds the index when too much of it is unused.

pub(crate) mod cost;
mod distinct_values;
mod labels;
mod memory;
mod pairs;
mod postings;
mod regex_matches;
mod select;
pub mod stats;
mod values;

use hashbrown::HashTable;
use roaring::RoaringBitmap;
use twox_hash::XxHash3_64;

use crate::chunk::codec::PRELOADED_SERIES;
use crate::read::Projection;
use pairs::Pairs;
use postings::Postings;
pub(crate) use regex_matches::{RegexMatches, Undecided};
pub(crate) use select::needs_engine;

/// The number of a label pair. Numbers are assigned sequentially and are stable until the index is rebuilt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct PairId(u32);

/// Maximum total size of the label pairs of a head, in bytes. No series is created beyond it, because offsets into the
/// text are 32 bits.
const LABEL_TEXT_BYTES_MAX: usize = 1 << 30;
/// Maximum number of labels of a series. The limits on requests are far lower.
pub(crate) const LABELS_MAX: usize = u16::MAX as usize;

/// The position of a series in the index. Slots are reused after a series is removed, so they are never exposed outside
/// the head.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Slot(pub(crate) u32);

#[derive(Clone, Copy, Debug)]
struct Entry {
    /// Where the pair numbers start in `label_pairs`.
    labels_at: u32,
    hash: u32,
    labels: u16,
    live: bool,
}

/// The index of one head.
#[derive(Debug)]
pub(crate) struct Index {
    seed: u64,
    pairs: Pairs,
    /// The postings of each pair, indexed by pair number.
    postings: Vec<Postings>,
    /// The pair numbers of all series, concatenated.
    label_pairs: Vec<u32>,
    /// The entry of each series, indexed by slot.
    entries: Vec<Entry>,
    free_slots: Vec<Slot>,
    by_labels: HashTable<u32>,
    live: RoaringBitmap,
    /// Number of entries in `label_pairs` that belong to removed series.
    dead_labels: usize,
    /// Number of series inserted since the bitmaps were last optimized.
    unpacked: usize,
    /// The size of the largest label set that was ever inserted.
    labels_bytes_max: usize,
}

impl Index {
    /// Creates an empty index. The seed prevents clients from choosing labels whose hashes collide.
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            seed,
            pairs: Pairs::new(seed),
            postings: Vec::new(),
            label_pairs: Vec::new(),
            entries: Vec::new(),
            free_slots: Vec::new(),
            by_labels: HashTable::new(),
            live: RoaringBitmap::new(),
            dead_labels: 0,
            unpacked: 0,
            labels_bytes_max: 0,
        }
    }

    /// Returns the number of series.
    pub(crate) fn len(&self) -> usize {
        self.by_labels.len()
    }

    pub(crate) fn live_slots(&self) -> &RoaringBitmap {
        &self.live
    }

    /// Returns the series with these canonical label bytes.
    pub(crate) fn find(&self, labels: &[u8]) -> Option<Slot> {
        let hash = self.hash(labels);
        self.by_labels
            .find(spread(hash), |&slot| self.entries[slot as usize].hash == hash && self.has_labels(Slot(slot), labels))
            .map(|&slot| Slot(slot))
    }

    /// Returns whether a series with these labels fits within the limits of the index.
    pub(crate) fn has_space_for(&self, labels: &[u8]) -> bool {
        self.pairs.live_bytes() + labels.len() <= LABEL_TEXT_BYTES_MAX && labels::split(labels).count() <= LABELS_MAX
    }

    /// Adds a series. The caller must have checked that [`Self::find`] does not find it and that
    /// [`Self::has_space_for`] is true.
    pub(crate) fn insert(&mut self, labels: &[u8]) -> Slot {
        let labels_at = self.label_pairs.len();
        for label in labels::split(labels) {
            let pair = self.intern(label);
            push_tight(&mut self.label_pairs, pair);
        }
        self.attach(labels_at, labels)
    }

    /// Interns the canonical piece of a label and returns its pair number, for use with [`Self::insert_pairs`].
    pub(crate) fn intern(&mut self, piece: &[u8]) -> u32 {
        let pair = self.pairs.intern(piece);
        if pair.0 as usize == self.postings.len() {
            push_tight(&mut self.postings, Postings::default());
        }
        pair.0
    }

    /// Adds a series from pair numbers that [`Self::intern`] returned, ordered by label name. `scratch` is overwritten.
    pub(crate) fn insert_pairs(&mut self, pairs: &[u32], scratch: &mut Vec<u8>) -> Slot {
        let labels_at = self.label_pairs.len();
        scratch.clear();
        for &pair in pairs {
            scratch.extend_from_slice(self.pairs.text(PairId(pair)));
            push_tight(&mut self.label_pairs, pair);
        }
        self.attach(labels_at, scratch)
    }

    /// Creates a series from the pairs at the end of `label_pairs`, whose canonical bytes are `label_bytes`.
    fn attach(&mut self, labels_at: usize, label_bytes: &[u8]) -> Slot {
        let hash = self.hash(label_bytes);
        self.labels_bytes_max = self.labels_bytes_max.max(label_bytes.len());

        let slot = self.free_slots.pop().unwrap_or(Slot(self.entries.len() as u32));
        for &pair in &self.label_pairs[labels_at..] {
            let postings = &mut self.postings[pair as usize];
            if postings.is_empty() {
                self.pairs.mark_used(PairId(pair));
            }
            postings.insert(slot.0);
        }

        let labels = (self.label_pairs.len() - labels_at) as u16;
        let entry = Entry { labels_at: labels_at as u32, hash, labels, live: true };
        if slot.0 as usize == self.entries.len() {
            push_tight(&mut self.entries, entry);
        } else {
            self.entries[slot.0 as usize] = entry;
        }
        self.live.insert(slot.0);
        self.unpacked += 1;

        let entries = &self.entries;
        self.by_labels.insert_unique(spread(hash), slot.0, |&slot| spread(entries[slot as usize].hash));
        slot
    }

    /// Removes a series. Its slot may be reused afterwards.
    pub(crate) fn remove(&mut self, slot: Slot) {
        let entry = self.entries[slot.0 as usize];
        assert!(entry.live, "slot {} is removed twice", slot.0);

        for at in entry.range() {
            let pair = self.label_pairs[at];
            let postings = &mut self.postings[pair as usize];
            postings.remove(slot.0);
            if postings.is_empty() {
                self.pairs.mark_unused(PairId(pair));
            }
        }

        match self.by_labels.find_entry(spread(entry.hash), |&other| other == slot.0) {
            Ok(found) => drop(found.remove()),
            Err(_) => unreachable!("a live series is in the table"),
        }

        self.live.remove(slot.0);
        self.dead_labels += usize::from(entry.labels);
        self.entries[slot.0 as usize].live = false;
        self.free_slots.push(slot);
    }

    /// Returns whether removed series occupy so much of the index that a rebuild is worthwhile.
    pub(crate) fn is_mostly_dead(&self) -> bool {
        let dead_slots = self.free_slots.len();
        self.dead_labels > self.label_pairs.len() / 2
            || dead_slots > self.entries.len() / 2
            || self.pairs.unused_bytes() > self.pairs.live_bytes()
    }

    /// Appends the canonical label bytes of a series to `out`.
    pub(crate) fn copy_labels(&self, slot: Slot, out: &mut Vec<u8>) {
        for pair in self.pairs_of(slot) {
            out.extend_from_slice(self.pairs.text(pair));
        }
    }

    /// Appends only the labels that `projection` keeps.
    pub(crate) fn copy_projected(&self, slot: Slot, projection: &Projection, out: &mut Vec<u8>) {
        for pair in self.pairs_of(slot).filter(|pair| projection.keeps_tag(self.pairs.name_tag(*pair))) {
            out.extend_from_slice(self.pairs.text(pair));
        }
    }

    /// Calls `visit` with a few of the series at a time, once their pair numbers are in the CPU cache.
    pub(crate) fn visit_preloaded(&self, slots: &RoaringBitmap, mut visit: impl FnMut(&[Slot])) {
        let mut slots = slots.iter().map(Slot);
        let mut some = [Slot(0); PRELOADED_SERIES];
        loop {
            let mut len = 0;
            for (place, slot) in some.iter_mut().zip(&mut slots) {
                (*place, len) = (slot, len + 1);
            }
            let ends = |pairs: &[u32]| pairs.first().zip(pairs.last()).map_or(0, |(first, last)| first ^ last);
            std::hint::black_box(some[..len].iter().fold(0, |all, slot| all ^ ends(self.pair_numbers(*slot))));
            visit(&some[..len]);
            if len < PRELOADED_SERIES {
                return;
            }
        }
    }

    /// Returns the pair numbers of a series, ordered by label name.
    pub(crate) fn pair_numbers(&self, slot: Slot) -> &[u32] {
        &self.label_pairs[self.entries[slot.0 as usize].range()]
    }

    /// Returns the canonical piece of a pair.
    pub(crate) fn piece(&self, pair: u32) -> &[u8] {
        self.pairs.text(PairId(pair))
    }

    /// Returns the exclusive upper bound of the pair numbers.
    pub(crate) fn pair_limit(&self) -> usize {
        self.pairs.len()
    }

    fn pairs_of(&self, slot: Slot) -> impl Iterator<Item = PairId> + '_ {
        self.pair_numbers(slot).iter().map(|&pair| PairId(pair))
    }

    fn has_labels(&self, slot: Slot, mut labels: &[u8]) -> bool {
        for pair in self.pairs_of(slot) {
            match labels.strip_prefix(self.pairs.text(pair)) {
                Some(rest) => labels = rest,
                None => return false,
            }
        }
        labels.is_empty()
    }

    /// Compresses the bitmaps, which are built by insertion, if enough series were inserted since the last time.
    pub(crate) fn optimize(&mut self) {
        if self.unpacked <= self.len() / 8 {
            return;
        }
        self.unpacked = 0;
        self.live.optimize();
        for postings in &mut self.postings {
            postings.optimize();
        }
    }

    fn hash(&self, labels: &[u8]) -> u32 {
        (XxHash3_64::oneshot_with_seed(self.seed, labels) >> 32) as u32
    }
}

impl Entry {
    fn range(&self) -> std::ops::Range<usize> {
        self.labels_at as usize..self.labels_at as usize + usize::from(self.labels)
    }
}

/// Spreads a hash over 64 bits, because the hash table takes its bucket and its tag from opposite ends.
fn spread(hash: u32) -> u64 {
    u64::from(hash).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// Pushes an item, growing all but the shortest vectors by an eighth instead of doubling them. These columns are most of
/// a head's memory.
pub(crate) fn push_tight<T>(column: &mut Vec<T>, item: T) {
    if column.len() == column.capacity() {
        column.reserve_exact((column.len() / 8).max(column.len().clamp(4, 16)));
    }
    column.push(item);
}

#[cfg(test)]
mod tests;

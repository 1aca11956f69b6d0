//! The interned label pairs of an index, also grouped by label name.

use std::collections::BTreeMap;
use std::sync::Arc;

use hashbrown::HashTable;
use pharos_model::labels::{iter_encoded, push_label};
use roaring::RoaringBitmap;
use twox_hash::XxHash3_64;

use super::values::{Named, SortedValues};
use super::{PairId, labels, push_tight};
use crate::read::NameTag;

/// In a piece of up to this size, the name and the value each have a length prefix of one byte.
const SHORT_PIECE_BYTES: usize = 128;

#[derive(Debug)]
pub(super) struct Pairs {
    /// Identifies this table, because pair numbers are only meaningful within it.
    pub(super) identity: Arc<()>,
    seed: u64,
    /// The canonical pieces, concatenated in the order of their pair numbers.
    text: Vec<u8>,
    /// The end offset of each piece, indexed by pair number.
    ends: Vec<u32>,
    name_tags: Vec<NameTag>,
    table: HashTable<u32>,
    by_name: BTreeMap<Box<str>, Named>,
    unused_bytes: usize,
    /// Number of pairs that have series.
    live_len: usize,
    /// One bit per pair that is set if the pair has series. This is much more compact than the postings, which are
    /// scattered in memory.
    has_series: Vec<u64>,
}

impl Pairs {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            identity: Arc::default(),
            seed,
            text: Vec::new(),
            ends: Vec::new(),
            name_tags: Vec::new(),
            table: HashTable::new(),
            by_name: BTreeMap::new(),
            unused_bytes: 0,
            live_len: 0,
            has_series: Vec::new(),
        }
    }

    /// Returns the number of pairs, including those without series.
    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    pub(super) fn name_count(&self) -> usize {
        self.by_name.len()
    }

    pub(super) fn live_len(&self) -> usize {
        self.live_len
    }

    /// Estimates the allocated memory.
    pub(super) fn allocated_bytes(&self) -> usize {
        const NAME_BYTES: usize = 256;
        // Each pair number is in `ends` and in the list of its name.
        let numbers = 2 * self.ends.capacity() * size_of::<u32>() + self.name_tags.capacity();
        self.text.capacity() + numbers + self.table.allocation_size() + self.by_name.len() * NAME_BYTES
    }

    pub(super) fn live_bytes(&self) -> usize {
        self.text.len() - self.unused_bytes
    }

    pub(super) fn unused_bytes(&self) -> usize {
        self.unused_bytes
    }

    pub(super) fn text(&self, pair: PairId) -> &[u8] {
        let at = pair.0 as usize;
        let start = if at == 0 { 0 } else { self.ends[at - 1] as usize };
        &self.text[start..self.ends[at] as usize]
    }

    pub(super) fn value(&self, pair: PairId) -> &str {
        labels::parse(self.text(pair)).value
    }

    pub(super) fn name(&self, pair: PairId) -> &str {
        labels::parse(self.text(pair)).name
    }

    #[inline]
    pub(super) fn name_tag(&self, pair: PairId) -> NameTag {
        self.name_tags[pair.0 as usize]
    }

    /// Compares the name of a pair without validating its text.
    pub(super) fn has_name(&self, pair: PairId, name: &str) -> bool {
        iter_encoded(self.text(pair)).next().is_some_and(|label| label.name == name.as_bytes())
    }

    fn hash(seed: u64, piece: &[u8]) -> u64 {
        XxHash3_64::oneshot_with_seed(seed, piece)
    }

    fn find_piece(&self, piece: &[u8]) -> Option<PairId> {
        self.table
            .find(Self::hash(self.seed, piece), |&pair| self.text(PairId(pair)) == piece)
            .map(|&pair| PairId(pair))
    }

    pub(super) fn find(&self, name: &str, value: &str) -> Option<PairId> {
        with_piece(name, value, |piece| self.find_piece(piece))
    }

    /// Returns `false` for most pairs that are absent. It misses the CPU cache once, and [`Self::find`] four times.
    pub(super) fn may_have(&self, name: &str, value: &str) -> bool {
        with_piece(name, value, |piece| self.table.find(Self::hash(self.seed, piece), |_| true).is_some())
    }

    /// Interns a piece and returns its number. A new pair counts as unused until [`Self::mark_used`] is called.
    pub(super) fn intern(&mut self, piece: &[u8]) -> PairId {
        if let Some(found) = self.find_piece(piece) {
            return found;
        }

        let pair = self.ends.len() as u32;
        let text_grow = (self.text.len() / 8).max(256);
        if self.text.capacity() - self.text.len() < piece.len() {
            self.text.reserve_exact(text_grow.max(piece.len()));
        }
        self.text.extend_from_slice(piece);
        self.unused_bytes += piece.len();
        push_tight(&mut self.ends, self.text.len() as u32);
        self.has_series.resize(self.ends.len().div_ceil(64), 0);

        let seed = self.seed;
        let text = &self.text;
        let ends = &self.ends;
        let rehash = |&other: &u32| {
            let start = if other == 0 { 0 } else { ends[other as usize - 1] as usize };
            Self::hash(seed, &text[start..ends[other as usize] as usize])
        };
        self.table.insert_unique(Self::hash(seed, piece), pair, rehash);

        let name = labels::parse(piece).name;
        push_tight(&mut self.name_tags, NameTag::of(name));
        match self.by_name.get_mut(name) {
            Some(named) => push_tight(&mut named.pairs, pair),
            None => drop(self.by_name.insert(name.into(), Named::new(pair))),
        }

        PairId(pair)
    }

    /// Records that the pair has gained its first series.
    pub(super) fn mark_used(&mut self, pair: PairId) {
        self.unused_bytes -= self.text(pair).len();
        self.live_len += 1;
        self.has_series[pair.0 as usize / 64] |= 1 << (pair.0 % 64);
    }

    /// Records that the pair has lost its last series.
    pub(super) fn mark_unused(&mut self, pair: PairId) {
        self.unused_bytes += self.text(pair).len();
        self.live_len -= 1;
        self.has_series[pair.0 as usize / 64] &= !(1 << (pair.0 % 64));
    }

    /// Returns whether the pair has any series.
    pub(super) fn has_series(&self, pair: PairId) -> bool {
        self.has_series[pair.0 as usize / 64] & (1 << (pair.0 % 64)) != 0
    }

    /// Returns the pairs of one label name, including those without series.
    pub(super) fn of_name(&self, name: &str) -> &[u32] {
        self.by_name.get(name).map_or(&[], |named| &named.pairs)
    }

    /// Returns the sorted values of one label name with their pairs, including pairs without series.
    pub(super) fn sorted_values(&self, name: &str) -> Option<Arc<SortedValues>> {
        self.by_name.get(name).map(|named| named.sorted(|pair| self.value(pair)))
    }

    /// Returns the sorted values of `pairs`, which all have this label name. The result may include other values of the
    /// label.
    pub(super) fn values_of(&self, name: &str, pairs: &RoaringBitmap) -> Arc<SortedValues> {
        match self.sorted_values(name) {
            // Copying most of the values would cost more than also matching the others.
            Some(all) if pairs.len() > self.of_name(name).len() as u64 / 2 => all,
            _ => Arc::new(SortedValues::of(&pairs.iter().collect::<Vec<_>>(), |pair| self.value(pair))),
        }
    }

    /// Returns the label names in sorted order, each with its pairs.
    pub(super) fn names(&self) -> impl Iterator<Item = (&str, &[u32])> {
        self.by_name.iter().map(|(name, named)| (&**name, &*named.pairs))
    }
}

fn with_piece<T>(name: &str, value: &str, look: impl FnOnce(&[u8]) -> T) -> T {
    // A query looks up each of its matchers in every partition, so a short piece is built on the stack.
    let mut short = [0; SHORT_PIECE_BYTES];
    if let Some(piece) = short.get_mut(..2 + name.len() + value.len()) {
        let (of_name, of_value) = piece.split_at_mut(1 + name.len());
        for (encoded, text) in [(of_name, name), (of_value, value)] {
            encoded[0] = text.len() as u8;
            encoded[1..].copy_from_slice(text.as_bytes());
        }
        return look(piece);
    }
    let mut piece = Vec::new();
    push_label(&mut piece, name, value);
    look(&piece)
}

//! A map that knows the size of its entries and the order of their last use.
//!
//! The caches of file indexes, pages and query results are built on it. Each of them decides what it admits and when it
//! evicts.

use std::borrow::Borrow;
use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;

/// A least-recently-used map. It stores each key twice, so keys should be small or shared.
#[derive(Debug)]
pub struct Lru<K, V> {
    slots: HashMap<K, Slot<V>>,
    /// The keys by the logical time of their last use.
    by_use: BTreeMap<u64, K>,
    uses: u64,
    bytes: u64,
}

#[derive(Debug)]
struct Slot<V> {
    value: V,
    bytes: u64,
    used: u64,
}

impl<K, V> Default for Lru<K, V> {
    fn default() -> Self {
        Self { slots: HashMap::new(), by_use: BTreeMap::new(), uses: 0, bytes: 0 }
    }
}

impl<K: Clone + Eq + Hash, V> Lru<K, V> {
    /// The size of an entry, without what its key and value hold on the heap.
    pub const ENTRY_BYTES: usize = 2 * size_of::<K>() + size_of::<Slot<V>>();

    /// Returns the sum of the sizes with which the entries were inserted.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the keys, starting with the least recently used.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.by_use.values()
    }

    /// Returns the logical time, which advances with each use of an entry.
    pub fn now(&self) -> u64 {
        self.uses
    }

    /// Returns whether every entry has been used after the given logical time.
    pub fn are_all_used_since(&self, time: u64) -> bool {
        self.by_use.first_key_value().is_none_or(|(used, _)| *used > time)
    }

    pub fn contains<Q: Eq + Hash + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.slots.contains_key(key)
    }

    /// Returns a value and marks it as the most recently used.
    pub fn get<Q: Eq + Hash + ?Sized>(&mut self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let slot = self.slots.get_mut(key)?;
        let key = self.by_use.remove(&slot.used).expect("each entry has a last use");
        self.uses += 1;
        slot.used = self.uses;
        self.by_use.insert(self.uses, key);
        Some(&slot.value)
    }

    /// Inserts or replaces an entry, which becomes the most recently used.
    pub fn insert(&mut self, key: K, value: V, bytes: u64) {
        self.remove(&key);
        self.uses += 1;
        self.bytes += bytes;
        self.by_use.insert(self.uses, key.clone());
        self.slots.insert(key, Slot { value, bytes, used: self.uses });
    }

    pub fn remove<Q: Eq + Hash + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let slot = self.slots.remove(key)?;
        self.by_use.remove(&slot.used);
        self.bytes -= slot.bytes;
        Some(slot.value)
    }

    /// Removes and returns the least recently used entry if the entries take more than `bytes_max`.
    pub fn evict_above(&mut self, bytes_max: u64) -> Option<(K, V)> {
        if self.bytes <= bytes_max {
            return None;
        }
        let (_, key) = self.by_use.pop_first()?;
        let slot = self.slots.remove(&key).expect("each use is that of an entry");
        self.bytes -= slot.bytes;
        Some((key, slot.value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_entries_are_evicted_until_the_rest_fits() {
        let mut lru = Lru::default();
        ["a", "b", "c"].into_iter().for_each(|key| lru.insert(key, (), 10));
        assert!(lru.get("a").is_some());
        let evicted: Vec<_> = std::iter::from_fn(|| lru.evict_above(10)).collect();
        assert_eq!(evicted, [("b", ()), ("c", ())]);
        assert_eq!((lru.bytes(), lru.get("b")), (10, None));
    }

    #[test]
    fn a_replaced_or_removed_entry_no_longer_counts() {
        let mut lru = Lru::default();
        lru.insert("a", 1, 10);
        lru.insert("b", 2, 20);
        lru.insert("a", 3, 5);
        assert_eq!((lru.bytes(), lru.keys().copied().collect()), (25, vec!["b", "a"]));
        assert_eq!((lru.remove("a"), lru.remove("a")), (Some(3), None));
        assert_eq!((lru.bytes(), lru.keys().count()), (20, 1));
    }
}

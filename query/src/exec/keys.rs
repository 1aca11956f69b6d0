//! Tables that number the label sets or group keys of rows, without an allocation for each.

use std::hash::BuildHasher;

use hashbrown::{DefaultHashBuilder, HashTable};

/// Clearing takes time in proportion to the capacity, so a larger table is replaced instead.
const CLEARED_KEYS_MAX: usize = 1_024;

/// Distinct byte strings, numbered in the order of their first appearance.
#[derive(Default)]
pub(super) struct Keys {
    text: Vec<u8>,
    ends: Vec<usize>,
    /// The hash and the number of each key.
    table: HashTable<(u64, usize)>,
    hasher: DefaultHashBuilder,
}

impl Keys {
    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    pub(super) fn get(&self, number: usize) -> &[u8] {
        &self.text[number.checked_sub(1).map_or(0, |before| self.ends[before])..self.ends[number]]
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        (0..self.len()).map(|number| self.get(number))
    }

    pub(super) fn find(&self, key: &[u8]) -> Option<usize> {
        self.find_hashed(self.hasher.hash_one(key), key)
    }

    fn find_hashed(&self, hash: u64, key: &[u8]) -> Option<usize> {
        self.table.find(hash, |&(known, number)| known == hash && self.get(number) == key).map(|(_, number)| *number)
    }

    /// Returns the number of a key, which is added if it is new.
    pub(super) fn intern(&mut self, key: &[u8]) -> usize {
        let hash = self.hasher.hash_one(key);
        self.find_hashed(hash, key).unwrap_or_else(|| {
            let number = self.len();
            self.text.extend_from_slice(key);
            self.ends.push(self.text.len());
            self.table.insert_unique(hash, (hash, number), |(hash, _)| *hash);
            number
        })
    }

    pub(super) fn bytes(&self) -> usize {
        self.text.capacity() + self.ends.capacity() * size_of::<usize>() + self.table.allocation_size()
    }

    fn clear(&mut self) {
        if self.len() > CLEARED_KEYS_MAX {
            self.table = HashTable::new();
        }
        self.text.clear();
        self.ends.clear();
        self.table.clear();
    }
}

/// A bitmap of steps for each key.
pub(super) struct StepsByKey {
    keys: Keys,
    words: usize,
    /// An empty bitmap, and then that of each key.
    bitmaps: Vec<u64>,
}

impl StepsByKey {
    pub(super) fn new(words: usize) -> Self {
        Self { keys: Keys::default(), words, bitmaps: vec![0; words] }
    }

    /// Adds steps to a key. Returns whether it had none of them.
    pub(super) fn add(&mut self, key: &[u8], steps: &[u64]) -> bool {
        let at = (1 + self.keys.intern(key)) * self.words;
        self.bitmaps.resize((1 + self.keys.len()) * self.words, 0);
        let own = &mut self.bitmaps[at..at + self.words];
        let are_new = own.iter().zip(steps).all(|(own, more)| own & more == 0);
        own.iter_mut().zip(steps).for_each(|(own, more)| *own |= more);
        are_new
    }

    pub(super) fn of(&self, key: &[u8]) -> &[u64] {
        &self.bitmaps[self.keys.find(key).map_or(0, |number| 1 + number) * self.words..][..self.words]
    }

    pub(super) fn bytes(&self) -> usize {
        self.keys.bytes() + self.bitmaps.capacity() * size_of::<u64>()
    }

    pub(super) fn clear(&mut self) {
        self.keys.clear();
        self.bitmaps.truncate(self.words);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_that_is_kept_for_reuse_is_charged() {
        let mut steps = StepsByKey::new(1);
        steps.add(&[0; 10_000], &[1]);
        steps.clear();
        assert!(steps.bytes() > 10_000);
    }
}

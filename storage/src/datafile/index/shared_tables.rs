//! Interning of index tables across files. Most labels of a partition have the same values from one block to the next.

use std::sync::Arc;

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use twox_hash::XxHash3_64;

use super::{Ids, Index, StringTable};

/// The interned tables of a set of indexes.
#[derive(Debug, Default)]
pub(crate) struct SharedTables {
    values: RefCountedTables<StringTable>,
    ids: RefCountedTables<Ids>,
}

/// A table of an index.
pub(super) trait Table: PartialEq {
    fn content_hash(&self) -> u64;
    fn memory_bytes(&self) -> usize;
}

/// A set of distinct tables, each with its hash and the number of references to it.
#[derive(Debug)]
struct RefCountedTables<T>(HashTable<(u64, Arc<T>, usize)>);

impl SharedTables {
    /// Interns the tables of an index, replacing those that are already known. Returns the number of bytes added.
    pub(crate) fn acquire(&mut self, index: &mut Index) -> usize {
        let tables = index.labels.iter_mut();
        tables.map(|column| self.values.acquire(&mut column.values) + self.ids.acquire(&mut column.ids)).sum()
    }

    /// Releases the tables of an acquired index. Returns the number of bytes that are freed once the index is dropped.
    pub(crate) fn release(&mut self, index: &Index) -> usize {
        let tables = index.labels.iter();
        tables.map(|column| self.values.release(&column.values) + self.ids.release(&column.ids)).sum()
    }
}

impl<T: Table> RefCountedTables<T> {
    fn acquire(&mut self, own: &mut Arc<T>) -> usize {
        let hash = own.content_hash();
        match self.0.entry(hash, |(of, table, _)| *of == hash && **table == **own, |(of, ..)| *of) {
            Entry::Occupied(mut held) => {
                let (_, table, users) = held.get_mut();
                *own = Arc::clone(table);
                *users += 1;
                0
            }
            Entry::Vacant(vacant) => {
                vacant.insert((hash, Arc::clone(own), 1));
                own.memory_bytes()
            }
        }
    }

    fn release(&mut self, own: &Arc<T>) -> usize {
        let hash = own.content_hash();
        let Ok(mut held) = self.0.find_entry(hash, |(_, table, _)| Arc::ptr_eq(table, own)) else { return 0 };
        held.get_mut().2 -= 1;
        if held.get().2 > 0 {
            return 0;
        }
        held.remove();
        own.memory_bytes()
    }
}

impl<T> Default for RefCountedTables<T> {
    fn default() -> Self {
        Self(HashTable::new())
    }
}

impl Table for StringTable {
    fn content_hash(&self) -> u64 {
        XxHash3_64::oneshot(self.bytes.as_bytes())
    }

    fn memory_bytes(&self) -> usize {
        self.bytes.len() + self.ends.len() * 4
    }
}

impl Table for Ids {
    fn content_hash(&self) -> u64 {
        match self {
            Self::Same => 0,
            Self::U8(ids) => XxHash3_64::oneshot(ids),
            Self::U16(ids) => hash_of(ids.iter().map(|id| u64::from(*id))),
            Self::U32(ids) => hash_of(ids.iter().map(|id| u64::from(*id))),
        }
    }

    fn memory_bytes(&self) -> usize {
        self.memory_bytes()
    }
}

/// Computes a weak hash, which suffices because tables with equal hashes are also compared.
fn hash_of(ids: impl Iterator<Item = u64>) -> u64 {
    ids.fold(0, |hash: u64, id| (hash.rotate_left(5) ^ id).wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

#[cfg(test)]
mod tests {
    use pharos_model::LabelSet;

    use super::super::tests::build;
    use super::*;

    fn index(pods: std::ops::Range<usize>) -> Index {
        let rows = pods.map(|pod| LabelSet::from_pairs([("__name__", "m"), ("pod", &format!("{pod:09}")[..])]));
        Index::open(&build(&rows.collect::<Vec<_>>()).encode()).unwrap()
    }

    #[test]
    fn equal_tables_take_memory_once_and_as_long_as_any_file_has_them() {
        let mut common = SharedTables::default();
        let mut first = index(0..500);
        let mut second = index(0..500);
        let mut other = index(1..501);
        let bytes = common.acquire(&mut first);
        assert!(bytes > 500 * 9);
        assert_eq!(common.acquire(&mut second), 0);
        let of_other = common.acquire(&mut other);
        assert!(of_other > 500 * 9 && of_other < bytes);
        assert_eq!(common.release(&first), 0);
        assert_eq!(common.release(&other) + common.release(&second), bytes + of_other);
        assert!(common.values.0.is_empty() && common.ids.0.is_empty());
        let mut out = Vec::new();
        second.label_bytes(7, &mut out);
        assert_eq!(LabelSet::from_canonical(&out).unwrap().get("pod"), Some("000000007"));
    }
}

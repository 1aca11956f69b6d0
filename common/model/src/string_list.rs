//! A list of strings in a single buffer, used for the label names and values that indexes return.

/// A list of concatenated strings, which uses two allocations regardless of their number. It holds at most 4 GiB of
/// text.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StringList {
    text: String,
    /// The end offset of each string.
    ends: Vec<u32>,
}

impl StringList {
    /// Appends a string. Panics beyond 4 GiB of text.
    pub fn push(&mut self, string: &str) {
        self.text.push_str(string);
        self.ends.push(u32::try_from(self.text.len()).expect("less than 4 GiB of text"));
    }

    pub fn len(&self) -> usize {
        self.ends.len()
    }

    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// Returns the memory use in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.text.len() + size_of_val(self.ends.as_slice())
    }

    /// Returns string `i`. Panics if `i` is out of bounds.
    pub fn get(&self, i: usize) -> &str {
        &self.text[self.start(i)..self.ends[i] as usize]
    }

    fn bytes(&self, i: usize) -> &[u8] {
        &self.text.as_bytes()[self.range(i)]
    }

    fn start(&self, i: usize) -> usize {
        if i == 0 { 0 } else { self.ends[i - 1] as usize }
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = &str> {
        (0..self.len()).map(|i| self.get(i))
    }

    /// Returns all strings concatenated, without separators.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the index of the string that contains byte `at` of the text.
    pub fn at(&self, at: usize) -> usize {
        self.ends.partition_point(|end| *end as usize <= at)
    }

    /// Returns the byte range of string `i` in the text.
    pub fn range(&self, i: usize) -> std::ops::Range<usize> {
        self.start(i)..self.ends[i] as usize
    }

    /// Keeps the first `len` strings.
    pub fn truncate(&mut self, len: usize) {
        self.ends.truncate(len);
        self.text.truncate(self.ends.last().map_or(0, |end| *end as usize));
    }

    /// Merges sorted lists without duplicates into one such list, keeping the first `limit` strings.
    pub fn merge(lists: &[Self], limit: usize) -> Self {
        // The partitions of a tenant often have the same metric names and label names.
        let mut lists: Vec<&Self> = lists.iter().filter(|list| !list.is_empty()).collect();
        lists.sort_by_key(|list| (list.text.len(), list.len()));
        lists.dedup();
        if let [only] = lists[..]
            && only.len() <= limit
        {
            return only.clone();
        }

        let shared = shared_prefix(&lists);
        let mut positions: Vec<SortKey> = Vec::with_capacity(lists.iter().map(|list| list.len()).sum());
        for (list, texts) in lists.iter().enumerate() {
            positions.extend((0..texts.len()).map(|at| {
                let rest = &texts.bytes(at)[shared..];
                SortKey { key: key(rest), list: list as u32, at: at as u32 }
            }));
        }

        let text = |position: &SortKey| lists[position.list as usize].bytes(position.at as usize);
        // The lists form sorted runs, which a stable sort merges. The eight-byte key decides almost every comparison.
        positions.sort_by(|a, b| a.key.cmp(&b.key).then_with(|| text(a).cmp(text(b))));

        let mut merged = Self {
            text: String::with_capacity(lists.iter().map(|list| list.text.len()).sum()),
            ends: Vec::with_capacity(positions.len()),
        };
        let mut last: Option<&SortKey> = None;
        for position in &positions {
            if merged.len() == limit {
                break;
            }
            if !last.is_some_and(|last| last.key == position.key && text(last) == text(position)) {
                merged.push(lists[position.list as usize].get(position.at as usize));
            }
            last = Some(position);
        }
        merged
    }
}

/// A reference to a string in one of the lists, with a sort key made of the bytes after the common prefix.
struct SortKey {
    key: u64,
    list: u32,
    at: u32,
}

/// Returns the length in bytes of the prefix that all strings in the sorted, non-empty lists share.
fn shared_prefix(lists: &[&StringList]) -> usize {
    let mut ends = lists.iter().flat_map(|list| [list.get(0), list.get(list.len() - 1)]);
    let Some(first) = ends.next() else { return 0 };
    ends.fold(first.len(), |shared, other| {
        first.bytes().zip(other.bytes()).take(shared).take_while(|(a, b)| a == b).count()
    })
}

/// Returns the first eight bytes, padded with zeros, as a number with the same sort order.
fn key(bytes: &[u8]) -> u64 {
    match bytes.first_chunk::<8>() {
        Some(chunk) => u64::from_be_bytes(*chunk),
        None => bytes.iter().enumerate().fold(0, |key, (at, byte)| key | u64::from(*byte) << (56 - 8 * at)),
    }
}

impl<'a> FromIterator<&'a str> for StringList {
    fn from_iter<I: IntoIterator<Item = &'a str>>(strings: I) -> Self {
        let mut texts = Self::default();
        strings.into_iter().for_each(|string| texts.push(string));
        texts
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_place_in_the_text_belongs_to_one_string() {
        let texts = StringList::from_iter(["ab", "", "c"]);
        assert_eq!((texts.at(0), texts.at(1), texts.at(2)), (0, 0, 2));
        assert_eq!(texts.range(1), 2..2);
        assert_eq!(texts.iter().collect::<Vec<_>>(), ["ab", "", "c"]);
    }

    proptest! {
        #[test]
        fn merging_is_the_union_in_order(
            lists in prop::collection::vec(prop::collection::btree_set("(pod-)?[ab\0é]{0,12}", 0..20), 0..5),
            limit in 0usize..40,
        ) {
            let texts: Vec<StringList> = lists.iter().map(|list| list.iter().map(String::as_str).collect()).collect();
            let union: BTreeSet<&str> = lists.iter().flatten().map(String::as_str).collect();
            let merged = StringList::merge(&texts, limit);
            prop_assert_eq!(&StringList::merge(&[texts.clone(), texts].concat(), limit), &merged);
            prop_assert_eq!(merged.iter().collect::<Vec<_>>(), union.into_iter().take(limit).collect::<Vec<_>>());
        }
    }
}

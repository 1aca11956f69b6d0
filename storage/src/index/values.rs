//! The cached, sorted values of one label name. Requests need not sort them again, and a pattern need not examine every
//! value.

use std::sync::Arc;

use memchr::memmem;
use parking_lot::Mutex;
use pharos_model::StringList;
use pharos_model::regex::LabelRegex;
use roaring::RoaringBitmap;

use super::PairId;

/// The pairs of one label name.
#[derive(Debug, Default)]
pub(super) struct Named {
    /// The pair numbers in ascending order, including pairs without series.
    pub(super) pairs: Vec<u32>,
    /// Built on demand. Each request merges in the pairs that were added since the last one.
    sorted: Mutex<Arc<SortedValues>>,
}

/// Sorted values with their pair numbers, including pairs without series.
#[derive(Debug, Default)]
pub(super) struct SortedValues {
    texts: StringList,
    pairs: Vec<u32>,
}

impl Named {
    pub(super) fn new(first: u32) -> Self {
        Self { pairs: vec![first], sorted: Mutex::default() }
    }

    /// Returns the sorted values. `value_of` returns the value of a pair.
    pub(super) fn sorted<'a>(&self, value_of: impl Fn(PairId) -> &'a str) -> Arc<SortedValues> {
        let mut sorted = self.sorted.lock();
        let new = &self.pairs[sorted.pairs.len()..];
        if !new.is_empty() {
            *sorted = Arc::new(sorted.with(new, value_of));
        }
        Arc::clone(&sorted)
    }
}

impl SortedValues {
    pub(super) fn of<'a>(pairs: &[u32], value_of: impl Fn(PairId) -> &'a str) -> Self {
        Self::default().with(pairs, value_of)
    }

    fn with<'a>(&self, new: &[u32], value_of: impl Fn(PairId) -> &'a str) -> Self {
        let mut new: Vec<(&str, u32)> = new.iter().map(|&pair| (value_of(PairId(pair)), pair)).collect();
        new.sort_unstable();
        let mut old = self.iter().map(|(value, pair)| (value, pair.0)).peekable();
        let mut new = new.into_iter().peekable();
        let mut merged = Self::default();
        while let Some((value, pair)) = match (old.peek(), new.peek()) {
            (Some(o), Some(n)) if n < o => new.next(),
            (Some(_), _) => old.next(),
            (None, _) => new.next(),
        } {
            merged.texts.push(value);
            merged.pairs.push(pair);
        }
        merged
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, PairId)> {
        self.texts.iter().zip(self.pairs.iter().map(|&pair| PairId(pair)))
    }

    /// Returns the values of the pairs for which `keep` is true.
    pub(super) fn filtered(&self, keep: impl Fn(PairId) -> bool) -> StringList {
        // Usually all values are kept, and are then copied in one piece.
        let Some(first) = self.pairs.iter().position(|pair| !keep(PairId(*pair))) else { return self.texts.clone() };
        let rest = self.iter().skip(first + 1).filter(|(_, pair)| keep(*pair));
        self.iter().take(first).chain(rest).map(|(value, _)| value).collect()
    }

    /// Returns the pairs whose values match the pattern, or those that do not if `wanted` is false.
    pub(super) fn matching(&self, pattern: &LabelRegex, wanted: bool) -> impl Iterator<Item = PairId> {
        let matching = self.positions(pattern);
        let mut left = matching.iter().copied().peekable();
        let positions = (0..self.pairs.len()).filter(move |place| left.next_if_eq(place).is_none());
        let wanted: Vec<usize> = if wanted { matching } else { positions.collect() };
        wanted.into_iter().map(|place| PairId(self.pairs[place]))
    }

    /// Returns the pairs whose values match the pattern. `check` runs before each match and can cancel the work.
    pub(super) fn matching_while<E>(
        &self,
        pattern: &LabelRegex,
        check: impl Fn() -> Result<(), E>,
    ) -> Result<RoaringBitmap, E> {
        let mut matching = RoaringBitmap::new();
        for place in self.with_prefix(pattern.prefix()) {
            check()?;
            if pattern.is_match(self.texts.get(place)) {
                matching.insert(self.pairs[place]);
            }
        }
        Ok(matching)
    }

    /// Returns the positions of the matching values, ascending.
    fn positions(&self, pattern: &LabelRegex) -> Vec<usize> {
        let prefix = pattern.prefix();
        let positions = self.with_prefix(prefix);
        let is_match = |place: &usize| pattern.is_match(self.texts.get(*place));
        match pattern.inner_literal().filter(|literal| literal.len() > prefix.len()) {
            Some(literal) => self.containing(literal, positions).into_iter().filter(is_match).collect(),
            None => positions.filter(is_match).collect(),
        }
    }

    fn with_prefix(&self, prefix: &str) -> std::ops::Range<usize> {
        let start = self.end_of(0, |value| value < prefix);
        start..self.end_of(start, |value| value.starts_with(prefix))
    }

    /// Returns the position of the first value from `start` for which `holds` is false. It must be false for all later
    /// values too.
    fn end_of(&self, start: usize, holds: impl Fn(&str) -> bool) -> usize {
        let mut low = start;
        let mut high = self.pairs.len();
        while low < high {
            let middle = low + (high - low) / 2;
            if holds(self.texts.get(middle)) { low = middle + 1 } else { high = middle }
        }
        low
    }

    /// Returns the positions in `range` whose values contain `literal`, with one search over the concatenated values.
    fn containing(&self, literal: &str, range: std::ops::Range<usize>) -> Vec<usize> {
        let mut found = Vec::new();
        if range.is_empty() {
            return found;
        }

        let mut at = self.texts.range(range.start).start;
        let end = self.texts.range(range.end - 1).end;
        let finder = memmem::Finder::new(literal);
        while let Some(hit) = finder.find(&self.texts.text().as_bytes()[at..end]) {
            let place = self.texts.at(at + hit);
            let value_end = self.texts.range(place).end;
            if at + hit + literal.len() <= value_end {
                found.push(place);
                at = value_end;
            } else {
                // This hit spans two values, so it is not a match.
                at += hit + 1;
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn values_of(named: &mut Named, values: &[&str], seen: usize) -> Arc<SortedValues> {
        named.pairs = (0..seen as u32).collect();
        named.sorted(|pair| values[pair.0 as usize])
    }

    proptest! {
        #[test]
        fn values_are_sorted_and_patterns_find_all_matches(
            values in prop::collection::btree_set("(ab|b|é){0,4}", 1..30),
            shuffled in any::<prop::sample::Index>(),
            first in any::<prop::sample::Index>(),
        ) {
            let mut values: Vec<&str> = values.iter().map(String::as_str).collect();
            let at = shuffled.index(values.len());
            values.rotate_left(at);
            let mut named = Named::default();
            values_of(&mut named, &values, first.index(values.len()));
            let sorted = values_of(&mut named, &values, values.len());
            let listed: Vec<(&str, usize)> = sorted.iter().map(|(value, pair)| (value, pair.0 as usize)).collect();
            prop_assert!(listed.is_sorted() && listed.len() == values.len());
            prop_assert!(listed.iter().all(|(value, pair)| values[*pair] == *value));
            for pattern in [".*ba.*", "a.*", "ab.*ab", ".*", ".+", ".*é", "b|.*ab", "[ab]+", "(ab)+é?", ".*bab.*"] {
                let regex = LabelRegex::new(pattern).unwrap();
                for wanted in [true, false] {
                    let expected: Vec<usize> = listed.iter().filter(|of| regex.is_match(of.0) == wanted).map(|of| of.1).collect();
                    let found: Vec<usize> = sorted.matching(&regex, wanted).map(|pair| pair.0 as usize).collect();
                    prop_assert_eq!(found, expected, "{}", pattern);
                }
            }
        }
    }
}

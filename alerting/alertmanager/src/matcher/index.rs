//! Finds the silences, routes or inhibition rules that an alert may match, without trying all of them.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Bound;

use pharos_model::{LabelSet, Matcher};

use super::literals::{Condition, START, conditions, marked, strength};

/// Numbered lists of matchers. Each is filed under text that one label of a matching alert must contain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Index {
    by_label: BTreeMap<String, Literals>,
    /// The lists that require no text.
    others: Numbers,
}

type Literals = BTreeMap<Vec<u8>, Numbers>;
/// Numbers in ascending order.
type Numbers = Vec<usize>;

impl Index {
    /// Numbers the lists by their positions.
    pub(crate) fn from_lists<'a>(lists: impl Iterator<Item = &'a Vec<Matcher>>) -> Self {
        let mut index = Self::default();
        lists.enumerate().for_each(|(number, matchers)| index.insert(number, matchers));
        index
    }

    /// Adds a list, whose number must be higher than all others. It is filed where the fewest other lists are, because
    /// many often share an `alertname`.
    pub(crate) fn insert(&mut self, number: usize, matchers: &[Matcher]) {
        let rank = |(name, condition): &(&str, Condition)| {
            let filed = condition.iter().filter_map(|literal| self.by_label.get(*name)?.get(literal));
            (filed.map(Vec::len).sum::<usize>(), Reverse(strength(condition)))
        };
        let Some((name, condition)) = required(matchers).min_by_key(rank) else { return self.others.push(number) };
        let literals = self.by_label.entry(name.to_owned()).or_default();
        condition.into_iter().for_each(|literal| literals.entry(literal).or_default().push(number));
    }

    /// Removes a list that was inserted with these matchers.
    pub(crate) fn remove(&mut self, number: usize, matchers: &[Matcher]) {
        let remove_from = |numbers: &mut Numbers| {
            numbers.drain(numbers.partition_point(|it| *it < number)..numbers.partition_point(|it| *it <= number));
            numbers.is_empty()
        };
        remove_from(&mut self.others);
        for (name, condition) in required(matchers) {
            let Some(literals) = self.by_label.get_mut(name) else { continue };
            for literal in condition {
                if literals.get_mut(&literal).is_some_and(remove_from) {
                    literals.remove(&literal);
                }
            }
            if literals.is_empty() {
                self.by_label.remove(name);
            }
        }
    }

    /// Returns the numbers from `first` on of the lists that `labels` may match, in ascending order.
    pub(crate) fn candidates(&self, labels: &LabelSet, first: usize) -> Vec<usize> {
        let mut found = Vec::new();
        let mut add = |numbers: &Numbers| found.extend(&numbers[numbers.partition_point(|it| *it < first)..]);
        add(&self.others);
        for label in labels.iter() {
            if let Some(literals) = self.by_label.get(label.name) {
                contained(literals, label.value).into_values().for_each(&mut add);
            }
        }
        found.sort();
        found.dedup();
        found
    }
}

/// Returns the conditions of the matchers, each with the name of its label.
fn required(matchers: &[Matcher]) -> impl Iterator<Item = (&str, Condition)> {
    matchers.iter().flat_map(|matcher| conditions(matcher).into_iter().map(|it| (matcher.name.as_str(), it)))
}

/// Returns the literals that occur in a value.
fn contained<'a>(literals: &'a Literals, value: &str) -> BTreeMap<&'a [u8], &'a Numbers> {
    let value = marked(value);
    // The mark of the start sorts last.
    let are_all_at_start = literals.keys().next().is_some_and(|first| first[0] == START);
    let mut found = BTreeMap::new();
    for start in 0..if are_all_at_start { 1 } else { value.len() } {
        // Each prefix of `text` is also a prefix of the literal that sorts next before it.
        let mut text = &value[start..];
        while let Some((literal, numbers)) =
            literals.range::<[u8], _>((Bound::Unbounded, Bound::Included(text))).next_back()
        {
            let common = literal.iter().zip(text).take_while(|(one, other)| one == other).count();
            if common == literal.len() {
                found.insert(literal.as_slice(), numbers);
            }
            text = &text[..common.min(literal.len() - 1)];
        }
    }
    found
}

#[cfg(test)]
mod tests;

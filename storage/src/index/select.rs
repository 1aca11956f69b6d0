//! Resolves matchers to series with set operations on the postings.
//!
//! A matcher that requires the label to be present intersects the result with the series of its matching pairs. A
//! matcher that also accepts an absent label subtracts the series of its non-matching pairs. Intersections run first,
//! starting with the one that leaves the fewest series. Once few are left, a matcher is checked on each of them instead.

use std::collections::BTreeSet;
use std::convert::Infallible;

use hashbrown::HashMap;
use pharos_model::{MatchOp, Matcher, StringList};
use roaring::RoaringBitmap;

use super::{Index, PairId, Postings, RegexMatches, Slot, Undecided};
use crate::read::NameTag;

/// The postings of a matcher that lists more values than this are not counted beforehand.
const COUNTED_VALUES_MAX: usize = 64;
/// Checking the labels of one series takes about as long as adding this many series to a union.
const POSTINGS_PER_CHECK: usize = 16;
/// Checking this many series takes less time than looking up the values of a label.
pub(super) const FEW_SERIES: usize = 16;

impl Index {
    /// Returns the series that satisfy all matchers. All patterns are matched within this call.
    pub(crate) fn select(&self, matchers: &[Matcher]) -> RoaringBitmap {
        let Ok(selected) =
            RegexMatches::settle(|| Ok::<_, Infallible>(()), |regex_matches| self.select_by(matchers, regex_matches));
        selected
    }

    /// Selects series like `select`, but leaves expensive pattern matching to the caller: see [`RegexMatches`].
    pub(crate) fn select_by(
        &self,
        matchers: &[Matcher],
        regex_matches: &RegexMatches,
    ) -> Result<RoaringBitmap, Undecided> {
        let (mut keeping, removing): (Vec<_>, Vec<_>) = matchers.iter().partition(|m| !m.matches_empty());
        keeping.sort_by_cached_key(|matcher| (self.listed_series(matcher).unwrap_or(usize::MAX), lookups(matcher)));

        let mut selected: Option<RoaringBitmap> = None;
        for matcher in keeping {
            let kept = match selected {
                None => self.union_of(matcher, regex_matches)?,
                Some(selected) => self.keep(selected, matcher, regex_matches)?,
            };
            if kept.is_empty() {
                return Ok(kept);
            }
            selected = Some(kept);
        }

        let mut selected = selected.unwrap_or_else(|| self.live.clone());
        for matcher in removing {
            self.remove_unsatisfied(&mut selected, matcher, regex_matches)?;
        }
        Ok(selected)
    }

    /// Returns the number of series that have one of the values that a matcher accepts, if it lists a few.
    pub(super) fn listed_series(&self, matcher: &Matcher) -> Option<usize> {
        let values = accepted(matcher).filter(|values| values.len() <= COUNTED_VALUES_MAX)?;
        let pairs = values.iter().filter_map(|value| self.pairs.find(&matcher.name, value));
        Some(pairs.map(|pair| self.postings[pair.0 as usize].len() as usize).sum())
    }

    /// Returns the postings of the only value that a matcher accepts, if the index has that value.
    pub(super) fn postings_of_value(&self, matcher: &Matcher) -> Option<&Postings> {
        self.pairs.find(&matcher.name, matcher.single_value()?).map(|pair| &self.postings[pair.0 as usize])
    }

    fn keep(
        &self,
        mut selected: RoaringBitmap,
        matcher: &Matcher,
        regex_matches: &RegexMatches,
    ) -> Result<RoaringBitmap, Undecided> {
        if matcher.single_value().is_some() {
            match self.postings_of_value(matcher) {
                // A label that all series have, such as the only job, removes none.
                Some(postings) if postings.len() == self.len() as u64 => {}
                Some(postings) => postings.intersect_into(&mut selected),
                None => selected.clear(),
            }
            return Ok(selected);
        }

        if self.should_scan_series(&selected, matcher) {
            return self.filter_by_series(&selected, matcher, regex_matches);
        }
        selected &= self.union_of(matcher, regex_matches)?;
        Ok(selected)
    }

    fn remove_unsatisfied(
        &self,
        selected: &mut RoaringBitmap,
        matcher: &Matcher,
        regex_matches: &RegexMatches,
    ) -> Result<(), Undecided> {
        if self.should_scan_series(selected, matcher) {
            *selected = self.filter_by_series(selected, matcher, regex_matches)?;
        } else {
            *selected -= self.union_of(matcher, regex_matches)?;
        }
        Ok(())
    }

    /// Returns whether checking each selected series is cheaper than building the union for the matcher. Checking a
    /// value costs about as much as checking a series.
    pub(super) fn should_scan_series(&self, selected: &RoaringBitmap, matcher: &Matcher) -> bool {
        if selected.len() <= FEW_SERIES as u64 {
            return true;
        }
        let union_cost = match (union_values(matcher), self.pairs.of_name(&matcher.name).len()) {
            (_, 0) => 0,
            (Some(listed), _) => listed.len(),
            (None, values) => values + self.len() / POSTINGS_PER_CHECK,
        };
        selected.len() < union_cost as u64
    }

    fn filter_by_series(
        &self,
        selected: &RoaringBitmap,
        matcher: &Matcher,
        regex_matches: &RegexMatches,
    ) -> Result<RoaringBitmap, Undecided> {
        if needs_engine(matcher) {
            let pair_of = self.pair_finder(&matcher.name);
            let pairs = selected.iter().filter_map(|slot| pair_of(Slot(slot))).map(|pair| pair.0);
            let matching = self.matching(matcher, &pairs.collect(), regex_matches)?;
            let wanted = matcher.op == MatchOp::Regex;
            return Ok(self.filter_by_pair(selected, matcher, |pair| matching.contains(pair.0) == wanted));
        }

        if matcher.value.is_empty() {
            // No stored value is empty, so only the presence of the label matters.
            let present = !matcher.matches_empty();
            return Ok(self.filter_by_pair(selected, matcher, |_| present));
        }

        let mut known: HashMap<PairId, bool> = HashMap::new();
        let accepts = |pair| *known.entry(pair).or_insert_with(|| matcher.matches(self.pairs.value(pair)));
        Ok(self.filter_by_pair(selected, matcher, accepts))
    }

    /// Returns the series that satisfy a matcher. `accepts` decides for those that have its label.
    fn filter_by_pair(
        &self,
        selected: &RoaringBitmap,
        matcher: &Matcher,
        mut accepts: impl FnMut(PairId) -> bool,
    ) -> RoaringBitmap {
        let pair_of = self.pair_finder(&matcher.name);
        let absent = matcher.matches_empty();
        let mut kept = Vec::with_capacity(selected.len() as usize);
        self.visit_preloaded(selected, |some| {
            kept.extend(some.iter().filter(|slot| pair_of(**slot).map_or(absent, &mut accepts)).map(|slot| slot.0));
        });
        if kept.len() as u64 == selected.len() {
            return selected.clone();
        }
        RoaringBitmap::from_sorted_iter(kept).expect("the slots ascend")
    }

    /// Returns the series that have the label with a value on which the matcher has another result than on an
    /// absent label.
    fn union_of(&self, matcher: &Matcher, regex_matches: &RegexMatches) -> Result<RoaringBitmap, Undecided> {
        let mut union = RoaringBitmap::new();
        let mut add = |pair: PairId| self.postings[pair.0 as usize].union_into(&mut union);
        let satisfied = !matcher.matches_empty();
        let names_satisfied = is_positive(matcher);

        match union_values(matcher) {
            Some(values) => {
                values.iter().filter_map(|value| self.pairs.find(&matcher.name, value)).for_each(&mut add);
            }
            _ if needs_engine(matcher) => {
                let all: RoaringBitmap = self.pairs.of_name(&matcher.name).iter().copied().collect();
                let matching = self.matching(matcher, &all, regex_matches)?;
                let wanted = if names_satisfied == satisfied { matching } else { all - matching };
                wanted.into_iter().map(PairId).for_each(&mut add);
            }
            _ => match (self.pairs.sorted_values(&matcher.name), matcher.regex()) {
                (Some(values), Some(pattern)) => {
                    values.matching(pattern, names_satisfied == satisfied).for_each(&mut add);
                }
                (Some(values), None) => {
                    values
                        .iter()
                        .filter(|(value, _)| matcher.matches(value) == satisfied)
                        .for_each(|(_, pair)| add(pair));
                }
                (None, _) => {}
            },
        }
        Ok(union)
    }

    /// Returns a function that finds the label of a series that has this name.
    fn pair_finder(&self, name: &str) -> impl Fn(Slot) -> Option<PairId> {
        let tag = NameTag::of(name);
        move |slot| {
            self.pairs_of(slot).find(|&pair| self.pairs.name_tag(pair) == tag && self.pairs.has_name(pair, name))
        }
    }

    /// Returns the sorted label names of the series in `among`, or of all series.
    pub(crate) fn label_names(&self, among: Option<&RoaringBitmap>) -> BTreeSet<&str> {
        match among {
            Some(slots) if (slots.len() as usize) < self.pairs.len() => {
                let pairs: BTreeSet<PairId> = slots.iter().flat_map(|slot| self.pairs_of(Slot(slot))).collect();
                pairs.into_iter().map(|pair| self.pairs.name(pair)).collect()
            }
            _ => {
                let any = |pairs: &[u32]| pairs.iter().any(|&pair| self.has_series(PairId(pair), among));
                self.pairs.names().filter(|(_, pairs)| any(pairs)).map(|(name, _)| name).collect()
            }
        }
    }

    /// Returns the sorted values of one label for the series in `among`, or for all series.
    pub(crate) fn label_values(&self, name: &str, among: Option<&RoaringBitmap>) -> StringList {
        if let Some(slots) = among.filter(|slots| (slots.len() as usize) < self.pairs.of_name(name).len()) {
            let pairs: BTreeSet<PairId> = slots.iter().map(Slot).filter_map(self.pair_finder(name)).collect();
            let values: BTreeSet<&str> = pairs.into_iter().map(|pair| self.pairs.value(pair)).collect();
            return values.into_iter().collect();
        }
        let Some(values) = self.pairs.sorted_values(name) else { return StringList::default() };
        values.filtered(|pair| self.has_series(pair, among))
    }

    fn has_series(&self, pair: PairId, among: Option<&RoaringBitmap>) -> bool {
        match among {
            Some(slots) => self.postings[pair.0 as usize].intersects(slots),
            None => self.pairs.has_series(pair),
        }
    }
}

/// Returns a sort key that orders matchers that look up literals before matchers that scan values.
fn lookups(matcher: &Matcher) -> usize {
    accepted(matcher).map_or(usize::MAX, <[String]>::len)
}

pub(crate) fn needs_engine(matcher: &Matcher) -> bool {
    matcher.regex().is_some_and(|pattern| !pattern.is_cheap())
}

/// Returns the values that the matcher lists, if it is a finite set of literals.
fn literals(matcher: &Matcher) -> Option<&[String]> {
    match matcher.op {
        MatchOp::Equal | MatchOp::NotEqual => Some(std::slice::from_ref(&matcher.value)),
        MatchOp::Regex | MatchOp::NotRegex => matcher.regex()?.literal_set(),
    }
}

/// Returns the values that satisfy the matcher, if it lists them.
fn accepted(matcher: &Matcher) -> Option<&[String]> {
    literals(matcher).filter(|_| is_positive(matcher))
}

/// Returns the values of [`Index::union_of`], if the matcher lists them. `a!=""` lists the one value that is left out.
fn union_values(matcher: &Matcher) -> Option<&[String]> {
    literals(matcher).filter(|_| is_positive(matcher) != matcher.matches_empty())
}

/// Returns whether the matcher names the values that satisfy it, unlike `!=` and `!~`.
fn is_positive(matcher: &Matcher) -> bool {
    matches!(matcher.op, MatchOp::Equal | MatchOp::Regex)
}

//! Patterns that need an engine, matched against label values while no lock is held on the head that has them.
//!
//! Such a match may take milliseconds, and a label may have a hundred thousand values: nobody else would read or write meanwhile. So a
//! selection gives up where it would have to match more than a few values, says which, and is made once more when they are matched.

use std::sync::Arc;

use pharos_model::Matcher;
use roaring::RoaringBitmap;

use super::Index;
use super::values::SortedValues;

/// Values that a selection matches itself.
const MATCHED_AT_ONCE_MAX: usize = 16;

/// What is known of the values of one index.
#[derive(Debug, Default)]
pub(crate) struct RegexMatches(Vec<Verdict>);

#[derive(Debug)]
struct Verdict {
    /// Whose numbers the pairs have.
    index: Arc<()>,
    matcher: Matcher,
    decided: RoaringBitmap,
    matching: RoaringBitmap,
}

/// Values that a pattern has to be matched against before a selection can be made.
#[derive(Debug)]
pub(crate) struct Undecided {
    index: Arc<()>,
    matcher: Matcher,
    values: Arc<SortedValues>,
}

impl RegexMatches {
    /// Repeats a look until it leaves no pattern undecided. A lock that `look` takes and gives back is not held while values are matched;
    /// `check` comes before each of them and may end it.
    pub(crate) fn settle<T, E>(
        check: impl Fn() -> Result<(), E>,
        look: impl Fn(&Self) -> Result<T, Undecided>,
    ) -> Result<T, E> {
        let mut regex_matches = Self::default();
        loop {
            match look(&regex_matches) {
                Ok(found) => return Ok(found),
                Err(undecided) => regex_matches.decide(undecided, &check)?,
            }
        }
    }

    fn find(&self, index: &Arc<()>, matcher: &Matcher) -> Option<&Verdict> {
        self.0.iter().find(|verdict| Arc::ptr_eq(&verdict.index, index) && is_same(&verdict.matcher, matcher))
    }

    /// Matches the values. `check` comes before each and may end it.
    pub(crate) fn decide<E>(&mut self, undecided: Undecided, check: impl Fn() -> Result<(), E>) -> Result<(), E> {
        let Undecided { index, matcher, values } = undecided;
        let pattern = matcher.regex().expect("only patterns are left undecided");
        let matching = values.matching_while(pattern, check)?;
        let decided = values.iter().map(|(_, pair)| pair.0).collect();
        let known = self.0.iter_mut().find(|of| Arc::ptr_eq(&of.index, &index) && is_same(&of.matcher, &matcher));
        match known {
            Some(verdict) => {
                verdict.decided |= decided;
                verdict.matching |= matching;
            }
            None => self.0.push(Verdict { index, matcher, decided, matching }),
        }
        Ok(())
    }
}

/// Whether two matchers have the same pattern for the same label.
fn is_same(one: &Matcher, other: &Matcher) -> bool {
    one.name == other.name && one.value == other.value
}

impl Index {
    /// Those of the pairs, all of the matcher's label, whose values match its pattern.
    pub(super) fn matching(
        &self,
        matcher: &Matcher,
        pairs: &RoaringBitmap,
        regex_matches: &RegexMatches,
    ) -> Result<RoaringBitmap, Undecided> {
        let pattern = matcher.regex().expect("asked for patterns alone");
        let verdict = regex_matches.find(&self.pairs.identity, matcher);
        let left = verdict.map_or_else(|| pairs.clone(), |verdict| pairs - &verdict.decided);
        if left.len() > MATCHED_AT_ONCE_MAX as u64 {
            let values = self.pairs.values_of(&matcher.name, &left);
            return Err(Undecided { index: Arc::clone(&self.pairs.identity), matcher: matcher.clone(), values });
        }
        let mut matching = verdict.map_or_else(RoaringBitmap::new, |verdict| &verdict.matching & pairs);
        matching.extend(left.iter().filter(|pair| pattern.is_match(self.pairs.value(super::PairId(*pair)))));
        Ok(matching)
    }
}

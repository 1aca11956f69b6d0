//! Matches expensive regular expressions against label values without holding the lock of the head.
//!
//! One match can take milliseconds and a label can have a hundred thousand values, which would block all other reads
//! and writes. A selection therefore stops if it would have to match more than a few values, and returns those values.
//! The caller matches them without the lock and retries the selection.

use std::sync::Arc;

use pharos_model::Matcher;
use roaring::RoaringBitmap;

use super::Index;
use super::values::SortedValues;

/// Maximum number of values that a selection matches itself, under the lock.
const MATCHED_AT_ONCE_MAX: usize = 16;

/// The regex results computed so far for the values of an index.
#[derive(Debug, Default)]
pub(crate) struct RegexMatches(Vec<Verdict>);

#[derive(Debug)]
struct Verdict {
    /// The identity of the index that the pair numbers belong to.
    index: Arc<()>,
    matcher: Matcher,
    decided: RoaringBitmap,
    matching: RoaringBitmap,
}

/// The values that a pattern must be matched against before a selection can proceed.
#[derive(Debug)]
pub(crate) struct Undecided {
    index: Arc<()>,
    matcher: Matcher,
    values: Arc<SortedValues>,
}

impl RegexMatches {
    /// Calls `look` until it leaves no pattern undecided. Values are matched between the calls, so a lock that `look`
    /// acquires and releases is not held meanwhile. `check` runs before each match and can cancel the work.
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

    /// Matches the undecided values and stores the results. `check` runs before each match and can cancel the work.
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

/// Returns whether two matchers have the same pattern for the same label.
fn is_same(one: &Matcher, other: &Matcher) -> bool {
    one.name == other.name && one.value == other.value
}

impl Index {
    /// Returns the subset of `pairs` whose values match the pattern. All pairs must belong to the matcher's label.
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

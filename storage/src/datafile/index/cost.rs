//! Bounds the work of selecting rows before it starts, in the units that the index of a head uses.

use pharos_model::Matcher;

use super::{Ids, Index};
use crate::index::cost::{BYTES_PER_UNIT, MATCHERS_MAX};
use crate::index::needs_engine;

/// The number of value ids that are searched for one unit. Even counting them takes too long beyond `ROWS_MAX`.
const ROWS_PER_UNIT: usize = 512;
const ROWS_MAX: usize = 1 << 20;

impl Index {
    /// Returns an upper bound of the number of matching rows, from the most selective matcher. In a file of more than
    /// `searched_max` rows, it checks only whether any row has the value.
    pub(crate) fn rows_bound(&self, matchers: &[Matcher], searched_max: usize) -> usize {
        let first = matchers.iter().take(MATCHERS_MAX).min_by_key(|matcher| self.rank(matcher));
        first.and_then(|matcher| self.rows_with_value(matcher, searched_max)).unwrap_or(self.len())
    }

    /// Returns the cost of finding the matching rows and copying their labels, or `None` if no bound is known at once.
    pub(crate) fn select_cost(&self, matchers: &[Matcher]) -> Option<usize> {
        if self.len() > ROWS_MAX || matchers.len() > MATCHERS_MAX || matchers.iter().any(needs_engine) {
            return None;
        }
        let first = matchers.iter().min_by_key(|matcher| self.rank(matcher));
        let rows = first.and_then(|matcher| self.rows_with_value(matcher, ROWS_MAX)).unwrap_or(self.len());
        let patterns = matchers.iter().filter(|matcher| matcher.single_value().is_none());
        let values: usize = patterns.map(|matcher| self.value_count(&matcher.name).min(rows)).sum();
        Some(self.len() / ROWS_PER_UNIT + self.copy_cost(rows + values))
    }

    /// Returns the cost of copying this many label sets or values.
    pub(crate) fn copy_cost(&self, items: usize) -> usize {
        1 + items * (1 + self.extremes.value_bytes_max / BYTES_PER_UNIT)
    }

    /// Counts the rows that satisfy a matcher, if it accepts a single value and at most `rows_max` need a look.
    fn rows_with_value(&self, matcher: &Matcher, rows_max: usize) -> Option<usize> {
        let value = matcher.single_value().filter(|value| !value.is_empty())?;
        let found = self.column(&matcher.name).and_then(|column| Some((&*column.ids, column.values.find(value)?)));
        Some(match found {
            None => 0,
            Some(_) if self.len() > rows_max => return None,
            Some((Ids::Same, _)) => self.len(),
            Some((Ids::U8(ids), id)) => count(ids, id as u8),
            Some((Ids::U16(ids), id)) => count(ids, id as u16),
            Some((Ids::U32(ids), id)) => count(ids, id as u32),
        })
    }
}

/// Narrow sums let the compiler compare many ids at once.
fn count<T: Copy + Eq>(ids: &[T], wanted: T) -> usize {
    let of_block = |block: &[T]| block.iter().map(|id| u16::from(*id == wanted)).sum::<u16>();
    ids.chunks(1 << 15).map(|block| usize::from(of_block(block))).sum()
}

//! Matcher evaluation on an index, and the label names and values of the matching rows.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use pharos_model::{MatchOp, Matcher, TimeRange};

use super::{Ids, Index, LabelColumn, Segment};
use crate::read::{CancelCheck, ReadError};

/// A set of rows in ascending order: either all rows or an explicit list.
enum RowSet {
    All(u32),
    Listed(Vec<u32>),
}

impl Index {
    /// Returns the rows that satisfy all matchers and whose time range overlaps `range`, in ascending order.
    pub fn select(&self, matchers: &[Matcher], range: TimeRange) -> Vec<u32> {
        self.select_for(matchers, range, &CancelCheck::default()).expect("the caller waits")
    }

    /// Selects rows like `select`, but fails once the caller cancels, because a regex can take milliseconds per value.
    pub(crate) fn select_for(
        &self,
        matchers: &[Matcher],
        range: TimeRange,
        caller: &CancelCheck,
    ) -> Result<Vec<u32>, ReadError> {
        if !self.overlaps(range) {
            return Ok(Vec::new());
        }

        let mut order: Vec<&Matcher> = matchers.iter().collect();
        order.sort_by_cached_key(|matcher| self.rank(matcher));
        let mut rows = RowSet::All(self.len() as u32);
        for matcher in order {
            let kept = self.filter(&rows, matcher, caller)?;
            if kept.is_empty() {
                return Ok(kept);
            }
            rows = RowSet::Listed(kept);
        }

        let touches = |row: &u32| self.row_range(*row).overlaps(range);
        Ok(match rows {
            RowSet::All(count) => (0..count).filter(touches).collect(),
            RowSet::Listed(mut rows) => {
                rows.retain(touches);
                rows
            }
        })
    }

    /// Returns whether a matcher needs a label value that no row has. This visits no rows, so it is quick.
    pub(crate) fn lacks_value_for(&self, matchers: &[Matcher]) -> bool {
        matchers.iter().any(|matcher| {
            let needed = matcher.single_value().filter(|value| !value.is_empty());
            needed.is_some_and(|value| self.column(&matcher.name).is_none_or(|it| it.values.find(value).is_none()))
        })
    }

    /// Returns a key that sorts first the matchers that leave the fewest rows: those for one value out of many.
    pub(super) fn rank(&self, matcher: &Matcher) -> Reverse<usize> {
        let value = matcher.single_value().filter(|value| !value.is_empty());
        Reverse(value.map_or(0, |_| self.column(&matcher.name).map_or(usize::MAX, |column| column.values.len())))
    }

    fn overlaps(&self, range: TimeRange) -> bool {
        !self.is_empty() && !range.is_empty() && TimeRange::new(self.min_ts, self.max_ts).overlaps(range)
    }

    pub(super) fn column(&self, name: &str) -> Option<&LabelColumn> {
        let i = self.labels.binary_search_by(|column| column.name.as_str().cmp(name)).ok()?;
        Some(&self.labels[i])
    }

    fn filter(&self, rows: &RowSet, matcher: &Matcher, caller: &CancelCheck) -> Result<Vec<u32>, ReadError> {
        let absent_matches = matcher.matches_empty();
        let Some(column) = self.column(&matcher.name) else {
            return Ok(if absent_matches { rows.list() } else { Vec::new() });
        };
        let wanted = column.wanted(matcher, rows, caller)?;
        if !absent_matches && wanted.is_empty() {
            return Ok(Vec::new());
        }
        let mut out = Vec::new();
        match rows {
            RowSet::All(count) => column.scan(*count, &wanted, absent_matches, &mut out),
            RowSet::Listed(rows) => column.retain(rows, &wanted, absent_matches, &mut out),
        }
        Ok(out)
    }

    /// Adds the label names of the given rows.
    pub fn names_of(&self, rows: &[u32], out: &mut BTreeSet<String>) {
        let mut rows = rows.iter().copied().peekable();
        for (i, run) in self.runs.iter().enumerate() {
            let end = self.runs.get(i + 1).map_or(self.len() as u32, |next| next.start);
            if rows.peek().is_none_or(|row| *row >= end) {
                continue;
            }
            while rows.next_if(|row| *row < end).is_some() {}
            for label in &self.run_labels[run.labels_start as usize..run.labels_end as usize] {
                let name = &self.labels[label.column as usize].name;
                if !out.contains(name) {
                    out.insert(name.clone());
                }
            }
        }
    }

    /// Returns the sorted values that a label has among the given rows.
    pub fn values_of(&self, name: &str, rows: &[u32]) -> Vec<&str> {
        let Some(column) = self.column(name) else { return Vec::new() };
        let mut seen = vec![false; column.values.len()];
        column.visit(rows, |_, id| {
            if let Some(id) = id {
                seen[id as usize] = true;
            }
        });
        column.values.iter().zip(seen).filter_map(|(value, seen)| seen.then_some(value)).collect()
    }
}

impl RowSet {
    fn list(&self) -> Vec<u32> {
        match self {
            Self::All(count) => (0..*count).collect(),
            Self::Listed(rows) => rows.clone(),
        }
    }
}

/// The values of a label that satisfy a matcher.
enum MatchingValues {
    None,
    One(u32),
    /// Whether each value matches, indexed by value id.
    Table(Vec<bool>),
}

impl MatchingValues {
    fn is_empty(&self) -> bool {
        matches!(self, Self::None)
    }
}

impl LabelColumn {
    /// Returns the matching values. Those that none of `rows` has may be left out.
    fn wanted(&self, matcher: &Matcher, rows: &RowSet, caller: &CancelCheck) -> Result<MatchingValues, ReadError> {
        if let Some(value) = matcher.single_value() {
            return Ok(self.values.find(value).map_or(MatchingValues::None, |id| MatchingValues::One(id as u32)));
        }

        let mut table = vec![false; self.values.len()];
        let mut any = false;
        match matcher.regex().filter(|_| matcher.op == MatchOp::Regex).and_then(|regex| regex.literal_set()) {
            Some(literals) => {
                for id in literals.iter().filter_map(|literal| self.values.find(literal)) {
                    table[id] = true;
                    any = true;
                }
            }
            None => {
                for id in self.candidates(rows) {
                    caller.check()?;
                    let id = id as usize;
                    table[id] = matcher.matches(self.values.get(id));
                    any |= table[id];
                }
            }
        }

        Ok(if any { MatchingValues::Table(table) } else { MatchingValues::None })
    }

    /// Returns distinct value ids that include those of `rows`. They are no more than the rows.
    fn candidates(&self, rows: &RowSet) -> Vec<u32> {
        match rows {
            RowSet::Listed(rows) if rows.len() < self.values.len() => {
                let mut ids = Vec::with_capacity(rows.len());
                self.visit(rows, |_, id| ids.extend(id));
                ids.sort_unstable();
                ids.dedup();
                ids
            }
            _ => (0..self.values.len() as u32).collect(),
        }
    }

    /// Appends all matching rows to `out`. Rows without the label match if `absent_matches` is set.
    fn scan(&self, rows: u32, wanted: &MatchingValues, absent_matches: bool, out: &mut Vec<u32>) {
        let mut next = 0;
        for segment in &self.segments {
            if absent_matches {
                out.extend(next..segment.start);
            }
            self.scan_segment(*segment, wanted, out);
            next = segment.end;
        }
        if absent_matches {
            out.extend(next..rows);
        }
    }

    fn scan_segment(&self, segment: Segment, wanted: &MatchingValues, out: &mut Vec<u32>) {
        let ids = segment.base as usize..(segment.base + (segment.end - segment.start)) as usize;
        match &*self.ids {
            Ids::Same => {
                if wanted_has(wanted, 0) {
                    out.extend(segment.start..segment.end);
                }
            }
            Ids::U8(all) => collect(segment.start, &all[ids], wanted, out),
            Ids::U16(all) => collect(segment.start, &all[ids], wanted, out),
            Ids::U32(all) => collect(segment.start, &all[ids], wanted, out),
        }
    }

    fn retain(&self, rows: &[u32], wanted: &MatchingValues, absent_matches: bool, out: &mut Vec<u32>) {
        self.visit(rows, |row, id| {
            if id.map_or(absent_matches, |id| wanted_has(wanted, id)) {
                out.push(row);
            }
        });
    }

    /// Calls `f` with each row and its value id, or `None` if the row lacks the label.
    fn visit(&self, rows: &[u32], mut f: impl FnMut(u32, Option<u32>)) {
        let mut at = 0;
        for &row in rows {
            // Rows ascend, so earlier segments are never needed again. Binary search skips long gaps.
            if self.segments.get(at).is_some_and(|segment| segment.end <= row) {
                at += self.segments[at..].partition_point(|segment| segment.end <= row);
            }
            let id = self
                .segments
                .get(at)
                .filter(|segment| segment.start <= row)
                .map(|segment| self.ids.get((segment.base + (row - segment.start)) as usize));
            f(row, id);
        }
    }
}

fn wanted_has(wanted: &MatchingValues, id: u32) -> bool {
    match wanted {
        MatchingValues::None => false,
        MatchingValues::One(one) => *one == id,
        MatchingValues::Table(table) => table[id as usize],
    }
}

fn collect<T: Copy + Eq + Into<u32> + TryFrom<u32>>(
    first_row: u32,
    ids: &[T],
    wanted: &MatchingValues,
    out: &mut Vec<u32>,
) {
    const BLOCK: usize = 128;
    match wanted {
        MatchingValues::None => {}
        MatchingValues::One(one) => {
            let Ok(one) = T::try_from(*one) else { return };
            for (first_row, block) in (first_row..).step_by(BLOCK).zip(ids.chunks(BLOCK)) {
                // Most blocks have no match, and a search that does not stop early is vectorized.
                if block.iter().fold(false, |found, id| found | (*id == one)) {
                    out.extend((first_row..).zip(block).filter(|(_, id)| **id == one).map(|(row, _)| row));
                }
            }
        }
        MatchingValues::Table(table) => {
            out.extend((first_row..).zip(ids).filter(|(_, id)| table[(**id).into() as usize]).map(|(row, _)| row));
        }
    }
}

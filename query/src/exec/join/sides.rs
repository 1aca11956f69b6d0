//! Grouping of the rows of both sides by match group, and the steps at which matching takes place.

use pharos_model::{Grouped, LabelSet};
use pharos_promql::ast::Cardinality;

use crate::batch::{RowBuffer, RowId};
use crate::exec::keys::Keys;
use crate::functions::grid::{is_set, set_steps};
use crate::plan::Matching;

/// One match group: rows with the same values of the labels that are matched on.
#[derive(Clone, Copy)]
pub(super) struct Group<'a> {
    pub many: &'a [RowId],
    pub one: &'a [RowId],
}

pub(super) struct Sides<'a> {
    pub many: &'a RowBuffer,
    pub one: &'a RowBuffer,
    many_groups: Grouped<RowId>,
    one_groups: Grouped<RowId>,
    /// The steps at which matching takes place. At a step where one side is empty, nothing is computed and no error is
    /// raised, unless a fill value is set.
    active: Vec<u64>,
}

impl<'a> Sides<'a> {
    pub(super) fn new(left: &'a RowBuffer, right: &'a RowBuffer, matching: &Matching, words: usize) -> Self {
        let (many, one) = if matching.card == Cardinality::OneToMany { (right, left) } else { (left, right) };
        let mut keys = Keys::default();
        let mut key = Vec::new();
        let mut members = |rows: &RowBuffer, adds_groups: bool| -> Vec<(usize, RowId)> {
            let with_group = |id| {
                matching.on.key_of(rows.get(id).labels, &mut key);
                Some((if adds_groups { keys.intern(&key) } else { keys.find(&key)? }, id))
            };
            rows.ids().filter_map(with_group).collect()
        };
        // Without a fill value, a row that has no partner yields nothing.
        let filled = matching.fill_left.is_some() || matching.fill_right.is_some();
        let sides = [members(one, true), members(many, filled)];
        let [one_groups, many_groups] = sides.map(|members| Grouped::new(&members, keys.len()));
        let many_any = any(many, words);
        let one_any = any(one, words);
        let join = |a: u64, b: u64| if filled { a | b } else { a & b };
        let active = many_any.iter().zip(&one_any).map(|(a, b)| join(*a, *b)).collect();
        Self { many, one, many_groups, one_groups, active }
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = Group<'_>> {
        self.many_groups.groups().zip(self.one_groups.groups()).map(|(many, one)| Group { many, one })
    }

    /// Returns the steps that are set in both bitmaps, among those at which matching takes place.
    pub(super) fn both(&self, a: &[u64], b: &[u64]) -> Vec<u64> {
        a.iter().zip(b).zip(&self.active).map(|((a, b), active)| a & b & active).collect()
    }

    /// Returns the steps that are set in `a` but not in `b`, among those at which matching takes place.
    pub(super) fn without(&self, a: &[u64], b: &[u64]) -> Vec<u64> {
        a.iter().zip(b).zip(&self.active).map(|((a, b), active)| a & !b & active).collect()
    }

    /// Returns the steps at which any of the rows is present.
    pub(super) fn union(&self, rows: &RowBuffer, members: &[RowId]) -> Vec<u64> {
        let mut union = vec![0; self.active.len()];
        for id in members {
            union.iter_mut().zip(rows.get(*id).present).for_each(|(union, present)| *union |= present);
        }
        union
    }

    /// Returns the first duplicate on the "one" side. It is the one at the earliest step and, within that step, the
    /// first pair in label order.
    pub(super) fn first_duplicate(&self) -> Option<Duplicate> {
        let mut first: Option<Duplicate> = None;
        for group in self.groups().filter(|group| group.one.len() > 1) {
            let Some(step) = self.first_step_twice(group) else { continue };
            if first.as_ref().is_none_or(|first| step <= first.step) {
                let found = self.pair_at(group, step);
                first = Some(first.map_or(found.clone(), |first| first.min(found)));
            }
        }
        first
    }

    fn first_step_twice(&self, group: Group<'_>) -> Option<usize> {
        let mut seen = vec![0u64; self.active.len()];
        let mut twice = vec![0u64; self.active.len()];
        for id in group.one {
            for (word, present) in self.one.get(*id).present.iter().enumerate() {
                twice[word] |= seen[word] & present & self.active[word];
                seen[word] |= present;
            }
        }
        set_steps(&twice).next()
    }

    fn pair_at(&self, group: Group<'_>, step: usize) -> Duplicate {
        let at_step = |id: &&RowId| is_set(self.one.get(**id).present, step);
        let labels = |id: &RowId| LabelSet::from_canonical_trusted(self.one.get(*id).labels);
        let mut found: Vec<LabelSet> = group.one.iter().filter(at_step).map(labels).collect();
        // Sort, so that the error message does not depend on the order in which rows were read.
        found.sort();
        let mut found = found.into_iter();
        let (Some(known), Some(second)) = (found.next(), found.next()) else { unreachable!("two rows have the step") };
        Duplicate { step, second, known }
    }

    /// Excludes `step` and all later steps from matching.
    pub(super) fn end_before(&mut self, step: usize) {
        for (word, active) in self.active.iter_mut().enumerate() {
            *active &= match step.saturating_sub(word * 64) {
                steps @ 0..64 => (1 << steps) - 1,
                _ => u64::MAX,
            };
        }
    }
}

/// Two rows of the "one" side that are in the same match group at the same step. Duplicates are ordered as Prometheus
/// finds them: by step, and then by the second series of the pair.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Duplicate {
    step: usize,
    second: LabelSet,
    known: LabelSet,
}

impl Duplicate {
    pub(super) fn step(&self) -> usize {
        self.step
    }

    pub(super) fn message(&self, matching: &Matching) -> String {
        let matched = self.known.filter(|name| matching.on.keeps(name));
        let side = if matching.card == Cardinality::OneToMany { "left" } else { "right" };
        format!(
            "found duplicate series for the match group {matched} on the {side} hand-side of the operation: [{}, {}];\
             many-to-many matching not allowed: matching labels must be unique on one side",
            self.known, self.second
        )
    }
}

fn any(rows: &RowBuffer, words: usize) -> Vec<u64> {
    let mut any = vec![0u64; words];
    for row in rows.rows() {
        any.iter_mut().zip(row.present).for_each(|(any, present)| *any |= present);
    }
    any
}

//! Matches alerts against the silences, and remembers the results.
//!
//! A silence gets the next number when it becomes active. Each alert remembers up to which number it has been compared, so
//! it is later compared only with newer silences. What it remembers has a fixed size, however many silences match it.

use std::cell::{RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::num::NonZeroUsize;
use std::sync::Arc;

use pharos_model::matcher::all_match;
use pharos_model::{LabelSet, TimestampMs};

use super::{Silence, SilenceState, Silences};
use crate::matcher::Index;

/// Maximum number of matching silences that an alert remembers.
const REMEMBERED_MAX: usize = 2;

#[derive(Debug, Default)]
pub struct Silencer {
    silences: Silences,
    /// The times at which silences become active, and those at which they have expired.
    changes: BTreeSet<(TimestampMs, String)>,
    active: RefCell<Active>,
}

/// The silences that are active at `now`.
#[derive(Debug, Default)]
struct Active {
    now: TimestampMs,
    newest: usize,
    numbers: HashMap<String, usize>,
    by_number: BTreeMap<usize, Arc<Silence>>,
    index: Index,
    results: HashMap<LabelSet, Compared>,
    comparisons: usize,
}

/// Of the active silences with numbers up to `up_to`, only those in `matching` match an alert.
#[derive(Clone, Copy, Debug, Default)]
struct Compared {
    up_to: usize,
    matching: [Option<NonZeroUsize>; REMEMBERED_MAX],
}

impl Silencer {
    pub fn silences(&self) -> &Silences {
        &self.silences
    }

    /// Adds or updates a silence.
    pub fn put(&mut self, silence: Silence) {
        self.forget_changes(&silence.id);
        self.changes.extend(changes(&silence));
        let id = silence.id.clone();
        self.silences.put(silence);
        self.active.get_mut().update(&id, &self.silences);
    }

    pub fn remove(&mut self, id: &str) {
        self.forget_changes(id);
        self.silences.remove(id);
        self.active.get_mut().update(id, &self.silences);
    }

    /// Returns whether an active silence matches `labels`.
    pub fn mutes(&self, labels: &LabelSet, now: TimestampMs) -> bool {
        self.active_at(now).compare(labels).matching.iter().any(Option::is_some)
    }

    /// Returns the active silences that match `labels`, sorted by id.
    pub fn silenced_by(&self, labels: &LabelSet, now: TimestampMs) -> Vec<Arc<Silence>> {
        let mut active = self.active_at(now);
        let Compared { up_to, matching } = active.compare(labels);
        let further = active.candidates(labels, up_to).into_iter().filter(|number| active.matches(*number, labels));
        let numbers = matching.into_iter().flatten().map(NonZeroUsize::get).chain(further);
        let mut found: Vec<_> = numbers.map(|number| active.by_number[&number].clone()).collect();
        found.sort_unstable_by(|one, other| one.id.cmp(&other.id));
        found
    }

    pub(crate) fn has_active(&self, now: TimestampMs) -> bool {
        !self.active_at(now).by_number.is_empty()
    }

    /// Returns how often a silence has been a candidate for an alert, which measures the work so far.
    pub(crate) fn comparisons(&self) -> usize {
        self.active.borrow().comparisons
    }

    /// Frees the compiled patterns of the silences that have expired.
    pub(crate) fn release_patterns(&mut self, now: TimestampMs) {
        drop(self.active_at(now));
        self.silences.release_patterns(now);
    }

    /// Forgets the results of the alerts for which `is_known` is false.
    pub(crate) fn retain(&mut self, is_known: impl Fn(&LabelSet) -> bool) {
        let results = &mut self.active.get_mut().results;
        results.retain(|labels, _| is_known(labels));
        results.shrink_to(2 * results.len());
    }

    fn forget_changes(&mut self, id: &str) {
        self.silences.get(id).into_iter().flat_map(changes).for_each(|change| _ = self.changes.remove(&change));
    }

    /// Updates the silences that start or end between the previous time and `now`, which may be the earlier of the two.
    fn active_at(&self, now: TimestampMs) -> RefMut<'_, Active> {
        let mut active = self.active.borrow_mut();
        let before = std::mem::replace(&mut active.now, now);
        if before != now {
            let later = self.changes.range((before.min(now) + 1, String::new())..);
            later.take_while(|(at, _)| *at <= before.max(now)).for_each(|(_, id)| active.update(id, &self.silences));
        }
        active
    }
}

impl From<&Silences> for Silencer {
    fn from(silences: &Silences) -> Self {
        let mut silencer = Self::default();
        silences.iter().for_each(|silence| silencer.put(silence.clone()));
        silencer
    }
}

fn changes(silence: &Silence) -> [(TimestampMs, String); 2] {
    [silence.starts_at, silence.ends_at.saturating_add(1)].map(|at| (at, silence.id.clone()))
}

impl Active {
    /// Takes over the current state of one silence. It keeps its number while it is active with the same matchers.
    fn update(&mut self, id: &str, silences: &Silences) {
        let current = silences.by_id.get(id).filter(|silence| silence.state(self.now) == SilenceState::Active);
        if let Some(&number) = self.numbers.get(id) {
            let known = self.by_number.remove(&number).expect("both maps have the active silences");
            if let Some(current) = current.filter(|current| current.matchers == known.matchers) {
                self.by_number.insert(number, current.clone());
                return;
            }
            self.index.remove(number, &known.matchers);
            self.numbers.remove(id);
        }

        if let Some(current) = current {
            self.newest += 1;
            self.index.insert(self.newest, &current.matchers);
            self.numbers.insert(id.to_owned(), self.newest);
            self.by_number.insert(self.newest, current.clone());
        }
    }

    /// Compares an alert with the silences that it has not seen, until it has as many matches as it can remember.
    fn compare(&mut self, labels: &LabelSet) -> Compared {
        if self.by_number.is_empty() {
            return Compared { up_to: self.newest, ..Compared::default() };
        }

        let mut compared = self.results.get(labels).copied().unwrap_or_default();
        for slot in &mut compared.matching {
            slot.take_if(|number| !self.by_number.contains_key(&number.get()));
        }
        if compared.up_to == self.newest || compared.matching.iter().all(Option::is_some) {
            return compared;
        }

        let candidates = self.candidates(labels, compared.up_to);
        let mut matching = candidates.into_iter().filter(|number| self.matches(*number, labels));
        for slot in compared.matching.iter_mut().filter(|slot| slot.is_none()) {
            let next = matching.next();
            *slot = next.and_then(NonZeroUsize::new);
            compared.up_to = next.unwrap_or(self.newest);
        }
        self.results.insert(labels.clone(), compared);
        compared
    }

    fn candidates(&mut self, labels: &LabelSet, after: usize) -> Vec<usize> {
        let candidates = if after < self.newest { self.index.candidates(labels, after + 1) } else { Vec::new() };
        self.comparisons += candidates.len();
        candidates
    }

    fn matches(&self, number: usize, labels: &LabelSet) -> bool {
        all_match(&self.by_number[&number].matchers, labels)
    }
}

#[cfg(test)]
mod tests;

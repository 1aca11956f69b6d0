//! Small reads that run on the caller's thread. Handing a read to a blocking thread and back costs more than most of
//! them take.
//!
//! Each function returns `None` if the read is too expensive, or would have to wait for the lock or for a disk. The
//! caller then uses its counterpart in [`super::reading`].

use parking_lot::RwLockReadGuard;
use pharos_model::{LabelSet, StringList};

use super::reading::{labels_in, select_in, with_samples};
use super::state::State;
use super::{Partition, ScrapePin};
use crate::head::HeadSelection;
use crate::index::{Index, RegexMatches};
use crate::read::{CancelCheck, Projection, SelectRequest};

/// The cost that the reads of one caller may still have together, in the units of `index::cost`.
#[derive(Debug)]
pub(crate) struct QuickBudget(usize);

impl Default for QuickBudget {
    /// Allows about half a millisecond of work.
    fn default() -> Self {
        Self(4096)
    }
}

impl QuickBudget {
    /// Returns whether all costs are known and fit into the budget together.
    pub(crate) fn covers(self, mut costs: impl Iterator<Item = Option<usize>>) -> bool {
        costs.try_fold(self.0, |left, cost| left.checked_sub(cost?)).is_some()
    }
}

impl Partition {
    /// Returns `false` if a quick look shows that the heads have no samples for a request.
    pub(crate) fn may_match(&self, request: &SelectRequest) -> bool {
        self.state.try_read().is_none_or(|state| state.heads_of(&request.tenant).any(|head| head.may_match(request)))
    }

    /// Returns an upper bound of the number of matching series, if it is known at once.
    pub(crate) fn series_bound(&self, request: &SelectRequest) -> Option<usize> {
        let state = self.state.try_read()?;
        let heads = state.heads_of(&request.tenant).filter(|head| head.may_match(request));
        heads.map(|head| head.index().series_bound(&request.matchers)).sum()
    }

    pub(crate) fn try_select(
        &self,
        request: &SelectRequest,
        projection: Projection,
        pin: Option<&ScrapePin>,
        budget: &mut QuickBudget,
    ) -> Option<HeadSelection> {
        let (state, cost) = self.afford(request, budget, |index| index.select_cost(&request.matchers))?;
        if cost == 0 {
            return Some(HeadSelection::empty(request.range));
        }
        let (head, late) = select_in(&state, request, projection, pin, &RegexMatches::default()).ok()?;
        drop(state);
        Some(head.with_late(late))
    }

    pub(crate) fn try_label_names(&self, request: &SelectRequest, budget: &mut QuickBudget) -> Option<StringList> {
        let (state, _) = self.afford(request, budget, |index| index.label_names_cost(&request.matchers))?;
        let names = |index: &Index, among: Option<&_>| index.label_names(among).into_iter().collect();
        labels_in(&state, request, &RegexMatches::default(), names).ok()
    }

    pub(crate) fn try_label_values(
        &self,
        name: &str,
        request: &SelectRequest,
        budget: &mut QuickBudget,
    ) -> Option<StringList> {
        let (state, _) = self.afford(request, budget, |index| index.label_values_cost(name, &request.matchers))?;
        labels_in(&state, request, &RegexMatches::default(), |index, among| index.label_values(name, among)).ok()
    }

    pub(crate) fn try_series(
        &self,
        request: &SelectRequest,
        limit: usize,
        budget: &mut QuickBudget,
    ) -> Option<Vec<LabelSet>> {
        let selection = self.try_select(request, Projection::ALL, None, budget).filter(HeadSelection::is_decoded)?;
        with_samples(&selection, request.range, limit, &CancelCheck::default()).ok()
    }

    /// Locks the state and takes the cost of a read of the tenant's heads from the budget.
    fn afford(
        &self,
        request: &SelectRequest,
        budget: &mut QuickBudget,
        cost_of: impl Fn(&Index) -> Option<usize>,
    ) -> Option<(RwLockReadGuard<'_, State>, usize)> {
        let state = self.state.try_read()?;
        let heads = state.heads_of(&request.tenant).filter(|head| !head.has_dropped(request));
        let cost = heads.map(|head| cost_of(head.index())).sum::<Option<usize>>()?;
        budget.0 = budget.0.checked_sub(cost)?;
        Some((state, cost))
    }
}

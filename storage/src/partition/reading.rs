//! Reads from a partition, concurrently with the application of commands.
//!
//! No lock is held while expensive patterns are matched: see [`RegexMatches`].

use pharos_model::{BlockSpan, LabelSet, Matcher, StringList, TenantId, TimeRange, TimestampMs};
use roaring::RoaringBitmap;

use super::state::State;
use super::{Partition, ScrapePin};
use crate::head::cardinality::SeriesCounts;
use crate::head::{Head, HeadSelection, SeriesExemplars};
use crate::index::{Index, RegexMatches, Undecided};
use crate::read::{CancelCheck, Projection, ReadError, SampleColumns, SelectRequest};
use crate::record::SeriesRef;

/// The temporary memory for sorting a series that has a dozen labels, one of them unique.
const SORTING_BYTES_PER_SERIES: usize = 192;

impl Partition {
    /// Runs `look` on the state, retrying until no expensive pattern is undecided. Appends and other reads continue
    /// while patterns are matched.
    pub(super) fn look<T>(
        &self,
        caller: &CancelCheck,
        look: impl Fn(&State, &RegexMatches) -> Result<T, Undecided>,
    ) -> Result<T, ReadError> {
        RegexMatches::settle(|| caller.check(), |regex_matches| look(&self.state.read(), regex_matches))
    }

    /// Selects the series that currently match, with their late samples. An unknown tenant has none.
    pub fn select(&self, request: &SelectRequest) -> HeadSelection {
        self.select_for(request, &CancelCheck::default()).expect("the caller waits")
    }

    /// Selects series like `select`, but fails once the caller cancels.
    pub(crate) fn select_for(&self, request: &SelectRequest, caller: &CancelCheck) -> Result<HeadSelection, ReadError> {
        self.select_projected(request, Projection::ALL, None, caller)
    }

    pub(crate) fn select_projected(
        &self,
        request: &SelectRequest,
        projection: Projection,
        pin: Option<&ScrapePin>,
        caller: &CancelCheck,
    ) -> Result<HeadSelection, ReadError> {
        let (head, late) = self.look(caller, |state, matches| select_in(state, request, projection, pin, matches))?;
        Ok(head.with_late(late))
    }

    /// Selects all series that may have samples in the span, ordered by labels, as the input of a data file. Late
    /// samples are left out.
    pub fn select_block(&self, tenant: &TenantId, span: BlockSpan) -> HeadSelection {
        self.copy_block(tenant, span, |state| state.head(tenant), |head| head.index().live_slots())
    }

    /// Selects the input of a data file from one of the tenant's heads, within the budget for copies.
    pub(super) fn copy_block(
        &self,
        tenant: &TenantId,
        span: BlockSpan,
        head_of: impl Fn(&State) -> Option<&Head>,
        slots_of: impl Fn(&Head) -> &RoaringBitmap,
    ) -> HeadSelection {
        let estimated_bytes = head_of(&self.state.read()).map_or(0, Head::charged_bytes);
        let mut charge = self.copies.charge_in_turn(estimated_bytes as usize);

        let request = block_request(tenant, span);
        let state = self.state.read();
        let mut selection = match head_of(&state) {
            Some(head) => head.select_slots(&request, Projection::ALL, &state.files, slots_of(head), &[]),
            None => HeadSelection::empty(request.range),
        };
        drop(state);

        charge.resize(selection.memory_bytes() + selection.len() * SORTING_BYTES_PER_SERIES);
        selection.sort_by_labels();
        charge.resize(selection.memory_bytes());
        selection.with_charge(charge)
    }

    /// Returns the sorted label names of the matching series.
    pub(crate) fn label_names(&self, request: &SelectRequest, caller: &CancelCheck) -> Result<StringList, ReadError> {
        self.look(caller, |state, regex_matches| {
            labels_in(state, request, regex_matches, |index, among| index.label_names(among).into_iter().collect())
        })
    }

    /// Returns the sorted values of one label among the matching series.
    pub(crate) fn label_values(
        &self,
        name: &str,
        request: &SelectRequest,
        caller: &CancelCheck,
    ) -> Result<StringList, ReadError> {
        self.look(caller, |state, regex_matches| {
            labels_in(state, request, regex_matches, |index, among| index.label_values(name, among))
        })
    }

    /// Returns the label sets of up to `limit` matching series that have samples in the range, in no particular order.
    /// Fails once the caller cancels.
    pub(crate) fn series(
        &self,
        request: &SelectRequest,
        limit: usize,
        caller: &CancelCheck,
    ) -> Result<Vec<LabelSet>, ReadError> {
        with_samples(&self.select_for(request, caller)?, request.range, limit, caller)
    }

    /// Returns a tenant that has a sample at or after `from_ms` which is not deleted. An unreadable chunk counts as one.
    pub fn tenant_with_samples_from(&self, from_ms: TimestampMs) -> Option<TenantId> {
        let has_samples = |tenant: &TenantId| {
            let request = block_request(tenant, BlockSpan { start_ms: from_ms, end_ms: TimestampMs::MAX });
            !self.series(&request, 1, &CancelCheck::default()).is_ok_and(|series| series.is_empty())
        };
        let may_have = |tenant: &TenantId| !self.state.read().heads_of(tenant).all(|head| head.ends_before(from_ms));
        self.tenants().into_iter().filter(may_have).find(has_samples)
    }

    /// Counts the matching series of the tenant's head, for all labels or for those with one of `names`.
    pub(crate) fn count_by_label(
        &self,
        request: &SelectRequest,
        names: Option<&[String]>,
        caller: &CancelCheck,
    ) -> Result<SeriesCounts, ReadError> {
        self.look(caller, |state, regex_matches| match state.head(&request.tenant) {
            Some(head) => head.count_by_label(request, names, regex_matches),
            None => Ok(SeriesCounts::default()),
        })
    }

    /// Returns the labels of each of these series, or `None` for one that the tenant's head no longer has.
    pub fn labels_of(&self, tenant: &TenantId, series: &[SeriesRef]) -> Vec<Option<LabelSet>> {
        let state = self.state.read();
        let labels = |series: &SeriesRef| {
            let head = state.head(tenant)?;
            let mut bytes = Vec::new();
            head.index().copy_labels(state.refs.resolve(head.head_number(), *series)?, &mut bytes);
            Some(LabelSet::from_canonical_trusted(&bytes))
        };
        series.iter().map(labels).collect()
    }

    /// Returns the targets that have at least `series_min` series in a head, as tenant, job and instance.
    pub fn large_targets(&self, series_min: usize) -> Vec<(TenantId, String, String)> {
        let mut found = Vec::new();
        for (tenant, _) in self.extents().into_iter().filter(|(_, extent)| extent.series >= series_min) {
            let state = self.state.read();
            let targets = state.head(&tenant).map(|head| head.index().large_targets(series_min as u64));
            found.extend(targets.into_iter().flatten().map(|(job, instance)| (tenant.clone(), job, instance)));
        }
        found
    }

    /// Returns the exemplars in `range` of the series that satisfy any of the matcher sets, ordered by labels.
    pub fn exemplars(
        &self,
        tenant: &TenantId,
        matcher_sets: &[Vec<Matcher>],
        range: TimeRange,
    ) -> Vec<SeriesExemplars> {
        let found = self.look(&CancelCheck::default(), |state, regex_matches| match state.head(tenant) {
            Some(head) => head.select_exemplars(matcher_sets, range, &state.refs, regex_matches),
            None => Ok(Vec::new()),
        });
        found.expect("the caller waits")
    }
}

/// Selects from the tenant's head and from each of its late heads.
pub(super) fn select_in(
    state: &State,
    request: &SelectRequest,
    projection: Projection,
    pin: Option<&ScrapePin>,
    regex_matches: &RegexMatches,
) -> Result<(HeadSelection, Vec<HeadSelection>), Undecided> {
    let hidden = pin.map(ScrapePin::hidden).unwrap_or_default();
    let select = |head: &Head, projection| head.select(request, projection, &state.files, regex_matches, &hidden);
    let mut heads = state.heads_of(&request.tenant);
    let head = heads.next();
    let late = heads.filter(|late| overlaps(late, state, request.range)).map(|late| select(late, Projection::ALL));
    let late: Vec<_> = late.collect::<Result<_, _>>()?;
    // Late samples find their series by all of its labels.
    let projection = if late.iter().all(HeadSelection::is_empty) { projection } else { Projection::ALL };
    Ok((head.map_or_else(|| Ok(HeadSelection::empty(request.range)), |head| select(head, projection))?, late))
}

/// Runs a label query. The time range is checked against each head as a whole: either all of its series count or, if it
/// lies outside the range, none.
pub(super) fn labels_in(
    state: &State,
    request: &SelectRequest,
    regex_matches: &RegexMatches,
    result: impl Fn(&Index, Option<&RoaringBitmap>) -> StringList,
) -> Result<StringList, Undecided> {
    let matchers = Some(&request.matchers).filter(|matchers| !matchers.is_empty());
    let mut lists = Vec::new();
    for head in state.heads_of(&request.tenant).filter(|head| overlaps(head, state, request.range)) {
        let among = matchers.map(|matchers| head.index().select_by(matchers, regex_matches)).transpose()?;
        if among.as_ref().is_none_or(|among| !among.is_empty()) {
            lists.push(result(head.index(), among.as_ref()));
        }
    }
    Ok(if lists.len() > 1 { StringList::merge(&lists, usize::MAX) } else { lists.pop().unwrap_or_default() })
}

/// Returns the label sets of up to `limit` selected series that have samples in the range.
pub(super) fn with_samples(
    selection: &HeadSelection,
    range: TimeRange,
    limit: usize,
    caller: &CancelCheck,
) -> Result<Vec<LabelSet>, ReadError> {
    let mut samples = SampleColumns::default();
    let mut found = Vec::new();
    for i in 0..selection.len() {
        if found.len() >= limit {
            break;
        }

        caller.check()?;
        selection.read(i, range, &mut samples)?;
        if !samples.is_empty() {
            found.push(selection.labels(i));
        }
    }
    Ok(found)
}

/// Returns whether a head may have samples in the range.
fn overlaps(head: &Head, state: &State, range: TimeRange) -> bool {
    let extent = head.extent(&state.files);
    extent.min_ts.zip(extent.max_ts).is_some_and(|(min_ts, max_ts)| range.overlaps(TimeRange::new(min_ts, max_ts)))
}

/// Returns the request for everything that belongs in the data file of a block.
fn block_request(tenant: &TenantId, span: BlockSpan) -> SelectRequest {
    SelectRequest {
        tenant: tenant.clone(),
        matchers: Vec::new(),
        range: TimeRange::new(span.start_ms, span.end_ms.saturating_sub(1)),
        newest_only: false,
        totals_only: false,
        start_timestamps: true,
        downsampling: None,
    }
}

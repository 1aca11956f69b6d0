//! Reading a partition beside whoever applies commands.
//!
//! No lock is held while patterns are matched that may take long: see [`RegexMatches`].

use pharos_model::{BlockSpan, LabelSet, Matcher, StringList, TenantId, TimeRange};
use roaring::RoaringBitmap;

use super::Partition;
use super::state::State;
use crate::head::{HeadSelection, SeriesExemplars};
use crate::index::{Index, RegexMatches, Undecided};
use crate::read::{CancelCheck, ReadError, SampleColumns, SelectRequest};

impl Partition {
    /// The matching series where there are certainly none: seen at a glance, without waiting for a command that is applied.
    pub(crate) fn select_none(&self, request: &SelectRequest) -> Option<HeadSelection> {
        let state = self.state.try_read()?;
        let has_none =
            state.head(&request.tenant).is_none_or(|head| head.index().is_certainly_empty(&request.matchers));
        has_none.then(|| HeadSelection::empty(request.range))
    }

    /// Looks at the state once no pattern is left that takes long to match: samples are taken, and others read, while that is done.
    fn look<T>(
        &self,
        caller: &CancelCheck,
        look: impl Fn(&State, &RegexMatches) -> Result<T, Undecided>,
    ) -> Result<T, ReadError> {
        RegexMatches::settle(|| caller.check(), |regex_matches| look(&self.state.read(), regex_matches))
    }

    /// Matching series at this moment. An unknown tenant has none.
    pub fn select(&self, request: &SelectRequest) -> HeadSelection {
        self.select_for(request, &CancelCheck::default()).expect("the caller waits")
    }

    /// The same; an error once nobody waits for it.
    pub(crate) fn select_for(&self, request: &SelectRequest, caller: &CancelCheck) -> Result<HeadSelection, ReadError> {
        self.look(caller, |state, regex_matches| match state.head(&request.tenant) {
            Some(head) => head.select(request, state.files.list(), regex_matches),
            None => Ok(HeadSelection::empty(request.range)),
        })
    }

    /// All series that may have samples in the span, ordered by labels: what a data file is made of.
    pub fn select_block(&self, tenant: &TenantId, span: BlockSpan) -> HeadSelection {
        let range = TimeRange::new(span.start_ms, span.end_ms.saturating_sub(1));
        let request = SelectRequest {
            tenant: tenant.clone(),
            matchers: Vec::new(),
            range,
            newest_only: false,
            totals_only: false,
            start_timestamps: true,
            downsampling: None,
        };
        let mut selection = self.select(&request);
        selection.sort_by_labels();
        selection
    }

    /// Sorted names of the labels that matching series have.
    pub(crate) fn label_names(&self, request: &SelectRequest, caller: &CancelCheck) -> Result<StringList, ReadError> {
        self.look_in_range(request, caller, |index, among| index.label_names(among).into_iter().collect())
    }

    /// Sorted values of one label among the matching series.
    pub(crate) fn label_values(
        &self,
        name: &str,
        request: &SelectRequest,
        caller: &CancelCheck,
    ) -> Result<StringList, ReadError> {
        self.look_in_range(request, caller, |index, among| index.label_values(name, among))
    }

    /// Label queries look at a head as a whole: either all of its series count or, when it lies outside the range,
    /// none.
    fn look_in_range<T: Default>(
        &self,
        request: &SelectRequest,
        caller: &CancelCheck,
        answer: impl Fn(&Index, Option<&RoaringBitmap>) -> T,
    ) -> Result<T, ReadError> {
        self.look(caller, |state, regex_matches| {
            let Some(head) = state.head(&request.tenant) else { return Ok(T::default()) };
            let extent = head.extent(&state.files);
            let times = extent.min_ts.zip(extent.max_ts).map(|(min_ts, max_ts)| TimeRange::new(min_ts, max_ts));
            if times.is_none_or(|times| !request.range.overlaps(times)) {
                return Ok(T::default());
            }
            let matchers = Some(&request.matchers).filter(|matchers| !matchers.is_empty());
            let among = matchers.map(|matchers| head.index().select_by(matchers, regex_matches)).transpose()?;
            Ok(answer(head.index(), among.as_ref()))
        })
    }

    /// Label sets of the matching series that have samples in the range, at most `limit`, in no particular order. An
    /// error once nobody waits for them.
    pub(crate) fn series(
        &self,
        request: &SelectRequest,
        limit: usize,
        caller: &CancelCheck,
    ) -> Result<Vec<LabelSet>, ReadError> {
        let selection = self.select_for(request, caller)?;
        let mut samples = SampleColumns::default();
        let mut found = Vec::new();
        for i in 0..selection.len() {
            if found.len() >= limit {
                break;
            }
            caller.check()?;
            selection.read(i, request.range, &mut samples)?;
            if !samples.is_empty() {
                found.push(selection.labels(i));
            }
        }
        Ok(found)
    }

    /// Exemplars in the range of the series that satisfy all matchers of any of the sets, ordered by labels.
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

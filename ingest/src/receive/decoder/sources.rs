//! Finds the times that each source has stored with a batch. It runs only for tenants that have a `source_label`.

use std::collections::{BTreeMap, BTreeSet};

use pharos_append::{AppendOutcome, SamplePosition};
use pharos_model::TimeRange;

use super::{SampleOrigins, Scratch};
use crate::receive::labels::RepeatedLabel;
use crate::wire::Reader;

impl Scratch {
    /// Returns the first and the last stored timestamp for each value of a label. Series without it have an empty one.
    pub(in crate::receive) fn stored_by_source(
        &self,
        label: &str,
        sent: &SampleOrigins,
        outcome: &AppendOutcome,
    ) -> BTreeMap<&str, TimeRange> {
        let stale = outcome.unknown_handles.iter().map(|at| SamplePosition::Known(*at));
        let unstored: BTreeSet<_> = outcome.rejected.iter().map(|(position, _)| *position).chain(stale).collect();
        let known = sent.known.iter().enumerate().map(|(at, origin)| (SamplePosition::Known(at), origin));
        let fresh = sent.fresh.iter().enumerate().map(|(at, origin)| (SamplePosition::Fresh(at), origin));

        let mut stored = BTreeMap::new();
        let mut add = |(source, run): (_, TimeRange)| {
            stored.entry(source).and_modify(|range: &mut TimeRange| *range = range.union(run)).or_insert(run);
        };

        // Nearly every request has one source, so the map is used only at the end of each run of samples.
        let mut run: Option<(&str, TimeRange)> = None;
        let mut last_series = u32::MAX;
        let mut repeated = RepeatedLabel::default();
        let mut source = "";
        for (position, origin) in known.chain(fresh) {
            if !unstored.is_empty() && unstored.contains(&position) {
                continue;
            }
            if origin.series != last_series {
                last_series = origin.series;
                source = repeated.value_of(self.fields_of(origin.series), label);
            }

            let ts = self.samples[origin.sample as usize].ts;
            let at = TimeRange { start_ms: ts, end_ms: ts };
            match &mut run {
                Some((name, range)) if std::ptr::eq(*name, source) || *name == source => *range = range.union(at),
                _ => run.replace((source, at)).into_iter().for_each(&mut add),
            }
        }

        run.into_iter().for_each(add);
        stored
    }

    fn fields_of(&self, series: u32) -> &[u8] {
        let at = self.series[series as usize].at as usize;
        let fields = Reader::within(&self.body, at, self.body.len()).next_message(1);
        fields.ok().flatten().map(|fields| fields.rest()).unwrap_or_default()
    }
}

//! Finds the times that each source has stored with a batch, and the names of recording rules among its series. It runs
//! only for tenants that have a `source_label`.

use std::collections::{BTreeMap, BTreeSet};

use pharos_append::{AppendOutcome, SamplePosition};
use pharos_model::TimeRange;
use pharos_model::labels::METRIC_NAME;

use super::{SampleOrigins, Scratch};
use crate::ha::PushedName;
use crate::receive::SourceRules;
use crate::receive::labels::{RepeatedLabel, value_of};
use crate::wire::Reader;

/// The stored times are noted in slices of about 17 minutes, so that one old sample does not make all times since late.
const SLICE_BITS: u32 = 20;

impl Scratch {
    /// Notes the periods in which each source has stored samples, and the series that a rule may record too.
    pub(in crate::receive) fn note_sources(&self, rules: &SourceRules, sent: &SampleOrigins, outcome: &AppendOutcome) {
        let stale = outcome.unknown_handles.iter().map(|at| SamplePosition::Known(*at));
        let unstored: BTreeSet<_> = outcome.rejected.iter().map(|(position, _)| *position).chain(stale).collect();
        let known = sent.known.iter().enumerate().map(|(at, origin)| (SamplePosition::Known(at), origin));
        let fresh = sent.fresh.iter().enumerate().map(|(at, origin)| (SamplePosition::Fresh(at), origin));

        let mut stored = BTreeMap::new();
        let mut add = |(source, run): (_, TimeRange)| {
            stored
                .entry((source, run.start_ms >> SLICE_BITS))
                .and_modify(|range: &mut TimeRange| *range = range.union(run))
                .or_insert(run);
        };

        // Nearly every request has one source, so the map is used only at the end of each run of samples.
        let mut run: Option<(&str, TimeRange)> = None;
        let mut last_series = u32::MAX;
        let mut repeated = RepeatedLabel::default();
        let mut source = "";
        let mut recorded_name = None;
        let mut pushed = BTreeMap::<&str, PushedName>::new();
        for (position, origin) in known.chain(fresh) {
            if !unstored.is_empty() && unstored.contains(&position) {
                continue;
            }
            if origin.series != last_series {
                last_series = origin.series;
                let fields = self.fields_of(origin.series);
                source = repeated.value_of(fields, &rules.settings.label);
                recorded_name = Some(value_of(fields, METRIC_NAME)).filter(|name| (rules.is_recorded)(name));
            }

            let ts = self.samples[origin.sample as usize].ts;
            if let Some(name) = recorded_name {
                pushed.entry(name).or_default().add(source, ts);
            }
            let at = TimeRange { start_ms: ts, end_ms: ts };
            let continues = |name: &str, range: TimeRange| {
                (std::ptr::eq(name, source) || name == source) && range.start_ms >> SLICE_BITS == ts >> SLICE_BITS
            };
            match &mut run {
                Some((name, range)) if continues(name, *range) => *range = range.union(at),
                _ => run.replace((source, at)).into_iter().for_each(&mut add),
            }
        }

        run.into_iter().for_each(add);
        // A report that has the late samples must have these too.
        rules.tracker.note_pushed(&rules.tenant, &rules.settings, pushed);
        rules.note(stored.into_iter().map(|((source, _), range)| (source, range)));
    }

    fn fields_of(&self, series: u32) -> &[u8] {
        let at = self.series[series as usize].at as usize;
        let fields = Reader::within(&self.body, at, self.body.len()).next_message(1);
        fields.ok().flatten().map(|fields| fields.rest()).unwrap_or_default()
    }
}

//! Accounts for every series that a rule read when the outage began: it is current, has ended, or is in doubt.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::labels::METRIC_NAME;
use pharos_model::vector::Element;
use pharos_model::{Clock, LabelSet, TimeRange, TimestampMs};
use pharos_rules::doubt::{Doubt, Doubts, Effect};
use pharos_rules::gap::Gap as RecordedGap;
use pharos_rules::gap::times::{DETECTION_MS, RESPONSE_MS, TICK_MS, USUAL_INTERVAL_MS, duration};
use pharos_rules::store::{NewSample, Store, markers};

use crate::catch_up;
use crate::coverage::Gap;
use crate::head::TenantHead;
use crate::plan::{Plan, PlannedInput, RuleId};
use crate::targets::{Scraper, Survey, Surveyor, TargetState, key};

/// For how long a rule waits for the first scrape of a target, before it goes on without that target.
const SCRAPE_WAIT_MAX: Duration = Duration::from_secs(30);

const STARVED: &str = "was not scraped, because this node lacks the memory or the CPU";

/// The state that all rule groups of a tenant share.
#[derive(Debug)]
pub(crate) struct Auditor {
    pub plan: Plan,
    pub head: TenantHead,
    pub replicas: Arc<dyn Store>,
    pub catches_up_until: TimestampMs,
    surveyor: Surveyor,
    clock: Arc<dyn Clock>,
    started: Duration,
    /// The last survey, and when it was taken.
    survey: tokio::sync::Mutex<Option<(Arc<Survey>, Duration)>>,
    recordings: Mutex<BTreeMap<RuleId, Recording>>,
}

/// An unbroken run of evaluations of a recording rule.
#[derive(Clone, Debug)]
struct Recording {
    since: TimestampMs,
    newest: TimestampMs,
    current_until: TimestampMs,
    /// Since when the results are those of a healthy cluster, which come only from slots. `None` if the last one is not.
    regular_since: Option<TimestampMs>,
    /// The doubts about the last results.
    doubts: Arc<Doubts>,
}

/// What is known about the series of one input.
struct Evidence<'a> {
    survey: &'a Survey,
    /// The producers of the input, each with the start of its run.
    recordings: Vec<(RuleId, TimestampMs)>,
    first_times: HashMap<LabelSet, TimestampMs>,
    /// The [`family`] of each series in the temporary head.
    scraped_families: HashSet<LabelSet>,
    /// The time of the newest stored sample of each family.
    stored_families: HashMap<LabelSet, TimestampMs>,
}

enum Finding {
    /// The replicas have all samples of the series.
    Stored,
    /// The source of the series runs on this node since `since`. The series has ended unless the temporary head has it.
    Refreshed {
        since: TimestampMs,
        interval_ms: i64,
    },
    Unknown {
        is_temporary: bool,
    },
}

/// Identifies the series of one metric and one target.
fn family(series: &LabelSet) -> LabelSet {
    series.filter(|name| matches!(name, METRIC_NAME | "job" | "instance"))
}

impl Auditor {
    pub(crate) fn new(
        plan: Plan,
        head: TenantHead,
        replicas: Arc<dyn Store>,
        surveyor: Surveyor,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self {
            plan,
            head,
            replicas,
            surveyor,
            catches_up_until: clock.now_ms() + catch_up::DURATION_MS,
            started: clock.monotonic(),
            clock,
            survey: Default::default(),
            recordings: Mutex::default(),
        }
    }

    /// Returns the targets that only seem to be down, because this node cannot keep up with their scrapes.
    pub(super) fn starved_targets(&self) -> HashSet<LabelSet> {
        self.surveyor.starved(&self.head.tenant, self.clock.now_ms())
    }

    /// Returns the gaps that [`Self::doubts`] does not account for, and that rules therefore treat as they do with a quorum:
    /// those in the stored samples before this emergency, and the scrapes that it has failed itself.
    pub(super) fn other_gaps(&self) -> Vec<RecordedGap> {
        // The outage may be older, if it has relapsed or another node has evaluated it so far.
        let onset = self.surveyor.started_at - DETECTION_MS;
        let earlier = self.replicas.gaps().into_iter().filter_map(|gap| gap.without_loss_since(onset));
        earlier.chain(self.surveyor.starvation_gaps(&self.head.tenant, self.clock.now_ms())).collect()
    }

    /// Returns the results that are in doubt at `at`, and marks the series that have ended as stale in the temporary
    /// head. Fails if the whole rule has to wait.
    pub(super) async fn doubts(
        &self,
        inputs: &[PlannedInput],
        starved: &HashSet<LabelSet>,
        at: TimestampMs,
    ) -> Result<Doubts, String> {
        let survey = self.survey().await?;
        let mut doubts = Doubts::default();
        for planned in inputs {
            let window = planned.input.window(at);
            if window.end_ms <= survey.complete_until {
                continue;
            }

            let recordings = self.check_producers(planned, window.end_ms, &mut doubts)?;
            if window.start_ms < self.catches_up_until && self.is_distorted_by_extra_evaluations(planned) {
                return Err("it reads the samples that rules have written between their slots".to_owned());
            }

            // A series that nothing refreshes soon leaves the window, but must remain in doubt.
            let from =
                survey.complete_until.saturating_sub(planned.input.range_ms).saturating_sub(self.surveyor.lookback_ms);
            let range = TimeRange::new(from, self.clock.now_ms());
            let stored = self.replicas.newest(planned.input.matchers.clone(), range).await?;
            let first_times = self.head.first_times(&planned.input.matchers)?;
            if planned.input.is_tested_for_absence && stored.is_empty() && first_times.is_empty() {
                // A series that existed before the outage has since got a staleness marker, and is really absent.
                let before = TimeRange::new(from, survey.complete_until);
                if self.replicas.newest(planned.input.matchers.clone(), before).await?.is_empty() {
                    return Err("the series that are absent may be waiting at a sender".to_owned());
                }
            }

            let all_series = stored.iter().map(|newest| &newest.labels).chain(first_times.keys());
            for series in all_series.filter(|series| !starved.is_empty() && starved.contains(&key(series))) {
                doubts.add(&planned.input, series.clone(), Doubt::new(Effect::HoldsAll, STARVED));
            }

            let evidence = Evidence::new(&survey, recordings, first_times, &stored);
            stored.into_iter().try_for_each(|newest| self.account_for(newest, planned, &evidence, at, &mut doubts))?;
        }

        Ok(doubts)
    }

    /// Publishes the results of a recording rule. The rule manager writes them too, but other groups must never find the
    /// rule evaluated before its series are there.
    pub(super) fn record(&self, id: RuleId, series: Vec<Element>, doubts: Arc<Doubts>, ts: TimestampMs) {
        let inputs = self.plan.needed.get(&id).and_then(|inputs| inputs.as_deref().ok()).unwrap_or_default();
        let is_regular = self.is_regular(id.group, inputs, ts);
        self.head.write(series.into_iter().map(|Element { labels, point }| NewSample { labels, ts, point }));
        let interval_ms = self.plan.groups[id.group].interval_ms;
        let current_until = ts + 2 * interval_ms + RESPONSE_MS;
        let mut recordings = self.recordings.lock();
        let since = recordings.get(&id).filter(|run| ts <= run.newest + interval_ms).map_or(ts, |run| run.since);
        let regular_since = is_regular.then(|| recordings.get(&id).and_then(|run| run.regular_since).unwrap_or(ts));
        recordings.insert(id, Recording { since, newest: ts, current_until, regular_since, doubts });
    }

    /// Returns whether an evaluation at `at` belongs to a slot of its group, and so do all recorded values that it reads.
    pub(super) fn is_regular(&self, group: usize, inputs: &[PlannedInput], at: TimestampMs) -> bool {
        let recordings = self.recordings.lock();
        let reads_extra = |planned: &PlannedInput| {
            let end_ms = planned.input.window(at).end_ms;
            planned.producers.iter().filter_map(|id| recordings.get(id)).any(|run| run.is_extra_at(end_ms))
        };
        self.plan.is_slot(group, at) && !inputs.iter().any(reads_extra)
    }

    async fn survey(&self) -> Result<Arc<Survey>, String> {
        let mut last = self.survey.lock().await;
        if let Some((survey, at)) = &*last
            && self.clock.monotonic() < *at + duration(TICK_MS)
        {
            return Ok(survey.clone());
        }
        let previous = last.as_ref().map(|(survey, _)| &**survey);
        let survey = Arc::new(self.surveyor.survey(&self.head, &*self.replicas, previous, self.clock.now_ms()).await?);
        *last = Some((survey.clone(), self.clock.monotonic()));
        Ok(survey)
    }

    /// Fails unless all recording rules that an input reads are current at `at`. Returns since when they are.
    fn check_producers(
        &self,
        planned: &PlannedInput,
        at: TimestampMs,
        doubts: &mut Doubts,
    ) -> Result<Vec<(RuleId, TimestampMs)>, String> {
        let mut starts = Vec::new();
        for &id in &planned.producers {
            let rule = self.plan.recording_rule(id).expect("only recording rules are producers");
            let expected_at = self.plan.groups[id.group].group.samples_at(at);
            let run = self.recordings.lock().get(&id).cloned();
            let run = run.filter(|run| run.since <= at && expected_at <= run.current_until);
            let run = run.ok_or_else(|| format!("the recording rule {} has no current result", rule.name))?;
            doubts.inherit(&planned.input, &run.doubts, &rule.labels);
            starts.push((id, run.since));
        }
        Ok(starts)
    }

    /// This goes by the rules and not by the stored series, because a series may have begun in the outage.
    fn is_distorted_by_extra_evaluations(&self, PlannedInput { input, producers }: &PlannedInput) -> bool {
        let distorts = |group: usize| catch_up::distorts_recorded(input, self.plan.groups[group].interval_ms);
        let reads_alerts = input.allows(METRIC_NAME, "ALERTS");
        producers.iter().any(|id| distorts(id.group)) || reads_alerts && (0..self.plan.groups.len()).any(distorts)
    }

    /// Handles one stored series, of which `newest` is the last sample.
    fn account_for(
        &self,
        newest: NewSample,
        PlannedInput { input, .. }: &PlannedInput,
        evidence: &Evidence<'_>,
        at: TimestampMs,
        doubts: &mut Doubts,
    ) -> Result<(), String> {
        match self.of_recording(&newest, evidence).unwrap_or_else(|| self.of_target(&newest, evidence)) {
            Finding::Stored => {}
            Finding::Unknown { is_temporary } => {
                let problem = if is_temporary { "has not been scraped yet" } else { "cannot be refreshed" };
                doubts.add(input, newest.labels, Doubt { is_temporary, ..Doubt::new(Effect::HoldsAll, problem) });
            }
            Finding::Refreshed { since, interval_ms } => {
                // A sample that was stored in a moment of contact does not close the gap.
                let is_from_contact = evidence.survey.had_contact && newest.ts >= since;
                let last_stored = if is_from_contact { evidence.survey.complete_until } else { newest.ts };
                let gap = Gap { last_stored, resumed_at: since, interval_ms };
                let reads_catch_up = input.window(at).start_ms < self.catches_up_until;
                if gap.distorts(input, at) || reads_catch_up && catch_up::distorts_scraped(input, gap) {
                    return Err(format!("it reads the gap in the samples of {}", newest.labels));
                }
                if newest.ts < since && !evidence.first_times.contains_key(&newest.labels) {
                    self.head.write(markers(vec![newest.labels], since));
                }
            }
        }

        Ok(())
    }

    /// Returns `None` unless a recording rule wrote the sample. A sender may use the same name, but not the same slots.
    fn of_recording(&self, newest: &NewSample, evidence: &Evidence<'_>) -> Option<Finding> {
        evidence.recordings.iter().find_map(|&(id, since)| {
            let configured = &self.plan.groups[id.group];
            let has_name = newest.labels.metric_name() == Some(self.plan.rule(id).name());
            let since = evidence.first_times.get(&newest.labels).map_or(since, |first| since.max(*first));
            (has_name && self.plan.is_slot(id.group, newest.ts))
                .then_some(Finding::Refreshed { since, interval_ms: configured.interval_ms })
        })
    }

    fn of_target(&self, newest: &NewSample, evidence: &Evidence<'_>) -> Finding {
        let no_target = TargetState::default();
        let target = evidence.survey.target_of(&newest.labels);
        let TargetState { scraper, last_stored, current, is_starved } = target.unwrap_or(&no_target);
        // A sender may use the job and the instance of a target. The series is the target's if it has the timestamp of a
        // scrape, or if the target still exposes its metric.
        let was_scraped = last_stored.contains(&newest.ts);
        let family = family(&newest.labels);

        match (*scraper, evidence.first_times.get(&newest.labels).copied()) {
            (Scraper::ThisNode { interval_ms, .. }, Some(since)) => Finding::Refreshed { since, interval_ms },
            (_, Some(since)) => Finding::Refreshed { since, interval_ms: 0 },
            (_, None) if *is_starved => Finding::Unknown { is_temporary: false },
            (Scraper::ThisNode { since, interval_ms }, None)
                if was_scraped || evidence.scraped_families.contains(&family) =>
            {
                // A series with timestamps of its own ends without a marker, and may have done so before the gap.
                let had_ended = last_stored.iter().min().is_some_and(|at| newest.ts < at - USUAL_INTERVAL_MS);
                if had_ended { Finding::Stored } else { Finding::Refreshed { since, interval_ms } }
            }
            (Scraper::Awaited, None) if current.contains(&newest.ts) => Finding::Stored,
            (Scraper::Leader, None) if evidence.survey.has_quorum(&self.head.tenant, &newest.labels) => {
                let stored_at = evidence.stored_families[&family];
                let keeps_up = last_stored.iter().any(|scraped_at| stored_at >= scraped_at - USUAL_INTERVAL_MS);
                if was_scraped || keeps_up && stored_at > self.surveyor.outage.noticed_at {
                    Finding::Stored
                } else {
                    Finding::Unknown { is_temporary: false }
                }
            }
            (scraper, None) => Finding::Unknown {
                is_temporary: target.is_some()
                    && self.clock.monotonic() < self.started + SCRAPE_WAIT_MAX
                    && matches!(scraper, Scraper::Nobody | Scraper::Awaited),
            },
        }
    }
}

impl Recording {
    /// Returns whether the value at `at` may come from an extra evaluation.
    fn is_extra_at(&self, at: TimestampMs) -> bool {
        (self.since..self.regular_since.unwrap_or(TimestampMs::MAX)).contains(&at)
    }
}

impl<'a> Evidence<'a> {
    fn new(
        survey: &'a Survey,
        recordings: Vec<(RuleId, TimestampMs)>,
        first_times: HashMap<LabelSet, TimestampMs>,
        stored: &[NewSample],
    ) -> Self {
        let mut stored_families = HashMap::new();
        for newest in stored {
            stored_families
                .entry(family(&newest.labels))
                .and_modify(|ts| *ts = newest.ts.max(*ts))
                .or_insert(newest.ts);
        }
        let scraped_families = first_times.keys().map(family).collect();
        Self { survey, recordings, first_times, scraped_families, stored_families }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recorded_value_is_extra_until_a_slot_replaces_it() {
        for (regular_since, expected) in
            [(None, [false, true, true]), (Some(20), [false, true, false]), (Some(10), [false; 3])]
        {
            let run = Recording { since: 10, newest: 20, current_until: 30, regular_since, doubts: Arc::default() };
            assert_eq!([9, 19, 20].map(|at| run.is_extra_at(at)), expected);
        }
    }
}

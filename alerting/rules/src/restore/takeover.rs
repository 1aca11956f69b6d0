//! Checks the timers of the alerts that new rules take over from another evaluator, such as an imported Prometheus.
//!
//! Nobody has evaluated such an alert since its last sample of `ALERTS_FOR_STATE`, but its input may have been stored. The
//! expression is therefore evaluated for that time, and the timer resumes only if it finds no break.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pharos_model::labels::METRIC_NAME;
use pharos_model::matcher::Matcher;
use pharos_model::vector::Point;
use pharos_model::{LabelSet, TimeRange, TimestampMs};
use tracing::warn;

use super::{NAMES_MAX, pause_max, writers};
use crate::alert::{ALERT_NAME, ALERTS_FOR_STATE, RestoredAlert};
use crate::configured_group::ConfiguredGroup;
use crate::group::{AlertingRule, Rule};
use crate::state::GroupState;
use crate::store::{NewSample, Store};

/// The longest time since the last sample of an alert for which its expression is evaluated.
const GAP_MAX_MS: i64 = 2 * 24 * 3600 * 1000;
/// The number of gaps of different lengths that are checked for one rule. Each takes a query.
const GAPS_MAX: usize = 8;
/// How long the check may delay the first evaluation of a group.
const TIMEOUT: Duration = Duration::from_secs(30);

/// What an expression says about an alert since its last sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Course {
    Unbroken,
    /// It has ended and begun again.
    Broken,
    /// It has ended, or its input is missing.
    Absent,
}

struct Takeover<'a> {
    configured: &'a ConfiguredGroup,
    store: &'a dyn Store,
    now: TimestampMs,
}

/// Returns the positions of the rules that have never been evaluated in this group.
pub(crate) fn new_rules(state: &GroupState) -> BTreeSet<usize> {
    let is_new_group = state.slot.is_none() && state.record_id.is_none();
    (0..state.rules.len()).filter(|at| is_new_group || state.rules[*at].is_added).collect()
}

/// Adds the unbroken alerts to the restored ones of these `rules`, and removes the others. An alert that cannot be checked
/// is left as after an outage, because a missed notification is worse than an early one.
pub(crate) async fn check(
    configured: &ConfiguredGroup,
    store: &dyn Store,
    now: TimestampMs,
    rules: &BTreeSet<usize>,
    state: &mut GroupState,
) {
    let takeover = Takeover { configured, store, now };
    let outcome = tokio::time::timeout(TIMEOUT, takeover.check_rules(rules, state)).await;
    if let Err(err) = outcome.unwrap_or_else(|_| Err(format!("it takes longer than {TIMEOUT:?}"))) {
        warn!(group = configured.group.name, err, "The timers of imported alerts cannot be checked");
    }
}

impl Takeover<'_> {
    async fn check_rules(&self, rules: &BTreeSet<usize>, state: &mut GroupState) -> Result<(), String> {
        let group = &self.configured.group;
        let held = |at: &usize| match &group.rules[*at] {
            Rule::Alerting(rule) if rule.hold_ms > 0 => Some((*at, rule)),
            _ => None,
        };
        let held = Vec::from_iter(rules.iter().filter_map(held));
        let names = BTreeSet::from_iter(held.iter().map(|(_, rule)| rule.name.clone()));
        let samples = self.last_samples(&Vec::from_iter(names)).await?;

        let mut outcome = Ok(());
        for (at, rule) in held {
            let mut by_gap = BTreeMap::<i64, Vec<&NewSample>>::new();
            for sample in samples.iter().filter(|sample| writers(group, &sample.labels).any(|writer| writer == at)) {
                by_gap.entry(self.steps_since(sample.ts)).or_default().push(sample);
            }
            // A single step cannot show a break.
            by_gap.retain(|steps, _| *steps > 1);

            let restored = &mut state.rules[at].restored_alerts;
            for (steps, samples) in by_gap.into_iter().take(GAPS_MAX) {
                outcome = outcome.and(self.check_gap(rule, steps, &samples, restored).await);
            }
        }
        outcome
    }

    /// Returns the last sample of each alert with one of these names that another evaluator has not ended.
    async fn last_samples(&self, names: &[String]) -> Result<Vec<NewSample>, String> {
        let group = &self.configured.group;
        let range = TimeRange::new(group.samples_at(self.now - GAP_MAX_MS), self.now);
        let mut samples = Vec::new();
        for names in names.chunks(NAMES_MAX) {
            let of_names = Matcher::any_of(ALERT_NAME, names).map_err(|error| error.to_string())?;
            let matchers = vec![Matcher::equal(METRIC_NAME, ALERTS_FOR_STATE), of_names];
            samples.extend(self.store.newest(matchers, range).await?);
        }

        let slots = self.configured.slots();
        let is_slot = |at: TimestampMs| slots.newest(at) == at;
        samples.retain(|sample| !is_slot(sample.ts + group.query_offset_ms.unwrap_or(0)));
        Ok(samples)
    }

    async fn check_gap(
        &self,
        rule: &AlertingRule,
        steps: i64,
        samples: &[&NewSample],
        restored: &mut BTreeMap<LabelSet, RestoredAlert>,
    ) -> Result<(), String> {
        let step_ms = self.configured.interval_ms;
        let gap_ms = steps * step_ms;
        // The line break ends a comment.
        let counts =
            self.results(rule, &format!("count_over_time(({}\n)[{gap_ms}ms:{step_ms}ms])", rule.source)).await?;
        let current = self.results(rule, &rule.source).await?;

        // After a short gap or an outage, an absent alert may only be waiting for the first scrapes.
        let is_long = gap_ms > pause_max(step_ms) + step_ms;
        let has_input = is_long && self.has_scraped_in_last(gap_ms).await?;

        for sample in samples {
            let Point::Float(since) = &sample.point else { continue };
            let labels = sample.labels.without(METRIC_NAME);
            let key = of_expression(rule, &labels);
            match course(steps, counts.get(&key).copied(), current.contains_key(&key)) {
                Course::Unbroken => {
                    let active_at = (*since as i64).clamp(0, self.now / 1000) * 1000;
                    let until = restored.get(&labels).filter(|_| !is_long).map_or(self.now, |alert| alert.until);
                    restored.insert(labels, RestoredAlert { active_at, until });
                }
                Course::Absent if !has_input => {}
                Course::Broken | Course::Absent => drop(restored.remove(&labels)),
            }
        }
        Ok(())
    }

    /// Returns the values at the last step, by the labels that alerts get from them.
    async fn results(&self, rule: &AlertingRule, query: &str) -> Result<BTreeMap<LabelSet, f64>, String> {
        let elements = self.store.query(query, self.last_step()).await?.elements;
        let mut results = BTreeMap::<LabelSet, f64>::new();
        for element in elements {
            let value = results.entry(of_expression(rule, &element.labels)).or_default();
            *value = value.max(element.point.float());
        }
        Ok(results)
    }

    /// Looks at the middle half of the time, because the scrapes of an outage may have ended or resumed within it.
    async fn has_scraped_in_last(&self, gap_ms: i64) -> Result<bool, String> {
        let query = format!("count(last_over_time(up[{}ms]))", gap_ms / 2);
        Ok(!self.store.query(&query, self.last_step() - gap_ms / 4).await?.elements.is_empty())
    }

    /// The steps of a subquery are the multiples of its interval.
    fn last_step(&self) -> TimestampMs {
        let now = self.configured.group.samples_at(self.now);
        now - now.rem_euclid(self.configured.interval_ms)
    }

    fn steps_since(&self, ts: TimestampMs) -> i64 {
        let interval_ms = self.configured.interval_ms;
        self.last_step().div_euclid(interval_ms) - ts.div_euclid(interval_ms)
    }
}

/// `count` is the number of the `steps` at which the expression has returned the alert.
fn course(steps: i64, count: Option<f64>, is_current: bool) -> Course {
    match (is_current, count.is_some_and(|count| count >= steps as f64)) {
        (false, _) => Course::Absent,
        (true, true) => Course::Unbroken,
        (true, false) => Course::Broken,
    }
}

/// Returns the labels that an alert and a result of its expression have in common.
fn of_expression(rule: &AlertingRule, labels: &LabelSet) -> LabelSet {
    labels.filter(|name| name != METRIC_NAME && name != ALERT_NAME && !rule.labels.contains_key(name))
}

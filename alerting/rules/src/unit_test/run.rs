//! The test runner. It evaluates the rules at each interval, checks alerts at their expected times, and checks
//! expressions at the end.

use std::sync::Arc;

use pharos_model::clock::ManualClock;
use pharos_model::vector::Point;
use pharos_model::{LabelSet, TimestampMs, duration};
use pharos_promql::script::LoadedSeries;
use pharos_promql::series::SequenceValue;
use pharos_template::go_duration;

use super::{ExpectedAlerts, Test, alerts, expressions};
use crate::evaluate::EvaluationContext;
use crate::group::{Group, Rule};
use crate::state::{GroupState, RuleState};
use crate::store::{NewSample, Store};

/// The settings with which the tests of a file are run.
#[derive(Clone, Copy, Debug)]
pub struct Run<'a> {
    /// The groups, in evaluation order.
    pub groups: &'a [Group],
    pub interval_ms: i64,
    pub is_fuzzy: bool,
    /// Whether differing alerts are shown as a colored diff.
    pub shows_difference: bool,
}

/// The result of a test.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The failure messages, in `promtool`'s wording.
    pub failures: Vec<String>,
    /// Whether the test ran to its end. It stops early if a rule cannot be evaluated.
    pub is_complete: bool,
}

impl Run<'_> {
    /// Runs a test over an empty store.
    pub async fn test(&self, test: &Test, store: &dyn Store) -> Outcome {
        let mut outcome = Outcome::default();
        let input = match &test.series {
            Ok(series) => Input { series, written: vec![0; series.len()], test },
            Err(error) => return Outcome { failures: vec![error.clone()], is_complete: false },
        };
        outcome.is_complete = self.evaluate(test, input, store, &mut outcome.failures).await;
        if outcome.is_complete {
            for expected in &test.expressions {
                let at = test.start + expected.at_ms;
                let result = store.query(&expected.expression, at).await.map(|input| input.elements);
                outcome.failures.extend(expressions::failure(expected, result, self.is_fuzzy));
            }
        }
        outcome
    }

    /// Evaluates the rules and checks the alerts. Returns whether all rules could be evaluated.
    async fn evaluate(&self, test: &Test, mut input: Input<'_>, store: &dyn Store, failures: &mut Vec<String>) -> bool {
        let external_labels = LabelSet::from_pairs(&test.external_labels);
        let external_url = Arc::from(&*test.external_url);
        // Tests do not report evaluation durations, so the clock need not advance.
        let clock = ManualClock::default();
        let context = EvaluationContext {
            store,
            clock: &clock,
            external_labels,
            external_url,
            batches: None,
            permits: None,
            log: None,
            recordings: None,
        };
        let mut states: Vec<GroupState> = self.groups.iter().map(GroupState::new).collect();
        let mut expected: Vec<&ExpectedAlerts> = test.alerts.iter().collect();
        expected.sort_by_key(|expected| expected.at_ms);
        let mut expected = expected.into_iter().peekable();
        if let Some(nameless) = test.alerts.iter().find(|expected| expected.name.is_empty()) {
            failures.push(missing_name(test, nameless));
            return false;
        }
        for passed in
            (0..=test.length_ms()).step_by(usize::try_from(self.interval_ms).expect("no interval is negative"))
        {
            let at = test.start + passed;
            let rejected = match store.write(input.until(at)).await {
                Ok(rejected) => rejected.into_iter().next().map(|rejected| rejected.reason),
                Err(error) => Some(error),
            };
            if let Some(reason) = rejected {
                failures.push(reason);
            } else {
                for (group, state) in self.groups.iter().zip(&mut states) {
                    context.evaluate(group, state, at, &|_, _| {}).await;
                }
            }
            let errors = self.errors(&states, at);
            if !errors.is_empty() {
                failures.extend(errors);
                return false;
            }
            // An expectation between two evaluations is checked against the earlier one.
            while let Some(expected) = expected.next_if(|expected| expected.at_ms < passed + self.interval_ms) {
                let firing = alerts::firing(&self.rules(&states), &expected.name);
                failures.extend(alerts::failure(&test.name, expected, firing, self.shows_difference));
            }
        }
        true
    }

    fn rules<'s>(&self, states: &'s [GroupState]) -> Vec<(&Rule, &'s RuleState)> {
        self.groups.iter().zip(states).flat_map(|(group, state)| group.rules.iter().zip(&state.rules)).collect()
    }

    fn errors(&self, states: &[GroupState], at: TimestampMs) -> Vec<String> {
        let time = go_duration(at.saturating_mul(1_000_000));
        let error = |(rule, state): (&Rule, &RuleState)| {
            state.error.as_ref().map(|error| format!("    rule: {}, time: {time}, err: {error}", rule.name()))
        };
        self.rules(states).into_iter().filter_map(error).collect()
    }
}

fn missing_name(test: &Test, expected: &ExpectedAlerts) -> String {
    let test = if test.name.is_empty() { String::new() } else { format!(" (in TestGroup {})", test.name) };
    let time = duration::format_ms(expected.at_ms);
    format!("an item under alert_rule_test misses required attribute alertname at eval_time {time}{test}")
}

/// The input series of a test. They are written as time advances, so that no rule sees future samples.
struct Input<'a> {
    series: &'a [LoadedSeries],
    /// The number of values of each series that have been written.
    written: Vec<usize>,
    test: &'a Test,
}

impl Input<'_> {
    /// Returns the samples up to `at` that have not been written yet.
    fn until(&mut self, at: TimestampMs) -> Vec<NewSample> {
        let due = usize::try_from((at - self.test.start) / self.test.step_ms + 1).unwrap_or(usize::MAX);
        let mut samples = Vec::new();
        for (series, written) in self.series.iter().zip(&mut self.written) {
            let end = due.min(series.values.len());
            for position in *written..end {
                let point = match &series.values[position] {
                    SequenceValue::Omitted => continue,
                    SequenceValue::Float(value) => Point::Float(*value),
                    SequenceValue::Histogram { histogram, .. } => Point::Histogram(Arc::clone(histogram)),
                };
                let ts = self.test.start + position as i64 * self.test.step_ms;
                samples.push(NewSample { labels: series.labels.clone(), ts, point });
            }
            *written = end;
        }
        samples
    }
}

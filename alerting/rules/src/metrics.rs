//! The `prometheus_rule_*` metrics about rule evaluation, most of them by group.

use std::time::Duration;

use pharos_model::summary::SummaryVec;
use pharos_model::{TimestampMs, metrics};
use prometheus::{Gauge, GaugeVec, IntCounter, IntCounterVec, Opts, Registry};

use super::evaluate::Iteration;
use super::state::GroupState;

const GROUP_LABEL: &str = "rule_group";
const RULE_QUANTILES: [f64; 3] = [0.5, 0.9, 0.99];
const GROUP_QUANTILES: [f64; 5] = [0.01, 0.05, 0.5, 0.9, 0.99];

/// The metrics of all groups. Clones share them.
#[derive(Clone, Debug)]
pub struct RuleMetrics {
    rule_duration: SummaryVec<0>,
    group_duration: SummaryVec<0>,
    evaluations: IntCounterVec,
    failures: IntCounterVec,
    iterations: IntCounterVec,
    missed: IntCounterVec,
    interval: GaugeVec,
    rules: GaugeVec,
    last_evaluation: GaugeVec,
    last_duration: GaugeVec,
    last_rule_durations: GaugeVec,
    last_samples: GaugeVec,
    last_restore: GaugeVec,
}

/// The metrics of one group on the node that evaluates it. Dropping this value removes its gauges.
#[derive(Debug)]
pub(crate) struct GroupMetrics {
    all: RuleMetrics,
    group: String,
    evaluations: IntCounter,
    failures: IntCounter,
    iterations: IntCounter,
    missed: IntCounter,
    last_evaluation: Gauge,
    last_duration: Gauge,
    last_rule_durations: Gauge,
    last_samples: Gauge,
    last_restore: Gauge,
}

/// Removes the counters of a group when it is dropped. They stay while another node evaluates the group, because a
/// failure shortly before a move would otherwise never be scraped.
#[derive(Debug)]
pub(crate) struct GroupCounters {
    all: RuleMetrics,
    group: String,
}

impl RuleMetrics {
    /// Creates and registers the metrics. Fails if they are already registered.
    pub fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let counter = |name: &str, help: &str| {
            metrics::counters(registry, &format!("prometheus_rule_{name}_total"), help, &[GROUP_LABEL])
        };
        let gauge = |name: &str, help: &str| {
            metrics::register(
                registry,
                GaugeVec::new(Opts::new(format!("prometheus_rule_group_{name}"), help), &[GROUP_LABEL])?,
            )
        };
        let summary = |name: &str, help: &str, quantiles| {
            metrics::register(
                registry,
                SummaryVec::new(&format!("prometheus_rule_{name}_duration_seconds"), help, [], quantiles)?,
            )
        };

        Ok(Self {
            rule_duration: summary("evaluation", "The duration for a rule to execute.", &RULE_QUANTILES)?,
            group_duration: summary("group", "The duration of rule group evaluations.", &GROUP_QUANTILES)?,
            evaluations: counter("evaluations", "The total number of rule evaluations.")?,
            failures: counter("evaluation_failures", "The total number of rule evaluation failures.")?,
            iterations: counter(
                "group_iterations",
                "The total number of scheduled rule group evaluations, whether executed or missed.",
            )?,
            missed: counter(
                "group_iterations_missed",
                "The total number of rule group evaluations missed because an earlier one was still running or the group had no leader.",
            )?,
            interval: gauge("interval_seconds", "The interval of a rule group.")?,
            rules: gauge("rules", "The number of rules.")?,
            last_evaluation: gauge("last_evaluation_timestamp_seconds", "When the last evaluation of a group began.")?,
            last_duration: gauge("last_duration_seconds", "The duration of the last rule group evaluation.")?,
            last_rule_durations: gauge(
                "last_rule_duration_sum_seconds",
                "The sum of the rule durations in the last evaluation, whether or not the rules ran concurrently.",
            )?,
            last_samples: gauge("last_evaluation_samples", "The number of samples of the last rule group evaluation.")?,
            last_restore: gauge(
                "last_restore_duration_seconds",
                "The duration of the last restore of a rule group's state.",
            )?,
        })
    }

    pub(crate) fn counters_of(&self, group: String) -> GroupCounters {
        GroupCounters { all: self.clone(), group }
    }

    pub(crate) fn of(&self, group: String, interval_ms: i64, rules: usize) -> GroupMetrics {
        self.interval.with_label_values(&[&group]).set(interval_ms as f64 / 1000.0);
        self.rules.with_label_values(&[&group]).set(rules as f64);
        GroupMetrics {
            evaluations: self.evaluations.with_label_values(&[&group]),
            failures: self.failures.with_label_values(&[&group]),
            iterations: self.iterations.with_label_values(&[&group]),
            missed: self.missed.with_label_values(&[&group]),
            last_evaluation: self.last_evaluation.with_label_values(&[&group]),
            last_duration: self.last_duration.with_label_values(&[&group]),
            last_rule_durations: self.last_rule_durations.with_label_values(&[&group]),
            last_samples: self.last_samples.with_label_values(&[&group]),
            last_restore: self.last_restore.with_label_values(&[&group]),
            all: self.clone(),
            group,
        }
    }
}

impl GroupMetrics {
    /// Records an evaluation of the whole group. `state` is the state after it.
    pub(crate) fn evaluated(&self, state: &GroupState, iteration: Iteration) {
        let took: Vec<f64> = state.rules.iter().map(|rule| rule.took.as_secs_f64()).collect();
        took.iter().for_each(|took| self.all.rule_duration.observe([], *took));
        self.all.group_duration.observe([], state.took.as_secs_f64());
        self.evaluations.inc_by(state.rules.len() as u64);
        self.failures.inc_by(iteration.failures);
        self.iterations.inc();
        self.last_evaluation.set(state.evaluated_at.map_or(0.0, seconds));
        self.last_duration.set(state.took.as_secs_f64());
        self.last_rule_durations.set(took.iter().sum());
        self.last_samples.set(iteration.samples as f64);
    }

    /// Counts slots that were skipped.
    pub(crate) fn missed(&self, slots: u64) {
        self.iterations.inc_by(slots);
        self.missed.inc_by(slots);
    }

    pub(crate) fn restored(&self, took: Duration) {
        self.last_restore.set(took.as_secs_f64());
    }
}

fn seconds(at: TimestampMs) -> f64 {
    at as f64 / 1000.0
}

impl Drop for GroupCounters {
    fn drop(&mut self) {
        let all = &self.all;
        // Removal fails only if the series is already gone.
        for counter in [&all.evaluations, &all.failures, &all.iterations, &all.missed] {
            let _ = counter.remove_label_values(&[&self.group]);
        }
    }
}

impl Drop for GroupMetrics {
    fn drop(&mut self) {
        let all = &self.all;
        let own = [&all.interval, &all.rules, &all.last_evaluation, &all.last_duration];
        for gauge in own.into_iter().chain([&all.last_rule_durations, &all.last_samples, &all.last_restore]) {
            let _ = gauge.remove_label_values(&[&self.group]);
        }
    }
}

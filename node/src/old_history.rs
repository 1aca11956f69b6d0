//! What the node still lacks of the history of the Prometheus whose data directory it was started on, and which rules wait
//! for it. `pharos server` does the import itself. `docs/adr/0092-history-of-prometheus.md` has the reasons.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use pharos_cluster::health::ProblemSource;
use pharos_model::labels::METRIC_NAME;
use pharos_model::{LabelSet, Matcher, Periods, TimeRange, TimestampMs};
use pharos_query::Warning;

use crate::Node;

/// Rules that wait for less are not worth an alert, unless the import has stopped.
const ALERT_AFTER_MS: i64 = 60_000;
/// The number of rules that the alert names.
const NAMED_RULES_MAX: usize = 20;
/// The time that a rule needs to write its first result.
const WRITE_MS: i64 = 2_000;
/// A rule that waits for this many others in a row is part of a cycle, which must not wait for itself.
const DEPTH_MAX: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct OldHistory(Mutex<State>);

/// What the import tells the node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HistoryReport {
    /// The times that are not imported yet.
    pub pending: Periods,
    /// The times of the files that could not be imported.
    pub failed: Periods,
    /// These are predicates of sentences about the node.
    pub problems: Vec<String>,
    pub note: Option<String>,
}

#[derive(Debug, Default)]
struct State {
    report: HistoryReport,
    started_ms: TimestampMs,
    /// From this time on, each live series has a sample from after the start, so its newest sample is not missing.
    settled_ms: TimestampMs,
    /// By name and expression.
    waiting: BTreeMap<(String, String), Waiting>,
}

#[derive(Clone, Copy, Debug)]
struct Waiting {
    /// 0 if the rule itself reads missing history, and otherwise 1 more than for a rule whose results it reads.
    depth: usize,
    /// A rule that is not evaluated again by then has been removed.
    until_ms: TimestampMs,
}

/// One evaluation of a rule.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Evaluation<'a> {
    pub name: &'a str,
    pub expression: &'a str,
    pub interval_ms: i64,
    pub now_ms: TimestampMs,
    pub reads_pending: bool,
}

impl Node {
    pub fn report_old_history(&self, report: HistoryReport) {
        self.cluster.set_problems(ProblemSource::OldHistory, report.problems.clone());
        self.old_history.0.lock().report = report;
    }

    /// Says what the import does, or which old files can be deleted.
    pub fn old_history_note(&self) -> Option<String> {
        self.old_history.0.lock().report.note.clone()
    }
}

impl OldHistory {
    /// Must be called before any rule is evaluated. `interval_ms` is the usual time between two samples.
    pub(crate) fn expect(&self, pending: Periods, now_ms: TimestampMs, interval_ms: i64) {
        let report = HistoryReport { pending, ..HistoryReport::default() };
        *self.0.lock() = State { report, started_ms: now_ms, settled_ms: now_ms + interval_ms, ..State::default() };
    }

    pub(crate) fn is_incomplete(&self) -> bool {
        let state = self.0.lock();
        !state.report.pending.is_empty() || !state.report.failed.is_empty()
    }

    /// Returns the warnings for a read. With `newest_at`, it needs only the newest samples as of that time or later.
    pub(crate) fn warnings(&self, range: TimeRange, newest_at: Option<TimestampMs>) -> Vec<Warning> {
        let state = self.0.lock();
        if newest_at.is_some_and(|at| at >= state.settled_ms) {
            return Vec::new();
        }
        let last_in = |periods: &Periods| periods.iter().copied().rfind(|period| period.overlaps(range));
        let pending = last_in(&state.report.pending).map(|period| Warning::importing(period.end_ms));
        pending.into_iter().chain(last_in(&state.report.failed).map(Warning::not_imported)).collect()
    }

    /// Returns whether any rule waits.
    pub(crate) fn concerns_rules(&self, now_ms: TimestampMs) -> bool {
        let mut state = self.0.lock();
        state.waiting.retain(|_, waiting| waiting.until_ms > now_ms);
        !state.waiting.is_empty()
    }

    /// Decides whether a rule waits, and records that. It also waits for the rules whose results its `selectors` name.
    pub(crate) fn holds(&self, rule: Evaluation<'_>, selectors: &[Vec<Matcher>]) -> bool {
        let mut state = self.0.lock();
        let key = (rule.name.to_owned(), rule.expression.to_owned());
        let is_read = |name: &str| selectors.iter().any(|matchers| names(matchers, name));
        let inputs = state.waiting.iter().filter(|(other, _)| **other != key && is_read(&other.0));
        let of_inputs = inputs.map(|(_, waiting)| waiting.depth + 1).min().filter(|depth| *depth <= DEPTH_MAX);

        let Some(depth) = rule.reads_pending.then_some(0).or(of_inputs) else {
            state.waiting.entry(key).and_modify(|it| it.until_ms = it.until_ms.min(rule.now_ms + WRITE_MS));
            return false;
        };
        state.waiting.insert(key, Waiting { depth, until_ms: rule.now_ms + 2 * rule.interval_ms + ALERT_AFTER_MS });
        true
    }

    /// Returns the built-in alert that names the waiting rules.
    pub(crate) fn alert(&self, now_ms: TimestampMs) -> Option<(LabelSet, String)> {
        let state = self.0.lock();
        let has_problems = !state.report.problems.is_empty();
        let waiting = state.waiting.iter().filter(|(_, waiting)| waiting.until_ms > now_ms + WRITE_MS);
        let mut names = Vec::from_iter(waiting.map(|((name, _), _)| name.as_str()));
        names.dedup();
        if names.is_empty() || state.report.pending.is_empty() {
            return None;
        }
        if !has_problems && now_ms - state.started_ms < ALERT_AFTER_MS {
            return None;
        }

        let more = names.len().saturating_sub(NAMED_RULES_MAX);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        names.truncate(NAMED_RULES_MAX);
        let mut summary =
            format!("These rules wait until the history of Prometheus is imported: {}{more}.", names.join(", "));
        summary.extend(state.report.problems.iter().map(|problem| format!(" The node {problem}.")));

        let severity = if has_problems { "critical" } else { "warning" };
        Some((LabelSet::from_pairs([("alertname", "PharosRulesWaitForHistory"), ("severity", severity)]), summary))
    }
}

fn names(matchers: &[Matcher], name: &str) -> bool {
    let mut of_name = matchers.iter().filter(|matcher| matcher.name == METRIC_NAME).peekable();
    of_name.peek().is_some() && of_name.all(|matcher| matcher.matches(name))
}

#[cfg(test)]
mod tests {
    use pharos_model::MatchOp;

    use super::*;

    fn holds(history: &OldHistory, name: &str, input: &str, reads_pending: bool, now_ms: TimestampMs) -> bool {
        history.concerns_rules(now_ms);
        let selectors = [vec![Matcher::new(MatchOp::Equal, METRIC_NAME, input).unwrap()]];
        history.holds(Evaluation { name, expression: input, interval_ms: 10_000, now_ms, reads_pending }, &selectors)
    }

    #[test]
    fn only_reads_of_the_missing_time_get_a_warning() {
        let history = OldHistory::default();
        history.expect(Periods::from_iter([TimeRange::new(0, 100)]), 110, 15);
        let count = |start_ms, newest_at| history.warnings(TimeRange::new(start_ms, 200), newest_at).len();
        assert_eq!([count(100, None), count(101, None), count(0, Some(124)), count(0, Some(125))], [1, 0, 1, 0]);
    }

    #[test]
    fn a_rule_waits_for_its_input_but_not_for_itself() {
        let history = OldHistory::default();
        assert!(holds(&history, "a", "b", true, 0) && holds(&history, "b", "a", false, 0));
        assert!(!holds(&history, "c", "x", false, 0));

        let waits = |round: &i64| {
            let both =
                [holds(&history, "a", "b", false, round * 10_000), holds(&history, "b", "a", false, round * 10_000)];
            both.contains(&true)
        };
        assert!((1..100).take_while(waits).count() <= DEPTH_MAX);
    }
}

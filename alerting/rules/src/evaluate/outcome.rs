//! Evaluation of rules at a slot, which produces their samples and next state. This module writes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use pharos_model::supervisor::catch_panic;
use pharos_model::vector::Element;
use pharos_model::{LabelSet, TimestampMs};
use tokio::sync::Semaphore;
use tracing::warn;

use super::super::RuleError;
use super::super::alert::{self, ActiveAlert, Alert, AlertState, Alerts, RestoredAlert};
use super::super::decide::{Decision, decide};
use super::super::gap::Gap;
use super::super::group::{AlertingRule, Group, Rule};
use super::super::input_warning::{InputWarning, InputWarningKind, most_severe};
use super::super::late_sources::{self, LateSources};
use super::super::recording::recorded;
use super::super::state::{GroupState, RuleState};
use super::super::store::{RuleInput, Store};
use super::admission::Admission;
use super::expand::TemplateExpander;
use super::{EvaluationContext, EvaluationSlot, Iteration};

/// The result of evaluating one rule, before it is committed or written.
pub(super) struct RuleResult {
    pub(super) at: usize,
    begun_at: TimestampMs,
    took: Duration,
    pub(super) outcome: Result<Outcome, RuleError>,
}

pub(super) struct Outcome {
    pub(super) series: Series,
    /// The rule's state once this outcome is committed to the Raft log.
    pub(super) state: RuleState,
}

/// The samples that a rule must write, and the labels of their series.
pub(super) struct Series {
    pub(super) elements: Vec<Element>,
    pub(super) names: BTreeSet<LabelSet>,
}

impl EvaluationContext<'_> {
    /// Evaluates the rules with the given indexes. If `failure` is set, each of them fails with it instead.
    pub(super) async fn results(
        &self,
        now: EvaluationSlot<'_>,
        state: &GroupState,
        rules: &[usize],
        failure: Option<&RuleError>,
    ) -> Vec<RuleResult> {
        let together = if rules.len() > 1 { self.store.together() } else { None };
        let store = together.as_deref().unwrap_or(self.store);
        let own_permit = &Semaphore::new(1);

        let results = rules.iter().map(|&at| async move {
            let _permit = self.permit(own_permit).await;
            let begun_at = self.clock.now_ms();
            let begun = self.clock.monotonic();
            let outcome = match failure {
                Some(failure) => Err(failure.clone()),
                None => {
                    // A panic in one rule must not stop the others.
                    let outcome = catch_panic(self.outcome(now, &now.group.rules[at], &state.rules[at], store)).await;
                    outcome.unwrap_or_else(|panic| Err(RuleError::Panicked(panic)))
                }
            };
            RuleResult { at, begun_at, took: self.clock.monotonic().saturating_sub(begun), outcome }
        });

        join_all(results).await
    }

    async fn outcome(
        &self,
        now: EvaluationSlot<'_>,
        rule: &Rule,
        state: &RuleState,
        store: &dyn Store,
    ) -> Result<Outcome, RuleError> {
        // This comes first, so that the query sees all samples that have counted as progress.
        let late = if matches!(rule, Rule::Alerting(_)) { store.late_sources(now.samples()).await } else { Vec::new() };
        let RuleInput { mut elements, warnings, mut doubts } =
            store.query(rule.source(), now.samples()).await.map_err(RuleError::Store)?;
        let mut next = RuleState { input_warnings: warnings, ..state.clone() };
        let elements = match rule {
            Rule::Recording(rule) => {
                next.input_warnings.extend(self.gap_warning(now, &rule.source));
                recorded(rule, doubts.trusted(elements), now.group.limit)?
            }
            Rule::Alerting(rule) => {
                let has_alerts = state.alerts.values().any(Alert::is_active) || !state.restored_alerts.is_empty();
                if (has_alerts || !elements.is_empty()) && self.audit(now, rule, state, &late, &mut doubts).await {
                    // The view of a batch would return the same samples again.
                    elements = self.store.query(&rule.source, now.samples()).await.map_err(RuleError::Store)?.elements;
                }
                let decision = decide(rule, state, elements, &doubts, &late);
                self.next_alerts(now, rule, state, decision, &late, &mut next).await?;

                let known = |labels: LabelSet| state.written.get(&labels).cloned().unwrap_or(labels);
                let shared = |element: Element| Element { labels: known(element.labels), ..element };
                alert::series(&next.alerts).into_iter().map(shared).collect()
            }
        };
        next.input_warnings = most_severe(next.input_warnings);
        let names = elements.iter().map(|element| element.labels.clone()).collect();
        Ok(Outcome { series: Series { elements, names }, state: next })
    }

    /// Advances the alerts of `state` by a decision, and puts them into `next`.
    async fn next_alerts(
        &self,
        EvaluationSlot { group, slot }: EvaluationSlot<'_>,
        rule: &AlertingRule,
        state: &RuleState,
        Decision { trusted, withheld, mut protected }: Decision,
        late: &[LateSources],
        next: &mut RuleState,
    ) -> Result<(), RuleError> {
        let mut texts = TemplateExpander::new(self, slot);
        let returned = trusted.len();
        let mut admission = Admission::new(self.store, &rule.query, state);
        let mut active_alerts = texts.admitted_alerts(rule, trusted, &mut admission).await?;
        late_sources::annotate(late, &state.alerts, &mut active_alerts, slot);

        let mut alerts = (*state.alerts).clone();
        if let Some(reason) = admission.refusal {
            if (1..returned).contains(&group.limit) {
                return Err(RuleError::AlertLimit { limit: group.limit, alerts: returned });
            }
            admission.omitted.summarize(reason, &mut alerts, &mut active_alerts);
        }

        next.restored_alerts.retain(|labels, alert| {
            (alert.until > slot || protected.contains_key(labels)) && !active_alerts.contains_key(labels)
        });
        apply_restored(rule, &state.restored_alerts, &mut alerts, &mut active_alerts, slot);

        // Held alerts skip the step, so that a pending one does not fire on its old timer.
        protected.retain(|labels, _| !active_alerts.contains_key(labels));
        let held: Alerts = protected.keys().filter_map(|labels| alerts.remove_entry(labels)).collect();
        let mut alerts = alert::step(rule, group.limit, alerts, active_alerts, slot)?;
        next.held = Arc::new(held.keys().cloned().collect());
        next.held_until = None;
        alerts.extend(held);

        next.alerts = Arc::new(alerts);
        (next.template_error, next.limit_error) = (texts.template_error, admission.keep());
        next.input_warnings.extend(texts.input_warnings);
        if let Some(doubt) = withheld.as_ref().or(protected.values().next()) {
            let text = format!("alerts are held, because {}", doubt.reason());
            next.input_warnings.push(InputWarning { kind: InputWarningKind::Held, text });
            next.held_until = self.end_of_holds(group).filter(|until| late.is_empty() && *until >= slot);
        }
        Ok(())
    }

    /// Returns the time after which no gap holds an alert of the group, unless one is still open.
    fn end_of_holds(&self, group: &Group) -> Option<TimestampMs> {
        let ends: Option<Vec<TimestampMs>> = self.store.gaps().iter().map(Gap::end_of_holds).collect();
        Some(ends?.into_iter().max()? + group.query_offset_ms.unwrap_or(0))
    }
}

/// Applies the results to the group's state. A rule that failed keeps its previous state. Returns the series to write,
/// by rule index.
pub(super) fn accept(
    group: &Group,
    state: &mut GroupState,
    results: Vec<RuleResult>,
    iteration: &mut Iteration,
) -> BTreeMap<usize, Series> {
    let mut series = BTreeMap::new();
    for RuleResult { at, begun_at, took, outcome } in results {
        let state = &mut state.rules[at];
        match outcome {
            Ok(outcome) => {
                // Logged only when it begins, because it may last for weeks.
                if let (None, Some(warning)) = (state.missing_input(), outcome.state.missing_input()) {
                    warn!(group = group.name, name = group.rules[at].name(), warning, "Rule has incomplete input");
                }
                *state = RuleState { failing_since: None, ..outcome.state };
                series.insert(at, outcome.series);
                if let Some(err) = &state.limit_error {
                    warn!(group = group.name, name = group.rules[at].name(), err, "Rule has reached a limit");
                    iteration.failures += 1;
                }
            }
            Err(error) => {
                state.fail(group, &group.rules[at], &error);
                state.failing_since.get_or_insert(begun_at);
                state.input_warnings.clear();
                (state.held, state.held_until) = (Arc::default(), None);
                iteration.failures += 1;
            }
        }
        (state.evaluated_at, state.took) = (Some(begun_at), took);
    }

    series
}

/// Applies the restored alerts. After an outage, targets must be scraped again before queries return the alerts. Until
/// then, alerts that were firing keep firing, and alerts that were pending resume if they are returned.
fn apply_restored(
    rule: &AlertingRule,
    restored_alerts: &BTreeMap<LabelSet, RestoredAlert>,
    alerts: &mut Alerts,
    active_alerts: &mut BTreeMap<LabelSet, ActiveAlert>,
    slot: TimestampMs,
) {
    for (labels, RestoredAlert { active_at, until }) in restored_alerts {
        match alerts.get(labels).filter(|alert| alert.is_active()) {
            None if active_alerts.contains_key(labels) => {
                // A later start would make receivers take an alert that was already firing for a new one.
                let fired_at = Some(active_at + rule.hold_ms).filter(|at| *at <= slot);
                let state = if fired_at.is_some() { AlertState::Firing } else { AlertState::Pending };
                alerts.insert(labels.clone(), Alert { state, fired_at, ..Alert::pending_since(*active_at) });
            }
            Some(alert) if *until > slot => keep_firing(labels, alert, active_alerts),
            _ => {}
        }
    }
}

/// Treats a firing alert as returned by the evaluation, unless an earlier evaluation has found that it is over.
fn keep_firing(labels: &LabelSet, alert: &Alert, active_alerts: &mut BTreeMap<LabelSet, ActiveAlert>) {
    if alert.state == AlertState::Firing && alert.keep_firing_since.is_none() {
        let as_before = || ActiveAlert { annotations: alert.annotations.clone(), value: alert.value };
        active_alerts.entry(labels.clone()).or_insert_with(as_before);
    }
}

impl RuleState {
    pub(super) fn fail(&mut self, group: &Group, rule: &Rule, error: &RuleError) {
        warn!(group = group.name, name = rule.name(), err = %error, "Evaluating rule failed");
        self.error = Some(error.to_string());
    }
}

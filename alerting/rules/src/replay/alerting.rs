//! Drives the alert state machine of one rule with the steps of a range query.
//!
//! Templates would dominate the cost. Labels without template actions are therefore built once for each series, and
//! annotations, which do not affect the state, are expanded only when an alert fires.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use pharos_model::vector::{Element, Point};
use pharos_model::{LabelSet, TimestampMs};
use pharos_template::Template;
use tokio::task::coop::consume_budget;

use super::Context;
use super::history::{History, Steps};
use super::output::Overlay;
use crate::RuleError;
use crate::alert::{self, ActiveAlert, Alert, Alerts};
use crate::evaluate::{EvaluationContext, TemplateExpander};
use crate::group::AlertingRule;
use crate::store::{NewSample, RejectedSample, RuleInput, Store};

/// Maximum size of the labels and annotations that one evaluation expands.
const EXPANDED_BYTES_MAX: usize = 16 << 20;

/// An alert that has started to fire or has been resolved.
#[derive(Clone, Debug, PartialEq)]
pub struct AlertChange {
    pub slot: TimestampMs,
    /// The rule's index in the plan.
    pub rule: usize,
    pub labels: LabelSet,
    /// The state after the change. A resolved alert has no annotations.
    pub alert: Alert,
}

pub(super) struct AlertStepper<'a> {
    context: &'a Context<'a>,
    store: TemplateStore<'a>,
    index: usize,
    rule: &'a AlertingRule,
    without_annotations: AlertingRule,
    limit: usize,
    series: &'a [LabelSet],
    /// The labels of each series' alert, as of the last step that returned the series.
    identities: Vec<Option<LabelSet>>,
    /// The memory that has been allocated since the caller last reset this.
    pub new_bytes: usize,
    /// The first error of a template.
    pub template_error: Option<String>,
}

impl<'a> AlertStepper<'a> {
    pub(super) fn new(
        context: &'a Context<'a>,
        index: usize,
        rule: &'a AlertingRule,
        limit: usize,
        series: &'a [LabelSet],
        overlay: Overlay,
    ) -> Self {
        let store = TemplateStore { history: context.history, overlay };
        let without_annotations = AlertingRule { annotations: BTreeMap::new(), ..rule.clone() };
        let identities = vec![None; series.len()];

        Self {
            context,
            store,
            index,
            rule,
            without_annotations,
            limit,
            series,
            identities,
            new_bytes: 0,
            template_error: None,
        }
    }

    /// Applies the result at one slot. An error leaves the alerts as they were.
    pub(super) async fn step(
        &mut self,
        slot: TimestampMs,
        elements: &[(usize, Point)],
        alerts: &mut Alerts,
        changes: &mut Vec<AlertChange>,
    ) -> Result<(), RuleError> {
        consume_budget().await;
        let active = self.active_alerts(slot, elements).await?;
        // Only a limit can make the step fail.
        let before = if self.limit > 0 { alerts.clone() } else { std::mem::take(alerts) };
        *alerts = alert::step(self.rule, self.limit, before, active, slot)?;

        let mut changed: Alerts = alerts
            .iter()
            .filter(|(_, alert)| alert.fired_at == Some(slot) || alert.resolved_at == Some(slot))
            .map(|(labels, alert)| (labels.clone(), alert.clone()))
            .collect();
        if !changed.is_empty() {
            self.annotate(slot, elements, &mut changed).await;
        }

        for (labels, alert) in changed {
            let texts = alert.annotations.bytes();
            self.new_bytes += size_of::<AlertChange>() + labels.as_bytes().len() + texts;
            changes.push(AlertChange { slot, rule: self.index, labels, alert });
        }
        Ok(())
    }

    async fn active_alerts(
        &mut self,
        slot: TimestampMs,
        elements: &[(usize, Point)],
    ) -> Result<BTreeMap<LabelSet, ActiveAlert>, RuleError> {
        let context = evaluation_context(self.context, &self.store);
        let mut expander = TemplateExpander::new(&context, slot);
        let mut active = BTreeMap::new();
        let has_plain_labels = self.rule.labels.values().all(Template::is_plain);

        for (at, point) in elements {
            let labels = match &self.identities[*at] {
                Some(labels) if has_plain_labels => labels.clone(),
                known => {
                    let known_bytes = known.as_ref().map_or(0, |labels| labels.as_bytes().len());
                    let (labels, _) =
                        expand(&mut expander, &self.without_annotations, &self.series[*at], point).await?;
                    self.new_bytes += labels.as_bytes().len().saturating_sub(known_bytes);
                    self.identities[*at].insert(labels).clone()
                }
            };
            if active.insert(labels, ActiveAlert { annotations: Default::default(), value: point.float() }).is_some() {
                return Err(RuleError::SameAlert);
            }
        }

        self.template_error = self.template_error.take().or(expander.template_error);
        Ok(active)
    }

    async fn annotate(&mut self, slot: TimestampMs, elements: &[(usize, Point)], changed: &mut Alerts) {
        let context = evaluation_context(self.context, &self.store);
        let mut expander = TemplateExpander::new(&context, slot);
        for (at, point) in elements {
            let Some(alert) = self.identities[*at].as_ref().and_then(|labels| changed.get_mut(labels)) else {
                continue;
            };
            alert.annotations = match expand(&mut expander, self.rule, &self.series[*at], point).await {
                Ok((_, expanded)) => expanded.annotations,
                Err(error) => [("error", error.to_string())].into(),
            };
        }
        self.template_error = self.template_error.take().or(expander.template_error);
    }
}

async fn expand(
    expander: &mut TemplateExpander<'_>,
    rule: &AlertingRule,
    labels: &LabelSet,
    point: &Point,
) -> Result<(LabelSet, ActiveAlert), RuleError> {
    consume_budget().await;
    let mut alerts =
        expander.active_alerts(rule, vec![Element { labels: labels.clone(), point: point.clone() }]).await?;
    Ok(alerts.pop_first().expect("each element becomes an alert"))
}

fn evaluation_context<'a>(context: &'a Context<'a>, store: &'a dyn Store) -> EvaluationContext<'a> {
    EvaluationContext {
        store,
        clock: context.clock,
        external_labels: context.external_labels.clone(),
        external_url: Arc::clone(&context.external_url),
        batches: None,
        permits: None,
        log: None,
        recordings: None,
    }
}

/// Runs the queries of templates.
#[derive(Debug)]
struct TemplateStore<'a> {
    history: &'a dyn History,
    overlay: Overlay,
}

impl Store for TemplateStore<'_> {
    fn query<'a>(&'a self, expression: &'a str, at: TimestampMs) -> BoxFuture<'a, Result<RuleInput, String>> {
        let query =
            self.history.query(expression, Steps { start_ms: at, interval_ms: 1, count: 1 }, self.overlay.clone());
        Box::pin(async move {
            let result = query.await.map_err(|error| error.to_string())?;
            let element =
                |(at, point): &(usize, Point)| Element { labels: result.series[*at].clone(), point: point.clone() };
            Ok(RuleInput { elements: result.steps[0].iter().map(element).collect(), ..RuleInput::default() })
        })
    }

    fn write(&self, _: Vec<NewSample>) -> BoxFuture<'_, Result<Vec<RejectedSample>, String>> {
        Box::pin(async { Err("a replay cannot write samples".to_owned()) })
    }

    fn expanded_bytes_max(&self) -> usize {
        EXPANDED_BYTES_MAX
    }
}

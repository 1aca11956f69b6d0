//! The store of the emergency's rule managers. It reads the replicas and the temporary head, writes only to that head,
//! and names the results that missing data may have influenced.

mod audit;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::BoxFuture;
use pharos_alerting::budget::Account;
use pharos_model::{LabelSet, Matcher, TimeRange, TimestampMs};
use pharos_rules::configured_group::ConfiguredGroup;
use pharos_rules::doubt::{Doubt, Doubts, Effect};
use pharos_rules::emergency_alerts::EmergencyAlerts;
use pharos_rules::gap::Gap;
use pharos_rules::group::Rule;
use pharos_rules::input_warning::{InputWarning, InputWarningKind};
use pharos_rules::late_sources::LateSources;
use pharos_rules::recording::recorded;
use pharos_rules::store::{NewSample, RejectedSample, RuleInput, Store};

pub(crate) use self::audit::Auditor;
use crate::exchange::Exchange;
use crate::plan::RuleId;

const NOT_EVALUATED: &str = "not evaluated while the cluster has no quorum";

#[derive(Debug)]
pub(crate) struct EmergencyStore {
    auditor: Arc<Auditor>,
    exchange: Arc<Exchange>,
    replicas: Arc<dyn Store>,
    /// The index of the group in the plan, if this is the view of a group.
    group: Option<usize>,
    has_adopted: AtomicBool,
}

impl EmergencyStore {
    pub(crate) fn new(auditor: Arc<Auditor>, exchange: Arc<Exchange>) -> Self {
        Self { replicas: auditor.replicas.clone(), auditor, exchange, group: None, has_adopted: AtomicBool::new(false) }
    }

    /// Evaluates the expression that `rules` have in common.
    async fn evaluate(&self, rules: &[RuleId], expression: &str, at: TimestampMs) -> Result<RuleInput, String> {
        let plan = &self.auditor.plan;
        let needed: Vec<_> =
            rules.iter().filter_map(|id| plan.needed.get(id)).map(Result::as_ref).collect::<Result<_, _>>()?;
        let Some(inputs) = needed.first() else {
            let text = format!("{NOT_EVALUATED}: no alerting rule reads it");
            let warnings = vec![InputWarning { kind: InputWarningKind::Withheld, text }];
            return Ok(RuleInput { elements: Vec::new(), warnings, doubts: Doubts::default() });
        };

        let starved = self.auditor.starved_targets();
        let doubts = Arc::new(self.auditor.doubts(inputs, &starved, at).await?);
        // An extra evaluation shows a recorded value early, but only a slot replaces it. One sample could outlast a `for`.
        let timed = rules.iter().find(|id| matches!(plan.rule(**id), Rule::Alerting(rule) if rule.hold_ms > 0));
        let reads_recorded = inputs.iter().any(|input| !input.producers.is_empty());
        if reads_recorded && timed.is_some_and(|id| !self.auditor.is_regular(id.group, inputs, at)) {
            return Err("its `for` waits for the regular evaluations of the recording rules".to_owned());
        }
        if let Some(doubt) = doubts.about_all_results() {
            return Err(doubt.reason());
        }

        let mut result = self.replicas.query(expression, at).await?;
        if !result.elements.is_empty() && !self.auditor.starved_targets().is_subset(&starved) {
            return Err("this node has just begun to lack the memory or the CPU for a target".to_owned());
        }
        // A rule that fails is evaluated again soon, and its readers wait for it.
        if let Some(doubt) = result.elements.iter().filter_map(|it| doubts.about(&it.labels)).find(|it| it.is_temporary)
        {
            return Err(doubt.reason());
        }
        if let Some(doubt) = doubts.example() {
            let text = format!("partly {NOT_EVALUATED}: {}", doubt.reason());
            result.warnings.push(InputWarning { kind: InputWarningKind::Withheld, text });
        }

        for &id in rules {
            let Some(rule) = plan.recording_rule(id) else { continue };
            let series = recorded(rule, doubts.trusted(result.elements.clone()), plan.groups[id.group].group.limit);
            self.auditor.record(id, series.map_err(|error| error.to_string())?, doubts.clone(), at);
        }

        result.doubts = Doubts::clone(&doubts);
        let unresolved = Doubt::new(Effect::HoldsResolution, "an emergency evaluation resolves no alert");
        result.doubts.add_for_labels(&LabelSet::empty(), unresolved);
        Ok(result)
    }
}

impl Store for EmergencyStore {
    fn query<'a>(&'a self, expression: &'a str, at: TimestampMs) -> BoxFuture<'a, Result<RuleInput, String>> {
        let plan = &self.auditor.plan;
        let of_group = self.group.into_iter().flat_map(|group| plan.rules_of(group));
        let rules: Vec<RuleId> = of_group.filter(|id| plan.rule(*id).source() == expression).collect();
        if rules.is_empty() {
            // This is the query of an annotation, which decides nothing.
            return self.replicas.query(expression, at);
        }
        Box::pin(async move {
            self.evaluate(&rules, expression, at).await.map_err(|reason| format!("{NOT_EVALUATED}: {reason}"))
        })
    }

    fn of_group(&self, configured: &ConfiguredGroup) -> Option<Arc<dyn Store>> {
        let ConfiguredGroup { file, group, .. } = configured;
        let at = self.auditor.plan.groups.iter().position(|it| it.file == *file && it.group.name == group.name);
        Some(Arc::new(Self {
            replicas: self.replicas.of_group(configured).unwrap_or_else(|| self.replicas.clone()),
            group: Some(at.expect("the manager runs the groups of the plan")),
            ..Self::new(self.auditor.clone(), self.exchange.clone())
        }))
    }

    fn write(&self, samples: Vec<NewSample>) -> BoxFuture<'_, Result<Vec<RejectedSample>, String>> {
        self.auditor.head.write(samples);
        Box::pin(async { Ok(Vec::new()) })
    }

    fn newest(&self, matchers: Vec<Matcher>, range: TimeRange) -> BoxFuture<'_, Result<Vec<NewSample>, String>> {
        Box::pin(async move {
            let stored = self.replicas.newest(matchers.clone(), range).await?;
            self.auditor.head.newest(stored, &matchers, range)
        })
    }

    fn gaps(&self) -> Vec<Gap> {
        self.auditor.other_gaps()
    }

    fn late_sources(&self, at: TimestampMs) -> BoxFuture<'_, Vec<LateSources>> {
        self.replicas.late_sources(at)
    }

    fn catches_up_until(&self) -> Option<TimestampMs> {
        Some(self.auditor.catches_up_until)
    }

    /// Continues an earlier evaluation, which may have run on another node. Later entries of the ledger are this one's.
    fn emergency_alerts(&self, group: Arc<str>) -> BoxFuture<'_, Option<Arc<EmergencyAlerts>>> {
        let alerts = self.exchange.ledger.lock().get(&self.auditor.head.tenant, &group);
        let is_first = !self.has_adopted.swap(true, Ordering::Relaxed);
        Box::pin(async move { alerts.filter(|_| is_first) })
    }

    fn alert_account(&self) -> Option<&Account> {
        self.replicas.alert_account()
    }

    fn tenant_alert_bytes_max(&self) -> usize {
        self.replicas.tenant_alert_bytes_max()
    }

    fn expanded_bytes_max(&self) -> usize {
        self.replicas.expanded_bytes_max()
    }
}

//! Rule groups that nobody evaluates: their partition has no leader, or its node is stuck. No rule can tell of that, so each node does.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pharos_model::{LabelSet, TimestampMs};

use super::{Context, Dispatcher};
use crate::alerts::store::{AsOfEvaluation, RuleGroupAlerts};
use crate::alerts::{Alert, End};

const ALERT_NAME: &str = "RuleGroupNotEvaluated";
/// What alerts of this kind belong to, as those of rules belong to their group.
pub(super) const GROUP: &str = "pharos;unevaluated";
/// So long, and two intervals, a group may go without a word.
const EVALUATION_GRACE: Duration = Duration::from_secs(60);

/// A configured rule group.
#[derive(Clone, Copy, Debug)]
pub(super) struct RuleGroupHealth {
    interval: Duration,
    /// When its alerts came last, or else since when they are waited for.
    last_contact: Duration,
    slot: Option<TimestampMs>,
}

impl RuleGroupHealth {
    pub(super) fn new(interval: Duration, since: Duration) -> Self {
        Self { interval, last_contact: since, slot: None }
    }

    pub(super) fn with(self, interval: Duration) -> Self {
        Self { interval, ..self }
    }

    pub(super) fn record_evaluation(&mut self, slot: TimestampMs, at: Duration) {
        (self.slot, self.last_contact) = (Some(slot), at);
    }

    /// Of its newest alerts.
    pub(super) fn slot(&self) -> Option<TimestampMs> {
        self.slot
    }

    fn timeout(&self) -> Duration {
        2 * self.interval + EVALUATION_GRACE
    }
}

impl Dispatcher {
    /// Raises an alert for each such group, and ends it when it is evaluated again.
    pub(super) fn check_unevaluated(&mut self, ctx: &Context) {
        let is_overdue = |it: &RuleGroupHealth| ctx.monotonic > it.last_contact + it.timeout();
        let overdue: Vec<_> =
            self.rule_groups.iter().filter(|(_, it)| is_overdue(it)).map(|(name, it)| (name.clone(), *it)).collect();
        let was = std::mem::take(&mut self.unevaluated);
        if overdue.is_empty() && was.is_empty() {
            return;
        }
        for (name, group) in overdue {
            let labels =
                LabelSet::from_pairs([("alertname", ALERT_NAME), ("rule_group", &*name), ("severity", "critical")]);
            let alert = was.get(&name).filter(|alert| alert.end == End::Open).cloned();
            let alert = alert.unwrap_or_else(|| Arc::new(self.unevaluated(&name, labels, group, ctx)));
            self.unevaluated.insert(name, alert);
        }
        for (name, alert) in was {
            if self.rule_groups.contains_key(&name) {
                self.unevaluated.entry(name).or_insert_with(|| match alert.end {
                    End::Open => Arc::new(Alert { end: End::Resolved(ctx.now), ..Alert::clone(&alert) }),
                    _ => alert,
                });
            }
        }
        let alerts: Arc<[_]> = self.unevaluated.values().cloned().collect();
        let as_of = AsOfEvaluation { record: 0, slot: ctx.now };
        let group_alerts = RuleGroupAlerts { as_of, digest: None, alerts: alerts.clone() };
        let _ = self.alerts.replace_rule_group(GROUP, &group_alerts);
        alerts.iter().for_each(|alert| self.process(alert, ctx));
    }

    fn unevaluated(&self, name: &str, labels: LabelSet, group: RuleGroupHealth, ctx: &Context) -> Alert {
        let minutes = (ctx.monotonic - group.last_contact).as_secs() / 60;
        let summary =
            format!("Nobody has evaluated rule group {name} for {minutes} minutes: its alerts stay as they were.");
        // All nodes have to mean the same alert.
        let from_slot = || Some(group.slot? + group.timeout().as_millis() as i64);
        let starts_at = self.notified_start(&labels).or_else(from_slot).unwrap_or(ctx.now);
        Alert {
            labels,
            annotations: (&BTreeMap::from([("summary", summary)])).into(),
            starts_at,
            end: End::Open,
            generator_url: Arc::default(),
            updated_at: ctx.now,
        }
    }

    /// When an alert began that another node has sent.
    fn notified_start(&self, labels: &LabelSet) -> Option<TimestampMs> {
        self.log.since(0).find_map(|(_, entry)| Some(entry.notified.get(labels)?.alert.starts_at))
    }
}

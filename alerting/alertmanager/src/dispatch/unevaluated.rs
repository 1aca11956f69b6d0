//! Alerts about rule groups that are not being evaluated, because their partition has no leader or the leader is stuck.
//! No rule can detect this, so each node raises the alert itself. This module also decides which alerts are stale.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use pharos_alerting::notifier::{EMERGENCY_GROUPS, SUPERSEDED_GROUPS};
use pharos_model::{LabelSet, TimestampMs};

use super::{Context, Dispatcher};
use crate::alerts::labels::AlertLabels;
use crate::alerts::store::{AsOfEvaluation, RuleGroupAlerts};
use crate::alerts::{Alert, AsOf, End};

const ALERT_NAME: &str = "RuleGroupNotEvaluated";
/// The pseudo rule group under which these alerts are stored.
pub(super) const GROUP: &str = "pharos;unevaluated";
/// The `rule_group` of the one alert that stands for all groups which missing nodes keep from being evaluated.
const ALL_GROUPS: &str = "*";
/// A group is overdue if no evaluation has arrived for two of its intervals plus this time.
const EVALUATION_GRACE: Duration = Duration::from_secs(60);

/// The rules whose alerts keep their last state, although their groups still report them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StaleRules {
    /// Whether this applies to all rules, because the cluster cannot store samples.
    pub all: bool,
    /// Whether `PharosNodeMissing` fires, which explains why groups are not evaluated.
    pub are_nodes_missing: bool,
    /// Whether this Alertmanager does not get that alert, and needs one of its own about the outage.
    pub needs_outage_alert: bool,
    /// The names of the alerting rules that keep failing, by group.
    pub by_group: BTreeMap<String, BTreeSet<String>>,
}

/// Tracks when a configured rule group was last evaluated.
#[derive(Clone, Copy, Debug)]
pub(super) struct RuleGroupHealth {
    interval: Duration,
    /// The monotonic time at which the group's alerts last arrived or, if none have, at which the group was configured.
    last_contact: Duration,
    slot: Option<TimestampMs>,
    /// Whether the last check found the group overdue, with or without an alert about that.
    is_overdue: bool,
    /// The monotonic time of the last check at which nodes were missing, or at which this node had stalled.
    excused_at: Option<Duration>,
}

impl RuleGroupHealth {
    pub(super) fn new(interval: Duration, since: Duration) -> Self {
        Self { interval, last_contact: since, slot: None, is_overdue: false, excused_at: None }
    }

    pub(super) fn with(self, interval: Duration) -> Self {
        Self { interval, ..self }
    }

    pub(super) fn record_evaluation(&mut self, slot: TimestampMs, at: Duration) {
        (self.slot, self.last_contact) = (Some(slot), at);
    }

    /// Returns the evaluation time of the group's newest alerts, or the earliest time if none have arrived.
    pub(super) fn slot(&self) -> TimestampMs {
        self.slot.unwrap_or(TimestampMs::MIN)
    }

    pub(super) fn timeout(&self) -> Duration {
        2 * self.interval + EVALUATION_GRACE
    }

    pub(super) fn excuse(&mut self, now: Duration) {
        self.excused_at = Some(now);
    }

    /// After an outage, the group gets its whole timeout again, so that the recovery raises no alerts either.
    fn is_excused(&self, now: Duration) -> bool {
        self.excused_at.is_some_and(|at| now <= at + self.timeout())
    }
}

impl Dispatcher {
    /// Sets the labeling of the alerts that are raised here from now on.
    pub(crate) fn set_alert_labels(&mut self, alert_labels: AlertLabels) {
        self.alert_labels = alert_labels;
    }

    pub fn set_stale_rules(&mut self, stale_rules: StaleRules) {
        self.stale_rules = stale_rules;
    }

    /// Returns whether an alert fires only because rules that cannot be evaluated have last reported it.
    pub(super) fn is_stale(&self, labels: &LabelSet, as_of: AsOf) -> bool {
        let StaleRules { all, by_group, .. } = &self.stale_rules;
        let is_stale = |group: &Arc<str>| {
            let is_overdue = self.rule_groups.get(group).is_some_and(|health| health.is_overdue);
            let fails = by_group.get(&**group).is_some_and(|rules| rules.contains(labels.get_or_empty("alertname")));
            let is_emergency = group.starts_with(EMERGENCY_GROUPS) || group.starts_with(SUPERSEDED_GROUPS);
            **group != *GROUP && (*all || is_overdue || fails || is_emergency)
        };
        self.fires_only_in(labels, as_of, is_stale)
    }

    pub(super) fn is_superseded(&self, alert: &Alert, as_of: AsOf) -> bool {
        alert.end != End::Open && self.fires_only_in(&alert.labels, as_of, |group| group.starts_with(SUPERSEDED_GROUPS))
    }

    fn fires_only_in(&self, labels: &LabelSet, as_of: AsOf, selects: impl Fn(&Arc<str>) -> bool) -> bool {
        let is_posted = || self.alerts.versioned(labels).is_some_and(|posted| posted.alert.fires(as_of));
        let mut groups = self.alerts.firing_rule_groups(labels, as_of).peekable();
        groups.peek().is_some() && groups.all(selects) && !is_posted()
    }

    /// Raises an alert for each overdue rule group, unless missing nodes explain that, and resolves it once the group is
    /// evaluated again.
    pub(super) fn check_unevaluated(&mut self, ctx: &Context) {
        let mut overdue = Vec::new();
        for (name, group) in &mut self.rule_groups {
            group.is_overdue = ctx.monotonic > group.last_contact + group.timeout();
            if self.stale_rules.are_nodes_missing {
                group.excuse(ctx.monotonic);
            }
            if group.is_overdue {
                overdue.push((name.clone(), *group));
            }
        }

        let was = std::mem::take(&mut self.unevaluated);
        if overdue.is_empty() && was.is_empty() {
            return;
        }

        overdue.extend(self.outage(&overdue, &was, ctx).map(|health| (ALL_GROUPS.into(), health)));
        for (name, group) in overdue {
            let labels =
                LabelSet::from_pairs([("alertname", ALERT_NAME), ("rule_group", &*name), ("severity", "critical")]);
            if let Some(firing) = was.get(&name).filter(|alert| alert.end == End::Open) {
                self.unevaluated.insert(name, Arc::clone(firing));
            } else if !group.is_excused(ctx.monotonic)
                && let Some(labels) = self.alert_labels.apply(&labels)
            {
                let alert = self.unevaluated(&name, labels, group, ctx);
                self.unevaluated.insert(name, Arc::new(alert));
            }
        }

        for (name, alert) in was {
            if self.rule_groups.contains_key(&name) || *name == *ALL_GROUPS {
                self.unevaluated.entry(name).or_insert_with(|| match alert.end {
                    End::Open => Arc::new(Alert { end: End::Resolved(ctx.now), ..Alert::clone(&alert) }),
                    _ => alert,
                });
            }
        }

        // Relabeling may give the alerts of several groups the same labels. A firing one then stands for them all.
        let mut alerts: Vec<_> = self.unevaluated.values().cloned().collect();
        alerts.sort_by_key(|alert| (alert.labels.clone(), alert.end != End::Open));
        alerts.dedup_by_key(|alert| alert.labels.clone());
        let alerts: Arc<[_]> = alerts.into();

        let as_of = AsOfEvaluation { record: 0, slot: ctx.now };
        let group_alerts = RuleGroupAlerts { as_of, digest: None, alerts: alerts.clone() };
        let _ = self.alerts.replace_rule_group(GROUP, &group_alerts);
        alerts.iter().for_each(|alert| self.process(alert, ctx));
    }

    /// Returns the health of the group that the outage made overdue first, if this Alertmanager has to report the outage.
    fn outage(
        &self,
        overdue: &[(Arc<str>, RuleGroupHealth)],
        raised: &BTreeMap<Arc<str>, Arc<Alert>>,
        ctx: &Context,
    ) -> Option<RuleGroupHealth> {
        let is_raised = raised.get(ALL_GROUPS).is_some_and(|alert| alert.end == End::Open);
        let excused = overdue.iter().map(|(_, group)| *group).filter(|group| group.is_excused(ctx.monotonic));
        let first = excused.min_by_key(|group| group.last_contact + group.timeout())?;
        (self.stale_rules.needs_outage_alert || is_raised).then_some(RuleGroupHealth { excused_at: None, ..first })
    }

    fn unevaluated(&self, name: &str, labels: LabelSet, group: RuleGroupHealth, ctx: &Context) -> Alert {
        let minutes = (ctx.monotonic - group.last_contact).as_secs() / 60;
        let summary = if name == ALL_GROUPS {
            "Rule groups are not evaluated, because the cluster has no quorum. Their alerts keep their last state."
                .to_owned()
        } else {
            format!("Rule group {name} has not been evaluated for {minutes} minutes. Its alerts keep their last state.")
        };
        let runbook_url = format!("{}/runbooks#{}", self.options.external_url, ALERT_NAME.to_lowercase());

        // All nodes must use the same start time, so that they treat this as the same alert.
        let from_slot = || Some(group.slot? + group.timeout().as_millis() as i64);
        let starts_at = self.notified_start(&labels).or_else(from_slot).unwrap_or(ctx.now);

        Alert {
            labels,
            annotations: (&BTreeMap::from([("summary", summary), ("runbook_url", runbook_url)])).into(),
            starts_at,
            end: End::Open,
            generator_url: Arc::default(),
            updated_at: ctx.now,
            offsets: Default::default(),
            rule_labels: None,
        }
    }

    /// Returns the start time of an alert according to the notification log, in case another node has already sent it.
    fn notified_start(&self, labels: &LabelSet) -> Option<TimestampMs> {
        self.log.since(0).find_map(|(_, entry)| Some(entry.notified.get(labels)?.alert.starts_at))
    }
}

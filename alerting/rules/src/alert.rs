//! The state machine of an alerting rule's alerts, which each evaluation advances. It reads no clock and does no I/O.

use std::collections::BTreeMap;

use pharos_alerting::annotations::Annotations;
use pharos_model::labels::{METRIC_NAME, TYPE_LABEL, UNIT_LABEL};
use pharos_model::vector::{Element, Point};
use pharos_model::{LabelSet, TimestampMs};

use super::RuleError;
use super::group::AlertingRule;

/// How long a resolved alert is kept, so that it can be sent as resolved.
const RESOLVED_RETENTION_MS: i64 = 15 * 60 * 1000;
/// What an alert is charged besides its texts. It covers the state of its rule, the replicated state and the
/// Alertmanager.
const ALERT_OVERHEAD_BYTES: usize = 1024;
/// How often the texts of an alert are charged. They are copied into messages to peers, notifications and checkpoints.
const TEXT_COPIES: usize = 3;
/// The names of the series that record which alerts are active, and since when.
pub(crate) const ALERTS: &str = "ALERTS";
pub(crate) const ALERTS_FOR_STATE: &str = "ALERTS_FOR_STATE";
pub(crate) const ALERT_NAME: &str = "alertname";
pub(crate) const ALERT_STATE: &str = "alertstate";
/// The label that marks a summary of omitted alerts.
pub(crate) const SUMMARY_MARKER: &str = "alerts_omitted";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AlertState {
    /// The alert has fired and is resolved.
    Inactive,
    Pending,
    Firing,
}

impl AlertState {
    pub fn name(self) -> &'static str {
        match self {
            Self::Inactive => "inactive",
            Self::Pending => "pending",
            Self::Firing => "firing",
        }
    }
}

/// The state of one alert. It is identified by its labels, which are stored as its key.
#[derive(Clone, Debug, PartialEq)]
pub struct Alert {
    pub state: AlertState,
    pub annotations: Annotations,
    pub value: f64,
    /// The time of the first evaluation that returned the alert.
    pub active_at: TimestampMs,
    pub fired_at: Option<TimestampMs>,
    /// The time of the first evaluation that did not return the alert, while `keep_firing_for` keeps it firing.
    pub keep_firing_since: Option<TimestampMs>,
    pub resolved_at: Option<TimestampMs>,
}

/// The alerts of a rule, keyed by their labels.
pub type Alerts = BTreeMap<LabelSet, Alert>;

/// An alert from before an outage or failover, which is resumed if an evaluation returns it again. An alert that was
/// firing keeps firing in the meantime.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoredAlert {
    pub active_at: TimestampMs,
    /// The alert is dropped if no evaluation returns it before this time.
    pub until: TimestampMs,
}

/// The annotations and value that an evaluation produced for an alert.
#[derive(Clone, Debug, PartialEq)]
pub struct ActiveAlert {
    pub annotations: Annotations,
    pub value: f64,
}

/// Returns the alerts after the evaluation at `slot`. Fails if more than `limit` alerts are pending or firing.
pub fn step(
    rule: &AlertingRule,
    limit: usize,
    mut alerts: Alerts,
    mut active_alerts: BTreeMap<LabelSet, ActiveAlert>,
    slot: TimestampMs,
) -> Result<Alerts, RuleError> {
    let held = held_summaries(rule, &alerts, &active_alerts, slot);
    alerts.retain(|labels, alert| match active_alerts.remove(labels) {
        Some(active_alerts) => {
            if alert.state == AlertState::Inactive {
                *alert = Alert::begin(active_alerts, slot);
            } else {
                (alert.annotations, alert.value, alert.keep_firing_since) =
                    (active_alerts.annotations, active_alerts.value, None);
            }
            true
        }
        None if held.contains(labels) => {
            alert.keep_firing_since.get_or_insert(slot);
            true
        }
        None => alert.miss(rule, slot),
    });

    alerts.extend(active_alerts.into_iter().map(|(labels, active_alerts)| (labels, Alert::begin(active_alerts, slot))));
    alerts.values_mut().for_each(|alert| alert.update_state(rule, slot));

    let active = alerts.values().filter(|alert| alert.is_active()).count() - held.len();
    if limit > 0 && active > limit {
        return Err(RuleError::AlertLimit { limit, alerts: active });
    }
    Ok(alerts)
}

/// Returns the summaries that the evaluation no longer has, but whose alerts are still pending. Those alerts have begun
/// their `for` late, so a receiver would otherwise hear of the problem late, or take it for resolved. Later alerts do not
/// count, so this lasts for at most the rule's `for`.
fn held_summaries(
    rule: &AlertingRule,
    alerts: &Alerts,
    active_alerts: &BTreeMap<LabelSet, ActiveAlert>,
    slot: TimestampMs,
) -> Vec<LabelSet> {
    let mut held = Vec::new();
    for (summary, alert) in alerts {
        if !alert.is_active() || summary.get(SUMMARY_MARKER).is_none() || active_alerts.contains_key(summary) {
            continue;
        }

        let is_awaited = |labels: &LabelSet| {
            let active_at = alerts.get(labels).filter(|it| it.is_active()).map_or(slot, |it| it.active_at);
            active_at <= alert.keep_firing_since.unwrap_or(slot)
                && slot - active_at < rule.hold_ms
                && summary
                    .iter()
                    .all(|label| label.name == SUMMARY_MARKER || labels.get(label.name) == Some(label.value))
        };
        if active_alerts.keys().any(is_awaited) {
            held.push(summary.clone());
        }
    }

    held
}

impl Alert {
    fn begin(active_alerts: ActiveAlert, slot: TimestampMs) -> Self {
        Self { annotations: active_alerts.annotations, value: active_alerts.value, ..Self::pending_since(slot) }
    }

    /// Creates a pending alert without annotations or value, which only an evaluation can provide.
    pub(crate) fn pending_since(active_at: TimestampMs) -> Self {
        Self {
            state: AlertState::Pending,
            annotations: Annotations::default(),
            value: 0.0,
            active_at,
            fired_at: None,
            keep_firing_since: None,
            resolved_at: None,
        }
    }

    pub fn is_active(&self) -> bool {
        self.state != AlertState::Inactive
    }

    /// Returns whether both alerts have the same state and times. The annotations and value, which each evaluation
    /// recomputes, are ignored.
    pub(crate) fn has_same_state_and_times(&self, other: &Self) -> bool {
        let course = |alert: &Self| {
            let times = [Some(alert.active_at), alert.fired_at, alert.keep_firing_since, alert.resolved_at];
            (alert.state, times)
        };
        course(self) == course(other)
    }

    /// Returns the alert as resolved because its rule was removed at `at`. Returns `None` for a pending alert, which
    /// was never sent.
    pub fn ended(&self, at: TimestampMs) -> Option<Self> {
        match self.state {
            AlertState::Pending => None,
            AlertState::Firing => Some(Self {
                state: AlertState::Inactive,
                keep_firing_since: Some(at),
                resolved_at: Some(at),
                ..self.clone()
            }),
            AlertState::Inactive => Some(self.clone()),
        }
    }

    /// Returns when [`Self::ended`] resolved the alert. An evaluation never resolves an alert at the same time at which
    /// it starts to keep it firing.
    pub(crate) fn removed_while_firing_at(&self) -> Option<TimestampMs> {
        self.resolved_at.filter(|at| self.keep_firing_since == Some(*at))
    }

    /// Returns whether the alert was resolved so long ago that it need not be sent any more.
    pub fn is_forgotten(&self, slot: TimestampMs) -> bool {
        self.resolved_at.is_some_and(|resolved| slot - resolved > RESOLVED_RETENTION_MS)
    }

    /// Updates an alert that the evaluation did not return. Returns whether the alert should be kept.
    fn miss(&mut self, rule: &AlertingRule, slot: TimestampMs) -> bool {
        match self.state {
            AlertState::Pending => return false,
            AlertState::Inactive => return !self.is_forgotten(slot),
            AlertState::Firing => {}
        }
        let keeps = rule.keep_firing_ms > 0 && slot - *self.keep_firing_since.get_or_insert(slot) < rule.keep_firing_ms;
        if !keeps {
            (self.state, self.resolved_at) = (AlertState::Inactive, Some(slot));
        }
        true
    }

    /// Sets the state to pending or firing, depending on how long the alert has been active. A firing alert can become
    /// pending again if `for` was increased.
    fn update_state(&mut self, rule: &AlertingRule, slot: TimestampMs) {
        let has_lasted = slot - self.active_at >= rule.hold_ms;
        match self.state {
            AlertState::Pending if has_lasted => (self.state, self.fired_at) = (AlertState::Firing, Some(slot)),
            AlertState::Firing if !has_lasted => {
                (self.state, self.fired_at, self.keep_firing_since) = (AlertState::Pending, None, None);
            }
            _ => {}
        }
    }
}

/// Builds the labels that identify an alert: those of the result, overridden by the rule's expanded labels, and finally
/// by `alertname`.
///
/// An alert has no `__type__` or `__unit__`, unless `is_active` says that it is already active with them, as
/// one of an older release or Prometheus can be. Other labels would resolve it and start its `for` over.
pub fn identity<'a>(
    rule: &AlertingRule,
    result: &LabelSet,
    expanded: impl IntoIterator<Item = (&'a str, &'a str)>,
    is_active: impl FnOnce(&LabelSet) -> bool,
) -> LabelSet {
    let mut labels = result.to_builder();
    labels.remove(METRIC_NAME);
    for (name, value) in expanded {
        labels.set(name, value);
    }
    labels.set(ALERT_NAME, &rule.name);
    let labels = labels.build();

    let has_metadata = labels.iter().any(|label| is_metadata_label(label.name));
    if has_metadata && !is_active(&labels) { labels.filter(|name| !is_metadata_label(name)) } else { labels }
}

/// Returns the labels that all alerts of a rule have.
pub(crate) fn fixed_labels(rule: &AlertingRule) -> impl Iterator<Item = (&str, &str)> {
    let plain = rule.labels.iter().filter(|(_, template)| template.is_plain());
    plain
        .map(|(name, template)| (name.as_str(), template.text()))
        .filter(|(name, _)| *name != ALERT_NAME && !is_metadata_label(name))
        .chain([(ALERT_NAME, rule.name.as_str())])
}

/// Returns whether a label describes a metric, and therefore no alert.
fn is_metadata_label(name: &str) -> bool {
    matches!(name, METRIC_NAME | TYPE_LABEL | UNIT_LABEL)
}

/// Returns the memory that an alert is charged. Each notification links to the expression of its rule.
pub(crate) fn charged_bytes(expression: &str, labels: &LabelSet, annotations: &Annotations) -> usize {
    ALERT_OVERHEAD_BYTES + TEXT_COPIES * (expression.len() + labels.as_bytes().len() + annotations.bytes())
}

/// Returns the `ALERTS` and `ALERTS_FOR_STATE` samples for the pending and firing alerts.
pub fn series(alerts: &Alerts) -> Vec<Element> {
    let of = |(labels, alert): (&LabelSet, &Alert)| {
        let mut labels = labels.to_builder();
        labels.set(METRIC_NAME, ALERTS_FOR_STATE);
        let since = Element { labels: labels.build(), point: Point::Float(alert.active_at.div_euclid(1000) as f64) };
        labels.set(METRIC_NAME, ALERTS).set(ALERT_STATE, alert.state.name());
        [Element { labels: labels.build(), point: Point::Float(1.0) }, since]
    };
    alerts.iter().filter(|(_, alert)| alert.is_active()).flat_map(of).collect()
}

/// Returns the labels of the alert that an `ALERTS` or `ALERTS_FOR_STATE` series describes, and whether the series
/// marks it as firing.
pub(crate) fn identity_of_series(series: &LabelSet) -> Option<(LabelSet, bool)> {
    let fires = series.get(ALERT_STATE) == Some(AlertState::Firing.name());
    let is_of_alert = matches!(series.metric_name(), Some(ALERTS | ALERTS_FOR_STATE));
    is_of_alert.then(|| (series.filter(|name| name != METRIC_NAME && name != ALERT_STATE), fires))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: i64 = 60_000;

    fn rule(hold: i64, keep: i64) -> AlertingRule {
        AlertingRule {
            name: "A".to_owned(),
            query: "x".to_owned(),
            source: "x".to_owned(),
            hold_ms: hold * MINUTE,
            keep_firing_ms: keep * MINUTE,
            labels: BTreeMap::new(),
            annotations: BTreeMap::new(),
        }
    }

    fn active_alerts(present: bool) -> BTreeMap<LabelSet, ActiveAlert> {
        let one = (LabelSet::from_pairs([("a", "1")]), ActiveAlert { annotations: Annotations::default(), value: 1.0 });
        present.then_some(one).into_iter().collect()
    }

    /// Checks a rule with the given `for` and `keep_firing_for`. `results` has one character for each minute: `x` if
    /// the query returns the alert, else `.`. `states` has the expected states: `p` pending, `f` firing, `r` resolved,
    /// `-` none.
    fn check(hold: i64, keep: i64, results: &str, states: &str) {
        let rule = rule(hold, keep);
        let mut alerts = Alerts::new();
        let mut seen = String::new();
        for (minute, result) in results.chars().enumerate() {
            alerts = step(&rule, 0, alerts, active_alerts(result == 'x'), minute as i64 * MINUTE).unwrap();
            seen.push(match alerts.values().next().map(|alert| alert.state) {
                None => '-',
                Some(AlertState::Pending) => 'p',
                Some(AlertState::Firing) => 'f',
                Some(AlertState::Inactive) => 'r',
            });
        }
        assert_eq!(seen, states, "for {hold}m, keep {keep}m: {results}");
    }

    #[test]
    fn an_alert_fires_once_it_has_lasted() {
        check(0, 0, "x.x", "frf");
        check(2, 0, "xx.xxxx", "pp-ppff");
        check(2, 0, "xxx.xxx", "ppfrppf");
        check(0, 0, "x.................", "frrrrrrrrrrrrrrrr-");
    }

    #[test]
    fn an_alert_is_kept_firing_for_as_long_as_its_rule_says() {
        check(0, 2, "x...", "fffr");
        check(0, 2, "x.x...", "fffffr");
        check(2, 2, "x.", "p-");
    }

    #[test]
    fn a_summary_fires_until_the_alerts_that_it_stood_for_do() {
        use AlertState::{Firing, Inactive, Pending};
        // Returns the states of the summary and of the alert, in the three minutes after the alert has replaced it.
        let states = |team: &'static str| {
            let summary = LabelSet::from_pairs([(SUMMARY_MARKER, "true"), ("team", "t")]);
            let alert = LabelSet::from_pairs([("pod", "1"), ("team", team)]);
            let mut alerts = Alerts::new();
            let mut seen = Vec::new();
            for minute in 0..6 {
                let labels = if minute < 3 { summary.clone() } else { alert.clone() };
                let active = ActiveAlert { annotations: Annotations::default(), value: 1.0 };
                alerts = step(&rule(2, 0), 1, alerts, BTreeMap::from([(labels, active)]), minute * MINUTE).unwrap();
                seen.extend(alerts.get(&alert).map(|it| (alerts[&summary].state, it.state)));
            }
            seen
        };
        assert_eq!(states("t"), [(Firing, Pending), (Firing, Pending), (Inactive, Firing)]);
        assert_eq!(states("other"), [(Inactive, Pending), (Inactive, Pending), (Inactive, Firing)]);
    }

    #[test]
    fn a_pending_summary_fires_on_time_if_its_alerts_last() {
        // Returns the minutes in which something fires, if the alert fits from minute 2 on and lasts until `end`.
        let firing = |end: i64| {
            let mut alerts = Alerts::new();
            let mut minutes = Vec::new();
            for minute in 0..7 {
                let labels = LabelSet::from_pairs([if minute < 2 { (SUMMARY_MARKER, "true") } else { ("pod", "1") }]);
                let active = ActiveAlert { annotations: Annotations::default(), value: 1.0 };
                let active = (minute < end).then_some((labels, active)).into_iter().collect();
                alerts = step(&rule(3, 0), 0, alerts, active, minute * MINUTE).unwrap();
                minutes.extend(alerts.values().filter(|it| it.state == AlertState::Firing).map(|_| minute));
            }
            minutes
        };
        assert_eq!((firing(7), firing(3)), (vec![3, 4, 5, 6], vec![]));
    }

    #[test]
    fn a_longer_for_takes_an_alert_back() {
        let fires = step(&rule(0, 0), 0, Alerts::new(), active_alerts(true), 0).unwrap();
        let waits = step(&rule(5, 0), 0, fires, active_alerts(true), MINUTE).unwrap();
        let alert = waits.values().next().unwrap();
        assert_eq!((alert.state, alert.fired_at, alert.active_at), (AlertState::Pending, None, 0));
    }

    #[test]
    fn too_many_alerts_are_an_error() {
        let mut two = active_alerts(true);
        two.insert(LabelSet::empty(), ActiveAlert { annotations: Annotations::default(), value: 1.0 });
        let error = step(&rule(0, 0), 1, Alerts::new(), two.clone(), 0).unwrap_err();
        assert_eq!(error.to_string(), "exceeded limit of 1 with 2 alerts");
        assert_eq!(step(&rule(0, 0), 2, Alerts::new(), two, 0).unwrap().len(), 2);
    }

    #[test]
    fn series_say_which_alerts_there_are_and_since_when() {
        let alerts = step(&rule(0, 0), 0, Alerts::new(), active_alerts(true), 61_234).unwrap();
        let [state, since] = &series(&alerts)[..] else { panic!("two series") };
        assert_eq!(state.labels.to_string(), r#"{__name__="ALERTS", a="1", alertstate="firing"}"#);
        assert_eq!(since.point, Point::Float(61.0));
        assert_eq!(since.labels.to_string(), r#"{__name__="ALERTS_FOR_STATE", a="1"}"#);
    }
}

//! The states of an alerting rule's alerts, and how an evaluation changes them. No clock, no IO.

use std::collections::BTreeMap;

use pharos_model::labels::METRIC_NAME;
use pharos_model::vector::{Element, Point};
use pharos_model::{LabelSet, TimestampMs};

use super::RuleError;
use super::group::AlertingRule;

/// How long an alert that is over is kept, to be sent as such.
const RESOLVED_RETENTION_MS: i64 = 15 * 60 * 1000;
/// The series that say which alerts there are, and since when.
pub(crate) const ALERTS: &str = "ALERTS";
pub(crate) const ALERTS_FOR_STATE: &str = "ALERTS_FOR_STATE";
pub(crate) const ALERT_NAME: &str = "alertname";
const ALERT_STATE: &str = "alertstate";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AlertState {
    /// It fired, and is over.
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

/// One alert. Its labels are its identity.
#[derive(Clone, Debug, PartialEq)]
pub struct Alert {
    pub state: AlertState,
    pub annotations: BTreeMap<String, String>,
    pub value: f64,
    /// The first evaluation that had it.
    pub active_at: TimestampMs,
    pub fired_at: Option<TimestampMs>,
    /// The first evaluation without it, while it is kept firing.
    pub keep_firing_since: Option<TimestampMs>,
    pub resolved_at: Option<TimestampMs>,
}

/// By labels.
pub type Alerts = BTreeMap<LabelSet, Alert>;

/// An alert of before, which goes on if it is found again. One that fires still does so until then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoredAlert {
    pub active_at: TimestampMs,
    /// It is forgotten if it is not found before.
    pub until: TimestampMs,
}

/// What an evaluation says of an alert.
#[derive(Clone, Debug, PartialEq)]
pub struct ActiveAlert {
    pub annotations: BTreeMap<String, String>,
    pub value: f64,
}

/// The alerts after the evaluation at `slot`. Fails where more than `limit` are pending or firing.
pub fn step(
    rule: &AlertingRule,
    limit: usize,
    mut alerts: Alerts,
    mut active_alerts: BTreeMap<LabelSet, ActiveAlert>,
    slot: TimestampMs,
) -> Result<Alerts, RuleError> {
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
        None => alert.miss(rule, slot),
    });
    alerts.extend(active_alerts.into_iter().map(|(labels, active_alerts)| (labels, Alert::begin(active_alerts, slot))));
    alerts.values_mut().for_each(|alert| alert.update_state(rule, slot));
    let active = alerts.values().filter(|alert| alert.is_active()).count();
    if limit > 0 && active > limit {
        return Err(RuleError::AlertLimit { limit, alerts: active });
    }
    Ok(alerts)
}

impl Alert {
    fn begin(active_alerts: ActiveAlert, slot: TimestampMs) -> Self {
        Self { annotations: active_alerts.annotations, value: active_alerts.value, ..Self::pending_since(slot) }
    }

    /// Without what only an evaluation knows.
    pub(crate) fn pending_since(active_at: TimestampMs) -> Self {
        Self {
            state: AlertState::Pending,
            annotations: BTreeMap::new(),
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

    /// Whether both are the same in all but what each evaluation says anew.
    pub(crate) fn is_as_far_as(&self, other: &Self) -> bool {
        let course = |alert: &Self| {
            let times = [Some(alert.active_at), alert.fired_at, alert.keep_firing_since, alert.resolved_at];
            (alert.state, times)
        };
        course(self) == course(other)
    }

    /// As it is when its rule ends at a time; `None` if nobody was notified of it.
    pub fn ended(&self, at: TimestampMs) -> Option<Self> {
        match self.state {
            AlertState::Pending => None,
            AlertState::Firing => Some(Self { state: AlertState::Inactive, resolved_at: Some(at), ..self.clone() }),
            AlertState::Inactive => Some(self.clone()),
        }
    }

    /// Whether it has been over for so long that everybody was notified of it.
    pub fn is_forgotten(&self, slot: TimestampMs) -> bool {
        self.resolved_at.is_some_and(|resolved| slot - resolved > RESOLVED_RETENTION_MS)
    }

    /// The evaluation has not found it. Returns whether it is still remembered.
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

    /// Pending or firing, by how long it has been there. `for` may be another than it was.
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

/// The labels that an alert is known by: those of the result, the rule's expanded ones over them, its name over all.
pub fn identity<'a>(
    rule: &AlertingRule,
    result: &LabelSet,
    expanded: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> LabelSet {
    let mut labels = result.to_builder();
    labels.remove(METRIC_NAME);
    for (name, value) in expanded {
        labels.set(name, value);
    }
    labels.set(ALERT_NAME, &rule.name);
    labels.build()
}

/// What is written of the alerts that are pending or firing.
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

/// The labels of the alert that one of its series is about, and whether that says that it fires.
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
            hold_ms: hold * MINUTE,
            keep_firing_ms: keep * MINUTE,
            labels: BTreeMap::new(),
            annotations: BTreeMap::new(),
        }
    }

    fn active_alerts(present: bool) -> BTreeMap<LabelSet, ActiveAlert> {
        let one = (LabelSet::from_pairs([("a", "1")]), ActiveAlert { annotations: BTreeMap::new(), value: 1.0 });
        present.then_some(one).into_iter().collect()
    }

    /// `for`, `keep_firing_for`, what each minute's result has (`x` or `.`), and the state after each: `p`, `f`, `r`esolved, `-`.
    fn check(hold: i64, keep: i64, results: &str, states: &str) {
        let (rule, mut alerts, mut seen) = (rule(hold, keep), Alerts::new(), String::new());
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
    fn a_longer_for_takes_an_alert_back() {
        let fires = step(&rule(0, 0), 0, Alerts::new(), active_alerts(true), 0).unwrap();
        let waits = step(&rule(5, 0), 0, fires, active_alerts(true), MINUTE).unwrap();
        let alert = waits.values().next().unwrap();
        assert_eq!((alert.state, alert.fired_at, alert.active_at), (AlertState::Pending, None, 0));
    }

    #[test]
    fn too_many_alerts_are_an_error() {
        let mut two = active_alerts(true);
        two.insert(LabelSet::empty(), ActiveAlert { annotations: BTreeMap::new(), value: 1.0 });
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

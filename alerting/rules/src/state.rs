//! The state that a group keeps between evaluations, and how it carries over when the group's rules change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use pharos_model::{LabelSet, TimestampMs};

use super::alert::{Alert, Alerts, RestoredAlert, charged_bytes};
use super::group::Group;
use super::input_warning::InputWarning;
use super::record::{RecordId, RuleIdentity};

/// The state of one group. Clones share the large parts.
#[derive(Clone, Debug, Default)]
pub struct GroupState {
    /// The state of each rule, in rule order.
    pub rules: Vec<RuleState>,
    /// The newest slot that was evaluated.
    pub slot: Option<TimestampMs>,
    /// The time up to which the previous leader may have evaluated the group, if only the Raft log shows that. Its slot
    /// lags, because an evaluation without changes writes no record.
    pub(crate) maybe_evaluated_until: Option<TimestampMs>,
    /// When the evaluation of that slot began.
    pub evaluated_at: Option<TimestampMs>,
    pub took: Duration,
    /// Whether the alerts are incomplete, as after a long outage. Only the next evaluation can determine which alerts
    /// are still firing.
    pub(crate) lacks_alerts: bool,
    /// The newest record in the Raft log on which this state is based, or `None` if the group has no records.
    pub(crate) record_id: Option<RecordId>,
    /// The slot of the emergency evaluation whose pending alerts were last adopted.
    pub(crate) adopted_slot: Option<TimestampMs>,
    /// Series that no rule writes any more and that have not been marked stale yet.
    pub(crate) stale_series: BTreeSet<LabelSet>,
    /// Alerts of removed rules, keyed by expression and labels. All of them are resolved.
    pub(crate) orphans: BTreeMap<(String, LabelSet), Alert>,
}

/// The state of one rule.
#[derive(Clone, Debug, Default)]
pub struct RuleState {
    pub alerts: Arc<Alerts>,
    /// The reason why the last evaluation failed or some of its samples were rejected.
    pub error: Option<String>,
    /// When the first of the failed or missed evaluations began, unless one has succeeded since.
    pub failing_since: Option<TimestampMs>,
    /// The error of a template that failed in the last evaluation, and was replaced by an error text.
    pub template_error: Option<String>,
    /// What the expression and the templates could not read in the last evaluation, with the most severe first.
    pub input_warnings: Vec<InputWarning>,
    /// Which limit kept the last evaluation from adding alerts or from updating their annotations.
    pub limit_error: Option<String>,
    /// When the rule's last evaluation began.
    pub evaluated_at: Option<TimestampMs>,
    pub took: Duration,
    /// Alerts from before an outage, which may still be resumed.
    pub(crate) restored_alerts: BTreeMap<LabelSet, RestoredAlert>,
    /// The alerts that the last evaluation has left as they were, because their input is in doubt.
    pub(crate) held: Arc<BTreeSet<LabelSet>>,
    /// When the rule holds no alert any more, at the latest. It is not known while the cause lasts.
    pub(crate) held_until: Option<TimestampMs>,
    /// Whether the rule is new to its group, and its earlier alerts have not been looked up yet.
    pub(crate) is_added: bool,
    /// Series that the rule has written and not marked stale.
    pub(crate) written: Arc<BTreeSet<LabelSet>>,
}

impl RuleState {
    /// Returns the most severe warning, if the input of the last evaluation was incomplete.
    pub(crate) fn missing_input(&self) -> Option<&str> {
        let most_severe = self.input_warnings.first();
        most_severe.filter(|warning| warning.is_about_incomplete_input()).map(|warning| warning.text.as_str())
    }
}

impl GroupState {
    pub fn new(group: &Group) -> Self {
        Self { rules: vec![RuleState::default(); group.rules.len()], ..Self::default() }
    }

    /// Returns the state for `new`, which replaces a group with the rules `old` at time `at`. A rule keeps its state if
    /// its kind, name and labels are unchanged ([`RuleIdentity::pair_up`]). The alerts of removed rules are
    /// resolved, and their series are left to be marked stale.
    pub fn carried_over(mut self, old: &[RuleIdentity], new: &Group, at: TimestampMs) -> Self {
        let before = std::mem::take(&mut self.rules);
        let new = RuleIdentity::of(new);
        let mut of_old: Vec<Option<RuleState>> = before.iter().cloned().map(Some).collect();
        let from = RuleIdentity::pair_up(old, &new);
        let carried = from.into_iter().map(|from| of_old.get_mut(from?)?.take());
        let added = || RuleState { is_added: true, ..RuleState::default() };
        self.rules = carried.map(|state| state.unwrap_or_else(added)).collect();

        // The pairing of edited rules is a guess, so each may resume the alerts of those that it could have been.
        let edited: Vec<_> = old.iter().zip(&before).filter(|(rule, _)| !new.contains(rule)).collect();
        for (rule, state) in new.iter().zip(&mut self.rules).filter(|(rule, _)| !old.contains(rule)) {
            for (_, other) in edited.iter().filter(|(other, _)| other.is_same(rule)) {
                state.offer(&other.alerts, at);
            }
        }

        for (rule, state) in old.iter().zip(of_old) {
            let Some(state) = state else { continue };
            self.stale_series.extend(state.written.iter().cloned());
            let alerts = state.alerts.iter().filter_map(|(labels, alert)| Some((labels.clone(), alert.ended(at)?)));
            self.orphans.extend(alerts.map(|(labels, alert)| ((rule.expression.clone(), labels), alert)));
        }

        self
    }

    /// Adds the series and the newest slot from `other`, a state that was restored from the series of the same rules.
    pub(crate) fn add_series(&mut self, other: Self) {
        self.maybe_evaluated_until.take_if(|_| other.slot.is_some());
        self.slot = self.slot.max(other.slot);
        for (rule, other) in self.rules.iter_mut().zip(other.rules) {
            Arc::make_mut(&mut rule.written).extend(other.written.iter().cloned());
        }
        self.stale_series.extend(other.stale_series);
    }

    /// Returns the memory that the alerts of `group`, whose state this is, are charged.
    pub(crate) fn charged_bytes(&self, group: &Group) -> usize {
        let of_rules = group.rules.iter().zip(&self.rules).map(|(rule, state)| state.charged_bytes(rule.query()));
        let of_orphans = self.orphans.iter().map(|((query, labels), it)| charged_bytes(query, labels, &it.annotations));
        of_rules.chain(of_orphans).sum()
    }

    /// Returns all series that have not been marked stale.
    pub fn open_series(&self) -> BTreeSet<LabelSet> {
        self.rules.iter().flat_map(|rule| rule.written.iter()).chain(&self.stale_series).cloned().collect()
    }
}

impl RuleState {
    pub(crate) fn charged_bytes(&self, expression: &str) -> usize {
        self.alerts.iter().map(|(labels, alert)| charged_bytes(expression, labels, &alert.annotations)).sum()
    }

    /// Lets the rule's next evaluation resume those of another rule's active alerts that it returns.
    fn offer(&mut self, alerts: &Alerts, now: TimestampMs) {
        let is_own = |labels: &LabelSet| self.alerts.get(labels).is_some_and(Alert::is_active);
        for (labels, alert) in alerts.iter().filter(|(labels, alert)| alert.is_active() && !is_own(labels)) {
            self.restored_alerts.insert(labels.clone(), RestoredAlert { active_at: alert.active_at, until: now });
        }
    }
}

#[cfg(test)]
mod tests {
    use pharos_promql::ParserOptions;

    use super::super::alert::{self, ActiveAlert, AlertState};
    use super::super::check::{UnknownKeys, read_groups};
    use super::super::group::Rule;
    use super::*;

    fn group(rules: &str) -> Group {
        let text = format!("groups:\n- name: g\n  rules: [{rules}]\n");
        read_groups(&text, UnknownKeys::Rejected, &ParserOptions::default()).unwrap().groups.remove(0)
    }

    #[test]
    fn rules_keep_their_memory_by_name_and_labels() {
        let old = group(
            "{record: a, expr: x}, {record: a, expr: y}, {record: b, expr: x, labels: {l: '1'}}, {record: c, expr: x}",
        );
        let new = group(
            "{record: c, expr: y}, {record: b, expr: x, labels: {l: '2'}}, {record: a, expr: z}, {alert: c, expr: x}",
        );
        let series = |rule: usize| LabelSet::from_pairs([("of", rule.to_string())]);
        let mut state = GroupState::new(&old);
        for (at, rule) in state.rules.iter_mut().enumerate() {
            rule.written = Arc::new(BTreeSet::from([series(at)]));
        }
        let carried = state.carried_over(&RuleIdentity::of(&old), &new, 0);
        let written: Vec<Vec<LabelSet>> =
            carried.rules.iter().map(|rule| rule.written.iter().cloned().collect()).collect();
        assert_eq!(written, [vec![series(3)], vec![], vec![series(0)], vec![]]);
        assert_eq!(carried.stale_series, BTreeSet::from([series(1), series(2)]));
        assert_eq!(carried.open_series().len(), 4);
    }

    #[test]
    fn rules_with_the_same_name_and_labels_are_told_apart_by_their_expressions() {
        let rules = |expressions: &str| {
            let rules: Vec<_> = expressions.chars().map(|it| format!("{{alert: A, expr: {it}}}")).collect();
            RuleIdentity::of(&group(&rules.join(", ")))
        };
        let pair_up = |old, new| RuleIdentity::pair_up(&rules(old), &rules(new));
        assert_eq!(pair_up("xy", "zxy"), [None, Some(0), Some(1)]);
        assert_eq!(pair_up("xy", "y"), [Some(1)]);
        assert_eq!(pair_up("xy", "zx"), [Some(1), Some(0)]);
        assert_eq!(pair_up("xx", "xx"), [Some(0), Some(1)]);
    }

    #[test]
    fn alerts_of_rules_that_are_gone_are_over() {
        let old = group("{alert: A, expr: x}, {alert: B, expr: x, for: 1m}");
        let new = group("{alert: C, expr: x}");
        let mut state = GroupState::new(&old);
        for (rule, state) in old.rules.iter().zip(&mut state.rules) {
            let Rule::Alerting(rule) = rule else { panic!("{rule:?}") };
            let active_alerts =
                BTreeMap::from([(LabelSet::empty(), ActiveAlert { annotations: Default::default(), value: 1.0 })]);
            state.alerts = Arc::new(alert::step(rule, 0, Alerts::new(), active_alerts, 10).unwrap());
        }
        let carried = state.carried_over(&RuleIdentity::of(&old), &new, 20);
        let [orphan] = &carried.orphans.values().collect::<Vec<_>>()[..] else { panic!("B never fired: {carried:?}") };
        assert_eq!((orphan.state, orphan.resolved_at), (AlertState::Inactive, Some(20)));
    }
}

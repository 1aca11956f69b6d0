//! What the log of a partition says about the rule groups that belong to it, and how a group's state follows from it.
//!
//! Layout: `docs/format/alert-state.md`. The state is a function of the records alone, so that all replicas have the same.
//! Invariants: a record is applied only where the one that it follows is the newest. So of two nodes that evaluate a group at the same time
//! one alone counts. Changes that take several records count once the last of them is there.

mod bytes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pharos_model::{LabelSet, TimestampMs};

use super::alert::{Alert, RestoredAlert};
use super::group::{Group, Rule};

pub use bytes::{Command, RECORD_KIND};
pub use pharos_model::binary::Malformed;

/// A rule group of one tenant, by what all nodes call it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupKey {
    pub tenant: String,
    pub file: String,
    pub name: String,
}

/// Names a record of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordId {
    /// That it was written at: the newest one that was evaluated, as far as the log knows.
    pub slot: TimestampMs,
    /// One more than that of the record before. The first one has its slot's: a group that was forgotten and comes again counts on from there.
    pub number: u64,
}

/// What an evaluation changed, or a part of that.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    /// The newest one so far; `None` for a group of which nothing is known.
    pub before: Option<RecordId>,
    pub slot: TimestampMs,
    pub part: Part,
    pub changes: Vec<Change>,
}

/// Which of the records that an evaluation's changes take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Whole,
    First,
    Middle,
    Last,
}

/// Rules are named by their places in the group's newest list.
#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    /// The group has the rules that follow, and no others.
    Rules,
    /// The next rule of the new list. It goes on with the state of one of the old list, by its place there.
    Rule { identity: RuleIdentity, from: Option<usize> },
    /// An alert as it is now; `None`: nobody needs to know of it any more.
    Alert { rule: usize, labels: LabelSet, alert: Option<Arc<Alert>> },
    /// An alert of before an outage; `None`: it was found again, or its time is up.
    RestoredAlert { rule: usize, labels: LabelSet, alert: Option<RestoredAlert> },
    /// A series that a recording rule writes.
    Written { rule: usize, series: LabelSet },
    /// A series that ends by this evaluation.
    Ended { rule: usize, series: LabelSet },
    /// Whether a recording rule has too many series to list them.
    Unlisted { rule: usize, is_unlisted: bool },
    /// Whether a series is left over of a rule that is gone.
    StaleSeries { series: LabelSet, is_stale_series: bool },
    /// An alert of a rule that is gone, which had this expression.
    Orphan { expression: String, labels: LabelSet, alert: Option<Arc<Alert>> },
    /// The group is gone.
    Forgotten,
}

/// What a rule is known by when the configuration changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleIdentity {
    pub is_alerting: bool,
    pub name: String,
    pub expression: String,
    /// As configured.
    pub labels: BTreeMap<String, String>,
}

/// What the log says of a group. Clones share what is large.
#[derive(Clone, Debug, PartialEq)]
pub struct ReplicatedGroup {
    /// The newest record.
    pub record_id: RecordId,
    /// The newest evaluation that is here as a whole: all below is of that. `None` before the first one.
    pub slot: Option<TimestampMs>,
    /// What the log has of a later one, record by record, while its last record is missing. At most as much as a group's whole state.
    pub unfinished: Vec<Arc<Vec<Change>>>,
    pub rules: Vec<ReplicatedRule>,
    pub stale_series: BTreeSet<LabelSet>,
    pub orphans: BTreeMap<(String, LabelSet), Arc<Alert>>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct ReplicatedRule {
    pub identity: RuleIdentity,
    /// Annotations and values are those of each alert's last change.
    pub alerts: Arc<BTreeMap<LabelSet, Arc<Alert>>>,
    pub restored_alerts: Arc<BTreeMap<LabelSet, RestoredAlert>>,
    /// Of a recording rule. Those of an alerting one follow from its alerts.
    pub written: Arc<BTreeSet<LabelSet>>,
    pub is_unlisted: bool,
    /// Series that the evaluation at the newest slot ended. Whoever wrote the record may have died before it wrote that.
    pub ended: BTreeSet<LabelSet>,
}

/// Why a record changes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RejectReason {
    #[error("another evaluation was written since")]
    Overtaken,
    #[error("a change of rule {0}, which the group does not have")]
    NoRule(usize),
}

/// The group after a record; `None` when it is gone.
pub fn apply(state: Option<&ReplicatedGroup>, record: &Record) -> Result<Option<ReplicatedGroup>, RejectReason> {
    if state.map(|state| state.record_id) != record.before {
        return Err(RejectReason::Overtaken);
    }
    let record_id = record.record_id();
    let mut group = state.cloned().unwrap_or(ReplicatedGroup {
        record_id,
        slot: None,
        unfinished: Vec::new(),
        rules: Vec::new(),
        stale_series: BTreeSet::new(),
        orphans: BTreeMap::new(),
    });
    group.record_id = record_id;
    let mut earlier = std::mem::take(&mut group.unfinished);
    if matches!(record.part, Part::Whole | Part::First) {
        // Whoever wrote them has given up.
        earlier.clear();
    }
    if matches!(record.part, Part::First | Part::Middle) {
        earlier.push(Arc::new(record.changes.clone()));
        group.unfinished = earlier;
        return Ok(Some(group));
    }
    if group.slot.replace(record.slot) != Some(record.slot) {
        group.rules.iter_mut().for_each(|rule| rule.ended.clear());
    }
    let mut old_rules = Vec::new();
    for change in earlier.iter().flat_map(|changes| changes.iter()).chain(&record.changes) {
        if matches!(change, Change::Forgotten) {
            return Ok(None);
        }
        group.change(change, &mut old_rules)?;
    }
    Ok(Some(group))
}

impl Record {
    /// Of the group once this is applied.
    pub fn record_id(&self) -> RecordId {
        let first = || self.slot.max(1).unsigned_abs();
        RecordId { slot: self.slot, number: self.before.map_or_else(first, |before| before.number + 1) }
    }
}

impl ReplicatedGroup {
    /// `old_rules` are those of the list before the newest one which no rule has gone on with.
    fn change(&mut self, change: &Change, old_rules: &mut Vec<Option<ReplicatedRule>>) -> Result<(), RejectReason> {
        match change {
            Change::Rules => *old_rules = std::mem::take(&mut self.rules).into_iter().map(Some).collect(),
            Change::Rule { identity, from } => {
                let old = from.and_then(|from| old_rules.get_mut(from)?.take());
                let identity = identity.clone();
                self.rules.push(match old {
                    Some(old) => ReplicatedRule { identity, ..old },
                    None => ReplicatedRule::new(identity),
                });
            }
            Change::Alert { rule, labels, alert } => {
                let alerts = Arc::make_mut(&mut self.rule(*rule)?.alerts);
                put(alerts, labels.clone(), alert.clone());
            }
            Change::RestoredAlert { rule, labels, alert } => {
                let restored_alerts = Arc::make_mut(&mut self.rule(*rule)?.restored_alerts);
                put(restored_alerts, labels.clone(), *alert);
            }
            Change::Written { rule, series } => {
                let rule = self.rule(*rule)?;
                rule.ended.remove(series);
                Arc::make_mut(&mut rule.written).insert(series.clone());
            }
            Change::Ended { rule, series } => {
                let rule = self.rule(*rule)?;
                Arc::make_mut(&mut rule.written).remove(series);
                rule.ended.insert(series.clone());
            }
            Change::Unlisted { rule, is_unlisted } => {
                let rule = self.rule(*rule)?;
                (rule.is_unlisted, rule.written) = (*is_unlisted, Arc::default());
            }
            Change::StaleSeries { series, is_stale_series: true } => drop(self.stale_series.insert(series.clone())),
            Change::StaleSeries { series, is_stale_series: false } => drop(self.stale_series.remove(series)),
            Change::Orphan { expression, labels, alert } => {
                put(&mut self.orphans, (expression.clone(), labels.clone()), alert.clone());
            }
            Change::Forgotten => {}
        }
        Ok(())
    }

    fn rule(&mut self, at: usize) -> Result<&mut ReplicatedRule, RejectReason> {
        self.rules.get_mut(at).ok_or(RejectReason::NoRule(at))
    }

    /// What it is like, as the changes that make it of nothing.
    pub fn changes(&self) -> Vec<Change> {
        let stale_series = self
            .stale_series
            .iter()
            .map(|series| Change::StaleSeries { series: series.clone(), is_stale_series: true });
        let orphans = self.orphans.iter().map(|((expression, labels), alert)| Change::Orphan {
            expression: expression.clone(),
            labels: labels.clone(),
            alert: Some(Arc::clone(alert)),
        });
        let rules = self.rules.iter().map(|rule| Change::Rule { identity: rule.identity.clone(), from: None });
        let of_rules = self.rules.iter().enumerate().flat_map(|(rule, state)| state.changes(rule));
        stale_series.chain(orphans).chain(rules).chain(of_rules).collect()
    }
}

impl ReplicatedRule {
    fn new(identity: RuleIdentity) -> Self {
        let (alerts, restored_alerts, written) = (Arc::default(), Arc::default(), Arc::default());
        Self { identity, alerts, restored_alerts, written, is_unlisted: false, ended: BTreeSet::new() }
    }

    fn changes(&self, rule: usize) -> impl Iterator<Item = Change> {
        let unlisted = self.is_unlisted.then_some(Change::Unlisted { rule, is_unlisted: true });
        let alerts = self.alerts.iter().map(move |(labels, alert)| Change::Alert {
            rule,
            labels: labels.clone(),
            alert: Some(Arc::clone(alert)),
        });
        let restored_alerts = self.restored_alerts.iter().map(move |(labels, alert)| Change::RestoredAlert {
            rule,
            labels: labels.clone(),
            alert: Some(*alert),
        });
        let written = self.written.iter().map(move |series| Change::Written { rule, series: series.clone() });
        let ended = self.ended.iter().map(move |series| Change::Ended { rule, series: series.clone() });
        unlisted.into_iter().chain(alerts).chain(restored_alerts).chain(written).chain(ended)
    }
}

fn put<K: Ord, V>(alerts: &mut BTreeMap<K, V>, key: K, alert: Option<V>) {
    match alert {
        Some(alert) => drop(alerts.insert(key, alert)),
        None => drop(alerts.remove(&key)),
    }
}

impl RuleIdentity {
    pub fn of(group: &Group) -> Vec<Self> {
        group.rules.iter().map(Self::from).collect()
    }

    /// Whether it is the same rule to users, though what it evaluates may have changed.
    pub fn is_same(&self, other: &Self) -> bool {
        (self.is_alerting, &self.name, &self.labels) == (other.is_alerting, &other.name, &other.labels)
    }

    /// For each of the new rules the place of the old one that it goes on with. Equal ones pair up in their order.
    pub fn pair_up(old: &[Self], new: &[Self]) -> Vec<Option<usize>> {
        let mut taken = vec![false; old.len()];
        let mut pair = |rule: &Self| {
            let at = (0..old.len()).find(|at| !taken[*at] && old[*at].is_same(rule))?;
            taken[at] = true;
            Some(at)
        };
        new.iter().map(&mut pair).collect()
    }
}

impl From<&Rule> for RuleIdentity {
    fn from(rule: &Rule) -> Self {
        let labels = rule.labels().into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Self {
            is_alerting: matches!(rule, Rule::Alerting(_)),
            name: rule.name().to_owned(),
            expression: rule.query().to_owned(),
            labels,
        }
    }
}

#[cfg(test)]
mod tests;

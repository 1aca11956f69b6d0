//! The records about rule groups in a partition's Raft log, and the state machine that derives a group's state from
//! them. `docs/format/alert-state.md` describes the encoding.
//!
//! Invariants:
//!
//! - The state depends only on the records, so it is the same on all replicas.
//! - A record is applied only if the record that it follows is the newest (compare-and-swap). If two nodes evaluate a
//!   group at the same time, only one evaluation takes effect.
//! - Changes that span several records take effect together, with the last record.

mod bytes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pharos_model::{LabelSet, TimestampMs};

use super::alert::{Alert, RestoredAlert};
use super::group::{Group, Rule};

pub use bytes::Command;
pub use pharos_model::binary::Malformed;

/// Identifies a tenant's rule group, by names that are the same on all nodes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupKey {
    pub tenant: String,
    pub file: String,
    pub name: String,
}

/// Identifies a record of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordId {
    /// The slot of the evaluation that wrote the record.
    pub slot: TimestampMs,
    /// The previous record's number plus one. A group's first record uses its slot as the number, so that numbers keep
    /// increasing if a group is removed and added again.
    pub number: u64,
}

/// The changes of one evaluation, or a part of them.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    /// The record that this one follows, or `None` if the group has no state yet.
    pub before: Option<RecordId>,
    pub slot: TimestampMs,
    pub part: Part,
    pub changes: Vec<Change>,
}

/// The position of a record among the records of one evaluation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Whole,
    First,
    Middle,
    Last,
}

/// One change to a group's state. Rules are identified by their index in the group's newest list of rules.
#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    /// Starts a new list of rules, which consists of the `Rule` changes that follow.
    Rules,
    /// The next rule of the new list. It inherits the state of the rule with index `from` in the old list.
    Rule { identity: RuleIdentity, from: Option<usize> },
    /// The current state of an alert, or `None` if the alert is removed.
    Alert { rule: usize, labels: LabelSet, alert: Option<Arc<Alert>> },
    /// An alert from before an outage, or `None` if that alert was resumed or has expired.
    RestoredAlert { rule: usize, labels: LabelSet, alert: Option<RestoredAlert> },
    /// A series that a recording rule writes.
    Written { rule: usize, series: LabelSet },
    /// A series that this evaluation marks as stale.
    Ended { rule: usize, series: LabelSet },
    /// Whether a recording rule has too many series to list them.
    Unlisted { rule: usize, is_unlisted: bool },
    /// Whether a series is left over from a removed rule.
    StaleSeries { series: LabelSet, is_stale_series: bool },
    /// An alert of a removed rule that had this expression, or `None` if the alert is removed.
    Orphan { expression: String, labels: LabelSet, alert: Option<Arc<Alert>> },
    /// The group is removed.
    Forgotten,
}

/// The properties by which a rule is recognized across configuration changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleIdentity {
    pub is_alerting: bool,
    pub name: String,
    pub expression: String,
    /// The configured labels, with templates unexpanded.
    pub labels: BTreeMap<String, String>,
}

/// A group's state according to the Raft log. Clones share the large parts.
#[derive(Clone, Debug, PartialEq)]
pub struct ReplicatedGroup {
    /// The newest record.
    pub record_id: RecordId,
    /// The slot of the newest completely committed evaluation, which `rules`, `stale_series` and `orphans` reflect.
    /// `None` before the first.
    pub slot: Option<TimestampMs>,
    /// The changes of a later evaluation whose last record has not arrived, by record. They are at most as large as a
    /// group's whole state.
    pub unfinished: Vec<Arc<Vec<Change>>>,
    pub rules: Vec<ReplicatedRule>,
    pub stale_series: BTreeSet<LabelSet>,
    pub orphans: BTreeMap<(String, LabelSet), Arc<Alert>>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct ReplicatedRule {
    pub identity: RuleIdentity,
    /// The alerts, with the annotations and values from their last change.
    pub alerts: Arc<BTreeMap<LabelSet, Arc<Alert>>>,
    pub restored_alerts: Arc<BTreeMap<LabelSet, RestoredAlert>>,
    /// The series of a recording rule. The series of an alerting rule are derived from its alerts.
    pub written: Arc<BTreeSet<LabelSet>>,
    pub is_unlisted: bool,
    /// The series that the evaluation at the newest slot marked as stale. The node may have died before it wrote the
    /// staleness markers.
    pub ended: BTreeSet<LabelSet>,
}

/// The reason why a record is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RejectReason {
    #[error("another evaluation was written since")]
    Overtaken,
    #[error("a change of rule {0}, which the group does not have")]
    NoRule(usize),
}

/// Returns a group's state after `record`, or `None` if the record removes the group.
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
        // A new evaluation has begun, so the incomplete one was abandoned.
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
    /// Returns the id that the group's newest record has once this record is applied.
    pub fn record_id(&self) -> RecordId {
        let first = || self.slot.max(1).unsigned_abs();
        RecordId { slot: self.slot, number: self.before.map_or_else(first, |before| before.number + 1) }
    }
}

impl ReplicatedGroup {
    /// Applies one change. `old_rules` holds the rules of the previous list whose state no new rule has inherited yet.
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

    /// Returns the changes that rebuild this state from an empty group.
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
        let alerts = Arc::default();
        let restored_alerts = Arc::default();
        let written = Arc::default();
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

    /// Returns whether both are the same rule from a user's point of view. The expression may differ.
    pub fn is_same(&self, other: &Self) -> bool {
        (self.is_alerting, &self.name, &self.labels) == (other.is_alerting, &other.name, &other.labels)
    }

    /// Returns, for each new rule, the index of the old rule whose state it inherits. Of several rules with the same
    /// name and labels, those with an unchanged expression are paired first, and the others in order.
    pub fn pair_up(old: &[Self], new: &[Self]) -> Vec<Option<usize>> {
        let mut taken = vec![false; old.len()];
        let mut from = vec![None; new.len()];
        for matches in [Self::eq, Self::is_same] {
            for (rule, from) in new.iter().zip(&mut from).filter(|(_, from)| from.is_none()) {
                *from = (0..old.len()).find(|at| !taken[*at] && matches(&old[*at], rule));
                from.iter().for_each(|at| taken[*at] = true);
            }
        }
        from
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

//! What the log does not say yet about a group: the changes that an evaluation writes.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pharos_model::{LabelSet, TimestampMs};

use super::alert::{Alert, Alerts, RestoredAlert};
use super::record::{Change, Part, Record, RecordId, ReplicatedGroup, ReplicatedRule, RuleIdentity};
use super::state::GroupState;

/// Series that the log lists of a group's recording rules, including those that end. A new leader finds the series of other rules in the
/// store. As many are listed of former rules.
const LISTED_SERIES_MAX: usize = 10_000;
/// Bytes of labels that a listed series may have.
const LISTED_LABELS_BYTES_MAX: usize = 1 << 10;
/// Bytes of changes in one record. A command of a partition may have 1 MiB.
pub(crate) const RECORD_BYTES_MAX: usize = 900 << 10;

/// A change that no record can carry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("what the group is like takes a change of {bytes} bytes, the limit is {max}")]
pub(crate) struct TooLarge {
    bytes: usize,
    max: usize,
}

/// The series that a rule has as of now, and those that end by that.
pub(crate) struct CurrentSeries<'a> {
    pub(crate) written: &'a BTreeSet<LabelSet>,
    pub(crate) ended: Vec<LabelSet>,
}

/// What changed since the newest record. `evaluated` has the series of the rules that were evaluated, by their places.
pub(crate) fn changes(
    replicated: Option<&ReplicatedGroup>,
    rules: &[RuleIdentity],
    state: &GroupState,
    evaluated: &BTreeMap<usize, CurrentSeries<'_>>,
) -> Vec<Change> {
    let (no_series, no_orphans) = (BTreeSet::new(), BTreeMap::new());
    let stale_series = replicated.map_or(&no_series, |replicated| &replicated.stale_series);
    let orphans = replicated.map_or(&no_orphans, |replicated| &replicated.orphans);
    let listed_stale_series = listed(&state.stale_series);
    let mut changes: Vec<Change> = added(stale_series, &listed_stale_series)
        .map(|(series, is_stale_series)| Change::StaleSeries { series: series.clone(), is_stale_series })
        .collect();
    changes.extend(alert_changes(orphans, &state.orphans).map(|((expression, labels), alert)| Change::Orphan {
        expression: expression.clone(),
        labels: labels.clone(),
        alert,
    }));
    let old: Vec<RuleIdentity> = replicated
        .map_or_else(Vec::new, |replicated| replicated.rules.iter().map(|rule| rule.identity.clone()).collect());
    let from = RuleIdentity::pair_up(&old, rules);
    if old != rules {
        changes.push(Change::Rules);
        changes
            .extend(rules.iter().zip(&from).map(|(rule, from)| Change::Rule { identity: rule.clone(), from: *from }));
    }
    let replicated_rule = |at: usize| from[at].and_then(|from| replicated?.rules.get(from));
    let in_log: usize = (0..rules.len()).filter_map(replicated_rule).map(listed_series).sum();
    let mut capacity = LISTED_SERIES_MAX.saturating_sub(in_log);
    for (at, rule) in state.rules.iter().enumerate() {
        let replicated = replicated_rule(at);
        let no_alerts = BTreeMap::new();
        let alerts = replicated.map_or(&no_alerts, |replicated| &*replicated.alerts);
        let of_alerts = alert_changes(alerts, &rule.alerts);
        changes.extend(of_alerts.map(|(labels, alert)| Change::Alert { rule: at, labels: labels.clone(), alert }));
        changes.extend(restored_changes(at, replicated, &rule.restored_alerts));
        // A rule that the log does not know yet may have series all the same, from before the log was in force.
        let from_before = CurrentSeries { written: &rule.written, ended: Vec::new() };
        if let Some(series) = evaluated.get(&at).or(replicated.is_none().then_some(&from_before)) {
            if rules[at].is_alerting {
                changes.extend(series.ended.iter().map(|series| Change::Ended { rule: at, series: series.clone() }));
            } else {
                changes.extend(series_changes(at, replicated, series, &mut capacity));
            }
        }
    }
    changes
}

fn restored_changes(
    rule: usize,
    replicated: Option<&ReplicatedRule>,
    new: &BTreeMap<LabelSet, RestoredAlert>,
) -> Vec<Change> {
    let nothing = BTreeMap::new();
    let old = replicated.map_or(&nothing, |replicated| &*replicated.restored_alerts);
    let changed = new.iter().filter(|(labels, alert)| old.get(*labels) != Some(*alert));
    let changed = changed.map(|(labels, alert)| (labels, Some(*alert)));
    let gone = old.keys().filter(|labels| !new.contains_key(*labels)).map(|labels| (labels, None));
    let change = |(labels, alert): (&LabelSet, _)| Change::RestoredAlert { rule, labels: labels.clone(), alert };
    changed.chain(gone).map(change).collect()
}

/// Of a recording rule. `capacity` is how many more series the log may list.
fn series_changes(
    rule: usize,
    replicated: Option<&ReplicatedRule>,
    now: &CurrentSeries<'_>,
    capacity: &mut usize,
) -> Vec<Change> {
    let nothing = BTreeSet::new();
    let written = replicated.map_or(&nothing, |replicated| &*replicated.written);
    let ended: BTreeSet<&LabelSet> = now.ended.iter().chain(written.difference(now.written)).collect();
    *capacity += replicated.map_or(0, listed_series);
    let can_be_listed = now.written.iter().chain(ended.iter().copied()).all(has_short_labels);
    let left = capacity.checked_sub(now.written.len() + ended.len()).filter(|_| can_be_listed);
    let (was_unlisted, is_unlisted) = (replicated.is_some_and(|replicated| replicated.is_unlisted), left.is_none());
    let switch = (was_unlisted != is_unlisted).then_some(Change::Unlisted { rule, is_unlisted });
    let Some(left) = left else { return switch.into_iter().collect() };
    *capacity = left;
    let ended = ended.into_iter().map(|series| Change::Ended { rule, series: series.clone() });
    let begun = now.written.difference(written).map(|series| Change::Written { rule, series: series.clone() });
    switch.into_iter().chain(ended).chain(begun).collect()
}

/// How many series the log has of a recording rule.
fn listed_series(replicated: &ReplicatedRule) -> usize {
    if replicated.identity.is_alerting { 0 } else { replicated.written.len() + replicated.ended.len() }
}

fn has_short_labels(series: &LabelSet) -> bool {
    series.as_bytes().len() <= LISTED_LABELS_BYTES_MAX
}

/// Those series of former rules that the log lists: the same ones each time.
fn listed(stale_series: &BTreeSet<LabelSet>) -> Cow<'_, BTreeSet<LabelSet>> {
    if stale_series.len() <= LISTED_SERIES_MAX && stale_series.iter().all(has_short_labels) {
        return Cow::Borrowed(stale_series);
    }
    let short = stale_series.iter().filter(|series| has_short_labels(series));
    Cow::Owned(short.take(LISTED_SERIES_MAX).cloned().collect())
}

/// What is in one set alone, and whether in the new one.
fn added<'a>(old: &'a BTreeSet<LabelSet>, new: &'a BTreeSet<LabelSet>) -> impl Iterator<Item = (&'a LabelSet, bool)> {
    new.difference(old).map(|series| (series, true)).chain(old.difference(new).map(|series| (series, false)))
}

/// Alerts whose state or times are others. What only an evaluation says of them (value, annotations) changes all the time.
fn alert_changes<'a, K: Ord>(
    old: &'a BTreeMap<K, Arc<Alert>>,
    new: &'a BTreeMap<K, Alert>,
) -> impl Iterator<Item = (&'a K, Option<Arc<Alert>>)> {
    let is_known = |key: &K, alert: &Alert| old.get(key).is_some_and(|old| old.is_as_far_as(alert));
    let changed = new.iter().filter(move |(key, alert)| !is_known(key, alert));
    let changed = changed.map(|(key, alert)| (key, Some(Arc::new(alert.clone()))));
    changed.chain(old.keys().filter(|key| !new.contains_key(key)).map(|key| (key, None)))
}

/// The records that carry changes, of at most `max` bytes, one after the other. Without changes there is one: the slot alone.
pub(crate) fn records(
    before: Option<RecordId>,
    slot: TimestampMs,
    changes: Vec<Change>,
    max: usize,
) -> Result<Vec<Record>, TooLarge> {
    let mut records = vec![Record { before, slot, part: Part::Whole, changes: Vec::new() }];
    let mut filled = 0;
    for change in changes {
        let bytes = change.bytes();
        if bytes > max {
            return Err(TooLarge { bytes, max });
        }
        if filled + bytes > max {
            let before = records.last().map(Record::record_id);
            records.push(Record { before, slot, part: Part::Middle, changes: Vec::new() });
            filled = 0;
        }
        filled += bytes;
        records.last_mut().expect("there is one from the start").changes.push(change);
    }
    if let [first, .., last] = &mut records[..] {
        (first.part, last.part) = (Part::First, Part::Last);
    }
    Ok(records)
}

/// The alerts that the log has of a rule.
pub(crate) fn alerts(replicated: &ReplicatedRule) -> Alerts {
    replicated.alerts.iter().map(|(labels, alert)| (labels.clone(), (**alert).clone())).collect()
}

#[cfg(test)]
mod tests;

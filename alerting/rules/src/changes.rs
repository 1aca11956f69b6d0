//! Computation of the changes that an evaluation must write to the Raft log, as the difference between a group's
//! current and replicated state.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pharos_model::{LabelSet, TimestampMs};

use super::alert::{Alert, Alerts, RestoredAlert};
use super::record::{Change, Part, Record, RecordId, ReplicatedGroup, ReplicatedRule, RuleIdentity};
use super::state::GroupState;

/// Maximum number of series that the Raft log lists for a group's recording rules, including series that are being
/// marked stale. A new leader finds the series of unlisted rules in storage. The same limit applies separately to the
/// series of removed rules.
const LISTED_SERIES_MAX: usize = 10_000;
/// Maximum size of the labels of a listed series.
const LISTED_LABELS_BYTES_MAX: usize = 1 << 10;
/// Maximum size of the changes in one record. A partition's command may have at most 1 MiB.
pub(crate) const RECORD_BYTES_MAX: usize = 900 << 10;

/// A change that is too large for any record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a change to the group's state has {bytes} bytes, the limit is {max}")]
pub(crate) struct TooLarge {
    bytes: usize,
    max: usize,
}

/// The series that a rule currently writes, and those that this evaluation marks stale.
pub(crate) struct CurrentSeries<'a> {
    pub(crate) written: &'a BTreeSet<LabelSet>,
    pub(crate) ended: Vec<LabelSet>,
}

/// Returns the changes since the newest record. `evaluated` holds the series of the rules that were evaluated, by rule
/// index.
pub(crate) fn changes(
    replicated: Option<&ReplicatedGroup>,
    rules: &[RuleIdentity],
    state: &GroupState,
    evaluated: &BTreeMap<usize, CurrentSeries<'_>>,
) -> Vec<Change> {
    let no_series = BTreeSet::new();
    let no_orphans = BTreeMap::new();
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

        // A rule that is not in the Raft log yet may already have series, from before the state was replicated.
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

/// Returns the changes to a recording rule's series. `capacity` is the number of additional series that may still be
/// listed.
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

    let was_unlisted = replicated.is_some_and(|replicated| replicated.is_unlisted);
    let is_unlisted = left.is_none();
    let switch = (was_unlisted != is_unlisted).then_some(Change::Unlisted { rule, is_unlisted });
    let Some(left) = left else { return switch.into_iter().collect() };
    *capacity = left;

    let ended = ended.into_iter().map(|series| Change::Ended { rule, series: series.clone() });
    let begun = now.written.difference(written).map(|series| Change::Written { rule, series: series.clone() });
    switch.into_iter().chain(ended).chain(begun).collect()
}

/// Returns the number of series that the Raft log lists for a recording rule.
fn listed_series(replicated: &ReplicatedRule) -> usize {
    if replicated.identity.is_alerting { 0 } else { replicated.written.len() + replicated.ended.len() }
}

fn has_short_labels(series: &LabelSet) -> bool {
    series.as_bytes().len() <= LISTED_LABELS_BYTES_MAX
}

/// Returns whether the Raft log has room for all of these series of removed rules.
pub(crate) fn are_all_listed(stale_series: &BTreeSet<LabelSet>) -> bool {
    stale_series.len() <= LISTED_SERIES_MAX && stale_series.iter().all(has_short_labels)
}

/// Returns the series of removed rules that are listed in the Raft log. The selection is deterministic.
fn listed(stale_series: &BTreeSet<LabelSet>) -> Cow<'_, BTreeSet<LabelSet>> {
    if are_all_listed(stale_series) {
        return Cow::Borrowed(stale_series);
    }
    let short = stale_series.iter().filter(|series| has_short_labels(series));
    Cow::Owned(short.take(LISTED_SERIES_MAX).cloned().collect())
}

/// Returns the series that are in only one of the sets, each with whether it is in `new`.
fn added<'a>(old: &'a BTreeSet<LabelSet>, new: &'a BTreeSet<LabelSet>) -> impl Iterator<Item = (&'a LabelSet, bool)> {
    new.difference(old).map(|series| (series, true)).chain(old.difference(new).map(|series| (series, false)))
}

/// Returns the alerts that were added or removed, or whose state or times changed. Values and annotations are ignored,
/// because they change with every evaluation.
fn alert_changes<'a, K: Ord>(
    old: &'a BTreeMap<K, Arc<Alert>>,
    new: &'a BTreeMap<K, Alert>,
) -> impl Iterator<Item = (&'a K, Option<Arc<Alert>>)> {
    let is_known = |key: &K, alert: &Alert| old.get(key).is_some_and(|old| old.has_same_state_and_times(alert));
    let changed = new.iter().filter(move |(key, alert)| !is_known(key, alert));
    let changed = changed.map(|(key, alert)| (key, Some(Arc::new(alert.clone()))));
    changed.chain(old.keys().filter(|key| !new.contains_key(key)).map(|key| (key, None)))
}

/// Splits `changes` into consecutive records of at most `max` bytes. Without changes, the result is one record that
/// carries only the slot.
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

/// Returns a rule's alerts from its replicated state.
pub(crate) fn alerts(replicated: &ReplicatedRule) -> Alerts {
    replicated.alerts.iter().map(|(labels, alert)| (labels.clone(), (**alert).clone())).collect()
}

#[cfg(test)]
mod tests;

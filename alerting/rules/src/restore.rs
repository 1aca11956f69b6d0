//! Restoring a group's state from the series that it wrote. This is used after a node failure or restart, and after
//! migrating from a Prometheus whose samples were imported.

mod authorship;
pub(crate) mod takeover;

use std::collections::BTreeSet;
use std::sync::Arc;

use pharos_model::labels::METRIC_NAME;
use pharos_model::matcher::{MatchOp, Matcher};
use pharos_model::{LabelSet, TimeRange, TimestampMs};

use super::alert::{
    ALERT_NAME, ALERTS, ALERTS_FOR_STATE, Alert, AlertState, Alerts, RestoredAlert, fixed_labels, identity_of_series,
};
use super::configured_group::ConfiguredGroup;
use super::group::{AlertingRule, Group, RecordingRule, Rule};
use super::record::{ReplicatedGroup, RuleIdentity};
use super::slot::Slots;
use super::state::GroupState;
use super::store::{NewSample, Store};
use pharos_model::vector::Point;

/// Maximum gap between evaluations that does not count as an outage. Within it, queries still see the earlier samples.
const PAUSE_MAX_MS: i64 = 5 * 60 * 1000;
/// The number of intervals after an outage within which an evaluation must return an alert for it to be resumed.
/// Targets need this time to be scraped again.
pub(crate) const RESUME_INTERVALS: i64 = 3;
/// Maximum number of rule names in one selector, because the size of a regular expression is limited.
const NAMES_MAX: usize = 256;

/// Settings for resuming alerts after an outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutageOptions {
    /// `--rules.alert.for-outage-tolerance`: after a longer outage, alerts start over.
    pub tolerance_ms: i64,
    /// `--rules.alert.for-grace-period`: an alert that was pending stays pending for at least this long. It starts over
    /// if its `for` is shorter.
    pub grace_ms: i64,
}

/// Returns the longest gap between a group's evaluations that does not count as an outage.
pub(crate) fn pause_max(interval_ms: i64) -> i64 {
    PAUSE_MAX_MS.max(2 * interval_ms)
}

/// Reconstructs the state of a group after its last evaluation on any node, as far as its series allow.
///
/// A series that is not `listed` in the Raft log counts only if a rule returns it, because the group would mark it stale.
/// An emergency evaluation has no log, and stores no marker.
pub async fn restore(
    configured: &ConfiguredGroup,
    store: &dyn Store,
    now: TimestampMs,
    outage: OutageOptions,
    listed: Option<&BTreeSet<LabelSet>>,
) -> Result<GroupState, String> {
    let mut restorer = Restorer::new(configured, now, outage);
    let recorded = restorer.newest(store, false, restorer.pause_max()).await?;
    let of_alerts = restorer.newest(store, true, outage.tolerance_ms.max(restorer.pause_max())).await?;
    if let Some(listed) = listed {
        let needs_proof = |sample: &&NewSample| restorer.goes_on(sample) && !listed.contains(&sample.labels);
        let unlisted: Vec<&NewSample> = recorded.iter().chain(&of_alerts).filter(needs_proof).collect();
        restorer.unproven = authorship::unproven(&configured.group, store, unlisted).await;
    }

    let mut state = restorer.state(recorded, of_alerts);
    if state.slot.is_none()
        && let Err(error) = restorer.resume_abandoned(store, &mut state).await
    {
        tracing::warn!(group = configured.group.name, err = error, "The alerts of a Prometheus cannot be resumed");
    }
    Ok(state)
}

/// Looks up the alerts that the rules which were added to a group had in other groups. Each is resumed if its rule
/// returns it again.
pub(crate) async fn restore_added_rules(
    configured: &ConfiguredGroup,
    store: &dyn Store,
    now: TimestampMs,
    outage: OutageOptions,
    state: &mut GroupState,
) -> Result<(), String> {
    let is_added = |at: &usize| std::mem::take(&mut state.rules[*at].is_added);
    let added: Vec<usize> = (0..configured.group.rules.len()).filter(is_added).collect();
    let rules = added.iter().map(|at| configured.group.rules[*at].clone()).collect();
    let configured = &ConfiguredGroup { group: Group { rules, ..configured.group.clone() }, ..configured.clone() };

    let restorer = Restorer::new(configured, now, outage);
    let samples = restorer.newest(store, true, outage.tolerance_ms.max(restorer.pause_max())).await?;

    for (at, restored) in added.into_iter().zip(restorer.state(Vec::new(), samples).rules) {
        let until = now + RESUME_INTERVALS * configured.interval_ms;
        let active = restored
            .alerts
            .iter()
            .map(|(labels, it)| (labels.clone(), RestoredAlert { active_at: it.active_at, until }));
        state.rules[at].restored_alerts.extend(active.chain(restored.restored_alerts));
    }
    Ok(())
}

/// Looks up the series that the Raft log does not list, of the rules that were removed since its last record.
pub(crate) async fn series_of_removed_rules(
    configured: &ConfiguredGroup,
    replicated: &ReplicatedGroup,
    store: &dyn Store,
    now: TimestampMs,
    outage: OutageOptions,
) -> Result<BTreeSet<LabelSet>, String> {
    let current = RuleIdentity::of(&configured.group);
    let unlisted = replicated.rules.iter().filter(|rule| rule.is_unlisted).map(|rule| &rule.identity);
    let removed = unlisted.filter(|rule| !current.iter().any(|other| other.is_same(rule))).cloned();
    let rules = removed.map(|RuleIdentity { name, expression, labels, .. }| {
        Rule::Recording(RecordingRule {
            name,
            query: expression.clone(),
            source: expression,
            labels,
            metadata: None,
            deduction: None,
        })
    });
    let group = Group { rules: rules.collect(), ..configured.group.clone() };
    let configured = ConfiguredGroup { group, ..configured.clone() };
    Ok(restore(&configured, store, now, outage, Some(&BTreeSet::new())).await?.open_series())
}

struct Restorer<'a> {
    configured: &'a ConfiguredGroup,
    slots: Slots,
    now: TimestampMs,
    outage: OutageOptions,
    /// The series at the group's slots that another server may have written.
    unproven: BTreeSet<LabelSet>,
}

impl<'a> Restorer<'a> {
    fn new(configured: &'a ConfiguredGroup, now: TimestampMs, outage: OutageOptions) -> Self {
        Self { configured, slots: configured.slots(), now, outage, unproven: BTreeSet::new() }
    }

    fn pause_max(&self) -> i64 {
        pause_max(self.configured.interval_ms)
    }

    /// Returns the time until which an evaluation must return an alert for it to be resumed.
    fn resume_deadline(&self) -> TimestampMs {
        self.now + RESUME_INTERVALS * self.configured.interval_ms
    }

    /// The same for an alert that another writer last evaluated at `down_at`. If the scrapes have moved here too, its
    /// expression may need several of them, however short the interval of its group is.
    fn takeover_deadline(&self, rule: &AlertingRule, active_at: TimestampMs, down_at: TimestampMs) -> TimestampMs {
        // A pending alert that waited as long could fire without having been active for its `for`.
        let was_firing = active_at + rule.hold_ms <= down_at;
        if was_firing { self.resume_deadline().max(self.now + self.pause_max()) } else { self.resume_deadline() }
    }

    /// Returns the newest sample of each series that the group's alerting rules (`of_alerts`) or recording rules may
    /// have written within the last `back` milliseconds.
    async fn newest(&self, store: &dyn Store, of_alerts: bool, back: i64) -> Result<Vec<NewSample>, String> {
        let rules = self.configured.group.rules.iter().filter(|rule| matches!(rule, Rule::Alerting(_)) == of_alerts);
        let names: BTreeSet<&str> = rules.map(Rule::name).collect();
        let names: Vec<String> = names.into_iter().map(escaped).collect();
        let any = |label: &str, pattern: &str| Matcher::new(MatchOp::Regex, label, pattern).map_err(|e| e.to_string());
        let range = TimeRange::new(self.configured.group.samples_at(self.now - back), self.now);
        let mut newest = Vec::new();
        for names in names.chunks(NAMES_MAX) {
            let names = names.join("|");
            let matchers = match of_alerts {
                true => vec![any(METRIC_NAME, &format!("{ALERTS}|{ALERTS_FOR_STATE}"))?, any(ALERT_NAME, &names)?],
                false => vec![any(METRIC_NAME, &names)?],
            };
            newest.extend(store.newest(matchers, range).await?);
        }
        Ok(newest)
    }

    /// Resumes the alerts that were active when a Prometheus, which writes its series here, gave up their rules.
    async fn resume_abandoned(&self, store: &dyn Store, state: &mut GroupState) -> Result<(), String> {
        let group = &self.configured.group;
        let held = group.rules.iter().filter(|rule| matches!(rule, Rule::Alerting(rule) if rule.hold_ms > 0));
        let names: Vec<String> = held.map(Rule::name).map(escaped).collect();
        let any = |label: &str, pattern: &str| Matcher::new(MatchOp::Regex, label, pattern).map_err(|e| e.to_string());
        let range =
            TimeRange::new(group.samples_at(self.now - self.pause_max() - self.configured.interval_ms), self.now);
        for names in names.chunks(NAMES_MAX) {
            let matchers = vec![any(METRIC_NAME, ALERTS_FOR_STATE)?, any(ALERT_NAME, &names.join("|"))?];
            for sample in store.abandoned(matchers, range).await? {
                self.add_abandoned(state, &sample);
            }
        }
        Ok(())
    }

    /// Adds the alert of a last sample of `ALERTS_FOR_STATE` to `state`, unless this group wrote the sample.
    fn add_abandoned(&self, state: &mut GroupState, sample: &NewSample) {
        let group = &self.configured.group;
        let down_at = self.slot_of(sample);
        let Point::Float(since) = &sample.point else { return };
        if self.slots.newest(down_at) == down_at {
            return;
        }
        let labels = sample.labels.without(METRIC_NAME);
        let active_at = (*since as i64).clamp(0, self.now / 1000) * 1000;
        for at in writers(group, &sample.labels) {
            let Rule::Alerting(rule) = &group.rules[at] else { continue };
            let until = self.takeover_deadline(rule, active_at, down_at);
            state.rules[at].restored_alerts.insert(labels.clone(), RestoredAlert { active_at, until });
        }
    }

    fn state(&self, recorded: Vec<NewSample>, of_alerts: Vec<NewSample>) -> GroupState {
        let group = &self.configured.group;
        let mut state = GroupState::new(group);
        let mut written = vec![BTreeSet::new(); group.rules.len()];
        for sample in recorded.iter().chain(&of_alerts).filter(|sample| self.goes_on(sample)) {
            let writers: Vec<usize> = writers(group, &sample.labels).collect();
            // If several rules may have written the series, it is marked stale unless one of them writes it again.
            match writers[..] {
                [] => continue,
                [only] => drop(written[only].insert(sample.labels.clone())),
                _ => drop(state.stale_series.insert(sample.labels.clone())),
            }
            state.slot = state.slot.max(Some(self.slot_of(sample)));
        }

        let alerts = self.alerts(&mut state, &of_alerts);
        for ((rule, written), alerts) in state.rules.iter_mut().zip(written).zip(alerts) {
            (rule.written, rule.alerts) = (Arc::new(written), Arc::new(alerts));
        }

        state.lacks_alerts = state.slot.is_none();
        state
    }

    /// Returns whether a sample is recent and was written by this group.
    fn goes_on(&self, sample: &NewSample) -> bool {
        let slot = self.slot_of(sample);
        self.slots.newest(slot) == slot
            && self.now - slot <= self.pause_max()
            && !self.unproven.contains(&sample.labels)
    }

    fn slot_of(&self, sample: &NewSample) -> TimestampMs {
        sample.ts + self.configured.group.query_offset_ms.unwrap_or(0)
    }

    /// Returns the alerts that continue, by rule. Alerts from before an outage, and alerts that could belong to several
    /// rules, are added to `state` as restored alerts instead.
    fn alerts(&self, state: &mut GroupState, samples: &[NewSample]) -> Vec<Alerts> {
        let group = &self.configured.group;
        let of_series = |sample: &NewSample| identity_of_series(&sample.labels);
        let firing: BTreeSet<LabelSet> = samples
            .iter()
            .filter(|sample| self.goes_on(sample))
            .filter_map(|sample| of_series(sample).and_then(|(labels, fires)| fires.then_some(labels)))
            .collect();

        let mut alerts = vec![Alerts::new(); group.rules.len()];
        for sample in samples.iter().filter(|sample| sample.labels.metric_name() == Some(ALERTS_FOR_STATE)) {
            let (Some((identity, _)), Point::Float(since)) = (of_series(sample), &sample.point) else { continue };
            // Unlike `ALERTS`, this series keeps an alert's own label `alertstate`.
            let labels = sample.labels.without(METRIC_NAME);
            let down_at = self.slot_of(sample);
            let goes_on = self.goes_on(sample);
            // A Prometheus, or another group from which the rule has moved, has other slots.
            let is_foreign = self.slots.newest(down_at) != down_at;
            let active_at = if is_foreign { *since as i64 * 1000 } else { self.active_at(*since) };

            let writers: Vec<usize> = writers(group, &sample.labels).collect();
            for &at in &writers {
                let Rule::Alerting(rule) = &group.rules[at] else { continue };
                if goes_on && writers.len() == 1 {
                    alerts[at].insert(labels.clone(), self.alert(rule, active_at, firing.contains(&identity)));
                    continue;
                }

                let active_at = if self.now - down_at <= self.pause_max() {
                    Some(active_at)
                } else {
                    after_outage(rule, active_at, down_at, self.now, self.outage)
                };
                if let Some(active_at) = active_at {
                    let until = if is_foreign {
                        self.takeover_deadline(rule, active_at, down_at)
                    } else {
                        self.resume_deadline()
                    };
                    state.rules[at].restored_alerts.insert(labels.clone(), RestoredAlert { active_at, until });
                }
            }
        }

        alerts
    }

    /// Converts a value of `ALERTS_FOR_STATE`, which has whole seconds, to the slot within that second if there is one.
    fn active_at(&self, seconds: f64) -> TimestampMs {
        let second = seconds as i64 * 1000;
        self.slots.newest(second + 999).max(second)
    }

    fn alert(&self, rule: &AlertingRule, active_at: TimestampMs, fires: bool) -> Alert {
        // The alert fired at the first slot at which it had been active for long enough.
        let fired_at = || self.slots.next(active_at + rule.hold_ms - 1);
        let state = if fires { AlertState::Firing } else { AlertState::Pending };
        Alert { state, fired_at: fires.then(fired_at), ..Alert::pending_since(active_at) }
    }
}

/// Escapes `text` for use as a literal in a regular expression.
fn escaped(text: &str) -> String {
    let escaped = |c: char| if c.is_ascii_punctuation() && c != '_' { vec!['\\', c] } else { vec![c] };
    text.chars().flat_map(escaped).collect()
}

/// Returns the indexes of the rules that may have written `series`.
pub(crate) fn writers<'a>(group: &'a Group, series: &'a LabelSet) -> impl Iterator<Item = usize> + 'a {
    let is_of_alert = matches!(series.metric_name(), Some(ALERTS | ALERTS_FOR_STATE));
    let writes = move |rule: &Rule| match rule {
        Rule::Recording(rule) => {
            let has = |(name, value): (&String, &String)| series.get_or_empty(name) == value;
            series.metric_name() == Some(&rule.name) && rule.labels.iter().all(has)
        }
        Rule::Alerting(rule) => {
            is_of_alert && fixed_labels(rule).all(|(name, value)| series.get_or_empty(name) == value)
        }
    };
    group.rules.iter().enumerate().filter(move |(_, rule)| writes(rule)).map(|(at, _)| at)
}

/// Returns the `active_at` with which an alert resumes after an outage, or `None` if it starts over.
pub(crate) fn after_outage(
    rule: &AlertingRule,
    active_at: TimestampMs,
    down_at: TimestampMs,
    now: TimestampMs,
    outage: OutageOptions,
) -> Option<TimestampMs> {
    if now - down_at > outage.tolerance_ms {
        return None;
    }
    match rule.hold_ms - (down_at - active_at) {
        // The alert was already firing.
        ..=0 => Some(active_at),
        _ if rule.hold_ms < outage.grace_ms => None,
        left if left < outage.grace_ms => Some(now + outage.grace_ms - rule.hold_ms),
        // The outage does not count towards `for`.
        _ => Some(active_at + now - down_at),
    }
}

#[cfg(test)]
mod tests;

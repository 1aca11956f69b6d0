//! The store of all alerts that a node knows. Posted alerts arrive individually. The alerts of a rule group arrive as a
//! complete set with the evaluation that produced them, and the newest set wins.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use pharos_model::{LabelSet, TimestampMs};
use serde::{Deserialize, Serialize};

use super::changes::Changes;
pub use super::limits::{LimitReached, Limits};
use super::limits::{Usage, bytes_of};
use super::merge::{is_renewal, merge, reported_while_firing};
use super::{Alert, AsOf, End};

/// How long a resolved posted alert is remembered, so that nodes which missed the resolution can still fetch it.
pub(crate) const RESOLVED_RETENTION_MS: i64 = 15 * 60 * 1000;
/// How long a resolved posted alert is remembered while any node is down. That node may return with the alert still
/// firing on its disk.
pub(crate) const RESOLVED_RETENTION_NODE_DOWN_MS: i64 = 24 * 3600 * 1000;
const ALERT_NAME: &str = "alertname";

/// All known alerts. Several sources may report the same labels, and the alert then fires as long as any of them
/// reports it as firing.
#[derive(Debug, Default)]
pub struct Store {
    /// Indexed by alert name, for the per-name limit, then hashed by labels, for frequent lookups. Every entry has at
    /// least one source.
    alerts: ByName,
    /// The most recently received alerts of each rule group.
    rule_groups: BTreeMap<Arc<str>, RuleGroupAlerts>,
    changes: Changes,
    limits: Limits,
    usage: Usage,
}

type ByName = BTreeMap<String, HashMap<LabelSet, Sources>>;

/// The reports of one alert, by source.
#[derive(Debug, Default)]
struct Sources {
    posted: Option<Posted>,
    of_rules: Vec<RuleAlert>,
}

/// The state of an alert that a client posted.
#[derive(Debug)]
struct Posted {
    versioned: VersionedAlert,
    /// The sequence number of the alert's latest change.
    change: u64,
}

#[derive(Debug)]
struct RuleAlert {
    group: Arc<str>,
    alert: Arc<Alert>,
}

/// A posted alert with its version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionedAlert {
    /// If two nodes disagree, the higher version wins. A node that learns that the alert started or was resolved sets a
    /// version that is higher than the one it knows, and at least its clock's time. Using the clock lets the version
    /// win on nodes that have seen more transitions, too.
    pub version: u64,
    pub alert: Arc<Alert>,
}

/// The evaluation from which a rule group's alerts come, which orders reports by age. See
/// [`pharos_alerting::notifier::AlertBatch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AsOfEvaluation {
    #[serde(default, skip_serializing_if = "is_unknown")]
    pub record: u64,
    pub slot: TimestampMs,
}

/// Returns whether the record number is unset, as for a group that has no record yet.
fn is_unknown(record: &u64) -> bool {
    *record == 0
}

/// All alerts of a rule group.
#[derive(Clone, Debug, PartialEq)]
pub struct RuleGroupAlerts {
    pub as_of: AsOfEvaluation,
    /// The [`super::digest`] of the alerts, as computed by their sender.
    pub digest: Option<u64>,
    pub alerts: Arc<[Arc<Alert>]>,
}

/// The result of applying a report that a rule group's alerts are unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DigestMatch {
    Yes,
    /// The store already has this evaluation or a newer one.
    Outdated,
    /// The store has different alerts for the group, or none.
    Unknown,
}

impl Store {
    pub fn new(limits: Limits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// Applies an alert that a client posted, and returns the alert's resulting state.
    pub fn post(&mut self, alert: Alert, as_of: AsOf) -> Result<VersionedAlert, LimitReached> {
        let known = self.alerts.get_mut(alert.labels.get_or_empty(ALERT_NAME)).and_then(|it| it.get_mut(&alert.labels));
        let clock = u64::try_from(as_of.now).unwrap_or_default();
        let Some(Posted { versioned, change }) = known.and_then(|sources| sources.posted.as_mut()) else {
            self.check_limit(&alert, as_of)?;
            return Ok(self.put(VersionedAlert { version: clock.max(1), alert: Arc::new(alert) }, true));
        };

        let known = &versioned.alert;
        // A new report is always newer than the stored one, even if the node that accepted the stored one had a clock
        // that was ahead.
        let alert = Alert { updated_at: alert.updated_at.max(known.updated_at), ..alert };
        let alert = if known.fires(as_of) { reported_while_firing(alert, known) } else { Some(alert) };
        // The report resolves a firing period that ended before the current one began.
        let Some(alert) = alert else { return Ok(versioned.clone()) };

        let mut merged = merge(known, &alert).sharing(known);
        // A known alert must still be renewed and resolved at the limit, so only its longer texts are dropped.
        if self.usage.check_room(bytes_of(&merged).saturating_sub(bytes_of(known)), self.limits).is_err() {
            (merged.annotations, merged.generator_url) = (known.annotations.clone(), known.generator_url.clone());
        }
        self.usage.replace(Some(known), Some(&merged));

        // A later start is also a transition: a resolved alert may have fired and been resolved again without this node
        // seeing it fire.
        let is_transition = known.fires(as_of) != merged.fires(as_of) || merged.starts_at > known.starts_at;
        if !is_renewal(known, &merged, as_of) {
            *change = self.changes.record_change(&merged.labels, Some(*change));
        }

        let version = if is_transition { (versioned.version + 1).max(clock) } else { versioned.version };
        *versioned = VersionedAlert { version, alert: Arc::new(merged) };
        Ok(versioned.clone())
    }

    /// Applies another node's state of a posted alert if it is newer, and returns the stored alert in that case.
    pub fn merge_posted(&mut self, versioned: VersionedAlert, as_of: AsOf) -> Option<Arc<Alert>> {
        let known = self.versioned(&versioned.alert.labels);
        let is_news = match &known {
            Some(known) if !versioned.replaces(known) => return None,
            Some(known) => !is_renewal(&known.alert, &versioned.alert, as_of),
            None if is_outdated(&versioned.alert, as_of, RESOLVED_RETENTION_NODE_DOWN_MS) => return None,
            None => true,
        };
        Some(self.put(versioned, is_news).alert)
    }

    /// Like [`Self::merge_posted`], for an alert that a restart has renewed. The other node's state also wins if it has the
    /// same report, because that node knows when the alert really ends.
    pub fn confirm_posted(&mut self, versioned: VersionedAlert) -> Option<Arc<Alert>> {
        let is_behind = self.versioned(&versioned.alert.labels).is_some_and(|own| own.replaces(&versioned));
        (!is_behind).then(|| self.put(versioned, true).alert)
    }

    fn put(&mut self, VersionedAlert { version, alert }: VersionedAlert, is_news: bool) -> VersionedAlert {
        let named = named(&mut self.alerts, &alert.labels);
        // Alerts with the same name usually come from the same expression, so they can share strings.
        let like = named.get(&alert.labels).or_else(|| named.values().next()).and_then(|it| it.alerts().next());
        let alert = match like {
            Some(like) => Arc::new(Arc::unwrap_or_clone(alert).sharing(like)),
            None => alert,
        };
        let sources = named.entry(alert.labels.clone()).or_default();
        let change = match sources.posted.as_ref().map(|posted| posted.change) {
            Some(last) if !is_news => last,
            last => self.changes.record_change(&alert.labels, last),
        };
        self.usage.replace(sources.versioned().map(|known| &*known.alert), Some(&alert));
        let versioned = VersionedAlert { version, alert };
        sources.posted = Some(Posted { versioned: versioned.clone(), change });
        versioned
    }

    /// Replaces the firing and recently resolved alerts of a rule group, and returns the previous ones. Returns `None`
    /// and changes nothing if the store's evaluation is at least as new, as happens with a stale leader or a reordered
    /// message.
    pub fn replace_rule_group(&mut self, group: &str, group_alerts: &RuleGroupAlerts) -> Option<Arc<[Arc<Alert>]>> {
        if self.rule_groups.get(group).is_some_and(|known| known.as_of >= group_alerts.as_of) {
            return None;
        }
        let before = self.remove_rule_group(group);
        let group: Arc<str> = Arc::from(group);
        for alert in group_alerts.alerts.iter() {
            let sources = named(&mut self.alerts, &alert.labels).entry(alert.labels.clone()).or_default();
            // Nearly every alert has one source, and a push would allocate for four.
            sources.of_rules.reserve_exact(1);
            sources.of_rules.push(RuleAlert { group: group.clone(), alert: alert.clone() });
        }
        self.rule_groups.insert(group, group_alerts.clone());
        Some(before)
    }

    /// Returns `alerts` sharing their strings with the stored alerts, which groups and the notification log refer to.
    pub fn sharing(&self, alerts: &[Arc<Alert>]) -> Arc<[Arc<Alert>]> {
        let mut shared: Vec<Arc<Alert>> = Vec::with_capacity(alerts.len());
        for alert in alerts {
            let named = self.alerts.get(alert.labels.get_or_empty(ALERT_NAME));
            let known = named.and_then(|named| named.get(&alert.labels)?.alerts().next());
            // A new alert usually has the URL of the one before it.
            let like = known.or(shared.last());
            shared.push(like.map_or_else(|| alert.clone(), |like| Arc::new(Alert::clone(alert).sharing(like))));
        }
        shared.into()
    }

    /// Records that a rule group's alerts at the evaluation `as_of` are those with `digest`.
    pub fn confirm_rule_group(&mut self, group: &str, as_of: AsOfEvaluation, digest: u64) -> DigestMatch {
        match self.rule_groups.get_mut(group) {
            Some(known) if known.as_of >= as_of => DigestMatch::Outdated,
            Some(known) if known.digest == Some(digest) => {
                known.as_of = as_of;
                DigestMatch::Yes
            }
            _ => DigestMatch::Unknown,
        }
    }

    /// Returns the rule groups that report an alert as firing.
    pub fn firing_rule_groups(&self, labels: &LabelSet, as_of: AsOf) -> impl Iterator<Item = &Arc<str>> {
        let sources = self.alerts.get(labels.get_or_empty(ALERT_NAME)).and_then(|named| named.get(labels));
        sources.into_iter().flat_map(|it| &it.of_rules).filter(move |it| it.alert.fires(as_of)).map(|it| &it.group)
    }

    pub fn rule_group(&self, group: &str) -> Option<&RuleGroupAlerts> {
        self.rule_groups.get(group)
    }

    /// Removes a rule group that is no longer configured, and returns its alerts.
    pub fn remove_rule_group(&mut self, group: &str) -> Arc<[Arc<Alert>]> {
        let Some(known) = self.rule_groups.remove(group) else { return Arc::default() };
        for alert in known.alerts.iter() {
            self.change(&alert.labels, |sources| sources.of_rules.retain(|it| *it.group != *group));
        }
        known.alerts
    }

    /// Removes rule groups that are not configured and have no firing alerts. A group's last evaluation may arrive
    /// after the group was removed from the configuration.
    pub fn forget_rule_groups(&mut self, is_configured: impl Fn(&str) -> bool, as_of: AsOf) {
        let fires = |group: &RuleGroupAlerts| {
            group.alerts.iter().any(|it| self.get(&it.labels, as_of).is_some_and(|alert| alert.fires(as_of)))
        };
        let gone = self.rule_groups.iter().filter(|(name, group)| !is_configured(name) && !fires(group));
        for name in gone.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.remove_rule_group(&name);
        }
    }

    /// Returns the effective state of an alert, whether or not it is firing.
    pub fn get(&self, labels: &LabelSet, as_of: AsOf) -> Option<&Arc<Alert>> {
        self.alerts.get(labels.get_or_empty(ALERT_NAME))?.get(labels).map(|sources| sources.effective(as_of))
    }

    /// Returns all alerts. The order of alerts with the same name is unspecified.
    pub fn iter(&self, as_of: AsOf) -> impl Iterator<Item = &Arc<Alert>> {
        self.alerts.values().flat_map(HashMap::values).map(move |sources| sources.effective(as_of))
    }

    /// Returns all posted alerts.
    pub fn all_posted(&self) -> impl Iterator<Item = VersionedAlert> {
        self.alerts.values().flat_map(HashMap::values).filter_map(Sources::versioned).cloned()
    }

    /// Returns this node's sequence number of the newest change to a posted alert.
    pub fn newest_change(&self) -> u64 {
        self.changes.newest()
    }

    /// Returns the posted alerts that changed after `number`, each with the number of its latest change, oldest first.
    pub fn changed_after(&self, number: u64) -> impl Iterator<Item = (u64, VersionedAlert)> {
        self.changes.after(number).filter_map(|(number, labels)| Some((number, self.versioned(labels)?)))
    }

    pub fn versioned(&self, labels: &LabelSet) -> Option<VersionedAlert> {
        self.alerts.get(labels.get_or_empty(ALERT_NAME))?.get(labels)?.versioned().cloned()
    }

    /// Gives an unchanged alert a new sequence number, so that other nodes fetch it.
    pub fn republish(&mut self, labels: &LabelSet) {
        let named = self.alerts.get_mut(labels.get_or_empty(ALERT_NAME));
        if let Some(posted) = named.and_then(|named| named.get_mut(labels)?.posted.as_mut()) {
            posted.change = self.changes.record_change(labels, Some(posted.change));
        }
    }

    /// Postpones the expiry of all posted alerts by `by_ms`, a period in which no source could renew them.
    pub fn extend_ends(&mut self, by_ms: i64) {
        for posted in self.alerts.values_mut().flat_map(HashMap::values_mut).filter_map(|it| it.posted.as_mut()) {
            let alert = &posted.versioned.alert;
            let end = match alert.end {
                End::ExpiresAt(at) => End::ExpiresAt(at.saturating_add(by_ms)),
                End::TimesOutAt(at) => End::TimesOutAt(at.saturating_add(by_ms)),
                End::Open | End::Resolved(_) => continue,
            };
            let updated_at = alert.updated_at.saturating_add(by_ms);
            let extended = Alert { end, updated_at, ..Alert::clone(alert) };
            self.usage.replace(Some(alert), Some(&extended));
            posted.versioned.alert = Arc::new(extended);
        }
    }

    pub fn remove_posted(&mut self, labels: &LabelSet) {
        let posted = self.change(labels, |sources| sources.posted.take()).flatten();
        if let Some(posted) = posted {
            self.changes.forget(posted.change);
            self.usage.replace(Some(&posted.versioned.alert), None);
        }
    }

    /// Removes resolved posted alerts that are past their retention, except those for which a resolved notification is
    /// still due. Runs every `--alerts.gc-interval`.
    pub fn forget_resolved(&mut self, as_of: AsOf, is_node_down: bool, is_owed: impl Fn(&LabelSet) -> bool) {
        let retention_ms = if is_node_down { RESOLVED_RETENTION_NODE_DOWN_MS } else { RESOLVED_RETENTION_MS };
        let changes = &mut self.changes;
        let usage = &mut self.usage;
        self.alerts.retain(|_, named| {
            named.retain(|labels, sources| {
                let outdated = sources
                    .posted
                    .take_if(|posted| is_outdated(&posted.versioned.alert, as_of, retention_ms) && !is_owed(labels));
                if let Some(posted) = outdated {
                    changes.forget(posted.change);
                    usage.replace(Some(&posted.versioned.alert), None);
                }
                !sources.is_empty()
            });
            named.shrink_to(2 * named.len());
            !named.is_empty()
        });
    }

    pub(crate) fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
    }

    pub(crate) fn posted_bytes(&self) -> usize {
        self.usage.bytes
    }

    pub(crate) fn set_ceiling(&mut self, bytes: usize) {
        self.usage.ceiling = Some(bytes);
    }

    fn check_limit(&mut self, alert: &Alert, as_of: AsOf) -> Result<(), LimitReached> {
        let name = alert.labels.get_or_empty(ALERT_NAME);
        let limit = self.limits.per_alertname;
        let posted = self.alerts.get(name).into_iter().flat_map(HashMap::values).filter_map(Sources::versioned);
        if limit > 0 && self.usage.firing.get(name, as_of.now, posted.map(|posted| &*posted.alert)) >= limit {
            return Err(LimitReached::PerName { name: name.to_owned(), limit });
        }
        if (1..=self.usage.count).contains(&self.limits.count) {
            return Err(LimitReached::Count { limit: self.limits.count });
        }
        self.usage.check_room(bytes_of(alert), self.limits)
    }

    /// Applies `change` to the sources of an alert, and removes the alert if no source remains.
    fn change<T>(&mut self, labels: &LabelSet, change: impl FnOnce(&mut Sources) -> T) -> Option<T> {
        let name = labels.get_or_empty(ALERT_NAME);
        let named = self.alerts.get_mut(name)?;
        let sources = named.get_mut(labels)?;
        let changed = change(sources);
        if sources.is_empty() {
            named.remove(labels);
        }
        if named.is_empty() {
            self.alerts.remove(name);
        }
        Some(changed)
    }
}

/// Returns the map of the alerts that have the same `alertname` as `labels`, creating it if necessary.
fn named<'a>(alerts: &'a mut ByName, labels: &LabelSet) -> &'a mut HashMap<LabelSet, Sources> {
    let name = labels.get_or_empty(ALERT_NAME);
    if !alerts.contains_key(name) {
        alerts.insert(name.to_owned(), HashMap::new());
    }
    alerts.get_mut(name).expect("it was just there")
}

impl Sources {
    fn is_empty(&self) -> bool {
        self.posted.is_none() && self.of_rules.is_empty()
    }

    fn versioned(&self) -> Option<&VersionedAlert> {
        self.posted.as_ref().map(|posted| &posted.versioned)
    }

    fn alerts(&self) -> impl Iterator<Item = &Arc<Alert>> {
        self.versioned().map(|posted| &posted.alert).into_iter().chain(self.of_rules.iter().map(|it| &it.alert))
    }

    /// Returns the firing report that started first or, if none is firing, the report that ended last.
    fn effective(&self, as_of: AsOf) -> &Arc<Alert> {
        let rank = |alert: &Alert| {
            if alert.fires(as_of) { (false, alert.starts_at) } else { (true, -alert.end.at().unwrap_or_default()) }
        };
        // A group that has lost the rule reports the alert with an expiry, which counts only until another group
        // reports the same firing period.
        let is_handed_over = |alert: &Alert| matches!(alert.end, End::ExpiresAt(_));
        let is_taken_over = |old: &Alert| {
            let is_current = |new: &Alert| !is_handed_over(new) && new.end.at().is_none_or(|end| end > old.starts_at);
            is_handed_over(old) && self.of_rules.iter().any(|new| is_current(&new.alert))
        };
        let of_rules = self.of_rules.iter().map(|it| &it.alert).filter(|alert| !is_taken_over(alert));
        let reports = self.versioned().map(|posted| &posted.alert).into_iter().chain(of_rules);
        reports.min_by_key(|alert| rank(alert)).expect("an alert is removed with its last report")
    }
}

impl VersionedAlert {
    /// Returns whether this state of the alert supersedes `known`.
    fn replaces(&self, known: &Self) -> bool {
        let began_after = |it: &Self, other: &Self| other.alert.end.at().is_some_and(|at| at <= it.alert.starts_at);
        // For equal versions a resolution wins. A source keeps repeating a firing alert, but soon stops repeating a
        // resolved one.
        let rank =
            |it: &Self| (it.version, matches!(it.alert.end, End::Resolved(_)), it.alert.updated_at, it.alert.starts_at);
        match (began_after(self, known), began_after(known, self)) {
            // A later firing period wins regardless of version, because a node that had forgotten the alert may have
            // restarted its version.
            (true, false) => true,
            (false, true) => false,
            _ => rank(self) > rank(known),
        }
    }
}

/// Returns whether a posted alert ended at least `retention_ms` ago.
fn is_outdated(alert: &Alert, as_of: AsOf, retention_ms: i64) -> bool {
    let ended = alert.end.at().filter(|_| !alert.fires(as_of));
    ended.is_some_and(|at| as_of.now.saturating_sub(at) >= retention_ms)
}

//! All alerts that a node knows of. Those posted from outside come one by one; those of a rule group come as a whole set
//! with what tells how new it is, and the newest one counts.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use pharos_model::{LabelSet, TimestampMs};
use serde::{Deserialize, Serialize};

use super::changes::Changes;
use super::merge::{is_renewal, merge, reported_while_firing};
use super::{Alert, AsOf, End};

/// A posted alert that is over is known for so long, so that nodes that did not receive its end still do.
pub(crate) const RESOLVED_RETENTION_MS: i64 = 15 * 60 * 1000;
/// The same while a node is away: it may come back with a disk on which the alert fires.
pub(crate) const RESOLVED_RETENTION_AWAY_MS: i64 = 24 * 3600 * 1000;
const ALERT_NAME: &str = "alertname";

/// Two sources may report the same labels: the alert fires as long as one of them says so.
#[derive(Debug, Default)]
pub struct Store {
    /// By name, for the limit, then by labels, which are looked up again and again. Never has an alert without a report.
    alerts: ByName,
    /// As they came last.
    rule_groups: BTreeMap<Arc<str>, RuleGroupAlerts>,
    changes: Changes,
    limits: Limits,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// Posted alerts that may fire under one name; 0 for no limit (`--alerts.per-alertname-limit`).
    pub per_alertname: usize,
}

/// The alert is dropped (`alertmanager_alerts_limited_total`).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{limit} alerts named `{name}` fire already, which is the limit")]
pub struct LimitReached {
    pub name: String,
    pub limit: usize,
}

type ByName = BTreeMap<String, HashMap<LabelSet, Sources>>;

/// Who says something of one alert.
#[derive(Debug, Default)]
struct Sources {
    posted: Option<Posted>,
    of_rules: Vec<RuleAlert>,
}

/// From outside.
#[derive(Debug)]
struct Posted {
    versioned: VersionedAlert,
    /// The number of its last change.
    change: u64,
}

#[derive(Debug)]
struct RuleAlert {
    group: Arc<str>,
    alert: Arc<Alert>,
}

/// A posted alert as a node knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionedAlert {
    /// Of what two nodes know the higher version holds. A node that receives the beginning or end of the alert makes it higher than the one that it
    /// knows, and at least its clock: so it also counts for nodes that know of more beginnings and ends.
    pub version: u64,
    pub alert: Arc<Alert>,
}

/// How new it is what somebody says of a rule group's alerts: see [`pharos_alerting::notifier::AlertBatch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AsOfEvaluation {
    #[serde(default, skip_serializing_if = "is_unknown")]
    pub record: u64,
    pub slot: TimestampMs,
}

/// Nodes of version 4 know no records.
fn is_unknown(record: &u64) -> bool {
    *record == 0
}

/// All alerts of a rule group.
#[derive(Clone, Debug, PartialEq)]
pub struct RuleGroupAlerts {
    pub as_of: AsOfEvaluation,
    /// [`super::digest`], as whoever sent them has it.
    pub digest: Option<u64>,
    pub alerts: Arc<[Arc<Alert>]>,
}

/// What becomes of the word that a rule group's alerts are as they were.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DigestMatch {
    Yes,
    /// Something newer is known.
    Outdated,
    /// Other alerts are known, or none.
    Unknown,
}

impl Store {
    pub fn new(limits: Limits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// Takes in what a source has posted. Answers with what is known of the alert now.
    pub fn post(&mut self, alert: Alert, as_of: AsOf) -> Result<VersionedAlert, LimitReached> {
        let known = self.alerts.get_mut(alert.labels.get_or_empty(ALERT_NAME)).and_then(|it| it.get_mut(&alert.labels));
        let clock = u64::try_from(as_of.now).unwrap_or_default();
        let Some(Posted { versioned, change }) = known.and_then(|sources| sources.posted.as_mut()) else {
            self.check_limit(&alert, as_of)?;
            return Ok(self.put(VersionedAlert { version: clock.max(1), alert: Arc::new(alert) }, true));
        };
        let known = &versioned.alert;
        // What a source says now is newer than what is known, whatever the clock of the node showed that took that.
        let alert = Alert { updated_at: alert.updated_at.max(known.updated_at), ..alert };
        let alert = if known.fires(as_of) { reported_while_firing(alert, known) } else { Some(alert) };
        // Another source was done before this firing began.
        let Some(alert) = alert else { return Ok(versioned.clone()) };
        let merged = merge(known, &alert).sharing(known);
        // One that was over may have fired again without a word to this node, and is over anew.
        let is_transition = known.fires(as_of) != merged.fires(as_of) || merged.starts_at > known.starts_at;
        if !is_renewal(known, &merged, as_of) {
            *change = self.changes.record_change(&merged.labels, Some(*change));
        }
        let version = if is_transition { (versioned.version + 1).max(clock) } else { versioned.version };
        *versioned = VersionedAlert { version, alert: Arc::new(merged) };
        Ok(versioned.clone())
    }

    /// Takes what another node knows, if that is newer.
    pub fn merge_posted(&mut self, versioned: VersionedAlert, as_of: AsOf) -> Option<Arc<Alert>> {
        let known = self.versioned(&versioned.alert.labels);
        let is_news = match &known {
            Some(known) if !versioned.replaces(known) => return None,
            Some(known) => !is_renewal(&known.alert, &versioned.alert, as_of),
            None if is_outdated(&versioned.alert, as_of, RESOLVED_RETENTION_AWAY_MS) => return None,
            None => true,
        };
        Some(self.put(versioned, is_news).alert)
    }

    fn put(&mut self, VersionedAlert { version, alert }: VersionedAlert, is_news: bool) -> VersionedAlert {
        let named = named(&mut self.alerts, &alert.labels);
        // Alerts of one name mostly have one expression.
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
        let versioned = VersionedAlert { version, alert };
        sources.posted = Some(Posted { versioned: versioned.clone(), change });
        versioned
    }

    /// Takes all firing and lately resolved alerts of a rule group, and says which it had before. `None`, and nothing changes, if something as new is
    /// known: an old leader, or a message that was overtaken.
    pub fn replace_rule_group(&mut self, group: &str, group_alerts: &RuleGroupAlerts) -> Option<Arc<[Arc<Alert>]>> {
        if self.rule_groups.get(group).is_some_and(|known| known.as_of >= group_alerts.as_of) {
            return None;
        }
        let before = self.remove_rule_group(group);
        let group: Arc<str> = Arc::from(group);
        for alert in group_alerts.alerts.iter() {
            let sources = named(&mut self.alerts, &alert.labels).entry(alert.labels.clone()).or_default();
            sources.of_rules.push(RuleAlert { group: group.clone(), alert: alert.clone() });
        }
        self.rule_groups.insert(group, group_alerts.clone());
        Some(before)
    }

    /// At an evaluation the alerts of a rule group are those that a digest stands for.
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

    pub fn rule_group(&self, group: &str) -> Option<&RuleGroupAlerts> {
        self.rule_groups.get(group)
    }

    /// The group is no longer configured. Answers with the alerts that it had.
    pub fn remove_rule_group(&mut self, group: &str) -> Arc<[Arc<Alert>]> {
        let Some(known) = self.rule_groups.remove(group) else { return Arc::default() };
        for alert in known.alerts.iter() {
            self.change(&alert.labels, |sources| sources.of_rules.retain(|it| *it.group != *group));
        }
        known.alerts
    }

    /// Forgets rule groups that are not configured, once nothing fires by them: their last evaluation may come after the word that they went.
    pub fn forget_rule_groups(&mut self, is_configured: impl Fn(&str) -> bool, as_of: AsOf) {
        let fires = |group: &RuleGroupAlerts| {
            group.alerts.iter().any(|it| self.get(&it.labels, as_of).is_some_and(|alert| alert.fires(as_of)))
        };
        let gone = self.rule_groups.iter().filter(|(name, group)| !is_configured(name) && !fires(group));
        for name in gone.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.remove_rule_group(&name);
        }
    }

    /// What is known of an alert, firing or not.
    pub fn get(&self, labels: &LabelSet, as_of: AsOf) -> Option<&Arc<Alert>> {
        self.alerts.get(labels.get_or_empty(ALERT_NAME))?.get(labels).map(|sources| sources.effective(as_of))
    }

    /// All alerts, those of a name in any order.
    pub fn iter(&self, as_of: AsOf) -> impl Iterator<Item = &Arc<Alert>> {
        self.alerts.values().flat_map(HashMap::values).map(move |sources| sources.effective(as_of))
    }

    /// Those from outside.
    pub fn all_posted(&self) -> impl Iterator<Item = VersionedAlert> {
        self.alerts.values().flat_map(HashMap::values).filter_map(Sources::versioned).cloned()
    }

    /// The number of the newest change of a posted alert, on this node.
    pub fn newest_change(&self) -> u64 {
        self.changes.newest()
    }

    /// Posted alerts that changed after a number, each with that of its last change, oldest first.
    pub fn changed_after(&self, number: u64) -> impl Iterator<Item = (u64, VersionedAlert)> {
        self.changes.after(number).filter_map(|(number, labels)| Some((number, self.versioned(labels)?)))
    }

    pub fn versioned(&self, labels: &LabelSet) -> Option<VersionedAlert> {
        self.alerts.get(labels.get_or_empty(ALERT_NAME))?.get(labels)?.versioned().cloned()
    }

    /// Other nodes have to fetch it, though nothing has changed.
    pub fn republish(&mut self, labels: &LabelSet) {
        let named = self.alerts.get_mut(labels.get_or_empty(ALERT_NAME));
        if let Some(posted) = named.and_then(|named| named.get_mut(labels)?.posted.as_mut()) {
            posted.change = self.changes.record_change(labels, Some(posted.change));
        }
    }

    /// For so long no source could say that its alerts still fire.
    pub fn extend_ends(&mut self, by_ms: i64) {
        for posted in self.alerts.values_mut().flat_map(HashMap::values_mut).filter_map(|it| it.posted.as_mut()) {
            let alert = &posted.versioned.alert;
            let end = match alert.end {
                End::ExpiresAt(at) => End::ExpiresAt(at.saturating_add(by_ms)),
                End::TimesOutAt(at) => End::TimesOutAt(at.saturating_add(by_ms)),
                End::Open | End::Resolved(_) => continue,
            };
            let updated_at = alert.updated_at.saturating_add(by_ms);
            posted.versioned.alert = Arc::new(Alert { end, updated_at, ..Alert::clone(alert) });
        }
    }

    pub fn remove_posted(&mut self, labels: &LabelSet) {
        let posted = self.change(labels, |sources| sources.posted.take()).flatten();
        posted.into_iter().for_each(|posted| self.changes.forget(posted.change));
    }

    /// Forgets posted alerts that are over, each `--alerts.gc-interval`, but for those whose end somebody is owed.
    pub fn forget_resolved(&mut self, as_of: AsOf, is_node_away: bool, is_owed: impl Fn(&LabelSet) -> bool) {
        let retention_ms = if is_node_away { RESOLVED_RETENTION_AWAY_MS } else { RESOLVED_RETENTION_MS };
        let changes = &mut self.changes;
        self.alerts.retain(|_, named| {
            named.retain(|labels, sources| {
                let outdated = sources
                    .posted
                    .take_if(|posted| is_outdated(&posted.versioned.alert, as_of, retention_ms) && !is_owed(labels));
                outdated.into_iter().for_each(|posted| changes.forget(posted.change));
                !sources.is_empty()
            });
            named.shrink_to(2 * named.len());
            !named.is_empty()
        });
    }

    fn check_limit(&self, alert: &Alert, as_of: AsOf) -> Result<(), LimitReached> {
        let (name, limit) = (alert.labels.get_or_empty(ALERT_NAME), self.limits.per_alertname);
        let posted = || self.alerts.get(name).into_iter().flat_map(HashMap::values).filter_map(Sources::versioned);
        if limit > 0 && posted().filter(|posted| posted.alert.fires(as_of)).count() >= limit {
            return Err(LimitReached { name: name.to_owned(), limit });
        }
        Ok(())
    }

    /// Forgets the alert if nobody says anything of it any more.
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

/// Those that have the name of an alert with these labels.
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

    /// One that fires, of those the one that began first; else the one that ended last.
    fn effective(&self, as_of: AsOf) -> &Arc<Alert> {
        let rank = |alert: &Alert| {
            if alert.fires(as_of) { (false, alert.starts_at) } else { (true, -alert.end.at().unwrap_or_default()) }
        };
        self.alerts().min_by_key(|alert| rank(alert)).expect("an alert is removed with its last report")
    }
}

impl VersionedAlert {
    /// Whether it is newer than what is known of the same alert.
    fn replaces(&self, known: &Self) -> bool {
        let began_after = |it: &Self, other: &Self| other.alert.end.at().is_some_and(|at| at <= it.alert.starts_at);
        // Of two changes at once an end holds: a source goes on to say that an alert fires, but not for ever that it is over.
        let rank =
            |it: &Self| (it.version, matches!(it.alert.end, End::Resolved(_)), it.alert.updated_at, it.alert.starts_at);
        match (began_after(self, known), began_after(known, self)) {
            // Whoever had forgotten the alert when it fired again may have counted anew.
            (true, false) => true,
            (false, true) => false,
            _ => rank(self) > rank(known),
        }
    }
}

/// A posted alert is over for so long.
fn is_outdated(alert: &Alert, as_of: AsOf, retention_ms: i64) -> bool {
    let ended = alert.end.at().filter(|_| !alert.fires(as_of));
    ended.is_some_and(|at| as_of.now.saturating_sub(at) >= retention_ms)
}

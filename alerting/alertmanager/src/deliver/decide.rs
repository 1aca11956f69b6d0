//! The decision of what an integration must be sent about an alert group. It is made at each flush and again before
//! each attempt, so a retry always sends the current state and never reports a resolved alert as firing.

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_model::{LabelSet, TimestampMs};

use super::FlushNumber;
use super::notification_log::{Entry, NotifiedAlert};
use crate::alerts::{Alert, AsOf, End};
use crate::message::Reason;

/// Nodes that get the first report of a posted alert at the same time each give it a start, and the latest one prevails.
/// Starts that differ by no more than this therefore belong to the same firing period.
const SAME_START_MS: i64 = 1000;

/// The alerts of a group, both firing and resolved.
#[derive(Clone, Copy, Debug)]
pub struct Group<'a> {
    pub alerts: &'a [GroupAlert],
    /// Whether the route is within a mute interval or outside its active intervals.
    pub is_time_muted: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupAlert {
    pub alert: Arc<Alert>,
    /// Whether the alert is silenced or inhibited, or is no longer routed to this group.
    pub is_muted: bool,
    /// Whether the alert only keeps its last state, because its rule cannot be evaluated. It is neither resolved nor
    /// repeated, so a dead man's switch that depends on it trips.
    pub is_stale: bool,
    /// Whether other nodes may have resolved the alert. It is neither resolved nor sent.
    pub is_superseded: bool,
}

/// The properties of an integration that affect the decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Integration {
    pub send_resolved: bool,
    /// Whether the integration opens an incident for the group and closes it when the last alert is resolved.
    pub keeps_incidents: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flush {
    pub number: FlushNumber,
    /// The number of flushes after which firing alerts are sent again.
    pub repeat_flushes: u64,
    /// The time up to which this node has the evaluations of all rule groups, or `None` if some groups are missing. An
    /// unknown rule alert that was reported before this time has been resolved.
    pub rules_known_until: Option<TimestampMs>,
    /// The earliest start time of this node and the nodes whose posted alerts it has read. Sources have been able to
    /// post since then.
    pub up_since: TimestampMs,
    pub as_of: AsOf,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    Nothing,
    /// Nothing is sent, but the log entry must be updated.
    Record(Entry),
    Send(Box<Notification>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notification {
    pub reason: Reason,
    pub firing: Vec<Arc<Alert>>,
    /// The resolved alerts, whose end times have passed.
    pub resolved: Vec<Arc<Alert>>,
    /// The log entry that is written to disk and sent to peers before the attempt. If this node dies or the connection
    /// breaks, it is unknown what the receiver got. This entry ensures that every alert which the receiver may believe
    /// to be firing is later sent again, as firing or as resolved.
    pub begun: Entry,
    /// The log entry to write once the receiver has accepted the notification.
    pub notified: Entry,
}

impl Notification {
    /// Returns the log entry to write if the receiver has certainly not accepted the notification. It restores the
    /// content of `last` under a newer version.
    pub fn withdrawn(&self, last: Option<&Entry>) -> Entry {
        Entry { version: self.notified.version, ..last.cloned().unwrap_or_default() }
    }
}

pub fn decide(group: Group<'_>, integration: Integration, last: Option<&Entry>, flush: Flush) -> Decision {
    let nothing = Entry::default();
    let last = last.unwrap_or(&nothing);
    let now = Now::new(group, flush);
    let NotifiedBefore { goes_on: mut notified, ended } = now.since_notified(&last.notified);
    let is_news = |alert: &&Arc<Alert>| notified.get(&alert.labels).is_none_or(|notified| notified.renotify);
    let changes: Vec<_> = now.firing.iter().copied().filter(is_news).collect();

    // An incident must stay open while an alert that was sent is still firing, even if that alert is muted.
    let keeps_open = integration.keeps_incidents && now.firing.is_empty() && !notified.is_empty();
    let mut resolved = Vec::new();
    if group.is_time_muted || keeps_open {
        notified.extend(ended.into_iter().map(|(alert, notified)| (alert.labels.clone(), notified)));
    } else if integration.send_resolved {
        resolved.extend(ended.into_iter().map(|(alert, _)| alert));
    } else if !flush.as_of.has_quorum {
        // The source of an expired alert may still be renewing it on the other side of a network partition. This
        // receiver hears nothing of the expiry, so it must not be notified of the alert again afterwards.
        let expired = ended.into_iter().filter(|(alert, _)| !matches!(alert.end, End::Resolved(_)));
        notified.extend(expired.map(|(alert, notified)| (alert.labels.clone(), notified)));
    }

    let version = last.version.next(flush.number);
    let entry = |version, notified| Entry { version, notified, written_at: flush.as_of.now, ..last.clone() };
    let is_confirmed = |alert: &&Arc<Alert>| !now.all[&alert.labels].is_stale;
    let repeats =
        || flush.number.saturating_sub(last.sent_flush) >= flush.repeat_flushes && now.firing.iter().any(is_confirmed);
    let reason = match (now.firing.is_empty(), resolved.is_empty()) {
        _ if !changes.is_empty() && last.notified.is_empty() => Reason::First,
        _ if !changes.is_empty() => Reason::NewAlerts,
        (true, false) if notified.is_empty() => Reason::AllResolved,
        (_, false) => Reason::SomeResolved,
        (false, true) if repeats() => Reason::Repeat,
        // Even without a notification the entry may change, because an alert was resolved silently or became muted.
        _ if notified == last.notified => return Decision::Nothing,
        _ => return Decision::Record(entry(version, notified)),
    };
    let begun = entry(version, with(last.notified.clone(), &changes, true));
    let notified = entry(version.next(flush.number), with(notified, &now.firing, false));
    let notified = Entry { sent_flush: flush.number, ..notified };
    let firing = now.firing.iter().filter(|alert| reason != Reason::Repeat || is_confirmed(alert));
    let firing = firing.map(|alert| Arc::clone(alert)).collect();
    Decision::Send(Box::new(Notification { reason, firing, resolved, begun, notified }))
}

fn with(
    mut notified: BTreeMap<LabelSet, NotifiedAlert>,
    alerts: &[&Arc<Alert>],
    is_unconfirmed: bool,
) -> BTreeMap<LabelSet, NotifiedAlert> {
    // The alerts are sorted, so this takes linear time, unlike inserting them one by one.
    let added = alerts.iter().map(|alert| {
        (alert.labels.clone(), NotifiedAlert { alert: Arc::clone(alert), renotify: is_unconfirmed, is_unconfirmed })
    });
    notified.append(&mut added.collect());
    notified
}

/// The current state of the group.
struct Now<'a> {
    as_of: AsOf,
    rules_known_until: Option<TimestampMs>,
    up_since: TimestampMs,
    is_time_muted: bool,
    all: BTreeMap<&'a LabelSet, &'a GroupAlert>,
    /// The firing alerts that are not muted, sorted by labels.
    firing: Vec<&'a Arc<Alert>>,
}

/// The alerts that a receiver believes to be firing, split into those that still fire and those that have been
/// resolved.
#[derive(Default)]
struct NotifiedBefore {
    goes_on: BTreeMap<LabelSet, NotifiedAlert>,
    /// Each resolved alert, paired with the state in which it was sent.
    ended: Vec<(Arc<Alert>, NotifiedAlert)>,
}

impl<'a> Now<'a> {
    fn new(group: Group<'a>, Flush { as_of, rules_known_until, up_since, .. }: Flush) -> Self {
        let all: BTreeMap<_, _> = group.alerts.iter().map(|it| (&it.alert.labels, it)).collect();
        let may_be_notified =
            |it: &GroupAlert| !group.is_time_muted && !it.is_muted && !it.is_superseded && it.alert.fires(as_of);
        let firing = all.values().filter(|it| may_be_notified(it)).map(|it| &it.alert).collect();
        Self { as_of, rules_known_until, up_since, is_time_muted: group.is_time_muted, all, firing }
    }

    /// Returns whether a notified alert that this node does not know can be treated as resolved.
    ///
    /// An alert from a rule is resolved, because its group no longer has it, unless it came from a later evaluation
    /// than this node has seen or the node has no quorum. A posted alert may simply not have arrived yet, so it fires
    /// for the validity that it had when it was sent. That period restarts after all nodes were down.
    fn is_resolved(&self, notified: &Alert) -> bool {
        let is_of_rule = notified.end == End::Open;
        let is_gone = || self.rules_known_until.is_some_and(|until| notified.updated_at.min(self.as_of.now) <= until);
        let has_expired =
            || !notified.fires(self.as_of) && notified.validity().is_overdue(self.up_since, self.as_of.now);
        if is_of_rule { self.as_of.has_quorum && is_gone() } else { has_expired() }
    }

    fn since_notified(&self, notified: &BTreeMap<LabelSet, NotifiedAlert>) -> NotifiedBefore {
        let mut became = NotifiedBefore::default();
        for (labels, notified) in notified {
            let mut notified = notified.clone();
            // Ignore a local state that ended before the logged alert started. It is stale, and another node has
            // received newer reports.
            let is_newer =
                |it: &&&GroupAlert| it.alert.fires(self.as_of) || it.alert.end.at() >= Some(notified.alert.starts_at);
            match self.all.get(labels).filter(is_newer) {
                Some(it) if !it.alert.fires(self.as_of) => became.ended.push((it.alert.clone(), notified)),
                Some(it) => {
                    // An alert that was muted, or that was resolved and fires again, is sent again as soon as that is
                    // allowed.
                    let is_another = has_begun_again(&it.alert, &notified.alert);
                    notified.renotify |= self.is_time_muted || it.is_muted || is_another;
                    became.goes_on.insert(labels.clone(), notified);
                }
                // The alert is gone from the cluster.
                None if self.is_resolved(&notified.alert) => {
                    let ended = Alert { end: End::Resolved(self.as_of.now), ..Alert::clone(&notified.alert) };
                    became.ended.push((Arc::new(ended), notified));
                }
                None => {
                    became.goes_on.insert(labels.clone(), notified);
                }
            }
        }

        became
    }
}

/// Returns whether a firing alert is in a later firing period than when it was sent.
pub(crate) fn has_begun_again(alert: &Alert, notified: &Alert) -> bool {
    let is_of_rule = alert.end == End::Open;
    let tolerance_ms = if is_of_rule { 0 } else { SAME_START_MS };
    alert.starts_at > notified.starts_at.saturating_add(tolerance_ms)
}

#[cfg(test)]
mod tests;

//! What a receiver is owed of a group's alerts. Asked when a flush is due and again before each attempt, so that it follows from what
//! is true then: a retry never sends what is over.

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_model::{LabelSet, TimestampMs};

use super::FlushNumber;
use super::notification_log::{Entry, NotifiedAlert};
use crate::alerts::{Alert, AsOf, End};
use crate::message::Reason;

/// The alerts of a group, over or not.
#[derive(Clone, Copy, Debug)]
pub struct Group<'a> {
    pub alerts: &'a [GroupAlert],
    /// The route is in a mute interval, or outside its active ones.
    pub is_time_muted: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupAlert {
    pub alert: Arc<Alert>,
    /// Silenced or inhibited.
    pub is_muted: bool,
}

/// What of an integration's kind and configuration matters here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Integration {
    pub send_resolved: bool,
    /// It opens an incident for the group and closes it with the last alert.
    pub keeps_incidents: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flush {
    pub number: FlushNumber,
    /// After how many flushes what fires is sent again.
    pub repeat_flushes: u64,
    /// Up to when the node has the alerts of all rule groups: one that began before and that it does not know is over. `None` if some are missing.
    pub rules_known_until: Option<TimestampMs>,
    /// Since when sources can post to a node whose alerts this one has.
    pub up_since: TimestampMs,
    pub as_of: AsOf,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    Nothing,
    /// The receiver is sent nothing, but the log changes.
    Record(Entry),
    Send(Box<Notification>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notification {
    pub reason: Reason,
    pub firing: Vec<Arc<Alert>>,
    /// Their ends are over.
    pub resolved: Vec<Arc<Alert>>,
    /// For the log before it is sent, here on disk and on its way to others. If this node dies or the connection breaks, nobody knows what
    /// the receiver has got, and whatever it may believe to be firing will be sent again, or sent as resolved.
    pub begun: Entry,
    /// For the log once the receiver has accepted it.
    pub notified: Entry,
}

impl Notification {
    /// For the log if the receiver has certainly not accepted it: as it was before.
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

    // An incident stays open for an alert that was sent and still fires, though it is mute.
    let keeps_open = integration.keeps_incidents && now.firing.is_empty() && !notified.is_empty();
    let mut resolved = Vec::new();
    if group.is_time_muted || keeps_open {
        notified.extend(ended.into_iter().map(|(alert, notified)| (alert.labels.clone(), notified)));
    } else if integration.send_resolved {
        resolved.extend(ended.into_iter().map(|(alert, _)| alert));
    }

    let version = last.version.next(flush.number);
    let entry = |version, notified| Entry { version, notified, written_at: flush.as_of.now, ..last.clone() };
    let repeats = || flush.number.saturating_sub(last.sent_flush) >= flush.repeat_flushes;
    let reason = match (now.firing.is_empty(), resolved.is_empty()) {
        _ if !changes.is_empty() && last.notified.is_empty() => Reason::First,
        _ if !changes.is_empty() => Reason::NewAlerts,
        (true, false) if notified.is_empty() => Reason::AllResolved,
        (_, false) => Reason::SomeResolved,
        (false, true) if repeats() => Reason::Repeat,
        // An alert may have ended without a word, or become mute.
        _ if notified == last.notified => return Decision::Nothing,
        _ => return Decision::Record(entry(version, notified)),
    };
    let begun = entry(version, with(last.notified.clone(), &changes, true));
    let notified = entry(version.next(flush.number), with(notified, &now.firing, false));
    let notified = Entry { sent_flush: flush.number, ..notified };
    let firing = now.firing.into_iter().cloned().collect();
    Decision::Send(Box::new(Notification { reason, firing, resolved, begun, notified }))
}

fn with(
    mut notified: BTreeMap<LabelSet, NotifiedAlert>,
    alerts: &[&Arc<Alert>],
    renotify: bool,
) -> BTreeMap<LabelSet, NotifiedAlert> {
    notified.extend(
        alerts.iter().map(|alert| (alert.labels.clone(), NotifiedAlert { alert: Arc::clone(alert), renotify })),
    );
    notified
}

/// The group as it is.
struct Now<'a> {
    as_of: AsOf,
    rules_known_until: Option<TimestampMs>,
    up_since: TimestampMs,
    is_time_muted: bool,
    all: BTreeMap<&'a LabelSet, &'a GroupAlert>,
    /// Those that may be sent, by labels.
    firing: Vec<&'a Arc<Alert>>,
}

/// The alerts that a receiver believes to be firing.
#[derive(Default)]
struct NotifiedBefore {
    goes_on: BTreeMap<LabelSet, NotifiedAlert>,
    /// As they ended, and as they were sent.
    ended: Vec<(Arc<Alert>, NotifiedAlert)>,
}

impl<'a> Now<'a> {
    fn new(group: Group<'a>, Flush { as_of, rules_known_until, up_since, .. }: Flush) -> Self {
        let all: BTreeMap<_, _> = group.alerts.iter().map(|it| (&it.alert.labels, it)).collect();
        let may_be_notified = |it: &GroupAlert| !group.is_time_muted && !it.is_muted && it.alert.fires(as_of);
        let firing = all.values().filter(|it| may_be_notified(it)).map(|it| &it.alert).collect();
        Self { as_of, rules_known_until, up_since, is_time_muted: group.is_time_muted, all, firing }
    }

    /// Nobody here knows the alert. If it is one of a rule, its group does not have it any more, unless a later evaluation than those that are known
    /// here said so first. A posted one may just not have come here yet, and fires as long as its source had asked for when it was sent;
    /// that time begins anew after all nodes were down.
    fn is_resolved(&self, notified: &Alert) -> bool {
        let is_of_rule = notified.end == End::Open;
        let is_gone = || self.rules_known_until.is_some_and(|until| notified.updated_at.min(self.as_of.now) <= until);
        let has_expired =
            || !notified.fires(self.as_of) && notified.validity().is_overdue(self.up_since, self.as_of.now);
        self.as_of.has_quorum() && if is_of_rule { is_gone() } else { has_expired() }
    }

    fn since_notified(&self, notified: &BTreeMap<LabelSet, NotifiedAlert>) -> NotifiedBefore {
        let mut became = NotifiedBefore::default();
        for (labels, notified) in notified {
            let mut notified = notified.clone();
            // One that was over before the one in the log began is what this node knew before: another one has received more.
            let is_newer =
                |it: &&&GroupAlert| it.alert.fires(self.as_of) || it.alert.end.at() >= Some(notified.alert.starts_at);
            match self.all.get(labels).filter(is_newer) {
                Some(it) if !it.alert.fires(self.as_of) => became.ended.push((it.alert.clone(), notified)),
                Some(it) => {
                    // One that ended and fires again is sent again, as one is that was muted, as soon as it may be sent.
                    let is_another = it.alert.starts_at > notified.alert.starts_at;
                    notified.renotify |= self.is_time_muted || it.is_muted || is_another;
                    became.goes_on.insert(labels.clone(), notified);
                }
                // Nobody has it any more, which only the side of a split that has most members can say.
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

#[cfg(test)]
mod tests;

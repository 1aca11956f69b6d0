//! The notifications that one receiver got about one group.

use std::collections::BTreeMap;
use std::ops::Range;

use super::{EVALUATION_INTERVAL, GROUP_INTERVAL, Ms};
use crate::simulation::cluster::{Cluster, RELOAD_MAX, Spans};
use crate::simulation::receiver::ReceivedNotification;

pub(super) struct View<'a> {
    pub cluster: &'a Cluster,
    pub receiver: usize,
    pub alerts: Vec<usize>,
    /// Sorted by time.
    pub notifications: Vec<&'a ReceivedNotification>,
    /// The periods in which each alert is muted for this receiver, or in which nodes may believe that it is.
    pub muted: BTreeMap<usize, Spans>,
}

pub(super) fn holds_throughout(spans: &[(Ms, Ms)], from: Ms, until: Ms) -> bool {
    spans.iter().any(|(start, end)| *start <= from && until < *end)
}

pub(super) fn overlaps(spans: &[(Ms, Ms)], from: Ms, until: Ms) -> bool {
    spans.iter().any(|(start, end)| *start < until && *end > from)
}

impl<'a> View<'a> {
    pub(super) fn new(cluster: &'a Cluster, receiver: usize, group: usize) -> Self {
        let alerts: Vec<_> = (0..cluster.plan.alerts).filter(|alert| cluster.plan.group_of(*alert) == group).collect();
        let mut notifications: Vec<_> = cluster
            .notifications
            .iter()
            .filter(|notification| (notification.receiver, notification.group) == (receiver, group))
            .collect();
        notifications.sort_by_key(|notification| notification.at);
        let mut view = Self { cluster, receiver, alerts, notifications, muted: BTreeMap::new() };
        view.muted = view.alerts.iter().map(|alert| (*alert, view.muted(*alert))).collect();
        view
    }

    /// Returns the periods in which the alert that inhibits `alert` is firing.
    pub(super) fn inhibited(&self, alert: usize) -> &'a [(Ms, Ms)] {
        let (source, target) = self.cluster.plan.inhibition();
        if alert == target { &self.cluster.firing[source] } else { &[] }
    }

    /// Returns the periods in which `alert` is silenced or inhibited, or in which nodes may believe that it is.
    pub(super) fn silenced_or_inhibited(&self, alert: usize) -> Spans {
        let longer = |(from, until): &(Ms, Ms)| (*from, until.saturating_add(2 * EVALUATION_INTERVAL));
        self.cluster.silenced[alert].iter().copied().chain(self.inhibited(alert).iter().map(longer)).collect()
    }

    fn muted(&self, alert: usize) -> Spans {
        let routes = &self.cluster.routes;
        let ends = routes.iter().skip(1).map(|(at, _)| *at).chain([Ms::MAX]);
        let elsewhere = routes.iter().zip(ends).filter(|((_, receiver), _)| *receiver != self.receiver);
        let elsewhere = elsewhere.map(|((from, _), until)| (*from, until.saturating_add(RELOAD_MAX + GROUP_INTERVAL)));
        self.silenced_or_inhibited(alert).into_iter().chain(elsewhere).collect()
    }

    /// Returns the earliest time whose state a node may have acted on between `from` and `until`. It is before `from`
    /// if a fault has kept the node from learning of changes.
    pub(super) fn known_since(&self, from: Ms, until: Ms) -> Ms {
        let faults = self.cluster.causes.iter().filter(|(start, end)| *start <= until && from <= *end);
        faults.map(|(start, _)| start - GROUP_INTERVAL - EVALUATION_INTERVAL).fold(from, Ms::min)
    }

    /// Returns whether the receiver may have been told before `notification` that `alert` fires.
    pub(super) fn may_believe(&self, alert: usize, notification: &ReceivedNotification) -> bool {
        self.may_know_of(alert, notification.begun_at) || self.is_in_doubt(alert, 0..notification.at)
    }

    /// Returns whether a node has attempted to send `alert` as firing, and does not know that the attempt failed.
    fn may_know_of(&self, alert: usize, before: Ms) -> bool {
        let send_attempts = self.cluster.send_attempts.iter().take_while(|it| it.begun_at < before);
        send_attempts.filter(|it| it.receiver == self.receiver && !it.has_failed).any(|it| it.firing.contains(&alert))
    }

    /// Returns whether a node has attempted within `times` to send `alert` as firing, and does not know the outcome.
    pub(super) fn has_unknown_outcome(&self, alert: usize, times: Range<Ms>) -> bool {
        let send_attempts =
            self.cluster.send_attempts.iter().filter(|it| it.receiver == self.receiver && times.contains(&it.begun_at));
        send_attempts.filter(|it| !it.has_failed && !it.is_acknowledged).any(|it| it.firing.contains(&alert))
    }

    /// Returns whether a node has attempted to send `alert` as firing, and a fault within `times` has made it unknown
    /// what the receiver believes.
    pub(super) fn is_in_doubt(&self, alert: usize, times: Range<Ms>) -> bool {
        let mut attempts = self.cluster.send_attempts.iter().take_while(|it| it.begun_at < times.end);
        let Some(first) = attempts.find(|it| it.receiver == self.receiver && it.firing.contains(&alert)) else {
            return false;
        };
        let since = times.start.max(first.begun_at);
        self.cluster.causes.iter().any(|(from, until)| *from <= times.end && since <= *until)
    }
}

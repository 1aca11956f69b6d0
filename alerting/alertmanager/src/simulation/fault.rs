//! Injected faults that imitate bugs in the implementation. The checker must detect each of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::cluster::Cluster;
use super::node::{RECEIVERS, key};
use super::plan::Plan;
use super::rules::{RULE_GROUPS, rule_group};
use super::{GROUP_INTERVAL, Ms};
use crate::alerts::store::AsOfEvaluation;
use crate::deliver::claim::{Claim, LeaseMessage};
use crate::deliver::notification_log::{Entry, LogKey};
use crate::deliver::{FlushNumber, NodeId};
use crate::dispatch::{Attempt, Changes, PeerMessage, Read};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// Peers learn that the receiver was notified, but do not get the log entry.
    EntryNotPushed,
    /// Nodes that missed a posted alert or its resolution do not fetch it.
    AlertsNotFetched,
    /// A retry sends what was due at the flush instead of the current state.
    DecisionNotRenewed,
    /// The log entry with the later time wins.
    ClockInsteadOfNumber,
    /// A node sends as soon as it is its turn, without asking its peers.
    ClaimWithoutRequest,
    /// Peers get the log entry without its alerts, so they do not send the resolutions if the sending node is gone.
    EndKnownToSenderAlone,
    /// A notification reaches the disk and the peers only after the receiver has responded.
    LoggedAfterSending,
    /// The repeat interval counts from the first notification.
    RepeatsCountedFromFirst,
    /// A silence never ends.
    EndOfSilenceMissed,
    /// A resolved alert still inhibits others.
    InhibitedByOver,
    /// A group without firing alerts is removed while its last notification is in flight.
    GroupForgottenWhileSending,
    /// A node proceeds although a peer has denied its claim.
    ObjectionsIgnored,
    /// A reload drops the pending resolutions of receivers that no route leads to any more.
    EndsDroppedByReload,
    /// A receiver is sent the resolution of an alert that started and ended between two flushes.
    UnsentAlertResolved,
    /// A resolved alert that was silenced at some time is listed in all later notifications, not only in the next one.
    OnceSilencedAlertListed,
    /// An alert that ended during a silence is listed as resolved although the silence still applies.
    SilencedAlertListed,
    /// An alert that was resolved and fires again is treated as the same firing period.
    AnotherStartMissed,
    /// A node that starts or was disconnected treats alerts that it has not received yet as resolved.
    RuleAlertsNotAwaited,
    /// Nodes share a notification although their settings for its receiver differ.
    SettingsNotCompared,
}

use Fault::*;

type PlanOfSeed = fn(u64) -> Plan;

/// Each fault, with the kind of plan that exposes it and the first seed known to do so.
pub(super) const ALL: [(Fault, PlanOfSeed, u64); 19] = [
    (EntryNotPushed, Plan::faulty, 0),
    (AlertsNotFetched, Plan::faulty, 6),
    (DecisionNotRenewed, Plan::faulty, 9),
    (ClockInsteadOfNumber, Plan::faulty, 75),
    (ClaimWithoutRequest, Plan::faulty, 11),
    (EndKnownToSenderAlone, Plan::faulty, 0),
    (LoggedAfterSending, Plan::faulty, 32),
    (RepeatsCountedFromFirst, Plan::healthy, 0),
    (EndOfSilenceMissed, Plan::healthy, 0),
    (InhibitedByOver, Plan::healthy, 4),
    (GroupForgottenWhileSending, Plan::faulty, 0),
    (ObjectionsIgnored, Plan::faulty, 135),
    (EndsDroppedByReload, Plan::faulty, 4),
    (UnsentAlertResolved, Plan::healthy, 0),
    (OnceSilencedAlertListed, Plan::healthy, 18),
    (SilencedAlertListed, Plan::healthy, 0),
    (AnotherStartMissed, Plan::healthy, 0),
    (RuleAlertsNotAwaited, Plan::faulty, 14),
    (SettingsNotCompared, Plan::with_foreign_node, 0),
];

/// The state that the injected faults need.
#[derive(Debug, Default)]
pub(super) struct Planted {
    /// The first attempt of each flush, by idempotency key.
    pub attempts: BTreeMap<String, Attempt>,
    first_flush: BTreeMap<LogKey, FlushNumber>,
    claims: BTreeMap<(NodeId, LogKey), Claim>,
}

impl Cluster {
    /// Returns a message as node `to` receives it under the injected fault.
    pub(super) fn altered(&self, to: NodeId, mut message: PeerMessage) -> PeerMessage {
        let log = self.nodes[&to].dispatcher.log();
        let is_lost = |key: &LogKey, entry: &Entry| match self.fault {
            Some(EntryNotPushed) => true,
            Some(ClockInsteadOfNumber) => log.get(key).is_some_and(|known| known.written_at > entry.written_at),
            _ => false,
        };
        let alter = |entry: &mut Arc<Entry>| {
            if self.fault == Some(EndKnownToSenderAlone) {
                Arc::make_mut(entry).notified.clear();
            }
        };
        if self.fault == Some(SettingsNotCompared) {
            remove_settings(&mut message);
        }
        match &mut message {
            PeerMessage::Lease { key, entry, message, .. } => {
                *entry = entry.take().filter(|entry| !is_lost(key, entry));
                entry.iter_mut().for_each(alter);
                if self.fault == Some(ObjectionsIgnored)
                    && matches!(message, LeaseMessage::Deny { .. })
                    && let Some(claim) = self.planted.claims.get(&(to, key.clone()))
                {
                    *message = LeaseMessage::Grant(*claim);
                }
            }
            PeerMessage::Changes(Changes { entries, alerts, .. }) => {
                entries.retain(|row| !is_lost(&row.key, &row.entry));
                entries.iter_mut().for_each(|row| alter(&mut row.entry));
                alerts.retain(|_| self.fault != Some(AlertsNotFetched));
            }
            PeerMessage::Begun { key, entry, .. } if is_lost(&*key, entry) => {
                message = PeerMessage::Newest(Read::default())
            }
            PeerMessage::Begun { entry, .. } => alter(entry),
            _ => {}
        }
        message
    }

    /// Returns a forged response that a node receives immediately, instead of sending its request.
    pub(super) fn planted_response(&mut self, node: NodeId, requested: &PeerMessage) -> Option<PeerMessage> {
        let PeerMessage::Lease { key, message: LeaseMessage::Request(claim), .. } = requested else { return None };
        if self.fault == Some(ObjectionsIgnored) {
            self.planted.claims.insert((node, key.clone()), *claim);
        }
        let response = PeerMessage::Lease {
            key: key.clone(),
            message: LeaseMessage::Grant(*claim),
            entry: None,
            schedule: None,
            settings: None,
        };
        (self.fault == Some(ClaimWithoutRequest)).then_some(response)
    }

    pub(super) fn plant_after_response(&mut self, node: NodeId, key: &LogKey) {
        let Some(node) = self.nodes.get_mut(&node).filter(|_| self.fault == Some(RepeatsCountedFromFirst)) else {
            return;
        };
        let Some(sent_flush) = node.dispatcher.log().get(key).map(|entry| entry.sent_flush) else { return };
        let first = *self.planted.first_flush.entry(key.clone()).or_insert(sent_flush);
        node.dispatcher.falsify(key, self.now, |entry| entry.sent_flush = first);
    }

    pub(super) fn plant_after_reload(&mut self, node: NodeId) {
        let (_, current) = *self.routes.last().expect("there is one from the beginning");
        let Some(node) = self.nodes.get_mut(&node).filter(|_| self.fault == Some(EndsDroppedByReload)) else { return };
        for receiver in (0..RECEIVERS.len()).filter(|receiver| *receiver != current) {
            for group in 0..self.plan.groups {
                node.dispatcher.falsify(&key(receiver, group), self.now, |entry| entry.notified.clear());
            }
        }
    }

    pub(super) fn plant_empty_sets(&mut self) {
        if self.fault == Some(RuleAlertsNotAwaited) {
            for node in self.nodes.keys().copied().collect::<Vec<_>>() {
                for group in (0..RULE_GROUPS).map(rule_group) {
                    let message = PeerMessage::Rules {
                        group,
                        as_of: AsOfEvaluation { record: 0, slot: self.now - 1 },
                        alerts: Arc::new([]),
                        digest: None,
                    };
                    self.act(node, |it, ctx| it.dispatcher.receive(node, message, ctx));
                }
            }
        }
    }

    pub(super) fn plant_forgotten_groups(&mut self, node: NodeId) {
        if self.fault == Some(GroupForgottenWhileSending) {
            self.act(node, |it, ctx| {
                it.dispatcher.forget_groups_that_send(ctx);
                Vec::new()
            });
        }
    }

    /// Returns the alerts that the injected fault lists as resolved in a notification of `group`, each with its start.
    /// Each ended during a silence and was never sent.
    pub(super) fn planted_resolutions(&self, group: usize) -> Vec<(usize, Ms)> {
        if !matches!(self.fault, Some(OnceSilencedAlertListed | SilencedAlertListed)) {
            return Vec::new();
        }
        let is_unsent = |alert: &usize| self.send_attempts.iter().all(|attempt| !attempt.firing.contains(alert));
        let planted = |alert: usize| {
            let (start, end) = self.firing[alert].last().filter(|(_, end)| *end <= self.now)?;
            let (_, unsilenced) = self.silenced[alert].iter().find(|(from, until)| from < end && end < until)?;
            let is_listed = match self.fault {
                Some(SilencedAlertListed) => self.now < *unsilenced && self.now - end < GROUP_INTERVAL,
                _ => *unsilenced < self.now,
            };
            is_listed.then_some((alert, *start))
        };
        let of_group = (0..self.plan.alerts).filter(|alert| self.plan.group_of(*alert) == group);
        of_group.filter(is_unsent).filter_map(planted).collect()
    }

    /// Returns an alert to silence, which imitates inhibition by a resolved alert.
    pub(super) fn planted_silence(&self) -> Option<usize> {
        let (source, target) = self.plan.inhibition();
        (self.fault == Some(InhibitedByOver) && !self.firing[source].is_empty()).then_some(target)
    }
}

fn remove_settings(message: &mut PeerMessage) {
    match message {
        PeerMessage::Lease { settings, .. } | PeerMessage::Begun { settings, .. } => *settings = None,
        PeerMessage::Changes(changes) => changes.entries.iter_mut().for_each(|row| row.settings = None),
        _ => {}
    }
}

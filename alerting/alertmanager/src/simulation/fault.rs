//! What a wrong implementation would do. Each fault has to be found.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::cluster::Cluster;
use super::node::{RECEIVERS, key};
use super::plan::Plan;
use super::rules::{RULE_GROUPS, rule_group};
use crate::alerts::store::AsOfEvaluation;
use crate::deliver::claim::{Claim, LeaseMessage};
use crate::deliver::notification_log::{Entry, LogKey};
use crate::deliver::{FlushNumber, NodeId};
use crate::dispatch::{Attempt, Changes, PeerMessage, Read};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// Others know that the receiver was notified, but not of what.
    EntryNotPushed,
    /// Nodes that missed a posted alert, or its end, do not fetch it.
    AlertsNotFetched,
    /// A retry sends what was owed at the flush.
    DecisionNotRenewed,
    /// The log entry with the later time wins.
    ClockInsteadOfNumber,
    /// A node sends as soon as its time has come.
    ClaimWithoutAsking,
    /// Others know that the receiver was notified, and not that they owe the end once the node is gone that did.
    EndKnownToSenderAlone,
    /// Disk and other nodes have a notification once the receiver has answered.
    LoggedAfterSending,
    /// The repeat interval counts from the first notification.
    RepeatsCountedFromFirst,
    /// What was silenced stays so.
    EndOfSilenceMissed,
    /// An alert inhibits others though it is over.
    InhibitedByOver,
    /// A group without alerts is forgotten while its last notification is being sent.
    GroupForgottenWhileSending,
    /// A node goes on though another one says that it is sending.
    ObjectionsIgnored,
    /// A reload forgets what receivers are owed that no route leads to any more.
    EndsDroppedByReload,
    /// A receiver is notified of the end of an alert that came and went between two flushes.
    UnsentAlertResolved,
    /// An alert that ended and fires again passes for the same.
    AnotherStartMissed,
    /// A node that starts or was cut off takes alerts for over which it has not received yet.
    RuleAlertsNotAwaited,
}

use Fault::*;

type PlanOfSeed = fn(u64) -> Plan;

/// With the plan that shows it, and within how many seeds.
pub(super) const ALL: [(Fault, PlanOfSeed, u64); 16] = [
    (EntryNotPushed, Plan::faulty, 400),
    (AlertsNotFetched, Plan::faulty, 400),
    (DecisionNotRenewed, Plan::faulty, 400),
    (ClockInsteadOfNumber, Plan::faulty, 400),
    (ClaimWithoutAsking, Plan::faulty, 400),
    (EndKnownToSenderAlone, Plan::faulty, 400),
    (LoggedAfterSending, Plan::faulty, 400),
    (RepeatsCountedFromFirst, Plan::healthy, 400),
    (EndOfSilenceMissed, Plan::healthy, 400),
    (InhibitedByOver, Plan::healthy, 400),
    (GroupForgottenWhileSending, Plan::faulty, 400),
    (ObjectionsIgnored, Plan::faulty, 400),
    (EndsDroppedByReload, Plan::faulty, 400),
    (UnsentAlertResolved, Plan::healthy, 400),
    (AnotherStartMissed, Plan::healthy, 400),
    (RuleAlertsNotAwaited, Plan::faulty, 400),
];

/// What faults have to remember.
#[derive(Debug, Default)]
pub(super) struct Planted {
    /// The first of each flush, by its idempotency key.
    pub attempts: BTreeMap<String, Attempt>,
    first_flush: BTreeMap<LogKey, FlushNumber>,
    claims: BTreeMap<(NodeId, LogKey), Claim>,
}

impl Cluster {
    /// What a message says to a node.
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
            PeerMessage::Begun { key, entry } if is_lost(&*key, entry) => {
                message = PeerMessage::Newest(Read::default())
            }
            PeerMessage::Begun { entry, .. } => alter(entry),
            _ => {}
        }
        message
    }

    /// What a node receives at once in place of what it asks.
    pub(super) fn planted_answer(&mut self, node: NodeId, asked: &PeerMessage) -> Option<PeerMessage> {
        let PeerMessage::Lease { key, message: LeaseMessage::Request(claim), .. } = asked else { return None };
        if self.fault == Some(ObjectionsIgnored) {
            self.planted.claims.insert((node, key.clone()), *claim);
        }
        let answer =
            PeerMessage::Lease { key: key.clone(), message: LeaseMessage::Grant(*claim), entry: None, schedule: None };
        (self.fault == Some(ClaimWithoutAsking)).then_some(answer)
    }

    pub(super) fn plant_after_answer(&mut self, node: NodeId, key: &LogKey) {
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

    /// An alert that is as quiet as if it was inhibited.
    pub(super) fn planted_silence(&self) -> Option<usize> {
        let (source, target) = self.plan.inhibition();
        (self.fault == Some(InhibitedByOver) && !self.firing[source].is_empty()).then_some(target)
    }
}

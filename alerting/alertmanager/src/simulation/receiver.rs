//! Simulated receivers: how they respond to notifications, and what they record.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pharos_model::LabelSet;

use super::cluster::{Cluster, Scheduled};
use super::fault::Fault;
use super::node::RECEIVERS;
use super::plan::Receiver;
use super::{GROUP_INTERVAL, Ms};
use crate::deliver::NodeId;
use crate::deliver::lease::ATTEMPT_MAX;
use crate::deliver::notification_log::LogKey;
use crate::dispatch::Attempt;
use crate::send::{Failure, FailureReason, SendResult};

/// A notification that a receiver has recorded.
#[derive(Clone, Debug)]
pub(super) struct ReceivedNotification {
    pub receiver: usize,
    pub group: usize,
    pub at: Ms,
    /// When the attempt began and its content was decided.
    pub begun_at: Ms,
    pub node: NodeId,
    /// The firing alerts, each with its start time.
    pub firing: BTreeMap<usize, Ms>,
    /// The resolved alerts, each with its start time.
    pub resolved: BTreeMap<usize, Ms>,
    /// Whether the sending node had no quorum.
    pub is_from_minority: bool,
    /// The index of the attempt in [`Cluster::send_attempts`].
    pub attempt: usize,
}

/// An attempt to notify a receiver.
#[derive(Debug)]
pub(super) struct SendAttempt {
    pub node: NodeId,
    pub key: LogKey,
    /// The node's counter in the version vector of the log entry that announced the attempt.
    pub write: u64,
    /// Whether the last copy of that entry was lost with a disk.
    pub is_forgotten: bool,
    pub receiver: usize,
    pub begun_at: Ms,
    pub firing: BTreeSet<usize>,
    /// Whether the node knows that the receiver did not accept the notification.
    pub has_failed: bool,
    /// Whether the node knows that the receiver accepted the notification.
    pub is_acknowledged: bool,
}

impl Cluster {
    pub(super) fn notify(&mut self, node: NodeId, key: &LogKey, mut attempt: Attempt) {
        if self.fault == Some(Fault::DecisionNotRenewed) {
            let first = self.planted.attempts.entry(attempt.message.idempotency_key.clone()).or_insert(attempt);
            attempt = first.clone();
        }
        let failure = || Failure { reason: FailureReason::Other, message: String::new() };
        let later = |after: Option<Ms>| {
            let retry_after = after.map(|ms| Duration::from_millis(ms as u64));
            SendResult::Later { retry_after, failure: failure() }
        };
        let accepted = || SendResult::Accepted { receiver_data: BTreeMap::new() };
        let longest = ATTEMPT_MAX.as_millis() as Ms;
        let (takes, send_result, received_after) = match self.receiver {
            Receiver::Accepts(most) => {
                let takes = self.rng.i64(10..=most);
                (takes, accepted(), Some(takes / 2))
            }
            Receiver::Fails(after) => (100, later(after), None),
            Receiver::Rejects => (100, SendResult::Rejected(failure()), None),
            Receiver::Breaks { is_recorded } => (100, SendResult::Unknown(failure()), is_recorded.then_some(50)),
            Receiver::Hangs => (longest, SendResult::Unknown(failure()), Some(self.rng.i64(1..longest))),
            Receiver::OnlyFrom(only) if only == node => (100, accepted(), Some(50)),
            Receiver::OnlyFrom(_) => (longest, later(None), None),
        };
        let receiver = RECEIVERS.iter().position(|name| **name == *attempt.receiver).expect("it is configured");
        // The foreign node has a receiver of its own, which the checker does not count.
        let receiver = if self.plan.foreign_node == Some(node) { RECEIVERS.len() } else { receiver };
        let group = attempt.message.group_labels.get_or_empty("group").parse().expect("as it was made");
        let firing: BTreeMap<_, _> =
            attempt.message.firing.iter().map(|it| (number(&it.labels), it.starts_at)).collect();
        let attempt_number = self.send_attempts.len();
        let over = attempt.message.resolved.len();
        self.trace.record(self.now, || {
            format!(
                "node {node}: attempt {attempt_number} for receiver {receiver} group {group}: {firing:?}, {over} over"
            )
        });
        let tried = firing.keys().copied().collect();
        self.send_attempts.push(SendAttempt {
            node,
            key: key.clone(),
            write: self.nodes[&node].dispatcher.log().get(key).map_or(0, |entry| entry.writes[&node]),
            is_forgotten: false,
            receiver,
            begun_at: self.now,
            firing: tried,
            has_failed: false,
            is_acknowledged: false,
        });
        if let Some(after) = received_after {
            let mut resolved: BTreeMap<_, _> =
                attempt.message.resolved.iter().map(|it| (number(&it.labels), it.starts_at)).collect();
            if self.fault == Some(Fault::UnsentAlertResolved) {
                let came_and_went = |alert: &usize| {
                    let ended = |(_, end): &(Ms, Ms)| *end <= self.now && self.now - end < GROUP_INTERVAL;
                    self.plan.group_of(*alert) == group && self.firing[*alert].last().is_some_and(ended)
                };
                resolved.extend((0..self.plan.alerts).filter(came_and_went).map(|alert| (alert, 0)));
            }
            resolved.extend(self.planted_resolutions(group));
            let at = self.now + after;
            let attempt = self.send_attempts.len() - 1;
            let begun_at = self.now;
            let is_from_minority = !self.has_quorum(node);
            let notification = ReceivedNotification {
                receiver,
                group,
                at,
                begun_at,
                node,
                firing,
                resolved,
                is_from_minority,
                attempt,
            };
            self.later(at, Scheduled::Received(notification));
        }
        let run = self.runs[&node];
        let attempt = self.send_attempts.len() - 1;
        self.later(self.now + takes, Scheduled::Responded { node, run, key: key.clone(), attempt, send_result });
    }
}

fn number(labels: &LabelSet) -> usize {
    labels.get_or_empty("alertname").parse().expect("as it was made")
}

//! One pipeline for each group and integration: its lease, the attempts to notify, and what became of them.

use std::sync::Arc;
use std::time::Duration;

use twox_hash::XxHash3_128;

use super::{Command, Context, Dispatcher, GroupId, IntegrationRef, PeerMessage};
use crate::deliver::claim::{Claim, LeaseMessage};
use crate::deliver::decide::{Decision, Notification};
use crate::deliver::lease::{self, Event, Lease, Outcome};
use crate::deliver::notification_log::{Entry, LogKey};
use crate::deliver::{FlushNumber, NodeId, backoff};
use crate::send::{Message, SendResult};

/// One integration and one group.
#[derive(Debug)]
pub(super) struct Pipeline {
    pub group: GroupId,
    pub integration_ref: IntegrationRef,
    pub lease: Lease,
    /// Where it is among those that want to be looked at.
    wake_at: Option<Duration>,
    /// The attempt that this node is to make, or makes.
    sending: Option<Sending>,
}

#[derive(Debug)]
struct Sending {
    claim: Claim,
    /// What is sent, and the log's entry before it.
    begun: Option<(Notification, Option<Arc<Entry>>)>,
}

/// A notification that is to be sent now.
#[derive(Clone, Debug)]
pub struct Attempt {
    pub receiver: Arc<str>,
    pub integration_ref: IntegrationRef,
    /// From 1.
    pub number: u32,
    pub message: Message,
}

impl Pipeline {
    pub(super) fn new(group: GroupId, integration_ref: IntegrationRef, key: LogKey, me: NodeId) -> Self {
        Self { group, integration_ref, lease: Lease::new(key, me), wake_at: None, sending: None }
    }

    pub(super) fn is_sending(&self) -> bool {
        self.sending.is_some()
    }
}

impl Dispatcher {
    pub(super) fn handle(&mut self, key: &LogKey, event: Event, ctx: &Context, commands: &mut Vec<Command>) {
        let lease_context = self.lease_context(ctx);
        let Some(pipeline) = self.pipelines.get_mut(key) else { return };
        for command in pipeline.lease.handle(event, lease_context) {
            commands.push(match command {
                lease::Command::Send { to, message } => {
                    // What is said each second, or answers an entry, needs none.
                    let needs_none = matches!(message, LeaseMessage::Renew { .. } | LeaseMessage::Stored(_));
                    let entry = self.log.get(key).filter(|_| !needs_none).cloned();
                    let schedule = self.groups.get(&pipeline.group).and_then(|group| group.schedule);
                    Command::Send { to, message: PeerMessage::Lease { key: key.clone(), message, entry, schedule } }
                }
                lease::Command::Attempt(claim) => {
                    pipeline.sending = Some(Sending { claim, begun: None });
                    Command::Attempt(key.clone())
                }
                lease::Command::Save => Command::Save(key.clone()),
            });
        }
        let wake_at = pipeline.lease.wake_at(lease_context);
        if pipeline.wake_at != wake_at {
            pipeline.wake_at.into_iter().for_each(|at| _ = self.timers.remove(&(at, key.clone())));
            wake_at.into_iter().for_each(|at| _ = self.timers.insert((at, key.clone())));
            pipeline.wake_at = wake_at;
        }
    }

    /// The integration may send now. What it is owed is decided anew; if that is something to be sent, the log says so from now on, and has
    /// to be on disk before it is sent.
    pub fn begin(&mut self, key: &LogKey, ctx: &Context) -> (Vec<Command>, Option<Attempt>) {
        let mut commands = Vec::new();
        let sending = self.pipelines.get(key).and_then(|pipeline| pipeline.sending.as_ref());
        let Some(claim) = sending.filter(|sending| sending.begun.is_none()).map(|sending| sending.claim) else {
            return (commands, None);
        };
        // Who has known the group for longer has counted further, and repeats are counted in flushes.
        let newest = self.schedule_of(key).map_or(0, |schedule| schedule.next.saturating_sub(1));
        match self.decide(key, claim.flush.max(newest), ctx.as_of()) {
            Decision::Nothing => self.ended(key, Outcome::NotDue, ctx, &mut commands),
            Decision::Record(mut entry) => {
                entry.written_by(self.me, ctx.now);
                self.log.put(key, &entry);
                self.ended(key, Outcome::Notified, ctx, &mut commands);
            }
            Decision::Send(mut notification) => {
                notification.begun.written_by(self.me, ctx.now);
                let last = self.log.get(key).cloned();
                self.log.put(key, &notification.begun);
                let entry = Arc::new(notification.begun.clone());
                let message = PeerMessage::Begun { key: key.clone(), entry };
                commands.extend(ctx.alive_peers.iter().map(|to| Command::Send { to: *to, message: message.clone() }));
                let message = self.message(key, claim.flush, &notification, last.as_deref(), ctx);
                let pipeline = self.pipelines.get_mut(key).expect("it is there");
                let (receiver, integration_ref) = (pipeline.group.receiver.clone(), pipeline.integration_ref);
                pipeline.sending = Some(Sending { claim, begun: Some((*notification, last)) });
                return (commands, Some(Attempt { receiver, integration_ref, number: claim.attempt, message }));
            }
        }
        (commands, None)
    }

    /// An attempt has ended. `jitter` is from 0 to 1.
    pub fn attempted(&mut self, key: &LogKey, send_result: SendResult, jitter: f64, ctx: &Context) -> Vec<Command> {
        let mut commands = Vec::new();
        let sending = self.pipelines.get_mut(key).and_then(|pipeline| pipeline.sending.take());
        let Some(Sending { claim, begun: Some((notification, last)) }) = sending else { return commands };
        let retry =
            |retry_after| Outcome::Later(backoff::wait(claim.attempt, retry_after, self.rest(key, ctx), jitter));
        let (outcome, entry) = match send_result {
            SendResult::Accepted { receiver_data } => {
                (Outcome::Notified, Some(Entry { receiver_data, ..notification.notified.clone() }))
            }
            SendResult::Later { retry_after, .. } => {
                (retry(retry_after), Some(notification.withdrawn(last.as_deref())))
            }
            SendResult::Rejected(_) => (Outcome::Rejected, Some(notification.withdrawn(last.as_deref()))),
            // The log says that nobody knows.
            SendResult::Unknown(_) => (retry(None), None),
        };
        if let Some(mut entry) = entry {
            // What came from others meanwhile is not in it.
            entry.writes = notification.begun.writes;
            entry.written_by(self.me, ctx.now);
            self.log.put(key, &entry);
        }
        self.ended(key, outcome, ctx, &mut commands);
        commands
    }

    /// Who is notified by a log entry.
    pub fn integration(&self, key: &LogKey) -> Option<(Arc<str>, IntegrationRef)> {
        self.pipelines.get(key).map(|pipeline| (pipeline.group.receiver.clone(), pipeline.integration_ref))
    }

    /// The log is on disk.
    pub fn saved(&mut self, key: &LogKey, ctx: &Context) -> Vec<Command> {
        let mut commands = Vec::new();
        self.handle(key, Event::Saved, ctx, &mut commands);
        commands
    }

    fn ended(&mut self, key: &LogKey, outcome: Outcome, ctx: &Context, commands: &mut Vec<Command>) {
        let Some(pipeline) = self.pipelines.get_mut(key) else { return };
        pipeline.sending = None;
        if outcome == Outcome::Notified {
            // The disk is to know with the entry that nobody has to be notified of them any more.
            let group = pipeline.group.clone();
            self.forget_unnotified(&group, ctx.as_of());
        }
        self.handle(key, Event::Attempted(outcome), ctx, commands);
    }

    /// Until the group's next flush.
    fn rest(&self, key: &LogKey, ctx: &Context) -> Duration {
        let group = self.pipelines.get(key).and_then(|pipeline| self.groups.get(&pipeline.group));
        let next_at = group.and_then(|group| Some(group.schedule?.next_at(group.route_options.timing)));
        Duration::from_millis(next_at.map_or(0, |at| at.saturating_sub(ctx.now).max(0)) as u64)
    }

    fn message(
        &self,
        key: &LogKey,
        flush: FlushNumber,
        notification: &Notification,
        last: Option<&Entry>,
        ctx: &Context,
    ) -> Message {
        let pipeline = &self.pipelines[key];
        let group = &self.groups[&pipeline.group];
        Message {
            receiver: pipeline.group.receiver.clone(),
            reason: notification.reason,
            firing: notification.firing.clone(),
            resolved: notification.resolved.clone(),
            group_key: pipeline.group.group_key().into(),
            group_labels: pipeline.group.labels.clone(),
            route_labels: group.route_options.route_labels.clone(),
            external_url: self.options.external_url.clone(),
            now: ctx.now,
            idempotency_key: format!("{:032x}", XxHash3_128::oneshot(format!("{flush} {}", key.0).as_bytes())),
            receiver_data: last.map(|entry| entry.receiver_data.clone()).unwrap_or_default(),
        }
    }
}

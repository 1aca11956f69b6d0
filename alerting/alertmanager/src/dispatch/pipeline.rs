//! Notification pipelines. There is one for each group and integration, and it tracks the lease, the attempts and their
//! outcomes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use twox_hash::XxHash3_128;

use super::pieces::WHOLE;
use super::{Command, Context, Dispatcher, GroupId, IntegrationRef, PeerMessage};
use crate::alerts::Alert;
use crate::deliver::claim::{Claim, LeaseMessage};
use crate::deliver::decide::{Decision, Notification};
use crate::deliver::last_attempt::LastAttempt;
use crate::deliver::lease::{self, Event, Lease, LeaseContext, Outcome};
use crate::deliver::notification_log::{Entry, LogKey};
use crate::deliver::{FlushNumber, NodeId, backoff};
use crate::send::{Message, SendResult};

/// The notification state of one integration for one group.
#[derive(Debug)]
pub(super) struct Pipeline {
    pub group: GroupId,
    pub integration_ref: IntegrationRef,
    pub lease: Lease,
    /// The peers that have other settings for the receiver, and take no part in the lease. See [`super::sharing`].
    pub foreign_peers: BTreeSet<NodeId>,
    /// The alerts that were always muted, and that a flush has found resolved and no longer muted. As in the Alertmanager,
    /// the notification of that flush lists them as resolved. They cause none, because the log could not prevent a duplicate.
    pub resolved_unmuted: Vec<Arc<Alert>>,
    /// Whether a [`super::Draft`] for the next attempt exists.
    pub is_drafting: bool,
    /// The time under which this pipeline is registered in the dispatcher's timers.
    wake_at: Option<Duration>,
    /// The attempt that this node is making or is about to make.
    sending: Option<Sending>,
}

#[derive(Debug)]
struct Sending {
    claim: Claim,
    /// The notification being sent, and the log entry from before the attempt.
    begun: Option<(Notification, Option<Arc<Entry>>)>,
    /// The part of the pipeline's `resolved_unmuted` that the attempt lists.
    resolved_unmuted: Vec<Arc<Alert>>,
}

/// A notification that is to be sent now.
#[derive(Clone, Debug)]
pub struct Attempt {
    pub receiver: Arc<str>,
    pub integration_ref: IntegrationRef,
    /// The attempt number, counted from 1.
    pub number: u32,
    pub message: Message,
}

impl Pipeline {
    pub(super) fn new(group: GroupId, integration_ref: IntegrationRef, key: LogKey, me: NodeId) -> Self {
        let lease = Lease::new(key, me);
        Self {
            group,
            integration_ref,
            lease,
            foreign_peers: BTreeSet::new(),
            resolved_unmuted: Vec::new(),
            is_drafting: false,
            wake_at: None,
            sending: None,
        }
    }

    pub(super) fn is_sending(&self) -> bool {
        self.sending.is_some()
    }
}

impl Dispatcher {
    pub(super) fn handle(&mut self, key: &LogKey, event: Event, ctx: &Context, commands: &mut Vec<Command>) {
        let lease_context = self.lease_context(ctx);
        let Some(pipeline) = self.pipelines.get_mut(key) else { return };

        // Each notification asks all peers again, because their settings may have changed.
        if matches!(event, Event::Flush { .. }) && pipeline.lease.is_idle() {
            pipeline.foreign_peers.clear();
        }
        let sharing_peers = if pipeline.foreign_peers.is_empty() {
            Arc::clone(&ctx.alive_peers)
        } else {
            Arc::new(&*ctx.alive_peers - &pipeline.foreign_peers)
        };
        let lease_context = LeaseContext { alive_peers: &sharing_peers, ..lease_context };

        for command in pipeline.lease.handle(event, lease_context) {
            commands.push(match command {
                lease::Command::Send { to, message } => {
                    // Renewals, which are sent every second, and acknowledgements of an entry do not need to carry the
                    // entry.
                    let needs_none = matches!(message, LeaseMessage::Renew { .. } | LeaseMessage::Stored(_));
                    let entry = self.log.get(key).filter(|_| !needs_none).cloned();
                    let schedule = self.groups.get(&pipeline.group).and_then(|group| group.schedule);
                    let settings = Some(self.active_config.settings(&pipeline.group.receiver));
                    let message = PeerMessage::Lease { key: key.clone(), message, entry, schedule, settings };
                    Command::Send { to, message }
                }
                lease::Command::Attempt(claim) => {
                    pipeline.sending = Some(Sending { claim, begun: None, resolved_unmuted: Vec::new() });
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

    /// Begins an attempt once the integration may send, by repeating the decision. If there is something to send, the
    /// log records the attempt, and the caller must write the log to disk before sending.
    pub fn begin(&mut self, key: &LogKey, ctx: &Context) -> (Vec<Command>, Option<Attempt>) {
        let Some((claim, number)) = self.pending_claim(key) else { return (Vec::new(), None) };
        let decision = self.decide(key, number, ctx.as_of());
        self.begin_with(key, claim, decision, ctx)
    }

    /// Returns the claim whose attempt has yet to begin, and the flush number for its decision.
    pub(super) fn pending_claim(&self, key: &LogKey) -> Option<(Claim, FlushNumber)> {
        let claim = self.pipelines.get(key)?.sending.as_ref().filter(|sending| sending.begun.is_none())?.claim;
        // Use the highest known flush number, because repeats are counted in flushes and a node that has known the
        // group for longer has counted further.
        let newest = self.schedule_of(key).map_or(0, |schedule| schedule.next.saturating_sub(1));
        Some((claim, claim.flush.max(newest)))
    }

    pub(super) fn begin_with(
        &mut self,
        key: &LogKey,
        claim: Claim,
        decision: Decision,
        ctx: &Context,
    ) -> (Vec<Command>, Option<Attempt>) {
        let mut commands = Vec::new();
        match decision {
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

                let entry = self.log.get(key).expect("it was just put there").clone();
                let message = PeerMessage::Begun { key: key.clone(), entry, settings: Some(self.settings_of(key)) };
                commands.extend(ctx.alive_peers.iter().map(|to| Command::Send { to: *to, message: message.clone() }));

                let message = self.message(key, claim.flush, &notification, last.as_deref(), ctx);
                let pipeline = self.pipelines.get_mut(key).expect("it is there");
                let receiver = pipeline.group.receiver.clone();
                let integration_ref = pipeline.integration_ref;
                let resolved_unmuted = std::mem::take(&mut pipeline.resolved_unmuted);
                pipeline.sending = Some(Sending { claim, begun: Some((*notification, last)), resolved_unmuted });
                return (commands, Some(Attempt { receiver, integration_ref, number: claim.attempt, message }));
            }
        }

        (commands, None)
    }

    /// Records the result of an attempt. `jitter` is a random number from 0 to 1.
    pub fn attempted(&mut self, key: &LogKey, send_result: SendResult, jitter: f64, ctx: &Context) -> Vec<Command> {
        let mut commands = Vec::new();
        let Some(pipeline) = self.pipelines.get_mut(key) else { return commands };
        let Some(Sending { claim, begun: Some((notification, last)), resolved_unmuted }) = pipeline.sending.take()
        else {
            return commands;
        };
        if !matches!(send_result, SendResult::Accepted { .. }) {
            pipeline.resolved_unmuted.extend(resolved_unmuted);
        }

        let alerts = notification.firing.iter().chain(&notification.resolved);
        let last_attempt = match send_result.failure() {
            Some(failure) => LastAttempt::failed(ctx.now, &failure.message, alerts),
            None => LastAttempt::accepted(ctx.now),
        };

        let retry =
            |retry_after| Outcome::Later(backoff::wait(claim.attempt, retry_after, self.rest(key, ctx), jitter));
        let (outcome, entry) = match send_result {
            SendResult::Accepted { receiver_data } => {
                (Outcome::Notified, Some(Entry { receiver_data, ..notification.notified }))
            }
            // Some recipients believe the alerts to be firing, as after an unknown outcome.
            SendResult::Partial { receiver_data, .. } => {
                let version = notification.notified.version;
                (retry(None), Some(Entry { version, receiver_data, ..notification.begun.clone() }))
            }
            SendResult::Later { retry_after, .. } => {
                (retry(retry_after), Some(notification.withdrawn(last.as_deref())))
            }
            SendResult::Rejected(_) => (Outcome::Rejected, Some(notification.withdrawn(last.as_deref()))),
            // The entry written before the attempt already records that the outcome is unknown.
            SendResult::Unknown(_) => (retry(None), None),
        };

        if let Some(mut entry) = entry {
            // This entry does not include changes that arrived from peers during the attempt, so its version vector
            // must not claim them.
            entry.writes = notification.begun.writes;
            entry.written_by(self.me, ctx.now);
            self.log.put(key, &entry);
        }
        self.log.change(key, |entry| entry.record_attempt(last_attempt));

        self.ended(key, outcome, ctx, &mut commands);
        commands
    }

    /// Returns the receiver and integration that a log key belongs to.
    pub fn integration(&self, key: &LogKey) -> Option<(Arc<str>, IntegrationRef)> {
        self.pipelines.get(key).map(|pipeline| (pipeline.group.receiver.clone(), pipeline.integration_ref))
    }

    /// Reports that the log has been written to disk.
    pub fn saved(&mut self, key: &LogKey, ctx: &Context) -> Vec<Command> {
        let mut commands = Vec::new();
        self.handle(key, Event::Saved, ctx, &mut commands);
        commands
    }

    fn ended(&mut self, key: &LogKey, outcome: Outcome, ctx: &Context, commands: &mut Vec<Command>) {
        let Some(pipeline) = self.pipelines.get_mut(key) else { return };
        pipeline.sending = None;
        if outcome == Outcome::Notified {
            // Drop resolved alerts first, so that the same disk write as the entry records that they need no further
            // notification.
            let group = pipeline.group.clone();
            self.forget_unnotified(&group, &WHOLE, ctx.as_of());
        }
        self.handle(key, Event::Attempted(outcome), ctx, commands);
    }

    /// Returns the time until the group's next flush.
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
        let is_absent = |alert: &&Arc<Alert>| !notification.begun.notified.contains_key(&alert.labels);
        let sends_resolved = pipeline.integration_ref.integration.send_resolved;
        let resolved_unmuted = self.resolved_unmuted(pipeline, ctx.as_of());
        let never_sent = resolved_unmuted.iter().filter(|alert| sends_resolved && is_absent(alert));

        Message {
            receiver: pipeline.group.receiver.clone(),
            reason: notification.reason,
            firing: notification.firing.clone(),
            resolved: notification.resolved.iter().chain(never_sent).cloned().collect(),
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

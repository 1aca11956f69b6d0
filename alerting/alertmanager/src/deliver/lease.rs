//! The state machine of the lease that lets one node at a time notify an integration about an alert group.
//!
//! A node records its own claim before it asks its peers, so of two concurrent claimants at least one sees the other's
//! claim. Among nodes that can reach each other there is one attempt at a time, and the content is decided again before
//! each attempt. All times are from a monotonic clock, so adjusting the wall clock cannot expire a lease.

mod messages;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use super::claim::{Claim, LeaseMessage, order};
use super::notification_log::LogKey;
use super::{FlushNumber, NodeId};

/// The delay between the claims of consecutive nodes in the order. A node that receives a claim or a result in the
/// meantime does not claim.
const STAGGER: Duration = Duration::from_secs(2);
/// How often the holder renews the lease.
const RENEW_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout of one attempt, unless the integration has a shorter one.
pub const ATTEMPT_MAX: Duration = Duration::from_secs(30);
/// A claim expires if it is not renewed for this long.
const LEASE_TIMEOUT: Duration = Duration::from_secs(3);
/// How often a request or a result is repeated before the holder goes on without a response. A peer can be alive and
/// never respond, for example because its Alertmanager has not started. Repeats are counted instead of time, so that a
/// node that was paused still asks its peers.
const REPEATS_MAX: u32 = 15;

/// The lease for one log key.
#[derive(Debug)]
pub struct Lease {
    key: LogKey,
    me: NodeId,
    state: State,
    /// The newest flush that this node knows of, whether it happened here or on a peer.
    flush: FlushNumber,
    /// Whether a notification was due at that flush and has not been sent since.
    is_due: bool,
    /// How often this node has repeated its newest request or result.
    repeats: u32,
}

/// The inputs to a lease other than its events.
#[derive(Clone, Copy, Debug)]
pub struct LeaseContext<'a> {
    /// The time on the monotonic clock.
    pub now: Duration,
    /// Other nodes that are alive.
    pub alive_peers: &'a BTreeSet<NodeId>,
    pub config_version: u64,
    /// Whether this node may acquire leases. After it starts or regains a quorum, this is false until it has all alerts
    /// and a peer's notification log, because it would otherwise treat what it missed as nonexistent. It is also false
    /// during shutdown. While it is false, the node transfers waiting leases, begins no attempts, and completes the
    /// attempts in flight.
    pub acquires_leases: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// The group is flushed. `is_due` is true if [`super::decide`] returned anything other than `Nothing`.
    Flush { number: FlushNumber, is_due: bool },
    /// A message from a peer. The log entry that came with it has already been merged.
    Message { from: NodeId, message: LeaseMessage },
    /// The outcome of a [`Command::Attempt`].
    Attempted(Outcome),
    /// The log was written to disk. This is also reported if the write failed, because other nodes have the entry too.
    Saved,
    /// Time has passed, or the context has changed.
    Tick,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The decision before the attempt was `Nothing`.
    NotDue,
    /// The receiver accepted the notification, or only the log had to change. The new entry is in this node's log.
    Notified,
    /// The attempt failed temporarily or its outcome is unknown, and the log entry records which. The duration is the
    /// wait from [`super::backoff`].
    Later(Duration),
    /// The receiver rejected the notification, and would reject a retry too.
    Rejected,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    Send {
        to: NodeId,
        message: LeaseMessage,
    },
    /// Repeat the decision and send what is due, taking no longer than [`ATTEMPT_MAX`].
    Attempt(Claim),
    /// Write the log to disk.
    Save,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Waiting for peers to grant the claim.
    Requesting,
    /// Deciding on the notification and sending it.
    Notifying,
    /// Waiting until the new entry is on disk and another node has it.
    Saving { is_on_disk: bool, is_elsewhere: bool },
    /// Waiting for the backoff before the next attempt.
    BackingOff { until: Duration },
}

#[derive(Debug)]
enum State {
    Idle,
    /// A notification is due, and this node waits for its turn in the order to claim the lease.
    Waiting {
        since: Duration,
        attempt: u32,
        without: Option<NodeId>,
    },
    /// This node holds or is claiming the lease.
    Held {
        claim: Claim,
        step: Step,
        awaited: BTreeSet<NodeId>,
        renewed_at: Duration,
    },
    /// Another node holds or is claiming the lease.
    HeldByPeer {
        claim: Claim,
        is_sending: bool,
        last_contact: Duration,
        not_before: Duration,
    },
}

impl Lease {
    pub fn new(key: LogKey, me: NodeId) -> Self {
        Self { key, me, state: State::Idle, flush: 0, is_due: false, repeats: 0 }
    }

    /// Returns whether nothing is in progress. An idle lease needs no ticks until the next flush or message.
    pub fn is_idle(&self) -> bool {
        matches!(self.state, State::Idle)
    }

    /// Returns the time by which the next [`Event::Tick`] is needed.
    pub fn wake_at(&self, ctx: LeaseContext<'_>) -> Option<Duration> {
        match &self.state {
            State::Idle => None,
            State::Waiting { since, without, .. } => Some(self.starts_at(*since, *without, ctx)),
            State::Held { step: Step::BackingOff { until }, renewed_at, .. } => {
                Some((*until).min(*renewed_at + RENEW_INTERVAL))
            }
            State::Held { renewed_at, .. } => Some(*renewed_at + RENEW_INTERVAL),
            State::HeldByPeer { last_contact, .. } => Some(*last_contact + LEASE_TIMEOUT),
        }
    }

    /// Handles an event and returns commands, which must be executed in order.
    pub fn handle(&mut self, event: Event, ctx: LeaseContext<'_>) -> Vec<Command> {
        let mut commands = Vec::new();
        match event {
            Event::Flush { number, is_due } => self.flush(number, is_due, ctx),
            Event::Message { from, message } => self.receive(from, message, ctx, &mut commands),
            Event::Attempted(outcome) => self.attempted(outcome, ctx, &mut commands),
            Event::Saved => {
                if let State::Held { step: Step::Saving { is_on_disk, .. }, .. } = &mut self.state {
                    *is_on_disk = true;
                }
            }
            Event::Tick => {}
        }
        if !ctx.acquires_leases {
            self.release(ctx, &mut commands);
        }
        self.advance(ctx, &mut commands);
        commands
    }

    fn flush(&mut self, number: FlushNumber, is_due: bool, ctx: LeaseContext<'_>) {
        self.flush = self.flush.max(number);
        self.is_due = is_due && ctx.acquires_leases;
        match self.state {
            State::Idle => self.wait_if_due(ctx.now, 1, None),
            State::Waiting { .. } if !self.is_due => self.state = State::Idle,
            // An attempt in flight continues. The next attempt makes a new decision.
            _ => {}
        }
    }

    /// Makes the state transitions that depend on the time and on which peers are alive.
    fn advance(&mut self, ctx: LeaseContext<'_>, commands: &mut Vec<Command>) {
        match &mut self.state {
            State::Idle => {}
            State::Waiting { since, attempt, without } => {
                let since = *since;
                let attempt = *attempt;
                let without = *without;
                if ctx.now >= self.starts_at(since, without, ctx) {
                    self.claim(attempt, ctx, commands);
                }
            }
            State::Held { claim, step, awaited, renewed_at } => {
                awaited.retain(|node| ctx.alive_peers.contains(node));
                let stops_waiting = ctx.alive_peers.is_empty() || self.repeats >= REPEATS_MAX;
                match *step {
                    Step::Requesting if awaited.is_empty() || stops_waiting => {
                        *step = Step::Notifying;
                        *renewed_at = ctx.now;
                        let holds = LeaseMessage::Renew { claim: *claim, is_sending: true };
                        commands.extend(ctx.alive_peers.iter().map(|to| Command::Send { to: *to, message: holds }));
                        return commands.push(Command::Attempt(*claim));
                    }
                    Step::BackingOff { until } if ctx.now >= until => {
                        let attempt = claim.attempt;
                        return self.claim(attempt, ctx, commands);
                    }
                    Step::Saving { is_on_disk: true, is_elsewhere } if is_elsewhere || stops_waiting => {
                        let flush = claim.flush;
                        return self.finish_flush(flush, ctx.now);
                    }
                    _ => {}
                }

                if ctx.now >= *renewed_at + RENEW_INTERVAL {
                    self.repeats += 1;
                    *renewed_at = ctx.now;
                    self.renew(ctx, commands);
                }
            }
            State::HeldByPeer { claim, last_contact, not_before, .. } => {
                if ctx.now >= *last_contact + LEASE_TIMEOUT {
                    let claim = *claim;
                    let since = ctx.now.max(*not_before);
                    self.wait_if_due(since, claim.attempt, Some(claim.node));
                }
            }
        }
    }

    /// Records this node's claim, then asks the peers to grant it.
    fn claim(&mut self, attempt: u32, ctx: LeaseContext<'_>, commands: &mut Vec<Command>) {
        let claim = Claim { node: self.me, flush: self.flush, attempt, config_version: ctx.config_version };
        let awaited = ctx.alive_peers.clone();
        self.repeats = 0;
        self.state = State::Held { claim, step: Step::Requesting, awaited, renewed_at: ctx.now };
        self.renew(ctx, commands);
        if ctx.alive_peers.is_empty() {
            self.advance(ctx, commands);
        }
    }

    /// Sends a renewal to every peer, or repeats the request or result if that is still unacknowledged.
    fn renew(&self, ctx: LeaseContext<'_>, commands: &mut Vec<Command>) {
        let State::Held { claim, step, awaited, .. } = &self.state else { return };
        let claim = *claim;
        let is_sending = matches!(step, Step::Notifying | Step::Saving { .. });
        commands.extend(ctx.alive_peers.iter().map(|to| {
            let message = match step {
                Step::Requesting if awaited.contains(to) => LeaseMessage::Request(claim),
                Step::Saving { is_elsewhere: false, .. } => LeaseMessage::Notified(claim),
                _ => LeaseMessage::Renew { claim, is_sending },
            };
            Command::Send { to: *to, message }
        }));
    }

    fn attempted(&mut self, outcome: Outcome, ctx: LeaseContext<'_>, commands: &mut Vec<Command>) {
        let State::Held { claim, step: step @ Step::Notifying, renewed_at, .. } = &mut self.state else { return };
        let claim = *claim;
        let end = |is_rejected| {
            move |to: &NodeId| Command::Send { to: *to, message: LeaseMessage::Release { claim, is_rejected } }
        };

        match outcome {
            Outcome::Notified => {
                *step = Step::Saving { is_on_disk: false, is_elsewhere: false };
                *renewed_at = ctx.now;
                self.repeats = 0;
                commands.push(Command::Save);
                self.renew(ctx, commands);
            }
            Outcome::NotDue => {
                commands.extend(ctx.alive_peers.iter().map(end(false)));
                self.finish_flush(claim.flush, ctx.now);
            }
            Outcome::Rejected => {
                commands.extend(ctx.alive_peers.iter().map(end(true)));
                self.finish_flush(claim.flush, ctx.now);
            }
            Outcome::Later(wait) => self.transfer(wait, ctx, commands),
        }
    }

    /// Transfers the lease to the next node in the order, which may be able to reach a receiver that this node cannot.
    fn transfer(&mut self, wait: Duration, ctx: LeaseContext<'_>, commands: &mut Vec<Command>) {
        let State::Held { claim, renewed_at, .. } = &self.state else { return };
        // The higher attempt number makes the new claim win over the one that peers know.
        let claim = Claim { attempt: claim.attempt + 1, ..*claim };
        let renewed_at = *renewed_at;
        let until = ctx.now + wait;
        let order = order(&self.key, ctx.alive_peers.iter().copied().chain([self.me]));
        let rank = order.iter().position(|node| *node == self.me).expect("it is among them");
        let next = order[(rank + 1) % order.len()];
        if next == self.me {
            let step = Step::BackingOff { until };
            self.state = State::Held { claim, step, awaited: BTreeSet::new(), renewed_at };
            return;
        }
        let claim = Claim { node: next, ..claim };
        let passes = LeaseMessage::Transfer { claim, wait };
        commands.extend(ctx.alive_peers.iter().map(|to| Command::Send { to: *to, message: passes }));
        self.state = State::HeldByPeer { claim, is_sending: false, last_contact: ctx.now, not_before: until };
    }

    /// Gives up the lease because this node may not acquire leases. A lease that is waiting is transferred, and an
    /// attempt in flight is completed.
    fn release(&mut self, ctx: LeaseContext<'_>, commands: &mut Vec<Command>) {
        self.is_due = false;
        match &self.state {
            State::Held { step: Step::Requesting, .. } => self.transfer(Duration::ZERO, ctx, commands),
            State::Held { step: Step::BackingOff { until }, .. } => {
                self.transfer(until.saturating_sub(ctx.now), ctx, commands);
            }
            State::Held { .. } => return,
            State::Idle | State::Waiting { .. } | State::HeldByPeer { .. } => {}
        }
        self.state = State::Idle;
    }

    /// Marks the notification of `flush` as sent or abandoned. A notification that is due from a later flush remains
    /// due.
    fn finish_flush(&mut self, flush: FlushNumber, now: Duration) {
        self.is_due &= self.flush > flush;
        self.wait_if_due(now, 1, None);
    }

    fn wait_if_due(&mut self, since: Duration, attempt: u32, without: Option<NodeId>) {
        self.state = if self.is_due { State::Waiting { since, attempt, without } } else { State::Idle };
    }

    /// Returns when this node may claim the lease, based on its rank among the live nodes other than `without`. Nodes
    /// that are down cause no delay.
    fn starts_at(&self, since: Duration, without: Option<NodeId>, ctx: LeaseContext<'_>) -> Duration {
        let others = ctx.alive_peers.iter().copied().filter(|node| Some(*node) != without);
        let order = order(&self.key, others.chain([self.me]));
        let rank = order.iter().take_while(|node| **node != self.me).count();
        since + STAGGER * rank as u32
    }
}

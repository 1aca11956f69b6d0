//! The lease by which one node at a time notifies an integration of a group of alerts.
//!
//! A node notes its claim first and asks then: so of two at once, one sees the other. There is one attempt at a time in the whole
//! cluster, and what is sent is decided anew before each. Times here are those of a monotonic clock: a clock that is set makes nobody
//! silent.

mod messages;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use super::claim::{Claim, LeaseMessage, order};
use super::notification_log::LogKey;
use super::{FlushNumber, NodeId};

/// A node begins so much later than the one before it in the order, unless it has received a claim or a result.
const STAGGER: Duration = Duration::from_secs(2);
/// How often whoever has the lease says so.
const RENEW_INTERVAL: Duration = Duration::from_secs(1);
/// Longest attempt, where the integration has no shorter timeout.
pub const ATTEMPT_MAX: Duration = Duration::from_secs(30);
/// Silence that ends a claim.
const LEASE_TIMEOUT: Duration = Duration::from_secs(3);

/// The lease for one log key.
#[derive(Debug)]
pub struct Lease {
    key: LogKey,
    me: NodeId,
    state: State,
    /// The newest flush, here or at another node.
    flush: FlushNumber,
    /// Something was owed then, and was not sent since.
    is_due: bool,
}

/// What a lease depends on besides its events.
#[derive(Clone, Copy, Debug)]
pub struct LeaseContext<'a> {
    /// Monotonic.
    pub now: Duration,
    /// Other nodes that are alive.
    pub alive_peers: &'a BTreeSet<NodeId>,
    pub config_version: u64,
    /// Not before this node has all alerts and the log of another one, at its start and whenever it reaches a majority again: it would take
    /// what it has missed for what nobody has. Nor once it is to end. Without leases it gives away what waits, begins nothing, and finishes
    /// what it sends.
    pub acquires_leases: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// A flush is due. Owed is what [`super::decide`] says but `Nothing`.
    Flush { number: FlushNumber, is_due: bool },
    /// The entry that came with the message is in the log already.
    Message { from: NodeId, message: LeaseMessage },
    /// What became of [`Command::Attempt`].
    Attempted(Outcome),
    /// The log is on disk, or that failed: other nodes have the entry too.
    Saved,
    /// Time went by, or the context changed.
    Tick,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The decision before the attempt was `Nothing`.
    NotDue,
    /// The receiver has accepted it, or nothing had to be sent: the new entry is in this node's log.
    Notified,
    /// It failed for now, or its outcome is unknown; the log says which. The wait is that of [`super::backoff`].
    Later(Duration),
    /// Another attempt would be refused too.
    Rejected,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    Send {
        to: NodeId,
        message: LeaseMessage,
    },
    /// Decide anew, and send what is owed, for no longer than [`ATTEMPT_MAX`].
    Attempt(Claim),
    /// Write the log to disk.
    Save,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Waits for the answers of some nodes.
    Requesting,
    /// Decides and sends.
    Notifying,
    /// Waits until the entry is on disk and at another node.
    Saving { is_on_disk: bool, is_elsewhere: bool },
    /// Waits with the next attempt.
    BackingOff { until: Duration },
}

#[derive(Debug)]
enum State {
    Idle,
    /// For its place in the order.
    Waiting {
        since: Duration,
        attempt: u32,
        without: Option<NodeId>,
    },
    /// It has the lease, or claims it.
    Held {
        claim: Claim,
        step: Step,
        unanswered: BTreeSet<NodeId>,
        renewed_at: Duration,
    },
    /// Another node has it.
    HeldByPeer {
        claim: Claim,
        is_sending: bool,
        last_contact: Duration,
        not_before: Duration,
    },
}

impl Lease {
    pub fn new(key: LogKey, me: NodeId) -> Self {
        Self { key, me, state: State::Idle, flush: 0, is_due: false }
    }

    /// Whether nothing is under way: no time matters until the next flush or message.
    pub fn is_idle(&self) -> bool {
        matches!(self.state, State::Idle)
    }

    /// When the next [`Event::Tick`] is needed at the latest.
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

    /// The commands are to be carried out in their order.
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
            // An attempt under way goes on; the next one decides anew.
            _ => {}
        }
    }

    /// Follows from time and from which peers are alive.
    fn advance(&mut self, ctx: LeaseContext<'_>, commands: &mut Vec<Command>) {
        match &mut self.state {
            State::Idle => {}
            State::Waiting { since, attempt, without } => {
                let (since, attempt, without) = (*since, *attempt, *without);
                if ctx.now >= self.starts_at(since, without, ctx) {
                    self.claim(attempt, ctx, commands);
                }
            }
            State::Held { claim, step, unanswered, renewed_at } => {
                unanswered.retain(|node| ctx.alive_peers.contains(node));
                match *step {
                    Step::Requesting if unanswered.is_empty() => {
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
                    Step::Saving { is_on_disk: true, is_elsewhere } if is_elsewhere || ctx.alive_peers.is_empty() => {
                        let flush = claim.flush;
                        return self.finish_flush(flush, ctx.now);
                    }
                    _ => {}
                }
                if ctx.now >= *renewed_at + RENEW_INTERVAL {
                    *renewed_at = ctx.now;
                    self.renew(ctx, commands);
                }
            }
            State::HeldByPeer { claim, last_contact, not_before, .. } => {
                if ctx.now >= *last_contact + LEASE_TIMEOUT {
                    let (claim, since) = (*claim, ctx.now.max(*not_before));
                    self.wait_if_due(since, claim.attempt, Some(claim.node));
                }
            }
        }
    }

    /// Notes the own claim, and asks.
    fn claim(&mut self, attempt: u32, ctx: LeaseContext<'_>, commands: &mut Vec<Command>) {
        let claim = Claim { node: self.me, flush: self.flush, attempt, config_version: ctx.config_version };
        let unanswered = ctx.alive_peers.clone();
        self.state = State::Held { claim, step: Step::Requesting, unanswered, renewed_at: ctx.now };
        self.renew(ctx, commands);
        if ctx.alive_peers.is_empty() {
            self.advance(ctx, commands);
        }
    }

    /// Says to everybody where the lease is, and repeats what was not answered.
    fn renew(&self, ctx: LeaseContext<'_>, commands: &mut Vec<Command>) {
        let State::Held { claim, step, unanswered, .. } = &self.state else { return };
        let claim = *claim;
        let is_sending = matches!(step, Step::Notifying | Step::Saving { .. });
        commands.extend(ctx.alive_peers.iter().map(|to| {
            let message = match step {
                Step::Requesting if unanswered.contains(to) => LeaseMessage::Request(claim),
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

    /// Gives the lease to the next node in the order, which may have the way to the receiver that this one lacks.
    fn transfer(&mut self, wait: Duration, ctx: LeaseContext<'_>, commands: &mut Vec<Command>) {
        let State::Held { claim, renewed_at, .. } = &self.state else { return };
        // A later attempt beats what others know of this one.
        let (claim, renewed_at) = (Claim { attempt: claim.attempt + 1, ..*claim }, *renewed_at);
        let until = ctx.now + wait;
        let order = order(&self.key, ctx.alive_peers.iter().copied().chain([self.me]));
        let rank = order.iter().position(|node| *node == self.me).expect("it is among them");
        let next = order[(rank + 1) % order.len()];
        if next == self.me {
            let step = Step::BackingOff { until };
            self.state = State::Held { claim, step, unanswered: BTreeSet::new(), renewed_at };
            return;
        }
        let claim = Claim { node: next, ..claim };
        let passes = LeaseMessage::Transfer { claim, wait };
        commands.extend(ctx.alive_peers.iter().map(|to| Command::Send { to: *to, message: passes }));
        self.state = State::HeldByPeer { claim, is_sending: false, last_contact: ctx.now, not_before: until };
    }

    /// This node takes no leases now: what waits goes to another, what is sent is finished.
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

    /// What was owed up to a flush is sent or given up. What a later one owes is not.
    fn finish_flush(&mut self, flush: FlushNumber, now: Duration) {
        self.is_due &= self.flush > flush;
        self.wait_if_due(now, 1, None);
    }

    fn wait_if_due(&mut self, since: Duration, attempt: u32, without: Option<NodeId>) {
        self.state = if self.is_due { State::Waiting { since, attempt, without } } else { State::Idle };
    }

    /// By its place among the nodes that are alive now: nobody waits for one that is gone.
    fn starts_at(&self, since: Duration, without: Option<NodeId>, ctx: LeaseContext<'_>) -> Duration {
        let others = ctx.alive_peers.iter().copied().filter(|node| Some(*node) != without);
        let order = order(&self.key, others.chain([self.me]));
        let rank = order.iter().take_while(|node| **node != self.me).count();
        since + STAGGER * rank as u32
    }
}

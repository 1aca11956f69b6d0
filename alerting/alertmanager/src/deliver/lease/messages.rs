//! Handling of lease messages from peers.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Claim, Command, LEASE_TIMEOUT, Lease, LeaseContext, LeaseMessage, NodeId, State, Step};

impl Lease {
    pub(super) fn receive(
        &mut self,
        from: NodeId,
        message: LeaseMessage,
        ctx: LeaseContext<'_>,
        commands: &mut Vec<Command>,
    ) {
        let now = ctx.now;
        match message {
            LeaseMessage::Request(theirs) => {
                let message = match self.objection(theirs, now) {
                    Some((claim, is_sending)) => LeaseMessage::Deny { claim, is_sending },
                    None => {
                        self.follow(theirs, false, now, now);
                        LeaseMessage::Grant(theirs)
                    }
                };
                commands.push(Command::Send { to: from, message });
            }
            LeaseMessage::Grant(requested) => {
                if let State::Held { claim, awaited, .. } = &mut self.state
                    && *claim == requested
                {
                    awaited.remove(&from);
                }
            }
            LeaseMessage::Deny { claim, is_sending } | LeaseMessage::Renew { claim, is_sending } => {
                if is_sending || self.objection(claim, now).is_none() {
                    self.follow(claim, is_sending, now, now);
                }
            }
            LeaseMessage::Transfer { claim, wait } if claim.node == self.me => {
                self.accept_transfer(claim, now + wait, ctx, commands)
            }
            LeaseMessage::Transfer { claim, wait } => {
                if self.objection(claim, now).is_none() {
                    self.follow(claim, false, now, now + wait);
                }
            }
            LeaseMessage::Release { claim, is_rejected } => match &self.state {
                State::Held { .. } => {}
                _ if is_rejected => self.finish_flush(claim.flush, now),
                // The holder found nothing due. If a notification is due here, this node either lacks a log entry or
                // has newer alerts.
                State::HeldByPeer { claim: known, .. } if known.node == claim.node => self.wait_if_due(now, 1, None),
                _ => {}
            },
            LeaseMessage::Notified(claim) => {
                commands.push(Command::Send { to: from, message: LeaseMessage::Stored(claim) });
                if !self.is_busy() {
                    self.finish_flush(claim.flush, now);
                }
            }
            LeaseMessage::Stored(notified) => {
                if let State::Held { claim, step: Step::Saving { is_elsewhere, .. }, .. } = &mut self.state {
                    *is_elsewhere |= *claim == notified;
                }
            }
        }
    }

    /// Returns the claim that prevents `theirs` from being granted, if any, and whether its node is sending.
    fn objection(&self, theirs: Claim, now: Duration) -> Option<(Claim, bool)> {
        match &self.state {
            State::Idle | State::Waiting { .. } => None,
            State::Held { claim, .. } if self.is_busy() => Some((*claim, true)),
            State::Held { claim, .. } => claim.beats(&theirs, &self.key).then_some((*claim, false)),
            State::HeldByPeer { claim, is_sending, last_contact, .. } => {
                let holds = claim.node != theirs.node && now < *last_contact + LEASE_TIMEOUT;
                // A claim for a later attempt implies that the earlier attempt has finished.
                let is_sending = *is_sending && claim.attempt >= theirs.attempt;
                (holds && (is_sending || claim.beats(&theirs, &self.key))).then_some((*claim, is_sending))
            }
        }
    }

    /// Returns whether this node is sending or saving. It completes both regardless of other claims.
    fn is_busy(&self) -> bool {
        matches!(self.state, State::Held { step: Step::Notifying | Step::Saving { .. }, .. })
    }

    fn follow(&mut self, claim: Claim, is_sending: bool, last_contact: Duration, not_before: Duration) {
        if self.is_busy() || claim.node == self.me {
            return;
        }
        // Keep the backoff that the holder was given, so that a successor also observes it if the holder stops
        // renewing.
        let known = match &self.state {
            State::HeldByPeer { claim: known, not_before, .. } if known.node == claim.node => *not_before,
            _ => Duration::ZERO,
        };
        self.state = State::HeldByPeer { claim, is_sending, last_contact, not_before: not_before.max(known) };
    }

    /// Accepts a lease that a peer has transferred to this node.
    fn accept_transfer(&mut self, claim: Claim, until: Duration, ctx: LeaseContext<'_>, commands: &mut Vec<Command>) {
        // A node that acquires no leases does not respond. The lease then times out and goes to another node.
        if !ctx.acquires_leases || matches!(self.state, State::Held { .. }) {
            return;
        }
        self.flush = self.flush.max(claim.flush);
        let renewed_at = ctx.now;
        self.state = State::Held { claim, step: Step::BackingOff { until }, awaited: BTreeSet::new(), renewed_at };
        self.renew(ctx, commands);
    }
}

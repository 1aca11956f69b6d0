//! What a lease makes of other nodes' messages.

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
            LeaseMessage::Grant(asked) => {
                if let State::Held { claim, unanswered, .. } = &mut self.state
                    && *claim == asked
                {
                    unanswered.remove(&from);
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
                // That node owed nothing. If this one does, it lacks an entry or has news.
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

    /// The claim that stands against another one, and whether its node is sending.
    fn objection(&self, theirs: Claim, now: Duration) -> Option<(Claim, bool)> {
        match &self.state {
            State::Idle | State::Waiting { .. } => None,
            State::Held { claim, .. } if self.is_busy() => Some((*claim, true)),
            State::Held { claim, .. } => claim.beats(&theirs, &self.key).then_some((*claim, false)),
            State::HeldByPeer { claim, is_sending, last_contact, .. } => {
                let holds = claim.node != theirs.node && now < *last_contact + LEASE_TIMEOUT;
                // A later attempt says that the earlier one is over.
                let is_sending = *is_sending && claim.attempt >= theirs.attempt;
                (holds && (is_sending || claim.beats(&theirs, &self.key))).then_some((*claim, is_sending))
            }
        }
    }

    /// What is being sent or saved is finished, whatever others say.
    fn is_busy(&self) -> bool {
        matches!(self.state, State::Held { step: Step::Notifying | Step::Saving { .. }, .. })
    }

    fn follow(&mut self, claim: Claim, is_sending: bool, last_contact: Duration, not_before: Duration) {
        if self.is_busy() || claim.node == self.me {
            return;
        }
        // It was told to wait, and the claim that goes on has to wait too, should its node fall silent.
        let known = match &self.state {
            State::HeldByPeer { claim: known, not_before, .. } if known.node == claim.node => *not_before,
            _ => Duration::ZERO,
        };
        self.state = State::HeldByPeer { claim, is_sending, last_contact, not_before: not_before.max(known) };
    }

    /// The lease was passed to this node.
    fn accept_transfer(&mut self, claim: Claim, until: Duration, ctx: LeaseContext<'_>, commands: &mut Vec<Command>) {
        // A node that takes none does not answer: the silence gives the lease to another.
        if !ctx.acquires_leases || matches!(self.state, State::Held { .. }) {
            return;
        }
        self.flush = self.flush.max(claim.flush);
        let renewed_at = ctx.now;
        self.state = State::Held { claim, step: Step::BackingOff { until }, unanswered: BTreeSet::new(), renewed_at };
        self.renew(ctx, commands);
    }
}

//! Why a notification came twice: the causes after which nobody can know that the receiver has it.

use std::ops::Range;

use crate::history::{Action, Event, Kind};
use crate::nemesis::Fault;

/// Longest attempt, and a while until the others know of it.
const ATTEMPT_NS: u64 = 35_000_000_000;
/// A fault is noted before it strikes, and some take a while to.
const STRIKES_NS: u64 = 10_000_000_000;
/// After a split the two sides need so long to agree on what was sent: gossip, and an attempt that was under way.
const AGREE_NS: u64 = 40_000_000_000;
/// A node says that it has lost contact so long after it did.
const CONTACT_NS: u64 = 15_000_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    /// The receiver broke the connection, or never answered.
    NoAnswer,
    /// Before others knew what it had sent.
    SenderDied,
    /// It went on, and others did not hear it meanwhile.
    SenderStoodStill,
    /// Each side sends once.
    Split,
    /// As in a split, but nobody has cut them off: a busy machine does that.
    NoContact,
}

/// What may explain something, from its beginning until all is healed.
#[derive(Clone, Debug)]
pub(super) struct FaultSpan<'a> {
    cause: Cause,
    nodes: &'a [String],
    /// Whether it may have struck others too.
    may_strike_any: bool,
    times: Range<u64>,
}

/// Faults first: they explain more than the contact that was lost by them.
pub(super) fn troubles(events: &[Event]) -> Vec<FaultSpan<'_>> {
    let mut troubles: Vec<FaultSpan<'_>> = Vec::new();
    for event in events {
        match &event.action {
            Action::Fault(it) => {
                let fault = Fault::named(&it.fault);
                let Some(cause) = fault.and_then(Cause::of) else { continue };
                // While one node leaves, another one may be killed.
                let may_strike_any = it.whole && matches!(fault, Some(Fault::Replace | Fault::Resize));
                troubles.push(FaultSpan { cause, nodes: &it.nodes, may_strike_any, times: event.t_ns..u64::MAX });
            }
            Action::Heal(_) => {
                let open = troubles.last_mut().filter(|last| last.times.end == u64::MAX);
                open.into_iter().for_each(|open| open.times.end = event.t_ns);
            }
            _ => {}
        }
    }
    let lost = events.iter().filter(|event| event.action == Action::ContactLost);
    let lost = lost.map(|event| event.t_ns.saturating_sub(CONTACT_NS)..event.t_ns);
    troubles.extend(lost.map(|times| FaultSpan { cause: Cause::NoContact, nodes: &[], may_strike_any: true, times }));
    troubles
}

impl Cause {
    pub(super) const ALL: [Self; 5] =
        [Self::NoAnswer, Self::SenderDied, Self::SenderStoodStill, Self::Split, Self::NoContact];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::NoAnswer => "twice, as there was no answer",
            Self::SenderDied => "twice, as the sender died",
            Self::SenderStoodStill => "twice, as the sender stood still",
            Self::Split => "twice, as nodes were split",
            Self::NoContact => "twice, as nodes had lost contact",
        }
    }

    fn of(fault: Fault) -> Option<Self> {
        match fault {
            Fault::Kill(_)
            | Fault::PowerLoss(_)
            | Fault::PowerLossAndPause
            | Fault::FullRestart
            | Fault::Damage(_)
            | Fault::Certificate
            | Fault::Replace
            | Fault::Resize => Some(Self::SenderDied),
            Fault::Pause(_) | Fault::HungDisk | Fault::SlowDisk | Fault::DiskFull => Some(Self::SenderStoodStill),
            Fault::Partition | Fault::LeaderAlone | Fault::Loss(_) | Fault::SlowLink(_) => Some(Self::Split),
            // Who is told to end has time to tell the others, and clocks decide nothing.
            Fault::Terminate
            | Fault::Rolling
            | Fault::Upgrade
            | Fault::Clock(_)
            | Fault::ClocksApart
            | Fault::Undeletable
            | Fault::Reload => None,
        }
    }

    /// Why `event` says again what `before` has said.
    pub(super) fn find(before: &Event, event: &Event, troubles: &[FaultSpan<'_>]) -> Option<Self> {
        if before.kind == Kind::Info {
            return Some(Self::NoAnswer);
        }
        let trouble = troubles.iter().find(|trouble| trouble.explains(before, event));
        trouble.map(|trouble| trouble.cause)
    }
}

impl FaultSpan<'_> {
    fn explains(&self, before: &Event, event: &Event) -> bool {
        if matches!(self.cause, Cause::Split | Cause::NoContact) {
            return self.times.start <= event.t_ns && before.t_ns <= self.times.end.saturating_add(AGREE_NS);
        }
        // While it sent, or before others knew.
        let sent = before.t_ns.saturating_sub(STRIKES_NS)..before.t_ns + ATTEMPT_NS;
        let is_struck = self.may_strike_any || self.nodes.iter().any(|node| Some(node) == before.node.as_ref());
        sent.contains(&self.times.start) && is_struck
    }
}

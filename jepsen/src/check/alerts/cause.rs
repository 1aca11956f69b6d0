//! The accepted causes of a duplicate notification. After each of them, the cluster cannot know whether the receiver
//! got the first one.

use std::ops::Range;

use crate::history::{Action, Event, Kind};
use crate::nemesis::{Fault, Lasting};

/// The duration of the longest delivery attempt, plus the time for the other nodes to learn of it.
const ATTEMPT_NS: u64 = 35_000_000_000;
/// The allowed delay between the recording of a fault and its effect. Some faults take a while to inject.
const STRIKES_NS: u64 = 10_000_000_000;
/// The time that both sides of a network partition need after it heals to agree on what was sent. It covers gossip and
/// an attempt in flight.
const AGREE_NS: u64 = 40_000_000_000;
/// The delay with which a node reports that it has lost contact.
const CONTACT_NS: u64 = 15_000_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    /// The receiver closed the connection or never responded.
    NoResponse,
    /// The sender died before the other nodes learned what it had sent.
    SenderDied,
    /// The sender stalled and later resumed, and the other nodes did not hear from it in between.
    SenderStoodStill,
    /// Each side of a network partition sends the notification once.
    Split,
    /// Nodes lost contact without an injected fault, as happens on a busy machine.
    NoContact,
}

/// A fault that may explain a duplicate, with the time from its injection until it is healed.
#[derive(Clone, Debug)]
pub(super) struct FaultSpan<'a> {
    cause: Cause,
    nodes: &'a [String],
    /// Whether the fault may also have affected nodes other than `nodes`.
    may_strike_any: bool,
    times: Range<u64>,
}

/// Returns the spans of all faults, followed by those of lost contact. Faults come first, because they are a better
/// explanation than the loss of contact that they cause.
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
        [Self::NoResponse, Self::SenderDied, Self::SenderStoodStill, Self::Split, Self::NoContact];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::NoResponse => "twice, as there was no answer",
            Self::SenderDied => "twice, as the sender died",
            Self::SenderStoodStill => "twice, as the sender stood still",
            Self::Split => "twice, as nodes were split",
            Self::NoContact => "twice, as nodes had lost contact",
        }
    }

    fn of(fault: Fault) -> Option<Self> {
        match fault {
            Fault::Kill(_)
            | Fault::KillZone
            | Fault::GuardedRolling
            | Fault::PowerLoss(_)
            | Fault::PowerLossAndPause
            | Fault::FullRestart
            | Fault::Damage(_)
            | Fault::OldDisk(_)
            | Fault::Certificate
            | Fault::Replace
            | Fault::Resize => Some(Self::SenderDied),
            Fault::Pause(_) | Fault::HungDisk | Fault::SlowDisk | Fault::DiskFull => Some(Self::SenderStoodStill),
            Fault::Partition | Fault::LeaderAlone | Fault::Loss(_) | Fault::SlowLink(_) => Some(Self::Split),
            Fault::Lasting(Lasting::NoQuorum | Lasting::BucketDown) => Some(Self::SenderDied),
            Fault::Lasting(Lasting::FullDisk | Lasting::HungDisk | Lasting::CrawlingDisk) => {
                Some(Self::SenderStoodStill)
            }
            Fault::Lasting(Lasting::StarvedLink) => Some(Self::Split),
            // A node that shuts down gracefully has time to inform the others, and notifications do not depend on
            // clocks.
            Fault::Terminate
            | Fault::Rolling
            | Fault::Upgrade
            | Fault::Clock(_)
            | Fault::ClocksApart
            | Fault::Undeletable
            | Fault::Lasting(Lasting::StoreDown | Lasting::Explosion)
            | Fault::Grow
            | Fault::Reload => None,
        }
    }

    /// Returns the cause for which `event` repeats the notification `before`, if there is one.
    pub(super) fn find(before: &Event, event: &Event, troubles: &[FaultSpan<'_>]) -> Option<Self> {
        if before.kind == Kind::Info {
            return Some(Self::NoResponse);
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
        // The fault must have begun during the delivery, or before the other nodes learned of it.
        let sent = before.t_ns.saturating_sub(STRIKES_NS)..before.t_ns + ATTEMPT_NS;
        let is_struck = self.may_strike_any || self.nodes.iter().any(|node| Some(node) == before.node.as_ref());
        sent.contains(&self.times.start) && is_struck
    }
}

//! Keeps the samples of a series in order when it moves to another partition at the start of an era. A destination would
//! reject the earlier samples otherwise.
//!
//! Once a round is committed, its samples are fixed. Those after a start are sent only if all partitions then have sent
//! their samples before it. A partition first sends that earlier *part* of its own round, so no two wait for each other.

use pharos_model::TimestampMs;

use crate::position::{Change, Position, SENDER_LAG_MAX_MS};

/// The times at which series move between partitions, in ascending order.
#[derive(Debug)]
pub(crate) struct EraStarts(pub Vec<TimestampMs>);

/// What this node has sent of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sent {
    pub round: u64,
    /// The start before which the samples were sent, or `None` if the whole round was.
    pub before_ms: Option<TimestampMs>,
}

impl Sent {
    pub(crate) fn whole_round(self) -> Option<u64> {
        self.before_ms.is_none().then_some(self.round)
    }
}

impl EraStarts {
    fn reached_by(&self, position: &Position) -> impl Iterator<Item = TimestampMs> {
        self.0.iter().copied().take_while(|start_ms| *start_ms <= position.watermark_ms)
    }

    /// Returns the start at which the part ends that must be sent first, or `None` if the round is sent as a whole.
    pub(crate) fn end_of_part(&self, position: &Position) -> Option<TimestampMs> {
        // A round that waits must not hold back any start, not even one that it no longer waits for.
        self.awaited_by(position).next()?;
        self.reached_by(position).find(|start_ms| position.has_unsent_before(*start_ms))
    }

    /// Returns the record that completes the current part of a round, if it has been sent or is empty.
    pub(crate) fn completion(&self, position: &Position, sent: Option<Sent>) -> Option<Change> {
        let sent = sent.filter(|sent| sent.round == position.round).and_then(|sent| sent.before_ms);
        let empty = || self.end_of_part(position).filter(|start_ms| position.before(*start_ms).is_empty());
        sent.or_else(empty).map(|before_ms| Change::Part { sent_round: position.round, before_ms })
    }

    /// Returns the starts before which all partitions must have sent their samples, for `position` to be sent.
    pub(crate) fn awaited_by(&self, position: &Position) -> impl Iterator<Item = TimestampMs> {
        self.reached_by(position).filter(|start_ms| position.sent_ms < start_ms + SENDER_LAG_MAX_MS)
    }
}

//! The exemplars that a destination has not received yet.
//!
//! Unlike samples, they cannot be read back by time: their timestamps do not say when they arrived, and the store keeps
//! only the newest. Each replica therefore queues them as it applies them, until their round has been sent. The queues
//! are in no checkpoint, and never decide the result of a command.

use std::collections::VecDeque;
use std::sync::Arc;

use pharos_model::{Exemplar, LabelSet, TimestampMs};

use super::Position;

/// The number of exemplars that all queues of a node may hold together.
const NODE_EXEMPLARS_MAX: usize = 100_000;
/// A queue may always hold this many, so that a destination that is down cannot take all room from the others.
const QUEUE_EXEMPLARS_MIN: usize = 4096;

/// An exemplar with its series, and the time up to which that series had samples when the exemplar arrived.
pub type AcceptedExemplar = (LabelSet, Exemplar, TimestampMs);

/// The room that the queues of a node share. Each queued exemplar holds a clone.
#[derive(Clone, Debug, Default)]
pub struct ExemplarRoom(Arc<()>);

/// The exemplars to send in one round.
#[derive(Debug, Default)]
pub struct DueExemplars {
    /// Each exemplar with its series, in order of arrival.
    pub exemplars: Vec<(LabelSet, Exemplar)>,
    /// The number of exemplars that were dropped for lack of room since the last round.
    pub dropped: usize,
}

#[derive(Debug, Default)]
pub(super) struct ExemplarQueue {
    waiting: VecDeque<Waiting>,
    /// The exemplars that were dropped in the current round, and in the one before it.
    dropped: usize,
    dropped_before: usize,
}

#[derive(Debug)]
struct Waiting {
    series: LabelSet,
    exemplar: Exemplar,
    newest_ms: TimestampMs,
    /// The round that was being sent when it arrived.
    round: u64,
    _room: ExemplarRoom,
}

impl Waiting {
    /// It is sent with the sample that it came with, because a destination ignores the exemplars of unknown series.
    fn is_due(&self, position: &Position) -> bool {
        self.round < position.round && self.newest_ms <= position.watermark_ms
    }
}

impl ExemplarQueue {
    pub(super) fn push(&mut self, accepted: AcceptedExemplar, round: u64, room: &ExemplarRoom) {
        if self.waiting.len() >= QUEUE_EXEMPLARS_MIN && Arc::strong_count(&room.0) > NODE_EXEMPLARS_MAX {
            self.waiting.pop_front();
            self.dropped += 1;
        }
        let (series, exemplar, newest_ms) = accepted;
        self.waiting.push_back(Waiting { series, exemplar, newest_ms, round, _room: room.clone() });
    }

    pub(super) fn due(&mut self, position: &Position) -> DueExemplars {
        let due = self.waiting.iter().filter(|waiting| waiting.is_due(position));
        DueExemplars {
            exemplars: due.map(|waiting| (waiting.series.clone(), waiting.exemplar.clone())).collect(),
            dropped: std::mem::take(&mut self.dropped) + std::mem::take(&mut self.dropped_before),
        }
    }

    /// Removes the exemplars of a completed round. An empty round was never sent.
    pub(super) fn complete(&mut self, sent: &Position) {
        if !sent.is_empty() {
            self.waiting.retain(|waiting| !waiting.is_due(sent));
            self.waiting.shrink_to(2 * self.waiting.len());
            self.dropped_before = std::mem::take(&mut self.dropped);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accepted(ts: TimestampMs, newest_ms: TimestampMs) -> AcceptedExemplar {
        (LabelSet::empty(), Exemplar { labels: LabelSet::empty(), value: 1.0, ts }, newest_ms)
    }

    fn round(round: u64, sent_ms: TimestampMs, watermark_ms: TimestampMs) -> Position {
        Position { round, sent_ms, ..Position::at(watermark_ms) }
    }

    #[test]
    fn an_exemplar_waits_for_the_round_of_its_sample_whatever_its_own_time() {
        let mut queue = ExemplarQueue::default();
        for (ts, newest_ms) in [(1, 150), (999, 50), (2, 250)] {
            queue.push(accepted(ts, newest_ms), 1, &ExemplarRoom::default());
        }

        let mut send = |position: Position| -> Vec<_> {
            let due = queue.due(&position).exemplars;
            queue.complete(&position);
            due.iter().map(|(_, exemplar)| exemplar.ts).collect()
        };
        assert!(send(round(1, 0, 100)).is_empty(), "this round may already have been read");
        assert_eq!(send(round(2, 100, 100)), [999]);
        assert_eq!(send(round(3, 100, 200)), [1, 999], "the empty round was not sent");
        assert_eq!(send(round(4, 200, 300)), [2]);
    }

    #[test]
    fn a_full_queue_drops_its_oldest_and_leaves_room_for_the_others() {
        let room = ExemplarRoom::default();
        let mut down = ExemplarQueue::default();
        let mut healthy = ExemplarQueue::default();
        (0..NODE_EXEMPLARS_MAX + 7).for_each(|ts| down.push(accepted(ts as i64, 0), 0, &room));
        (0..QUEUE_EXEMPLARS_MIN).for_each(|ts| healthy.push(accepted(ts as i64, 0), 0, &room));

        let due = down.due(&round(1, 0, 1));
        assert_eq!((due.dropped, due.exemplars[0].1.ts), (7, 7));
        assert_eq!(healthy.due(&round(1, 0, 1)).dropped, 0);
    }
}

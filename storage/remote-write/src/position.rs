//! The progress of each destination through one partition's samples. It is derived from the partition's Raft log, so it
//! is the same on all replicas.
//!
//! A partition is sent to a destination in *rounds*. A round sends all samples from the end of the previous round up to
//! a timestamp, the *watermark*, in time order for each series. Samples may still arrive with timestamps at or before
//! the watermark. These late samples are recorded when they are applied, and the next round also sends them. Any future
//! leader of the partition therefore knows what is unsent, and resends at most the latest round.
//!
//! `docs/format/remote-write.md` describes the encoding.

mod behind;
mod codec;
mod exemplars;

use std::collections::BTreeMap;

use parking_lot::{Mutex, MutexGuard};
use pharos_model::{TenantId, TimeRange, TimestampMs};

pub use behind::Behind;
use exemplars::ExemplarQueue;
pub use exemplars::{AcceptedExemplar, DueExemplars, ExemplarRoom};

/// The maximum number of destinations per partition. All replicas must apply records identically, so changing this
/// value requires a new version of the protocol between nodes.
const DESTINATIONS_MAX: usize = 64;
const _: () = assert!(pharos_config::remote::WRITE_DESTINATIONS_MAX <= DESTINATIONS_MAX);

/// The key under which sending progress is tracked: a tenant, and a destination ID that is the same on every node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Recipient {
    pub tenant: TenantId,
    pub destination: String,
}

/// A command in the partition's Raft log that updates the sending progress of one tenant and destination.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub recipient: Recipient,
    pub change: Change,
}

/// A change to the recorded sending progress of one tenant and destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// Starts tracking a destination. It receives all samples that are newer than `watermark_ms` or that arrive after
    /// this record.
    Begin { watermark_ms: TimestampMs },
    /// Marks the round with the number `sent_round` as completely sent, and starts the next round, which sends the
    /// samples up to `watermark_ms`.
    Next { sent_round: u64, watermark_ms: TimestampMs },
    /// Marks the samples before `before_ms` of the round `sent_round` as sent. The next round has its remaining samples,
    /// and the late samples before that time.
    Part { sent_round: u64, before_ms: TimestampMs },
    /// Stops tracking the destination and deletes its progress.
    End,
}

/// The result of applying a record. It is encoded as the one-byte response to the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Verdict {
    Applied = 0,
    /// The record conflicts with one that was applied earlier.
    Outdated = 1,
    TooManyDestinations = 2,
    /// The record cannot be decoded.
    Malformed = 255,
}

impl Verdict {
    pub fn decode(response: &[u8]) -> Option<Self> {
        let all = [Self::Applied, Self::Outdated, Self::TooManyDestinations, Self::Malformed];
        all.into_iter().find(|verdict| response == [*verdict as u8])
    }
}

/// Late samples hold back the start of an era only if they are this close to it. A backfill of older ones could
/// otherwise keep all current samples from being sent for hours. Applying a record depends on this and the next value.
const AWAITED_LATE_MS: i64 = 5 * 60_000;

/// How far a sender that lags can be behind the start of an era. Earlier samples are those of a backfill.
pub(crate) const SENDER_LAG_MAX_MS: i64 = 70 * 60_000;

/// How far one tenant's samples in a partition have been sent to one destination. Samples are sent in numbered rounds,
/// each of which covers the next time range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    /// The sequence number of the round (time range of samples) that is being sent.
    pub round: u64,
    /// The destination has all samples up to this time, except for the late-arriving samples in `resend` and `behind`.
    pub sent_ms: TimestampMs,
    /// The end of the time range that is being sent. The range starts after `sent_ms`.
    pub watermark_ms: TimestampMs,
    /// The samples that arrived too late to be sent with their own time range, and are sent with the current one.
    pub resend: Behind,
    /// The samples that arrived after sending of the current time range began, with timestamps at or before its end.
    /// They are sent with the next range.
    pub behind: Behind,
}

impl Position {
    fn at(watermark_ms: TimestampMs) -> Self {
        let resend = Behind::default();
        let behind = Behind::default();
        Self { round: 0, sent_ms: watermark_ms, watermark_ms, resend, behind }
    }

    /// Returns whether nothing is being sent: the current time range is empty and there are no samples to resend.
    pub fn is_empty(&self) -> bool {
        self.sent_ms >= self.watermark_ms && self.resend.is_empty()
    }

    /// Returns whether no sample before `ts` is waiting, given the newest sample of the partition.
    pub fn has_sent_before(&self, ts: TimestampMs, newest_ms: Option<TimestampMs>) -> bool {
        let has_reached = self.watermark_ms >= ts - 1 || newest_ms <= Some(self.watermark_ms);
        has_reached && !self.has_unsent_before(ts)
    }

    /// Returns whether this round or the late samples include times shortly before `ts`.
    pub(crate) fn has_unsent_before(&self, ts: TimestampMs) -> bool {
        self.sent_ms < self.watermark_ms.min(ts - 1) || is_awaited(&self.resend, ts) || is_awaited(&self.behind, ts)
    }

    /// Returns the part of this round that precedes `ts`.
    pub(crate) fn before(&self, ts: TimestampMs) -> Self {
        Self {
            round: self.round,
            sent_ms: self.sent_ms.min(ts - 1),
            watermark_ms: self.watermark_ms.min(ts - 1),
            resend: self.resend.within(TimeRange::new(TimestampMs::MIN, ts - 1)),
            behind: self.behind.clone(),
        }
    }

    fn complete_part(&mut self, before_ms: TimestampMs) {
        let earlier = TimeRange::new(TimestampMs::MIN, before_ms.saturating_sub(1));
        let later = TimeRange::new(before_ms, TimestampMs::MAX);
        self.round += 1;
        self.sent_ms = self.sent_ms.max(self.watermark_ms.min(earlier.end_ms));
        self.resend = self.resend.within(later);
        // The samples of a backfill stay behind, or they could keep the rest of the round from being sent.
        if is_awaited(&self.behind, before_ms) {
            self.resend.add_within(&self.behind, earlier);
            self.behind = self.behind.within(later);
        }
    }
}

/// Returns whether any late samples hold back the era that starts at `ts`.
fn is_awaited(late: &Behind, ts: TimestampMs) -> bool {
    let starts = ts.saturating_sub(SENDER_LAG_MAX_MS)..ts;
    late.ranges().any(|range| starts.contains(&range.start_ms) && range.end_ms >= ts.saturating_sub(AWAITED_LATE_MS))
}

/// The sending progress of one partition, for every tenant and destination.
#[derive(Debug, Default)]
pub struct Positions(Mutex<Progress>);

#[derive(Debug, Default)]
struct Progress {
    positions: BTreeMap<Recipient, Position>,
    exemplars: BTreeMap<Recipient, ExemplarQueue>,
    room: ExemplarRoom,
}

/// A lock on the sending progress of all destinations, held while samples are appended. A sample whose time range is
/// already being sent must be recorded as late, and the lock keeps the sender from seeing the sample without that
/// record.
#[derive(Debug)]
pub struct PositionsGuard<'a>(MutexGuard<'a, Progress>);

impl Positions {
    /// Sets the room that the unsent exemplars share with those of the node's other partitions.
    pub fn share_room(&self, room: ExemplarRoom) {
        self.0.lock().room = room;
    }

    /// Applies one committed command.
    pub fn apply(&self, command: &[u8]) -> Verdict {
        match Record::decode(command) {
            Ok(record) => apply(&mut self.0.lock(), record),
            Err(error) => {
                tracing::error!(%error, "cannot decode a committed remote write record");
                Verdict::Malformed
            }
        }
    }

    pub fn get(&self, recipient: &Recipient) -> Option<Position> {
        self.0.lock().positions.get(recipient).cloned()
    }

    /// Returns the time ranges, by series, that contain the late samples of `recipient`: those that were appended after
    /// the current round began, with timestamps at or before its end. The result covers every such sample that was
    /// readable before the call.
    pub fn behind(&self, recipient: &Recipient) -> Behind {
        self.0.lock().positions.get(recipient).map_or_else(Behind::default, |position| position.behind.clone())
    }

    pub fn recipients(&self) -> Vec<Recipient> {
        self.0.lock().positions.keys().cloned().collect()
    }

    /// Returns the lock that must be held while samples are appended, or `None` if the partition has no destinations.
    pub fn noting(&self) -> Option<PositionsGuard<'_>> {
        let progress = self.0.lock();
        (!progress.positions.is_empty()).then_some(PositionsGuard(progress))
    }

    /// Replaces the sending progress of all destinations with that in `other`.
    pub fn replace(&self, other: Self) {
        let mut progress = self.0.lock();
        progress.positions = other.0.into_inner().positions;
        progress.exemplars.clear();
    }

    /// Returns the exemplars to send to `recipient` with the samples of `round`.
    pub fn due_exemplars(&self, recipient: &Recipient, round: &Position) -> DueExemplars {
        self.0.lock().exemplars.get_mut(recipient).map(|queue| queue.due(round)).unwrap_or_default()
    }

    /// Creates the exemplar queue of each destination that is new or comes from a checkpoint. `stored` returns the
    /// exemplars that a tenant may have accepted together with its samples after a time.
    pub fn fill_new_queues(&self, stored: impl Fn(&TenantId, TimestampMs) -> Vec<AcceptedExemplar>) {
        let Progress { positions, exemplars, room } = &mut *self.0.lock();
        for (recipient, position) in positions.iter() {
            exemplars.entry(recipient.clone()).or_insert_with(|| {
                let mut queue = ExemplarQueue::default();
                for accepted in stored(&recipient.tenant, position.sent_ms) {
                    queue.push(accepted, position.round, room);
                }
                queue
            });
        }
    }
}

impl PositionsGuard<'_> {
    /// Returns the latest time up to which a tenant's samples are being sent to any destination. A new sample at or
    /// before this time must be recorded as late.
    pub fn watermark(&self, tenant: &TenantId) -> TimestampMs {
        let of_tenant = self.0.positions.iter().filter(|(recipient, _)| recipient.tenant == *tenant);
        of_tenant.map(|(_, position)| position.watermark_ms).max().unwrap_or(TimestampMs::MIN)
    }

    pub fn note(&mut self, tenant: &TenantId, samples: &[(Vec<u8>, TimestampMs)]) {
        for (_, position) in self.0.positions.iter_mut().filter(|(recipient, _)| recipient.tenant == *tenant) {
            for (labels, ts) in samples.iter().filter(|(_, ts)| *ts <= position.watermark_ms) {
                position.behind.add(labels, *ts);
            }
        }
    }

    pub fn note_exemplars(&mut self, tenant: &TenantId, accepted: &[AcceptedExemplar]) {
        let Progress { positions, exemplars, room } = &mut *self.0;
        for (recipient, queue) in exemplars.iter_mut().filter(|(recipient, _)| recipient.tenant == *tenant) {
            let round = positions[recipient].round;
            accepted.iter().for_each(|accepted| queue.push(accepted.clone(), round, room));
        }
    }
}

fn apply(progress: &mut Progress, record: Record) -> Verdict {
    let Progress { positions, exemplars, .. } = progress;
    let Record { recipient, change } = record;
    let has_room = positions.len() < DESTINATIONS_MAX;
    match (change, positions.get_mut(&recipient)) {
        (Change::Begin { .. }, None) if !has_room => return Verdict::TooManyDestinations,
        (Change::Begin { watermark_ms }, None) => {
            positions.insert(recipient, Position::at(watermark_ms));
        }
        (Change::Next { sent_round, watermark_ms }, Some(position)) if position.round == sent_round => {
            if let Some(queue) = exemplars.get_mut(&recipient) {
                queue.complete(position);
            }
            position.round += 1;
            position.sent_ms = position.watermark_ms;
            position.watermark_ms = position.watermark_ms.max(watermark_ms);
            position.resend = std::mem::take(&mut position.behind);
        }
        (Change::Part { sent_round, before_ms }, Some(position)) if position.round == sent_round => {
            if let Some(queue) = exemplars.get_mut(&recipient) {
                queue.complete(&position.before(before_ms));
            }
            position.complete_part(before_ms);
        }
        (Change::End, Some(_)) => {
            positions.remove(&recipient);
            exemplars.remove(&recipient);
        }
        _ => return Verdict::Outdated,
    }
    Verdict::Applied
}

#[cfg(test)]
mod tests;

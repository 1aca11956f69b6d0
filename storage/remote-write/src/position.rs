//! What destinations have of one partition's samples, as the partition's log says it: the same on all replicas.
//!
//! A destination gets a partition in *rounds*: one sends all samples from the end of the round before up to a time, the *watermark*, in order
//! of time for each series. Samples may come that are not newer than the watermark. They are noted when they are applied, and the next round
//! sends them too. So whoever leads the partition next knows what is missing: at most what its last round has to send.
//!
//! Layout: `docs/format/remote-write.md`.

mod behind;
mod codec;

use std::collections::BTreeMap;

use parking_lot::{Mutex, MutexGuard};
use pharos_model::{TenantId, TimestampMs};

pub use behind::Behind;
pub use codec::RECORD_KIND;

/// Destinations of a partition. All replicas apply records alike: another value needs another version of the protocol between nodes.
const DESTINATIONS_MAX: usize = 64;

/// Who gets samples: of which tenant, and the destination's name as every node knows it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Recipient {
    pub tenant: TenantId,
    pub destination: String,
}

/// A command of the partition's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub recipient: Recipient,
    pub change: Change,
}

/// What becomes of a recipient.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// It is new, and gets what is newer than the watermark, or comes from now on.
    Begin { watermark_ms: TimestampMs },
    /// It has everything of a round. The next one sends what is there up to the watermark.
    Next { sent_round: u64, watermark_ms: TimestampMs },
    /// It gets nothing more.
    End,
}

/// What became of a record. Its one byte is the answer to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Verdict {
    Applied = 0,
    /// Another one came before it.
    Outdated = 1,
    TooManyDestinations = 2,
    /// It cannot be read.
    Malformed = 255,
}

impl Verdict {
    pub fn decode(answer: &[u8]) -> Option<Self> {
        let all = [Self::Applied, Self::Outdated, Self::TooManyDestinations, Self::Malformed];
        all.into_iter().find(|verdict| answer == [*verdict as u8])
    }
}

/// What one recipient has of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    /// Number of the round under way.
    pub round: u64,
    /// It has all samples up to this time, but those that are noted.
    pub sent_ms: TimestampMs,
    /// The round under way sends what is newer than `sent_ms`, up to this time.
    pub watermark_ms: TimestampMs,
    /// What it sends besides: samples that came too late for the rounds before.
    pub resend: Behind,
    /// Samples that came too late for this round. The next one sends them.
    pub behind: Behind,
}

impl Position {
    fn at(watermark_ms: TimestampMs) -> Self {
        let (resend, behind) = (Behind::default(), Behind::default());
        Self { round: 0, sent_ms: watermark_ms, watermark_ms, resend, behind }
    }

    /// Whether the round under way has nothing to send.
    pub fn is_empty(&self) -> bool {
        self.sent_ms >= self.watermark_ms && self.resend.is_empty()
    }
}

/// All recipients of one partition.
#[derive(Debug, Default)]
pub struct Positions(Mutex<BTreeMap<Recipient, Position>>);

/// The positions while samples are applied: nobody sees the samples without what is noted of them.
#[derive(Debug)]
pub struct PositionsGuard<'a>(MutexGuard<'a, BTreeMap<Recipient, Position>>);

impl Positions {
    /// Applies one committed command.
    pub fn apply(&self, command: &[u8]) -> Verdict {
        match Record::decode(command) {
            Ok(record) => apply(&mut self.0.lock(), record),
            Err(error) => {
                tracing::error!(%error, "a committed record of remote write cannot be read");
                Verdict::Malformed
            }
        }
    }

    pub fn get(&self, recipient: &Recipient) -> Option<Position> {
        self.0.lock().get(recipient).cloned()
    }

    /// What came too late for the recipient's round under way: of samples that can be read before the call, all that did.
    pub fn behind(&self, recipient: &Recipient) -> Behind {
        self.0.lock().get(recipient).map_or_else(Behind::default, |position| position.behind.clone())
    }

    pub fn recipients(&self) -> Vec<Recipient> {
        self.0.lock().keys().cloned().collect()
    }

    /// Has to be held while samples are applied; `None` where nobody gets any.
    pub fn noting(&self) -> Option<PositionsGuard<'_>> {
        let positions = self.0.lock();
        (!positions.is_empty()).then_some(PositionsGuard(positions))
    }

    /// Has the positions of another from now on.
    pub fn replace(&self, other: Self) {
        *self.0.lock() = other.0.into_inner();
    }
}

impl PositionsGuard<'_> {
    /// Samples of a tenant that are not newer than this have to be noted.
    pub fn watermark(&self, tenant: &TenantId) -> TimestampMs {
        let of_tenant = self.0.iter().filter(|(recipient, _)| recipient.tenant == *tenant);
        of_tenant.map(|(_, position)| position.watermark_ms).max().unwrap_or(TimestampMs::MIN)
    }

    pub fn note(&mut self, tenant: &TenantId, samples: &[(Vec<u8>, TimestampMs)]) {
        for (_, position) in self.0.iter_mut().filter(|(recipient, _)| recipient.tenant == *tenant) {
            for (labels, ts) in samples.iter().filter(|(_, ts)| *ts <= position.watermark_ms) {
                position.behind.add(labels, *ts);
            }
        }
    }
}

fn apply(positions: &mut BTreeMap<Recipient, Position>, record: Record) -> Verdict {
    let Record { recipient, change } = record;
    let has_room = positions.len() < DESTINATIONS_MAX;
    match (change, positions.get_mut(&recipient)) {
        (Change::Begin { .. }, None) if !has_room => return Verdict::TooManyDestinations,
        (Change::Begin { watermark_ms }, None) => {
            positions.insert(recipient, Position::at(watermark_ms));
        }
        (Change::Next { sent_round, watermark_ms }, Some(position)) if position.round == sent_round => {
            position.round += 1;
            position.sent_ms = position.watermark_ms;
            position.watermark_ms = position.watermark_ms.max(watermark_ms);
            position.resend = std::mem::take(&mut position.behind);
        }
        (Change::End, Some(_)) => {
            positions.remove(&recipient);
        }
        _ => return Verdict::Outdated,
    }
    Verdict::Applied
}

#[cfg(test)]
mod tests;

//! The records of the scrapes that have not ended yet. They are replicated state, so a checkpoint or a Raft snapshot may
//! fall between the commands of a scrape.

use std::collections::BTreeMap;

use bytes::Bytes;
use parking_lot::Mutex;
use pharos_model::binary::{Malformed, Reader, put_prefixed, put_varint};
use pharos_model::{ResponseKind, TimestampMs};

use super::{End, INCOMPLETE, SCRAPE_BYTES_MAX, ScrapeId};

// Applying a command depends on these bounds, so they are part of the format.
/// Beyond this size, the oldest scrapes are dropped.
const HELD_BYTES_MAX: usize = 2 * SCRAPE_BYTES_MAX;
/// A scrape is dropped by a command whose time differs from its own by more than this.
const HELD_MS_MAX: u64 = 120_000;

const MALFORMED: &[u8] = &[ResponseKind::Malformed as u8];

/// The records by their scrape and their position in it.
type Records = BTreeMap<(ScrapeId, u64), Bytes>;

#[derive(Debug, Default)]
pub(crate) struct HeldScrapes(Mutex<Records>);

/// All records of a scrape.
#[derive(Debug)]
pub(crate) struct WholeScrape {
    pub(crate) records: Vec<Bytes>,
    pub(crate) sample_records: usize,
}

impl HeldScrapes {
    /// Applies a command with a part of a scrape, and returns the response.
    pub(crate) fn hold(&self, command: &[u8]) -> Bytes {
        let mut reader = Reader::new(&command[1..]);
        let Ok((id, position)) = take_key(&mut reader) else { return Bytes::from_static(MALFORMED) };

        let mut held = self.0.lock();
        expire(&mut held, id.began_ms);
        // A slice would keep the whole Raft entry in memory.
        held.insert((id, position), Bytes::copy_from_slice(reader.rest()));
        while held.values().map(Bytes::len).sum::<usize>() > HELD_BYTES_MAX
            && let Some(&(oldest, _)) = held.keys().next()
        {
            held.retain(|(id, _), _| *id != oldest);
        }
        Bytes::new()
    }

    /// Takes the records of the scrape that a command ends. The error is the response if they cannot be applied.
    pub(crate) fn end(&self, command: &Bytes) -> Result<WholeScrape, Bytes> {
        let end = End::decode(command).map_err(|_| Bytes::from_static(MALFORMED))?;

        let mut held = self.0.lock();
        let mut records = Vec::new();
        if let Some((id, count)) = end.held {
            records.extend((0..count).map_while(|position| held.remove(&(id, position))));
            held.retain(|(other, _), _| *other != id);
        }
        expire(&mut held, end.now_ms);
        if end.held.is_some_and(|(_, count)| records.len() as u64 != count) {
            return Err(Bytes::from_static(INCOMPLETE));
        }
        records.extend(end.records);
        Ok(WholeScrape { records, sample_records: end.sample_records })
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for ((id, position), record) in self.0.lock().iter() {
            id.put(&mut out);
            put_varint(&mut out, *position);
            put_prefixed(&mut out, record);
        }
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        let mut held = Records::new();
        while !reader.is_empty() {
            held.insert(take_key(&mut reader)?, Bytes::copy_from_slice(reader.prefixed("record of a scrape")?));
        }
        Ok(Self(Mutex::new(held)))
    }

    pub(crate) fn replace(&self, other: Self) {
        *self.0.lock() = other.0.into_inner();
    }
}

fn take_key(reader: &mut Reader<'_>) -> Result<(ScrapeId, u64), Malformed> {
    Ok((ScrapeId::take(reader)?, reader.varint("position of a record")?))
}

fn expire(held: &mut Records, now_ms: TimestampMs) {
    held.retain(|(id, _), _| id.began_ms.abs_diff(now_ms) <= HELD_MS_MAX);
}

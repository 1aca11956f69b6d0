//! The commands by which the records of a scrape are applied together. A scrape may exceed a Raft entry, so replicas hold
//! its first records until the command that ends it. Layout: `docs/format/whole-scrapes.md`.

mod held;

use bytes::Bytes;
use pharos_model::binary::{Malformed, Reader, put_prefixed, put_signed, put_varint, require};
use pharos_model::{NodeId, RecordKind, ResponseKind, TimestampMs};

pub(crate) use held::HeldScrapes;

/// Maximum size of the records that are applied together. Applying them blocks the readers of the partition.
pub const SCRAPE_BYTES_MAX: usize = 64 << 20;
/// The last command takes further records up to this size, which leaves room in a Raft entry.
const END_BYTES_MAX: usize = 768 << 10;
/// The response if the replicas do not hold all records of a scrape. Nothing was applied.
pub const INCOMPLETE: &[u8] = &[ResponseKind::ScrapeIncomplete as u8];

/// Identifies one attempt to store a scrape. IDs are ordered by age.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ScrapeId {
    /// The proposer's time, by which the records of abandoned scrapes expire.
    pub began_ms: TimestampMs,
    pub node: NodeId,
    pub number: u64,
}

/// The commands of one scrape for one partition.
#[derive(Debug)]
pub struct ScrapeCommands {
    /// They may be committed in any order, and more than once.
    pub parts: Vec<Bytes>,
    /// It is proposed once all parts are committed.
    pub end: Bytes,
}

/// Encodes the commands for append records, of which the first `sample_records` have samples, and the rest markers.
pub fn commands(id: ScrapeId, records: &[Bytes], sample_records: usize) -> ScrapeCommands {
    let mut held = records.len().saturating_sub(1);
    let mut end_bytes = records.last().map_or(0, Bytes::len);
    while held > 0 && end_bytes + records[held - 1].len() <= END_BYTES_MAX {
        held -= 1;
        end_bytes += records[held].len();
    }

    let part = |(position, record): (usize, &Bytes)| {
        let mut out = vec![RecordKind::ScrapePart as u8];
        id.put(&mut out);
        put_varint(&mut out, position as u64);
        out.extend_from_slice(record);
        Bytes::from(out)
    };
    let mut end = vec![RecordKind::ScrapeEnd as u8];
    put_signed(&mut end, id.began_ms);
    put_varint(&mut end, held as u64);
    if held > 0 {
        id.put(&mut end);
    }
    put_varint(&mut end, sample_records as u64);
    records[held..].iter().for_each(|record| put_prefixed(&mut end, record));
    ScrapeCommands { parts: records[..held].iter().enumerate().map(part).collect(), end: end.into() }
}

/// Returns the response to each of so many records. If the scrape was refused as a whole, each has that refusal.
pub fn decode_response(response: &Bytes, records: usize) -> Result<Vec<Bytes>, Malformed> {
    if ResponseKind::of(response) != Some(ResponseKind::Scrape) {
        return Ok(vec![response.clone(); records]);
    }
    let responses = take_all(response, &mut Reader::new(&response[1..]))?;
    require(responses.len() == records, "count of responses").map(|()| responses)
}

pub(crate) fn encode_response(responses: &[Vec<u8>]) -> Bytes {
    if responses.iter().all(Vec::is_empty) {
        return Bytes::new();
    }
    let mut out = vec![ResponseKind::Scrape as u8];
    responses.iter().for_each(|response| put_prefixed(&mut out, response));
    out.into()
}

/// Returns whether a command ends a scrape with more than a record of samples and one of markers. Its size then says
/// little about its cost, because its records may be held or well compressed.
pub(crate) fn ends_large_scrape(command: &Bytes) -> bool {
    let is_large = |end: End| end.held.is_some() || end.records.len() > 2;
    RecordKind::of(command) == Some(RecordKind::ScrapeEnd) && End::decode(command).is_ok_and(is_large)
}

impl ScrapeId {
    fn put(self, out: &mut Vec<u8>) {
        put_signed(out, self.began_ms);
        put_varint(out, self.node.0);
        put_varint(out, self.number);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        const FIELD: &str = "ID of a scrape";
        Ok(Self { began_ms: reader.signed(FIELD)?, node: NodeId(reader.varint(FIELD)?), number: reader.varint(FIELD)? })
    }
}

/// A decoded command that ends a scrape.
#[derive(Debug)]
struct End {
    now_ms: TimestampMs,
    /// The scrape and the number of its records that were sent before.
    held: Option<(ScrapeId, u64)>,
    sample_records: usize,
    records: Vec<Bytes>,
}

impl End {
    fn decode(command: &Bytes) -> Result<Self, Malformed> {
        let mut reader = Reader::new(&command[1..]);
        let now_ms = reader.signed("time of a scrape")?;
        let held = match reader.varint("count of held records")? {
            0 => None,
            count => Some((ScrapeId::take(&mut reader)?, count)),
        };
        let sample_records = reader.varint32("count of records with samples")? as usize;
        Ok(Self { now_ms, held, sample_records, records: take_all(command, &mut reader)? })
    }
}

/// Reads strings up to the end of `reader`, which reads `bytes`.
fn take_all(bytes: &Bytes, reader: &mut Reader<'_>) -> Result<Vec<Bytes>, Malformed> {
    let mut all = Vec::new();
    while !reader.is_empty() {
        all.push(bytes.slice_ref(reader.prefixed("record of a scrape")?));
    }
    Ok(all)
}

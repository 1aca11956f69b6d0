//! The codecs of record payloads, one for each kind of record. The layout is in `docs/format/log.md`.
//!
//! Decoding never panics, whatever the input. The checksum proves that Pharos wrote the bytes, but not which release
//! did.

use bytes::Bytes;
use pharos_model::NodeId;
use pharos_model::binary::{Malformed, Reader, put_len32, put_prefixed32, put_u64, require};

use super::entry::{Entry, HardState, LogId, Payload, Vote};
use super::record::record_len;

const BLANK: u8 = 0;
const COMMANDS: u8 = 1;
const MEMBERSHIP: u8 = 2;

const LOG_ID_BYTES: usize = 24;
const ENTRY_HEAD_BYTES: usize = LOG_ID_BYTES + 1;

/// Returns the encoded size of an entry, in bytes.
pub fn entry_len(payload: &Payload) -> usize {
    ENTRY_HEAD_BYTES
        + match payload {
            Payload::Blank => 0,
            Payload::Commands(commands) => commands_len(commands.iter().map(Bytes::len)),
            Payload::Membership(members) => members.len(),
        }
}

/// Bytes of overhead per command in an entry.
pub const COMMAND_OVERHEAD_BYTES: usize = 4;

fn commands_len(lengths: impl Iterator<Item = usize>) -> usize {
    4 + lengths.map(|len| COMMAND_OVERHEAD_BYTES + len).sum::<usize>()
}

/// Returns the size of the WAL record for an entry with commands of these lengths.
pub fn commands_record_len(lengths: impl Iterator<Item = usize>) -> usize {
    record_len(ENTRY_HEAD_BYTES + commands_len(lengths))
}

pub fn put_entry(out: &mut Vec<u8>, entry: &Entry) {
    put_log_id(out, entry.id);
    match &entry.payload {
        Payload::Blank => out.push(BLANK),
        Payload::Commands(commands) => {
            out.push(COMMANDS);
            put_len32(out, commands.len());
            commands.iter().for_each(|command| put_prefixed32(out, command));
        }
        Payload::Membership(members) => {
            out.push(MEMBERSHIP);
            out.extend_from_slice(members);
        }
    }
}

/// Decodes an entry. Its commands are zero-copy slices of `bytes`.
pub fn entry(bytes: &Bytes) -> Result<Entry, Malformed> {
    let mut reader = Reader::new(bytes);
    let id = read_log_id(&mut reader)?;
    let payload = match reader.u8("kind of an entry")? {
        BLANK => Payload::Blank,
        COMMANDS => {
            let command = |reader: &mut Reader<'_>| Ok(bytes.slice_ref(reader.prefixed32("command")?));
            let commands = reader.list32(COMMAND_OVERHEAD_BYTES, command)?;
            reader.end()?;
            Payload::Commands(commands)
        }
        MEMBERSHIP => Payload::Membership(bytes.slice_ref(reader.rest())),
        _ => return Err(Malformed("kind of an entry")),
    };
    Ok(Entry { id, payload })
}

/// Decodes only the id of an entry.
pub(super) fn entry_id(bytes: &[u8]) -> Result<LogId, Malformed> {
    read_log_id(&mut Reader::new(bytes))
}

pub(super) fn put_vote(out: &mut Vec<u8>, vote: Vote) {
    put_u64(out, vote.term);
    put_u64(out, vote.node.0);
    out.push(u8::from(vote.committed));
}

pub(super) fn vote(bytes: &[u8]) -> Result<Vote, Malformed> {
    read_vote(&mut Reader::new(bytes))
}

pub(super) fn put_log_id(out: &mut Vec<u8>, id: LogId) {
    put_u64(out, id.term);
    put_u64(out, id.node.0);
    put_u64(out, id.index);
}

pub(super) fn log_id(bytes: &[u8]) -> Result<LogId, Malformed> {
    read_log_id(&mut Reader::new(bytes))
}

/// Encodes a purge: a checkpoint covers the entries up to `upto`, and those from `kept_from` on are still retained.
pub(super) fn put_purge(out: &mut Vec<u8>, upto: LogId, kept_from: u64) {
    put_log_id(out, upto);
    put_u64(out, kept_from);
}

/// Decodes a purge. Older binaries retained no entries and did not write `kept_from`.
pub(super) fn purge(bytes: &[u8]) -> Result<(LogId, u64), Malformed> {
    let mut reader = Reader::new(bytes);
    let upto = read_log_id(&mut reader)?;
    let kept_from = if reader.is_empty() { upto.index + 1 } else { read_entry_index(&mut reader)? };
    Ok((upto, kept_from))
}

pub(super) fn put_index(out: &mut Vec<u8>, index: u64) {
    put_u64(out, index);
}

pub(super) fn index(bytes: &[u8]) -> Result<u64, Malformed> {
    read_entry_index(&mut Reader::new(bytes))
}

fn put_hard_state(out: &mut Vec<u8>, state: &HardState) {
    put_option(out, state.vote, put_vote);
    put_option(out, state.committed, put_log_id);
    put_option(out, state.purged, put_log_id);
    put_option(out, state.dropped, put_index);
}

/// The base record that each group has at the start of a segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct GroupBase {
    pub state: HardState,
    /// Number of records that the group had in the previous segment, excluding its base. It shows whether damage in
    /// that segment affected the group. Missing in records of older binaries.
    pub records: Option<u64>,
    /// Index of the group's newest entry when the segment was started. It shows which entries were in the segments
    /// before the oldest remaining one. Missing in records of older binaries.
    pub last: Option<u64>,
}

impl GroupBase {
    /// Returns whether a checkpoint covered all entries of the group.
    pub(super) fn is_covered(&self) -> bool {
        self.last.is_some() && self.last <= self.state.purged.map(|purged| purged.index)
    }
}

pub(super) fn put_base(out: &mut Vec<u8>, state: &HardState, records: u64, last: Option<u64>) {
    put_hard_state(out, state);
    put_u64(out, records);
    put_option(out, last, put_index);
}

pub(super) fn group_base(bytes: &[u8]) -> Result<GroupBase, Malformed> {
    let mut reader = Reader::new(bytes);
    let state = read_hard_state(&mut reader)?;
    let records = if reader.is_empty() { None } else { Some(reader.u64("count of records")?) };
    let last = if reader.is_empty() { None } else { reader.option("last entry", read_entry_index)? };
    Ok(GroupBase { state, records, last })
}

fn put_option<T>(out: &mut Vec<u8>, value: Option<T>, put: fn(&mut Vec<u8>, T)) {
    out.push(u8::from(value.is_some()));
    if let Some(value) = value {
        put(out, value);
    }
}

/// Reads a log id. The index `u64::MAX` is rejected, so that every index has a successor.
fn read_log_id(reader: &mut Reader<'_>) -> Result<LogId, Malformed> {
    let id = LogId { term: reader.u64("term")?, node: NodeId(reader.u64("node")?), index: read_entry_index(reader)? };
    require(id.index < u64::MAX, "index").map(|()| id)
}

fn read_entry_index(reader: &mut Reader<'_>) -> Result<u64, Malformed> {
    reader.u64("index")
}

fn read_hard_state(reader: &mut Reader<'_>) -> Result<HardState, Malformed> {
    Ok(HardState {
        vote: reader.option("vote", read_vote)?,
        committed: reader.option("committed", read_log_id)?,
        purged: reader.option("purged", read_log_id)?,
        // Missing in records of older binaries, which did not drop groups.
        dropped: if reader.is_empty() { None } else { reader.option("dropped", read_entry_index)? },
    })
}

fn read_vote(reader: &mut Reader<'_>) -> Result<Vote, Malformed> {
    Ok(Vote { term: reader.u64("term")?, node: NodeId(reader.u64("node")?), committed: reader.u8("vote")? != 0 })
}

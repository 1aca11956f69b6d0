//! The frame of a record: magic, checksum, length, group and kind. The layout is in `docs/format/log.md`.
//!
//! The checksum also covers the segment's sequence number and the record's offset, which are not stored in the frame.
//! Neither stale data in a recycled segment nor a record embedded in another record's payload can therefore be mistaken
//! for a record. [`super::payload`] defines the payloads.

use std::ops::Range;

use super::entry::GroupId;

/// Records start at multiples of this, which speeds up the search for the next record after corruption.
pub const RECORD_ALIGN: usize = 8;
/// Size of the frame that precedes the payload.
pub const FRAME_BYTES: usize = 24;
const MAGIC: u32 = u32::from_le_bytes(*b"PhR1");

const CHECKSUM: Range<usize> = 4..8;
const LENGTH: Range<usize> = 8..12;
const BATCH: Range<usize> = 12..16;
const GROUP: Range<usize> = 16..20;
const KIND: usize = 20;
const CHECKED_FROM: usize = 8;

/// The kind of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Kind {
    Entry = 1,
    Vote = 2,
    Committed = 3,
    Truncate = 4,
    Purge = 5,
    /// A group's complete [`super::entry::HardState`], repeated at the start of each segment so that older segments can
    /// be deleted.
    Base = 6,
    /// The seal: the last record of a segment that is followed by another.
    SegmentEnd = 7,
    /// The group was dropped from this node. Only its vote is retained.
    Drop = 8,
}

impl Kind {
    fn from_byte(byte: u8) -> Option<Self> {
        Some(match byte {
            1 => Self::Entry,
            2 => Self::Vote,
            3 => Self::Committed,
            4 => Self::Truncate,
            5 => Self::Purge,
            6 => Self::Base,
            7 => Self::SegmentEnd,
            8 => Self::Drop,
            _ => return None,
        })
    }
}

/// A decoded record whose checksum is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    pub group: GroupId,
    pub kind: Kind,
    /// Offset of the start of this record's batch. Everything before it was durable before this record was written.
    pub batch_start: u32,
    pub payload: &'a [u8],
    /// Distance to the next record, in bytes.
    pub len: usize,
}

/// Returns the size of a record with `payload` bytes of payload.
pub const fn record_len(payload: usize) -> usize {
    (FRAME_BYTES + payload).next_multiple_of(RECORD_ALIGN)
}

/// The position, group and kind of a record that is to be encoded.
#[derive(Clone, Copy, Debug)]
pub struct Frame {
    pub segment: u64,
    /// Offset of the record in the segment.
    pub offset: u32,
    pub batch_start: u32,
    pub group: GroupId,
    pub kind: Kind,
}

/// Appends a record to `out`. `payload` writes the payload after the frame.
pub fn encode(out: &mut Vec<u8>, frame: Frame, payload: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.resize(start + FRAME_BYTES, 0);
    payload(out);
    let payload_len = out.len() - start - FRAME_BYTES;
    out.resize(start + record_len(payload_len), 0);

    let bytes = &mut out[start..];
    bytes[..4].copy_from_slice(&MAGIC.to_le_bytes());
    let payload_len = u32::try_from(payload_len).expect("a payload is bounded by the segment's size");
    bytes[LENGTH].copy_from_slice(&payload_len.to_le_bytes());
    bytes[BATCH].copy_from_slice(&frame.batch_start.to_le_bytes());
    bytes[GROUP].copy_from_slice(&frame.group.0.to_le_bytes());
    bytes[KIND] = frame.kind as u8;
    let checksum = checksum(frame.segment, frame.offset, &bytes[CHECKED_FROM..]);
    bytes[CHECKSUM].copy_from_slice(&checksum.to_le_bytes());
}

/// Decodes the record at `offset` in a segment. Returns `None` if there is no valid record.
pub fn decode(segment_bytes: &[u8], offset: usize, segment: u64) -> Option<Record<'_>> {
    let bytes = segment_bytes.get(offset..)?;
    decode_at(bytes, u32::try_from(offset).ok()?, segment)
}

/// Like [`decode`], for bytes that start with the record and were read from `offset`.
pub fn decode_at(bytes: &[u8], offset: u32, segment: u64) -> Option<Record<'_>> {
    let frame = bytes.get(..FRAME_BYTES)?;
    if frame[..4] != MAGIC.to_le_bytes() {
        return None;
    }

    let payload_len = read_u32(&frame[LENGTH]) as usize;
    let len = record_len(payload_len);
    let record = bytes.get(..len)?;
    if read_u32(&frame[CHECKSUM]) != checksum(segment, offset, &record[CHECKED_FROM..]) {
        return None;
    }

    let batch_start = read_u32(&frame[BATCH]);
    if batch_start > offset {
        return None;
    }

    Some(Record {
        group: GroupId(read_u32(&frame[GROUP])),
        kind: Kind::from_byte(frame[KIND])?,
        batch_start,
        payload: &record[FRAME_BYTES..FRAME_BYTES + payload_len],
        len,
    })
}

/// Returns the end of the record at `offset` according to its own length field, whether or not the record is valid.
pub fn claimed_end(segment_bytes: &[u8], offset: usize) -> usize {
    match segment_bytes.get(offset..offset + FRAME_BYTES) {
        Some(frame) if looks_like_record(frame) => offset + record_len(read_u32(&frame[LENGTH]) as usize),
        _ => offset + FRAME_BYTES,
    }
}

/// Returns whether a record may start here. This is cheap enough to call at every offset of a segment.
pub fn looks_like_record(bytes: &[u8]) -> bool {
    bytes.starts_with(&MAGIC.to_le_bytes())
}

fn checksum(segment: u64, offset: u32, checked: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&segment.to_le_bytes());
    hasher.update(&offset.to_le_bytes());
    hasher.update(checked);
    hasher.finalize()
}

fn read_u32(bytes: &[u8]) -> u32 {
    u32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]])
}

//! Encoding and decoding of checkpoints. Layout: `docs/format/head-snapshot.md`.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use pharos_model::TenantId;
use pharos_model::binary::{Malformed, Reader, put_prefixed, put_signed, put_varint};

use super::late_heads::LateHeads;
use super::sections::{begin_section, end_section, put_end, put_section, read_sections};
use super::state::State;
use crate::chunk::files::Coverage;
use crate::head::checkpoint::HeadCapture;
use crate::head::refs::SeriesRefTable;
use crate::head::{Head, HeadOptions};

const CHECKPOINT_MAGIC: &[u8; 8] = b"PHHEAD01";
const SECTION_PARTITION: u8 = 1;
const SECTION_HEAD: u8 = 2;
const SECTION_LATE_HEADS: u8 = 3;

pub(super) const TRANSFER_MAGIC: &[u8; 8] = b"PHMOVE01";
pub(super) const SECTION_CHECKPOINT: u8 = 1;
pub(super) const SECTION_SEGMENT: u8 = 2;

/// The entry of a segment in a checkpoint.
#[derive(Clone, Debug)]
pub(super) struct SegmentRecord {
    pub(super) id: u32,
    /// The length of the segment in bytes at the time of the checkpoint.
    pub(super) len: usize,
    pub(super) coverage: Vec<Coverage>,
}

/// A decoded checkpoint.
#[derive(Debug)]
pub(super) struct DecodedCheckpoint {
    pub(super) raft_state: Bytes,
    /// The segments, which have consecutive ids.
    pub(super) segments: Vec<SegmentRecord>,
    pub(super) next_segment: u32,
    pub(super) refs: SeriesRefTable,
    pub(super) heads: Vec<Head>,
    pub(super) late: BTreeMap<TenantId, LateHeads>,
}

pub(super) fn encode(state: &State, raft_state: &[u8]) -> Vec<u8> {
    let mut encoder = Encoder::new(state, raft_state, Vec::new());
    encoder.advance(state, usize::MAX);
    encoder.out
}

/// Encodes a state as it was at one moment, in steps between which samples can be appended.
#[derive(Debug)]
pub(super) struct Encoder {
    out: Vec<u8>,
    /// The heads that are not completely encoded, with their numbers.
    heads: VecDeque<(usize, HeadCapture)>,
    /// The position of the section of the first of `heads`, once it has begun.
    section_at: Option<usize>,
    /// The sections that follow the heads.
    end: Vec<u8>,
}

impl Encoder {
    /// Starts a checkpoint at the end of `out`.
    pub(super) fn new(state: &State, raft_state: &[u8], mut out: Vec<u8>) -> Self {
        put_start(&mut out, state, raft_state);
        let mut end = Vec::new();
        // Releases without late heads cannot read this section.
        if !state.late.is_empty() {
            put_section(&mut end, SECTION_LATE_HEADS, |out| state.late.values().for_each(|heads| heads.encode(out)));
        }
        put_end(&mut end);
        Self { out, heads: state.heads.iter().map(Head::capture).enumerate().collect(), section_at: None, end }
    }

    /// See [`HeadCapture::sort`].
    pub(super) fn sort(&mut self) {
        self.heads.iter_mut().for_each(|(_, head)| head.sort());
    }

    /// Encodes up to `series_max` more series. Returns whether the checkpoint is complete.
    pub(super) fn advance(&mut self, state: &State, mut series_max: usize) -> bool {
        while let Some((number, head)) = self.heads.front_mut() {
            let section_at = *self.section_at.get_or_insert_with(|| begin_section(&mut self.out));
            let series = head.remaining().min(series_max);
            head.encode(&state.heads[*number], series, &mut self.out);
            if head.remaining() > 0 {
                return false;
            }
            series_max -= series;
            end_section(&mut self.out, section_at, SECTION_HEAD);
            self.section_at = None;
            self.heads.pop_front();
        }
        self.out.append(&mut self.end);
        true
    }

    /// Takes the output of a complete checkpoint.
    pub(super) fn take(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.out)
    }
}

fn put_start(out: &mut Vec<u8>, state: &State, raft_state: &[u8]) {
    out.extend_from_slice(CHECKPOINT_MAGIC);
    put_section(out, SECTION_PARTITION, |out| {
        put_prefixed(out, raft_state);
        put_varint(out, u64::from(state.files.next_id()));
        put_varint(out, state.files.with_coverage().count() as u64);
        for (segment, coverage) in state.files.with_coverage() {
            put_varint(out, u64::from(segment.id()));
            put_varint(out, segment.len() as u64);
            put_varint(out, coverage.len() as u64);
            for part in coverage {
                put_varint(out, u64::from(part.head));
                put_signed(out, part.newest_ts);
                put_varint(out, u64::from(part.chunks));
            }
        }
        state.refs.encode(out);
    });
}

pub(super) fn decode(bytes: &[u8], options: HeadOptions) -> Result<DecodedCheckpoint, Malformed> {
    let sections = read_sections(bytes, CHECKPOINT_MAGIC)?;
    let (mut reader, heads, late) = split(&sections)?;
    let Files { raft_state, next_segment, segments } = decode_files(&mut reader, heads.len())?;
    let mut refs = SeriesRefTable::decode(&mut reader)?;

    let heads: Vec<_> = heads
        .iter()
        .enumerate()
        .map(|(position, &(kind, payload))| {
            if kind != SECTION_HEAD {
                return Err(Malformed("section kind"));
            }
            let mut reader = Reader::new(payload);
            let head = Head::decode(&mut reader, position as u32, options, &mut refs)?;
            if reader.is_empty() { Ok(head) } else { Err(Malformed("end of a head")) }
        })
        .collect::<Result<_, _>>()?;

    let late = decode_late_heads(late, &heads)?;
    Ok(DecodedCheckpoint { raft_state, segments, next_segment, refs, heads, late })
}

fn decode_late_heads(payload: &[u8], heads: &[Head]) -> Result<BTreeMap<TenantId, LateHeads>, Malformed> {
    let mut reader = Reader::new(payload);
    let mut all = BTreeMap::new();
    while !reader.is_empty() {
        let late = LateHeads::decode(&mut reader)?;
        match [late.frozen, late.open].map(|late| heads.get(late.number as usize).map(Head::tenant)) {
            [Some(tenant), Some(same)] if tenant == same => all.insert(tenant.clone(), late),
            _ => return Err(Malformed("number of a late head")),
        };
    }
    Ok(all)
}

/// Decodes only the list of chunk files in a checkpoint.
pub(super) fn decode_segment_list(bytes: &[u8]) -> Result<Vec<SegmentRecord>, Malformed> {
    let sections = read_sections(bytes, CHECKPOINT_MAGIC)?;
    let (mut reader, heads, _) = split(&sections)?;
    decode_files(&mut reader, heads.len()).map(|files| files.segments)
}

type Sections<'a> = [(u8, &'a [u8])];

/// Splits the sections into the partition section, the head sections and the list of late heads, which may be empty.
fn split<'a, 'b>(sections: &'b Sections<'a>) -> Result<(Reader<'a>, &'b Sections<'a>, &'a [u8]), Malformed> {
    match sections {
        [(SECTION_PARTITION, partition), heads @ .., (SECTION_LATE_HEADS, late)] => {
            Ok((Reader::new(partition), heads, late))
        }
        [(SECTION_PARTITION, partition), heads @ ..] => Ok((Reader::new(partition), heads, &[])),
        _ => Err(Malformed("partition section")),
    }
}

/// The leading fields of the partition section.
struct Files {
    raft_state: Bytes,
    next_segment: u32,
    segments: Vec<SegmentRecord>,
}

fn decode_files(reader: &mut Reader<'_>, heads: usize) -> Result<Files, Malformed> {
    let raft_state = Bytes::copy_from_slice(reader.prefixed("raft state")?);
    let next_segment = reader.varint32("next segment")?;
    let segments = decode_segments(reader, heads)?;
    let consecutive = segments.windows(2).all(|pair| pair[0].id + 1 == pair[1].id);
    if !consecutive || segments.last().is_some_and(|last| last.id >= next_segment) || next_segment == 0 {
        return Err(Malformed("segment ids"));
    }
    Ok(Files { raft_state, next_segment, segments })
}

fn decode_segments(reader: &mut Reader<'_>, heads: usize) -> Result<Vec<SegmentRecord>, Malformed> {
    const FIELD: &str = "segment list";
    let count = reader.varint32(FIELD)? as usize;
    (0..count)
        .map(|_| {
            let id = reader.varint32(FIELD)?;
            let len = reader.varint32(FIELD)? as usize;
            let parts = reader.varint32(FIELD)?;
            let coverage = (0..parts)
                .map(|_| {
                    let head = reader.varint32(FIELD)?;
                    let newest_ts = reader.signed(FIELD)?;
                    let chunks = reader.varint32(FIELD)?;
                    if head as usize >= heads {
                        Err(Malformed(FIELD))
                    } else {
                        Ok(Coverage { head, newest_ts, chunks })
                    }
                })
                .collect::<Result<_, _>>()?;
            Ok(SegmentRecord { id, len, coverage })
        })
        .collect()
}

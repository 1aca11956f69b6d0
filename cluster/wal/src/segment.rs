//! A WAL segment file: its name, its header, and how it is scanned.
//!
//! [`scan`] is pure and accepts any bytes. It distinguishes a torn tail, which a power loss leaves in the last batch,
//! from damage. An unreadable record that is followed by a later batch was once durable, so it is damage.

use std::ops::Range;
use std::path::{Path, PathBuf};

use super::record::{self, Kind, RECORD_ALIGN, Record};

/// Size of the header that precedes the first record.
pub const HEADER_BYTES: usize = 64;
const MAGIC: &[u8; 8] = b"PHAROSLG";
const VERSION: u32 = 1;
/// Offset of the header byte that marks a rewritten segment.
const REPAIRED: usize = 24;

const SUFFIX: &str = ".seg";
const SPARE_PREFIX: &str = "spare-";

/// Returns the header of a segment.
pub fn header(segment: u64) -> [u8; HEADER_BYTES] {
    let mut bytes = [0; HEADER_BYTES];
    bytes[..8].copy_from_slice(MAGIC);
    bytes[8..12].copy_from_slice(&VERSION.to_le_bytes());
    bytes[16..24].copy_from_slice(&segment.to_le_bytes());
    let checksum = header_checksum(&bytes);
    bytes[12..16].copy_from_slice(&checksum.to_le_bytes());
    bytes
}

fn header_checksum(bytes: &[u8; HEADER_BYTES]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&bytes[..12]);
    hasher.update(&bytes[16..]);
    hasher.finalize()
}

/// Returns the header of a segment that was rewritten after damage. Such a segment may have fewer records than the next
/// one states.
pub(super) fn repaired_header(segment: u64) -> [u8; HEADER_BYTES] {
    let mut bytes = header(segment);
    bytes[REPAIRED] = 1;
    let checksum = header_checksum(&bytes);
    bytes[12..16].copy_from_slice(&checksum.to_le_bytes());
    bytes
}

/// Returns whether a segment was rewritten after damage. The result is meaningful only if its header is valid.
pub(super) fn is_repaired(bytes: &[u8]) -> bool {
    bytes.get(REPAIRED) == Some(&1)
}

/// The result of checking a segment's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeaderCheck {
    Valid,
    /// The checksum or the sequence number is wrong, or the header is truncated.
    Damaged,
    /// The header is intact, but has an unknown version.
    Version(u32),
}

pub fn check_header(bytes: &[u8], segment: u64) -> HeaderCheck {
    let Some(Ok(head)) = bytes.get(..HEADER_BYTES).map(<&[u8; HEADER_BYTES]>::try_from) else {
        return HeaderCheck::Damaged;
    };
    let number = |at: usize| u32::from_le_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
    if &head[..8] != MAGIC || number(12) != header_checksum(head) {
        return HeaderCheck::Damaged;
    }
    match number(8) {
        VERSION if head[16..24] == segment.to_le_bytes() => HeaderCheck::Valid,
        VERSION => HeaderCheck::Damaged,
        version => HeaderCheck::Version(version),
    }
}

pub fn path(dir: &Path, segment: u64) -> PathBuf {
    dir.join(format!("{segment:020}{SUFFIX}"))
}

/// Parses the sequence number from a segment's file name.
pub fn parse_name(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(SUFFIX)?;
    (digits.len() == 20 && digits.bytes().all(|b| b.is_ascii_digit())).then(|| digits.parse().ok())?
}

/// Returns the name of a spare file, which will become a segment.
pub fn spare_name(number: u64) -> String {
    format!("{SPARE_PREFIX}{number}{SUFFIX}")
}

pub fn is_spare_name(name: &str) -> bool {
    name.starts_with(SPARE_PREFIX) && name.ends_with(SUFFIX)
}

/// Parses the number from a spare file's name.
pub fn spare_number(path: &Path) -> Option<u64> {
    path.file_name()?.to_str()?.strip_prefix(SPARE_PREFIX)?.strip_suffix(SUFFIX)?.parse().ok()
}

/// Whether another segment follows the one that is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SegmentPosition {
    Last,
    /// Another segment follows, so this one must end with a seal.
    NotLast,
}

/// The contents of a segment.
#[derive(Debug)]
pub struct Scan<'a> {
    /// The valid records with their offsets, in order, excluding the seal.
    pub records: Vec<(u32, Record<'a>)>,
    /// Byte ranges that once held records and can no longer be read.
    pub damage: Vec<Range<usize>>,
    /// The offset at which the next record would be written.
    pub end: usize,
    /// The remains of a torn batch are in `end..leftover_end`. They must be zeroed before anything is appended.
    pub leftover_end: usize,
    pub sealed: bool,
}

/// Reads all records of a segment's bytes.
pub fn scan(bytes: &[u8], segment: u64, position: SegmentPosition) -> Scan<'_> {
    let mut scan = Scan { records: Vec::new(), damage: Vec::new(), end: HEADER_BYTES, leftover_end: 0, sealed: false };
    if check_header(bytes, segment) != HeaderCheck::Valid {
        scan.damage.push(0..HEADER_BYTES.min(bytes.len()));
    }

    let mut at = HEADER_BYTES;
    loop {
        match record::decode(bytes, at, segment) {
            Some(found) if found.kind == Kind::SegmentEnd => {
                scan.end = at + found.len;
                scan.leftover_end = scan.end;
                scan.sealed = true;
                return scan;
            }
            Some(found) => {
                scan.records.push((at as u32, found));
                at += found.len;
            }
            None => match next_record(bytes, at, segment) {
                Some(next) => {
                    scan.damage.push(at..next);
                    at = next;
                }
                None => break,
            },
        }
    }

    scan.end = at;
    scan.leftover_end = at;
    match position {
        SegmentPosition::NotLast => scan.damage.push(at..bytes.len().max(at)),
        SegmentPosition::Last => cut_torn_tail(&mut scan),
    }
    scan
}

/// Truncates a torn tail. A power loss may persist some sectors of the last batch and lose others. The WAL ends at the
/// first unreadable position that no later batch follows; the valid records after it were never acknowledged.
fn cut_torn_tail(scan: &mut Scan<'_>) {
    let header_damaged = scan.damage.first().is_some_and(|range| range.start == 0);
    let gaps = scan.damage.iter().skip(usize::from(header_damaged));
    let Some(torn) = gaps.map(|gap| gap.start).find(|&gap| {
        scan.records.iter().rev().take_while(|(at, _)| *at as usize > gap).all(|(_, r)| r.batch_start as usize <= gap)
    }) else {
        return;
    };
    scan.records.retain(|(at, _)| (*at as usize) < torn);
    scan.damage.retain(|range| range.start < torn);
    scan.end = torn;
}

/// Reports unreadable sectors at the apparent end of an unsealed segment as damage, if they overlap the next record.
/// That record may have been acknowledged.
pub(super) fn note_lost(scan: &mut Scan<'_>, bytes: &[u8], lost: &[Range<usize>]) {
    let next = scan.end..record::claimed_end(bytes, scan.end);
    scan.damage.extend(lost.iter().filter(|lost| lost.start < next.end && next.start < lost.end).cloned());
}

/// Returns the offset of the next valid record after `from`.
fn next_record(bytes: &[u8], from: usize, segment: u64) -> Option<usize> {
    (from + RECORD_ALIGN..bytes.len().saturating_sub(record::FRAME_BYTES - 1))
        .step_by(RECORD_ALIGN)
        .find(|&at| record::looks_like_record(&bytes[at..]) && record::decode(bytes, at, segment).is_some())
}

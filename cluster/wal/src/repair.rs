//! Repairs a damaged WAL: copies the damaged segments to `quarantine/`, and rewrites them without the lost records.
//!
//! Segments are repaired from the newest to the oldest. A crash in between therefore leaves damage for the next start
//! to find, and never an unexplained gap.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use pharos_fs::{FileSystem, read_what_is_left};

use super::OpenError;
use super::entry::GroupId;
use super::payload;
use super::record::{self, Frame, Kind, Record};
use super::segment::{self, SegmentPosition};

/// A segment with damage other than a torn tail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quarantined {
    pub segment: u64,
    /// The unreadable byte ranges.
    pub ranges: Vec<Range<usize>>,
    /// The path of the quarantined copy. `None` if the segment was missing.
    pub copy: Option<PathBuf>,
}

/// The newest entry that each group keeps. Later entries are dropped from every segment.
pub(super) type LastIndexes = BTreeMap<GroupId, Option<u64>>;

const QUARANTINE: &str = "quarantine";

/// Rewrites the given segments. Returns those that were missing or had unreadable ranges.
pub(super) fn repair(
    fs: &dyn FileSystem,
    dir: &Path,
    segments: BTreeMap<u64, Vec<Range<usize>>>,
    keep: &LastIndexes,
) -> Result<Vec<Quarantined>, OpenError> {
    let mut quarantined = Vec::new();
    for (number, ranges) in segments.into_iter().rev() {
        let path = segment::path(dir, number);
        let repaired = repair_segment(fs, dir, number, !ranges.is_empty(), keep);
        let copy = repaired.map_err(|source| OpenError::Io { path, source })?;
        match copy {
            Repaired::Rewritten => {}
            Repaired::Quarantined(copy) => quarantined.push(Quarantined { segment: number, ranges, copy: Some(copy) }),
            Repaired::Replaced => quarantined.push(Quarantined { segment: number, ranges, copy: None }),
        }
    }

    quarantined.reverse();
    Ok(quarantined)
}

enum Repaired {
    /// The segment itself was intact, but lost entries that followed damage elsewhere.
    Rewritten,
    Quarantined(PathBuf),
    /// The segment was missing and has been replaced by an empty one.
    Replaced,
}

fn repair_segment(
    fs: &dyn FileSystem,
    dir: &Path,
    number: u64,
    damaged: bool,
    keep: &LastIndexes,
) -> io::Result<Repaired> {
    let path = segment::path(dir, number);
    let file = match fs.open(&path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            write_segment(fs, dir, number, &[])?;
            return Ok(Repaired::Replaced);
        }
        Err(error) => return Err(error),
    };

    let bytes = read_what_is_left(&*file)?.bytes;
    // Scan it as the last segment, so that a torn tail still counts only as a torn tail.
    let scan = segment::scan(&bytes, number, SegmentPosition::Last);
    let kept: Vec<&Record<'_>> = scan.records.iter().map(|(_, record)| record).filter(|r| keeps(keep, r)).collect();

    let copy = if damaged { Some(quarantine(fs, dir, number, &bytes)?) } else { None };
    write_segment(fs, dir, number, &kept)?;
    Ok(copy.map_or(Repaired::Rewritten, Repaired::Quarantined))
}

fn keeps(keep: &LastIndexes, record: &Record<'_>) -> bool {
    let Some(&last) = keep.get(&record.group).filter(|_| record.kind == Kind::Entry) else { return true };
    payload::entry_id(record.payload).is_ok_and(|id| Some(id.index) <= last)
}

/// Atomically writes a sealed segment with these records.
fn write_segment(fs: &dyn FileSystem, dir: &Path, number: u64, records: &[&Record<'_>]) -> io::Result<()> {
    let mut bytes = segment::repaired_header(number).to_vec();
    for record in records {
        let frame = durable_frame(number, bytes.len(), record.group, record.kind);
        record::encode(&mut bytes, frame, |out| out.extend_from_slice(record.payload));
    }
    let seal = durable_frame(number, bytes.len(), GroupId(u32::MAX), Kind::SegmentEnd);
    record::encode(&mut bytes, seal, |_| {});
    pharos_fs::replace(fs, &segment::path(dir, number), &bytes)
}

/// Returns a frame that forms its own batch. Everything in a rewritten segment is durable, so none of it can be torn.
fn durable_frame(segment: u64, offset: usize, group: GroupId, kind: Kind) -> Frame {
    let offset = offset as u32;
    Frame { segment, offset, batch_start: offset, group, kind }
}

fn quarantine(fs: &dyn FileSystem, dir: &Path, number: u64, bytes: &[u8]) -> io::Result<PathBuf> {
    let quarantine = dir.join(QUARANTINE);
    fs.create_dir_all(&quarantine)?;
    fs.sync_dir(dir)?;
    let taken = fs.list_files(&quarantine)?;
    let names = (0..).map(|attempt| format!("{number:020}-{attempt}.seg"));
    let name = names.into_iter().find(|name| !taken.contains(name)).expect("names do not end");
    let copy = quarantine.join(name);
    pharos_fs::replace(fs, &copy, bytes)?;
    Ok(copy)
}

//! WAL recovery: reads back the state of every group and reports any damage.
//!
//! A torn tail is truncated silently, because nothing in it was acknowledged. Other damage is passed to
//! [`super::repair`], which quarantines the segment and rewrites what is left, so that a second pass finds an intact
//! WAL. A group loses all entries after a gap.
//!
//! **Attributing damage.** Each segment starts with the number of records that every group had in the previous one,
//! which shows whose records were damaged. Without that information, any group may have lost its vote or entries that
//! it acknowledged. A group whose whole Raft log is in later segments has lost nothing relevant, because those segments
//! also start with its vote.
//!
//! Segments before the first one may have been recycled or lost. The first segment records which entries each group had
//! at that point, and those that have not been purged since must be present.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use pharos_fs::{File, FileSystem, Left, read_what_is_left};
use pharos_model::binary::Malformed;
use tracing::{error, info};

use super::damage::{self, Damage};
use super::entry::{GroupId, HardState, LogId};
use super::group_index::RecordLocation;
use super::payload::{self, GroupBase};
use super::record::{Kind, Record};
use super::repair::{self, LastIndexes, Quarantined};
use super::segment::{self, HEADER_BYTES, HeaderCheck, Scan};
use super::spare::write_zeros;
use super::writer::ActiveSegment;
use super::{OpenError, SegmentFile};

/// The findings of WAL recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    pub segments: usize,
    pub records: u64,
    /// Bytes of records that were discarded from a torn last batch. They were never acknowledged.
    pub torn_bytes: u64,
    pub quarantined: Vec<Quarantined>,
    /// The groups that have lost entries to damage, as far as their remaining records show.
    pub losses: Vec<GroupLoss>,
    /// The groups that may have lost data, at this start or an earlier one, and have not been rebuilt.
    pub damage: Damage,
}

/// The visible loss of one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupLoss {
    pub group: GroupId,
    /// Index of the newest remaining entry.
    pub last: Option<u64>,
    /// Number of readable entries that were discarded because they follow a gap.
    pub entries: u64,
}

/// The recovered state of a WAL.
#[derive(Debug, Default)]
pub(super) struct Recovered {
    pub groups: BTreeMap<GroupId, RecoveredGroup>,
    pub segments: BTreeMap<u64, SegmentFile>,
    /// The segment in which writing continues.
    pub tail: Option<ActiveSegment>,
    /// Number of records of each group in the newest segment, excluding base records.
    pub newest_records: BTreeMap<GroupId, u64>,
}

#[derive(Debug, Default)]
pub(super) struct RecoveredGroup {
    pub hard: HardState,
    /// The newest entry that has been removed.
    pub gone: Option<LogId>,
    /// The consecutive entries after `gone`, up to `hard.purged`. A checkpoint covers them, so damage among them loses
    /// nothing else.
    pub covered: Vec<(LogId, RecordLocation)>,
    /// The consecutive entries after `hard.purged`.
    pub entries: Vec<(LogId, RecordLocation)>,
}

impl RecoveredGroup {
    /// Returns the index of the newest entry, or of the newest purged entry.
    pub(super) fn last(&self) -> Option<u64> {
        self.entries.last().map(|(id, _)| id.index).or(self.hard.purged.map(|id| id.index))
    }
}

/// Reads the WAL in `dir`, repairing it first if necessary.
pub(super) fn recover(fs: &dyn FileSystem, dir: &Path) -> Result<(Recovered, RecoveryReport), OpenError> {
    let first = read(fs, dir)?;
    let mut report = first.report;

    let io_error = |source| OpenError::Io { path: dir.to_owned(), source };
    let known = damage::read(fs, dir).map_err(io_error)?;
    report.damage.add(&known);
    if report.damage != known {
        damage::write(fs, dir, &report.damage).map_err(io_error)?;
    }

    if !first.repairs.is_empty() || report.damage != known {
        report.quarantined = repair::repair(fs, dir, first.repairs, &first.keep)?;
        report_damage(&report);
        let second = read(fs, dir)?;
        if let Some(segment) = second.repairs.keys().next() {
            return Err(OpenError::RepairFailed { segment: *segment });
        }
        return finish(dir, second.recovered, second.tail, report);
    }

    finish(dir, first.recovered, first.tail, report)
}

fn report_damage(report: &RecoveryReport) {
    for Quarantined { segment, ranges, copy } in &report.quarantined {
        error!(segment, ?ranges, ?copy, "damaged log segment quarantined. Check the disk");
    }
    for GroupLoss { group, last, entries } in &report.losses {
        error!(%group, last, entries, "write-ahead log damaged: entries after the last intact one are lost on this node");
    }

    if report.damage.any {
        error!(
            "write-ahead log damaged, affected partitions unknown: in a cluster, all replicas of this node are copied again from other nodes. \
             Check the disk"
        );
    } else if !report.damage.is_none() {
        let damaged: Vec<String> = report.damage.groups().map(|group| group.to_string()).collect();
        error!(
            damage = damaged.join(", "),
            "write-ahead log damaged: in a cluster, these replicas are copied again from other nodes. Check the disk"
        );
    }
}

/// Completes recovery by syncing the tail. The previous run may not have synced it, and it counts as part of the WAL
/// from here on.
fn finish(
    dir: &Path,
    mut recovered: Recovered,
    tail: Option<Tail>,
    report: RecoveryReport,
) -> Result<(Recovered, RecoveryReport), OpenError> {
    if let Some(tail) = tail {
        let path = segment::path(dir, tail.segment);
        rewrite_tail(&tail).map_err(|source| OpenError::Io { path, source })?;
        let len = tail.bytes.len() as u64;
        recovered.tail = Some(ActiveSegment { segment: tail.segment, file: tail.file, len, end: tail.end as u64 });
    }
    info!(segments = report.segments, records = report.records, torn_bytes = report.torn_bytes, "write-ahead log read");
    Ok((recovered, report))
}

/// Rewrites the last batch before syncing. If the previous run's sync failed, the kernel considers these pages clean
/// and would not write them. The remains of a torn batch are zeroed, so that they cannot follow a record that is
/// written in its place.
fn rewrite_tail(tail: &Tail) -> io::Result<()> {
    tail.file.write_all_at(&tail.bytes[tail.batch_start..tail.end], tail.batch_start as u64)?;
    write_zeros(&*tail.file, tail.end as u64, tail.leftover_end as u64)?;
    tail.file.sync_data()
}

/// The last segment, if more records can be appended to it.
struct Tail {
    segment: u64,
    file: Arc<dyn File>,
    bytes: Vec<u8>,
    batch_start: usize,
    end: usize,
    leftover_end: usize,
}

/// The result of one pass over all segments.
pub(super) struct Reading {
    pub recovered: Recovered,
    report: RecoveryReport,
    tail: Option<Tail>,
    /// The segments to rewrite, with their unreadable ranges.
    pub repairs: BTreeMap<u64, Vec<Range<usize>>>,
    /// For each group that lost entries, the newest entry to keep.
    keep: LastIndexes,
}

pub(super) fn read(fs: &dyn FileSystem, dir: &Path) -> Result<Reading, OpenError> {
    let io_error = |path: &Path| {
        let path = path.to_owned();
        move |source| OpenError::Io { path, source }
    };

    let names = fs.list_files(dir).map_err(io_error(dir))?;
    let numbers: Vec<u64> = names.iter().filter_map(|name| segment::parse_name(name)).collect();
    let mut reader = LogScanner::default();
    let (Some(&first), Some(&last)) = (numbers.iter().min(), numbers.iter().max()) else {
        return Ok(reader.finish());
    };

    for number in first..=last {
        let position = if number == last { segment::SegmentPosition::Last } else { segment::SegmentPosition::NotLast };
        if !numbers.contains(&number) {
            reader.repairs.insert(number, Vec::new());
            reader.track_damage(number, true, BTreeMap::new());
            reader.unsound = Some(number);
            continue;
        }

        let path = segment::path(dir, number);
        let file = fs.open(&path).map_err(io_error(&path))?;
        let Left { bytes, lost } = read_what_is_left(&*file).map_err(io_error(&path))?;
        if let HeaderCheck::Version(version) = segment::check_header(&bytes, number) {
            return Err(OpenError::Version { path, version });
        }

        let mut scan = segment::scan(&bytes, number, position);
        let goes_on = position == segment::SegmentPosition::Last && !scan.sealed;
        if goes_on {
            segment::note_lost(&mut scan, &bytes, &lost);
        }
        reader.take(number, &scan, segment::is_repaired(&bytes))?;
        reader.recovered.segments.insert(number, SegmentFile::new(&file, bytes.len() as u64));

        if goes_on && !lost.is_empty() {
            // Do not append to a segment with unreadable sectors.
            reader.repairs.entry(number).or_default();
        } else if goes_on && scan.damage.is_empty() {
            reader.report.torn_bytes = (scan.leftover_end - scan.end) as u64;
            let batch_start = scan.records.last().map_or(HEADER_BYTES, |(_, record)| record.batch_start as usize);
            let end = scan.end;
            let leftover_end = scan.leftover_end;
            drop(scan);
            reader.tail = Some(Tail { segment: number, file, bytes, batch_start, end, leftover_end });
        }
    }

    Ok(reader.finish())
}

#[derive(Default)]
struct LogScanner {
    recovered: Recovered,
    report: RecoveryReport,
    tail: Option<Tail>,
    repairs: BTreeMap<u64, Vec<Range<usize>>>,
    groups: BTreeMap<GroupId, GroupReplay>,
    /// If the previously read segment is damaged: its number, and the number of records read for each group.
    damaged: Option<(u64, BTreeMap<GroupId, u64>)>,
    /// The groups that had more records in a damaged segment than could be read, each with the newest such segment.
    incomplete_groups: BTreeMap<GroupId, u64>,
    /// Whether some damage cannot be attributed to particular groups.
    any: bool,
    /// The newest segment that is damaged or was repaired.
    unsound: Option<u64>,
}

/// Returns the number of records that each group had in the previous segment, according to this segment's base records.
/// Returns `None` if they lack that count.
fn bases(scan: &Scan<'_>) -> Option<Vec<(GroupId, u64)>> {
    let mut counts = Vec::new();
    for (_, record) in scan.records.iter().take_while(|(_, record)| record.kind == Kind::Base) {
        let base = payload::group_base(record.payload).ok()?;
        let count = base.records?;
        // A fully covered group cannot have lost anything: a checkpoint has its entries, and this segment repeats the
        // rest.
        if !base.is_covered() {
            counts.push((record.group, count));
        }
    }
    Some(counts)
}

/// The replay state of one group. Gaps are allowed until the end, because a later record may purge the entries before
/// them.
#[derive(Default)]
struct GroupReplay {
    hard: HardState,
    entries: BTreeMap<u64, (LogId, RecordLocation)>,
    /// The retained entries up to the purged one.
    covered: BTreeMap<u64, (LogId, RecordLocation)>,
    /// The segments that hold entries of the group, each with its highest index.
    highest: BTreeMap<u64, u64>,
    /// The newest entry that was written before the first segment and has not been replaced.
    before: Option<u64>,
}

/// The gap-free part of a group's Raft log.
struct Replayed {
    group: RecoveredGroup,
    /// Number of entries after a gap.
    lost: u64,
    /// Whether entries are missing that existed when the first segment was started.
    begins_late: bool,
}

impl LogScanner {
    fn take(&mut self, segment: u64, scan: &Scan<'_>, repaired: bool) -> Result<(), OpenError> {
        self.report.segments += 1;
        self.report.records += scan.records.len() as u64;

        let is_damaged = !scan.damage.is_empty();
        if is_damaged {
            self.repairs.insert(segment, scan.damage.clone());
            // If a repaired segment is damaged again, it is no longer known what it lost the first time.
            self.any |= repaired;
        }
        if is_damaged || repaired {
            self.unsound = Some(segment);
        }

        let mut records = BTreeMap::new();
        // Base records are not counted, because the next segment repeats their content.
        for (_, record) in scan.records.iter().filter(|(_, record)| record.kind != Kind::Base) {
            *records.entry(record.group).or_default() += 1;
        }

        if let Some((before, read)) = self.damaged.take() {
            match bases(scan).filter(|_| !is_damaged) {
                Some(counts) => {
                    let fewer = |(group, count): &(GroupId, u64)| read.get(group).copied().unwrap_or(0) < *count;
                    self.incomplete_groups.extend(counts.into_iter().filter(fewer).map(|(group, _)| (group, before)));
                }
                None => self.any = true,
            }
        }

        self.recovered.newest_records.clone_from(&records);
        self.track_damage(segment, is_damaged, records);

        for (offset, record) in &scan.records {
            let location = RecordLocation { segment, offset: *offset, len: record.len as u32 };
            let replay = self.groups.entry(record.group).or_default();
            replay
                .apply(record, location, self.report.segments == 1)
                .map_err(|_| OpenError::UnknownRecord { segment, offset: *offset })?;
        }
        Ok(())
    }

    /// Remembers the record counts of a damaged segment, so that the next segment's base records can show what is
    /// missing.
    fn track_damage(&mut self, segment: u64, is_damaged: bool, records: BTreeMap<GroupId, u64>) {
        // With two damaged segments in a row, the counts for the first one are lost.
        self.any |= self.damaged.is_some();
        self.damaged = is_damaged.then_some((segment, records));
    }

    fn finish(mut self) -> Reading {
        let mut keep = LastIndexes::new();
        // If the last segment is damaged, no later segment can attribute the damage.
        let any = self.any || self.damaged.is_some();
        let mut damaged = BTreeSet::new();

        for (id, replay) in std::mem::take(&mut self.groups) {
            let highest = replay.highest.clone();
            let Replayed { group, lost, begins_late } = replay.finish(self.unsound);
            let begins = group.entries.first().map(|(_, location)| location.segment);
            let suspect =
                self.incomplete_groups.remove(&id).is_some_and(|segment| begins.is_none_or(|first| first <= segment));
            if suspect || lost > 0 || begins_late {
                damaged.insert(id);
            }

            if lost > 0 || begins_late {
                let last = group.last();
                keep.insert(id, last);
                self.report.losses.push(GroupLoss { group: id, last, entries: lost });
                for (&segment, _) in highest.iter().filter(|(_, highest)| Some(**highest) > last) {
                    self.repairs.entry(segment).or_default();
                }
            }
            self.recovered.groups.insert(id, group);
        }

        // Add the groups of which no record is left at all.
        damaged.extend(self.incomplete_groups.into_keys());
        self.report.damage = Damage::of(damaged, any);

        let Self { recovered, report, tail, repairs, .. } = self;
        Reading { recovered, report, tail, repairs, keep }
    }
}

impl GroupReplay {
    /// Replays one record. `is_first` means that the record is in the first segment.
    fn apply(&mut self, record: &Record<'_>, location: RecordLocation, is_first: bool) -> Result<(), Malformed> {
        match record.kind {
            Kind::Entry => {
                let id = payload::entry_id(record.payload)?;
                // A purge is final, so later records for purged entries are ignored.
                if self.hard.purged.is_some_and(|purged| id.index <= purged.index) {
                    return Ok(());
                }
                self.truncate(id.index);
                self.entries.insert(id.index, (id, location));
                let highest = self.highest.entry(location.segment).or_default();
                *highest = id.index.max(*highest);
            }
            Kind::Vote => self.hard.vote = Some(payload::vote(record.payload)?),
            Kind::Committed => self.hard.committed = Some(payload::log_id(record.payload)?),
            Kind::Truncate => self.truncate(payload::index(record.payload)?),
            Kind::Purge => {
                let (upto, kept_from) = payload::purge(record.payload)?;
                self.purge(upto, kept_from);
            }
            Kind::Base => {
                let GroupBase { state, last, .. } = payload::group_base(record.payload)?;
                self.hard = HardState { purged: self.hard.purged, ..state };
                if is_first {
                    self.before = last;
                }
                if let Some(purged) = state.purged {
                    self.purge(purged, purged.index + 1);
                }
            }
            Kind::Drop => {
                *self = Self { hard: self.hard.dropped_at(payload::index(record.payload)?), ..Self::default() }
            }
            Kind::SegmentEnd => {}
        }
        Ok(())
    }

    fn truncate(&mut self, from: u64) {
        self.entries.split_off(&from);
        self.before = self.before.min(from.checked_sub(1));
    }

    fn purge(&mut self, upto: LogId, kept_from: u64) {
        if self.hard.purged < Some(upto) {
            self.hard.purged = Some(upto);
            let after = self.entries.split_off(&(upto.index + 1));
            let before = std::mem::replace(&mut self.entries, after);
            // If the log has the checkpoint's last entry, it has the checkpoint's history. Otherwise a Raft snapshot
            // has replaced it.
            if before.get(&upto.index).is_some_and(|(id, _)| *id == upto) {
                self.covered.extend(before);
                self.covered = self.covered.split_off(&kept_from);
            } else {
                self.covered.clear();
            }
        }
    }

    /// Returns the newest removed entry, and the covered entries that are certainly complete: those after the newest
    /// `unsound` segment. Unless it has index 0, the oldest of them only serves to mark where the log starts.
    fn covered(&mut self, unsound: Option<u64>) -> (Option<LogId>, Vec<(LogId, RecordLocation)>) {
        let Some(purged) = self.hard.purged else { return (None, Vec::new()) };
        let newest_first = std::mem::take(&mut self.covered).into_iter().rev().zip((0..=purged.index).rev());
        let sound =
            newest_first.take_while(|((index, (_, location)), want)| index == want && Some(location.segment) > unsound);
        let mut covered: Vec<_> = sound.map(|((_, entry), _)| entry).collect();
        let gone = match covered.last() {
            Some((first, _)) if first.index == 0 => None,
            Some(_) => covered.pop().map(|(id, _)| id),
            None => Some(purged),
        };
        covered.reverse();
        (gone, covered)
    }

    fn finish(mut self, unsound: Option<u64>) -> Replayed {
        let (gone, covered) = self.covered(unsound);
        let first = self.hard.purged.map_or(0, |purged| purged.index + 1);
        let total = self.entries.len() as u64;
        let run = self.entries.into_iter().zip(first..);
        let entries: Vec<_> = run.take_while(|((index, _), want)| index == want).map(|((_, entry), _)| entry).collect();
        let lost = total - entries.len() as u64;
        let last = entries.last().map(|(id, _)| *id).or(self.hard.purged);
        let hard = HardState { committed: self.hard.committed.min(last), ..self.hard };
        let begins_late = entries.is_empty() && self.before.is_some_and(|before| before >= first);
        Replayed { group: RecoveredGroup { hard, gone, covered, entries }, lost, begins_late }
    }
}

/// Decodes the entry in a record that was read from `location`, verifying its checksum again.
pub(super) fn read_entry(bytes: Vec<u8>, location: RecordLocation) -> Option<super::entry::Entry> {
    let bytes = Bytes::from(bytes);
    let record = super::record::decode_at(&bytes, location.offset, location.segment)?;
    if record.kind != Kind::Entry {
        return None;
    }
    payload::entry(&bytes.slice_ref(record.payload)).ok()
}

//! Fuzzes WAL recovery with records that have valid checksums and arbitrary content, with and without additional
//! corruption. The WAL either opens or returns an error. Recovered entries are consecutive, and a second recovery finds
//! the same entries and no corruption.
#![no_main]

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use arbitrary::Arbitrary;
use libfuzzer_sys::fuzz_target;
use pharos_fs::FileSystem;
use pharos_fs::sim::Sim;
use pharos_model::clock::ManualClock;
use pharos_wal::entry::{Entry, GroupId, HardState};
use pharos_wal::metrics::LogMetrics;
use pharos_wal::record::{Frame, Kind, encode};
use pharos_wal::segment::{HEADER_BYTES, header, path};
use pharos_wal::{Log, LogError, LogOptions, OpenError, RecoveryReport};

const DIR: &str = "/log";
const SEGMENT_BYTES: usize = 4 << 10;
const SEGMENTS_MAX: usize = 4;
const GROUPS: u32 = 3;
const OPTIONS: LogOptions = LogOptions {
    segment_bytes: SEGMENT_BYTES as u64,
    first_segment_bytes: SEGMENT_BYTES as u64,
    record_bytes_max: SEGMENT_BYTES as u64 / 4,
    spare_segments: 1,
    batch_bytes_max: SEGMENT_BYTES,
    cache_bytes_max: SEGMENT_BYTES as u64,
    retry_interval: Duration::from_millis(1),
};

static METRICS: LazyLock<LogMetrics> =
    LazyLock::new(|| LogMetrics::register(&prometheus::Registry::new()).expect("a registry of its own"));

#[derive(Arbitrary, Debug)]
struct Input {
    segments: Vec<Segment>,
    damage: Vec<Damage>,
}

#[derive(Arbitrary, Debug)]
struct Segment {
    is_missing: bool,
    records: Vec<Record>,
    is_sealed: bool,
}

#[derive(Arbitrary, Debug)]
struct Record {
    group: u8,
    begins_batch: bool,
    content: Content,
}

/// The content of a record: either well-formed, which random bytes rarely are, or raw bytes.
#[derive(Arbitrary, Debug)]
enum Content {
    Blank(Id),
    Commands(Id, Vec<Vec<u8>>),
    Membership(Id, Vec<u8>),
    Vote { term: u8, node: u8, committed: bool },
    Committed(Id),
    Truncate(Index),
    Purge(Id),
    Base { committed: Option<Id>, purged: Option<Id> },
    Raw { kind: u8, payload: Vec<u8> },
}

#[derive(Arbitrary, Clone, Copy, Debug)]
struct Id {
    term: u8,
    index: Index,
}

#[derive(Arbitrary, Clone, Copy, Debug)]
enum Index {
    Near(u8),
    Far(u64),
}

#[derive(Arbitrary, Debug)]
enum Damage {
    Flip { segment: u8, at: u16, bits: u8 },
    Cut { segment: u8, len: u16 },
}

fuzz_target!(|input: Input| {
    let memory = Arc::new(Sim::new());
    for (at, segment) in input.segments.iter().take(SEGMENTS_MAX).enumerate().filter(|(_, it)| !it.is_missing) {
        let number = at as u64 + 1;
        memory.put(&path(Path::new(DIR), number), segment_bytes(segment, number));
    }
    input.damage.iter().for_each(|damage| apply_damage(&memory, damage));
    let Ok((found, _)) = read_log(&memory) else { return };
    let (again, report) = read_log(&memory).expect("a log that was repaired opens");
    assert_eq!(again, found);
    assert_eq!((report.quarantined, report.losses), (Vec::new(), Vec::new()));
});

type RecoveredGroups = BTreeMap<GroupId, (HardState, Result<Vec<Entry>, LogError>)>;

/// Opens the WAL and returns the recovered state of each group.
fn read_log(memory: &Arc<Sim>) -> Result<(RecoveredGroups, RecoveryReport), OpenError> {
    let fs = Arc::clone(memory) as Arc<dyn FileSystem>;
    let (log, report) = Log::open(fs, Path::new(DIR), OPTIONS, Arc::new(ManualClock::default()), METRICS.clone())?;
    let group = |id| {
        let handle = log.group(GroupId(id));
        let hard = handle.hard_state();
        let entries = handle.read(0, u64::MAX);
        if let Ok(entries) = &entries {
            let first = hard.purged.map_or(0, |purged| purged.index.saturating_add(1));
            assert!(entries.iter().map(|entry| entry.id.index).eq((first..).take(entries.len())), "a gap");
            assert_eq!(handle.last(), entries.last().map(|entry| entry.id).or(hard.purged));
        }
        (GroupId(id), (hard, entries))
    };
    let found = (0..GROUPS).map(group).collect();
    log.stop();
    Ok((found, report))
}

fn segment_bytes(segment: &Segment, number: u64) -> Vec<u8> {
    let mut bytes = header(number).to_vec();
    let mut batch_start = HEADER_BYTES;
    for record in &segment.records {
        let start = bytes.len();
        if record.begins_batch {
            batch_start = start;
        }
        put_record(&mut bytes, number, batch_start, record);
        if bytes.len() + HEADER_BYTES > SEGMENT_BYTES {
            bytes.truncate(start);
            break;
        }
    }
    if segment.is_sealed {
        let offset = bytes.len() as u32;
        let frame =
            Frame { segment: number, offset, batch_start: offset, group: GroupId(u32::MAX), kind: Kind::SegmentEnd };
        encode(&mut bytes, frame, |_| {});
    }
    bytes.resize(SEGMENT_BYTES, 0);
    bytes
}

fn put_record(out: &mut Vec<u8>, segment: u64, batch_start: usize, record: &Record) {
    let (kind, payload) = payload(&record.content);
    let group = GroupId(u32::from(record.group) % GROUPS);
    let frame = Frame { segment, offset: out.len() as u32, batch_start: batch_start as u32, group, kind };
    encode(out, frame, |out| out.extend_from_slice(&payload));
}

/// Encodes a record payload as specified in `docs/format/log.md`.
fn payload(content: &Content) -> (Kind, Vec<u8>) {
    const KINDS: [Kind; 6] = [Kind::Entry, Kind::Vote, Kind::Committed, Kind::Truncate, Kind::Purge, Kind::Base];
    match content {
        Content::Blank(id) => (Kind::Entry, [id.bytes(), vec![0]].concat()),
        Content::Commands(id, commands) => {
            let mut bytes = [id.bytes(), vec![1], (commands.len() as u32).to_le_bytes().to_vec()].concat();
            for command in commands {
                bytes.extend_from_slice(&(command.len() as u32).to_le_bytes());
                bytes.extend_from_slice(command);
            }
            (Kind::Entry, bytes)
        }
        Content::Membership(id, members) => (Kind::Entry, [id.bytes(), vec![2], members.clone()].concat()),
        Content::Vote { term, node, committed } => {
            let numbers = [u64::from(*term), u64::from(*node)].map(u64::to_le_bytes).concat();
            (Kind::Vote, [numbers, vec![u8::from(*committed)]].concat())
        }
        Content::Committed(id) => (Kind::Committed, id.bytes()),
        Content::Truncate(index) => (Kind::Truncate, index.number().to_le_bytes().to_vec()),
        Content::Purge(id) => (Kind::Purge, id.bytes()),
        Content::Base { committed, purged } => {
            let option = |id: &Option<Id>| id.map_or(vec![0], |id| [vec![1], id.bytes()].concat());
            (Kind::Base, [vec![0], option(committed), option(purged)].concat())
        }
        Content::Raw { kind, payload } => (KINDS[usize::from(*kind) % KINDS.len()], payload.clone()),
    }
}

impl Id {
    fn bytes(self) -> Vec<u8> {
        [u64::from(self.term), 1, self.index.number()].map(u64::to_le_bytes).concat()
    }
}

impl Index {
    fn number(self) -> u64 {
        match self {
            Self::Near(index) => u64::from(index % 16),
            Self::Far(index) => index,
        }
    }
}

fn apply_damage(memory: &Sim, damage: &Damage) {
    let (Damage::Flip { segment, .. } | Damage::Cut { segment, .. }) = damage;
    let path = path(Path::new(DIR), u64::from(*segment) % SEGMENTS_MAX as u64 + 1);
    let Some(mut bytes) = memory.content(&path) else { return };
    match damage {
        Damage::Flip { at, bits, .. } => {
            let at = usize::from(*at);
            bytes.iter_mut().skip(at).take(1).for_each(|byte| *byte ^= bits);
        }
        Damage::Cut { len, .. } => bytes.truncate(usize::from(*len)),
    }
    memory.put(&path, bytes);
}

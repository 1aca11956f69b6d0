//! Damages the disk of a stopped node: flipped bits in the WAL, unreadable sectors and missing files.
//!
//! The last batch of the WAL is never damaged. That would be indistinguishable from a write torn by a power loss, and
//! the most recently acknowledged data would be lost. The durability guarantee of a single replica assumes that disks
//! do not do this.

use std::path::{Path, PathBuf};

use super::store::ElementList;
use pharos_fs::sim::{SECTOR_BYTES, Sim};
use pharos_model::PartitionId;
use pharos_wal::segment::{self, HEADER_BYTES, SegmentPosition};

const LOG: &str = "/node/log";

/// Applies some damage and returns a description of it, or `None` if there is nothing to damage.
pub(super) fn corrupt_disk(disk: &Sim, random: &mut fastrand::Rng) -> Option<String> {
    match random.u8(..11) {
        8 | 9 => lose_sector_of_log(disk, random),
        10 => lose_sector(disk, random),
        0 => lose_segment(disk, random),
        1 => lose(disk, &ElementList::path(PartitionId(random.u16(..5)))),
        2 => lose(disk, Path::new("/node/meta/checkpoint")),
        3 if random.bool() => lose_log(disk),
        _ => flip(disk, random),
    }
}

/// Returns the numbers of the existing segments in ascending order.
fn segments(disk: &Sim) -> Vec<u64> {
    let in_log = disk.paths().into_iter().filter(|path| path.parent() == Some(Path::new(LOG)));
    let mut numbers: Vec<u64> = in_log.filter_map(|path| segment::parse_name(path.file_name()?.to_str()?)).collect();
    numbers.sort_unstable();
    numbers
}

fn path(number: u64) -> PathBuf {
    segment::path(Path::new(LOG), number)
}

fn lose(disk: &Sim, path: &Path) -> Option<String> {
    disk.content(path)?;
    disk.delete(path);
    Some(format!("{} is gone", path.display()))
}

/// Deletes a segment other than the last, because the loss of the last one cannot be detected.
fn lose_segment(disk: &Sim, random: &mut fastrand::Rng) -> Option<String> {
    let numbers = segments(disk);
    let inner = numbers.len().checked_sub(2)?;
    // The first segment may be missing because it is no longer needed. Its loss is detected only if a group needs it.
    let at = random.usize(1.min(inner)..=inner);
    lose(disk, &path(numbers[at]))
}

fn lose_log(disk: &Sim) -> Option<String> {
    let numbers = segments(disk);
    let lost: Vec<String> = numbers.iter().filter_map(|number| lose(disk, &path(*number))).collect();
    (!lost.is_empty()).then(|| "the log is gone".to_owned())
}

/// Picks a segment, and returns its number, its content and the end of the range that may be damaged.
fn some_segment(disk: &Sim, random: &mut fastrand::Rng) -> Option<(u64, Vec<u8>, usize)> {
    let numbers = segments(disk);
    let number = *numbers.get(random.usize(..numbers.len().max(1)))?;
    let bytes = disk.content(&path(number))?;
    let end = {
        let scan = segment::scan(&bytes, number, SegmentPosition::Last);
        let last_batch = scan.records.last().map_or(0, |(_, record)| record.batch_start as usize);
        if scan.sealed { scan.end } else { last_batch }
    };
    (end > HEADER_BYTES).then_some((number, bytes, end))
}

fn flip(disk: &Sim, random: &mut fastrand::Rng) -> Option<String> {
    let (number, mut bytes, end) = some_segment(disk, random)?;
    let at = random.usize(..end);
    bytes[at] ^= 1 << random.u8(..8);
    disk.put(&path(number), bytes);
    Some(format!("a bit of byte {at} of segment {number} has flipped"))
}

fn lose_sector_of_log(disk: &Sim, random: &mut fastrand::Rng) -> Option<String> {
    let (number, _, end) = some_segment(disk, random)?;
    let sectors = end / SECTOR_BYTES;
    let at = random.usize(..sectors.max(1)) * SECTOR_BYTES;
    (sectors > 0).then(|| {
        disk.lose_sector(&path(number), at);
        format!("byte {at} of segment {number} cannot be read any more")
    })
}

/// Makes a sector unreadable in a file that is needed at startup.
fn lose_sector(disk: &Sim, random: &mut fastrand::Rng) -> Option<String> {
    let store = ElementList::path(PartitionId(random.u16(..5)));
    let files = [Path::new("/node/node.json"), Path::new("/node/meta/checkpoint"), &store];
    let path = files[random.usize(..files.len())];
    disk.content(path).filter(|bytes| !bytes.is_empty())?;
    disk.lose_sector(path, 0);
    Some(format!("{} cannot be read any more", path.display()))
}

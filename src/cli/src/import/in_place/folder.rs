//! The files of a Prometheus in the storage path, and the record of their import. `docs/format/prometheus-import.md`
//! describes the record.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use pharos_fs::Disk;
use pharos_model::causes::with_causes;
use pharos_model::{BlockSpan, TimestampMs};
use pharos_replica::config::CLUSTER_DIR;
use pharos_storage::manifest::ProgressName;
use pharos_tsdb_block::{Block, Wal, blocks_below};
use serde::{Deserialize, Serialize};

use super::super::source::validated;
use crate::spans::Spans;

const RECORD: &str = "prometheus-import.json";
const VERSION: u32 = 1;
/// The directory in which the WAL becomes a block.
const SCRATCH: &str = "prometheus-import.wal";
pub(super) const WAL: &str = "wal";
/// The other directories with samples of the head.
const BESIDE_WAL: [&str; 2] = ["wbl", "chunks_head"];

#[derive(Debug)]
pub(super) struct Folder {
    path: PathBuf,
    /// The raw blocks, and that of the WAL once it is written.
    pub blocks: Vec<Block>,
    wal: Option<Wal>,
    /// The blocks that cannot be opened.
    unreadable: Vec<Fault>,
    record: Record,
}

#[derive(Debug, Default, Deserialize, Serialize)]
struct Record {
    /// It is 0 until the record is saved.
    version: u32,
    done: Vec<[TimestampMs; 2]>,
    /// The name of the block that the WAL has become.
    wal: Option<String>,
    faults: Vec<Fault>,
}

/// A block or the WAL, of which some samples are not imported.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Fault {
    pub name: String,
    times: Option<[TimestampMs; 2]>,
    pub reason: String,
}

impl Fault {
    pub(super) fn new(name: &str, span: BlockSpan, reason: String) -> Self {
        Self { name: name.to_owned(), times: Some([span.start_ms, span.end_ms]), reason }
    }

    pub(super) fn span(&self) -> Option<BlockSpan> {
        self.times.map(|[start_ms, end_ms]| BlockSpan { start_ms, end_ms })
    }
}

impl Folder {
    pub(super) fn read(path: &Path) -> anyhow::Result<Self> {
        let record = match fs::read(record_path(path)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Record::default(),
            bytes => Record::decode(&bytes.context(RECORD)?).context(RECORD)?,
        };
        let wal = Wal::open(path)?;
        let mut folder = Self { path: path.to_owned(), blocks: Vec::new(), wal, unreadable: Vec::new(), record };

        let paths = if path.exists() { blocks_below(path)? } else { Vec::new() };
        paths.iter().for_each(|path| folder.open_block(path));
        folder.open_wal_block();
        Ok(folder)
    }

    fn open_block(&mut self, path: &Path) {
        let name = self.name_at(path);
        match Block::open(path).map_err(|error| with_causes(&error)).and_then(validated) {
            Ok(block) if block.meta.resolution_ms() == 0 => self.blocks.push(block),
            Ok(_) => self.unreadable.push(Fault { name, times: None, reason: "it is downsampled".to_owned() }),
            Err(reason) => self.unreadable.push(Fault { name, times: None, reason }),
        }
    }

    fn open_wal_block(&mut self) {
        let converted = self.wal.as_ref().filter(|_| self.wal_to_convert().is_none());
        if let Some(path) = converted.map(|wal| self.path.join(SCRATCH).join(&wal.ulid)).filter(|path| path.exists()) {
            self.open_block(&path);
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn is_begun(&self) -> bool {
        self.record.version > 0
    }

    /// Returns the times that are not imported. Until the WAL is read, it may have any time before its last change.
    pub(super) fn pending(&self) -> Spans {
        let of_wal = |wal: &Wal| BlockSpan { start_ms: ProgressName::TIMES.start_ms, end_ms: wal.modified_ms + 1 };
        let all: Spans = self.blocks.iter().map(span_of).chain(self.wal_to_convert().map(of_wal)).collect();
        all.without(&self.done())
    }

    pub(super) fn wal_to_convert(&self) -> Option<&Wal> {
        self.wal.as_ref().filter(|wal| self.record.wal.as_ref() != Some(&wal.ulid))
    }

    /// Returns the time from which Prometheus would replay its WAL.
    pub(super) fn head_from_ms(&self) -> TimestampMs {
        let ends = self.blocks.iter().filter(|block| block.meta.ends_head()).map(|block| block.meta.max_time);
        ends.max().unwrap_or(ProgressName::TIMES.start_ms)
    }

    pub(super) fn empty_scratch(&self) -> anyhow::Result<PathBuf> {
        self.remove_scratch()?;
        let scratch = self.path.join(SCRATCH);
        fs::create_dir(&scratch).context(SCRATCH)?;
        Ok(scratch)
    }

    /// Records that the WAL has become a block.
    pub(super) fn add_wal_block(&mut self, fault: Option<Fault>) -> anyhow::Result<()> {
        self.record.wal = self.wal.as_ref().map(|wal| wal.ulid.clone());
        self.record.faults.extend(fault);
        self.save()?;
        self.open_wal_block();
        Ok(())
    }

    /// Deletes the block of the WAL, unless a longer retention would need it.
    pub(super) fn clean_up(&self) -> anyhow::Result<()> {
        let of_wal: Spans = self.blocks.iter().filter(|block| self.name_at(&block.path) == WAL).map(span_of).collect();
        if of_wal.without(&self.done()).is_empty() { self.remove_scratch() } else { Ok(()) }
    }

    fn remove_scratch(&self) -> anyhow::Result<()> {
        match fs::remove_dir_all(self.path.join(SCRATCH)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.context(SCRATCH),
        }
    }

    pub(super) fn add_done(&mut self, times: &Spans) {
        self.record.done = self.done().with(times).iter().map(|span| [span.start_ms, span.end_ms]).collect();
    }

    pub(super) fn add_fault(&mut self, fault: Fault) {
        self.record.faults.push(fault);
    }

    pub(super) fn save(&mut self) -> anyhow::Result<()> {
        self.record.version = VERSION;
        pharos_fs::replace(&Disk, &record_path(&self.path), &serde_json::to_vec(&self.record)?).context(RECORD)
    }

    pub(super) fn faults(&self) -> impl Iterator<Item = &Fault> {
        self.record.faults.iter().chain(&self.unreadable)
    }

    /// Returns the names of the directories of Prometheus that still exist.
    pub(super) fn names_left(&self) -> Vec<String> {
        let blocks = self.blocks.iter().map(|block| self.name_at(&block.path));
        let unreadable = self.unreadable.iter().map(|fault| fault.name.clone());
        let head = self.wal.iter().flat_map(|_| [WAL].into_iter().chain(BESIDE_WAL)).map(str::to_owned);

        let mut names =
            Vec::from_iter(blocks.chain(unreadable).chain(head).filter(|name| self.path.join(name).exists()));
        names.sort_unstable();
        names.dedup();
        names
    }

    /// Returns the name of the directory of Prometheus from which the block at this path comes.
    pub(super) fn name_at(&self, block: &Path) -> String {
        let own = block.file_name().filter(|_| !block.starts_with(self.path.join(SCRATCH)));
        own.map_or_else(|| WAL.to_owned(), |name| name.to_string_lossy().into_owned())
    }

    fn done(&self) -> Spans {
        self.record.done.iter().map(|&[start_ms, end_ms]| BlockSpan { start_ms, end_ms }).collect()
    }
}

impl Record {
    fn decode(bytes: &[u8]) -> anyhow::Result<Self> {
        let record: Self = serde_json::from_slice(bytes)?;
        ensure!(record.version == VERSION, "it has the unknown version {}", record.version);
        Ok(record)
    }
}

/// The record goes with the node's identity, so that a fresh start in the same directory imports again.
fn record_path(storage_path: &Path) -> PathBuf {
    storage_path.join(CLUSTER_DIR).join(RECORD)
}

pub(super) fn span_of(block: &Block) -> BlockSpan {
    BlockSpan::new(block.meta.min_time, block.meta.max_time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kept_record_opens() {
        let record = Record::decode(include_bytes!("../../../testdata/prometheus-import.json")).unwrap();
        assert_eq!(record.done, [[1_700_000_000_000, 1_700_007_200_000]]);
        assert_eq!(record.faults[0].span(), Some(BlockSpan::new(1_700_003_600_000, 1_700_007_200_000)));
    }
}

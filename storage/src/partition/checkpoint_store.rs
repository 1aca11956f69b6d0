//! Manages the checkpoints of a partition on disk: finds the newest intact one and its chunk files, and removes unused
//! files.
//!
//! A partition's directory has `<sequence>-<generation>.checkpoint` files and one `chunks-<generation>` directory. The
//! generation changes only when a Raft snapshot from another node replaces the state. The two newest checkpoints are
//! retained, and a chunk file is removed when neither needs it.
//!
//! A corrupt checkpoint is renamed to `.damaged` and reported, and its chunk files are copied before they are
//! truncated. Neither the checkpoint nor that copy is ever deleted. If both checkpoints have lost chunk files, the
//! newest is opened with the remaining chunks.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use pharos_fs::{FileSystem, replace, write_synced};
use tracing::{error, warn};

use super::checkpoint::{self};
use super::import::Import;
use super::restore::{decode, restore};
use super::state::State;
use super::{OpenError, PartitionOptions, Quarantined};
use crate::chunk::files::ChunkFiles;
use crate::copy_budget::CopyCharge;

const CHECKPOINT_SUFFIX: &str = ".checkpoint";
const STAGED_SUFFIX: &str = ".tmp";
const CHUNKS_PREFIX: &str = "chunks-";
const DAMAGED_SUFFIX: &str = ".damaged";
/// An empty file beside the chunk files, so that it is removed with their generation.
const DIFFERING_MARKER: &str = "may-differ";
const CHECKPOINTS_MAX: usize = 2;

/// The directory of one partition.
#[derive(Debug)]
pub(super) struct CheckpointStore {
    dir: PathBuf,
    files: Arc<dyn FileSystem>,
    options: PartitionOptions,
    generation: u32,
    /// The highest generation that was ever allocated, including for incoming Raft snapshots.
    newest_generation: u32,
    next_sequence: u64,
    /// The retained checkpoints, oldest first.
    kept: VecDeque<LoadedCheckpoint>,
}

/// The name of a checkpoint. Names are ordered by capture time, regardless of the order in which they are saved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CheckpointName {
    sequence: u64,
    generation: u32,
}

#[derive(Clone, Copy, Debug)]
struct LoadedCheckpoint {
    name: CheckpointName,
    /// The oldest segment that the checkpoint needs, or 0 if that is unknown.
    first_segment: u32,
}

impl CheckpointName {
    fn parse(name: &str) -> Option<Self> {
        let (sequence, generation) = name.strip_suffix(CHECKPOINT_SUFFIX)?.split_once('-')?;
        Some(Self { sequence: sequence.parse().ok()?, generation: generation.parse().ok()? })
    }

    fn path(self, dir: &Path) -> PathBuf {
        dir.join(format!("{:016}-{:08}{CHECKPOINT_SUFFIX}", self.sequence, self.generation))
    }
}

fn chunks_dir(dir: &Path, generation: u32) -> PathBuf {
    dir.join(format!("{CHUNKS_PREFIX}{generation:08}"))
}

/// The result of opening a partition's directory.
pub(super) struct OpenedStore {
    pub(super) store: CheckpointStore,
    pub(super) state: State,
    pub(super) raft_state: Option<Bytes>,
    pub(super) quarantined: Vec<Quarantined>,
    /// The consequence of the quarantine, for the log message.
    pub(super) consequence: &'static str,
}

/// A loaded checkpoint. Its chunk files may be longer than it records.
struct Loaded {
    name: CheckpointName,
    state: State,
    raft_state: Bytes,
}

/// A corrupt checkpoint and its error.
type Damaged = (CheckpointName, io::Error);

/// Opens a directory with its newest intact checkpoint, or with an empty state if there is none.
pub(super) fn open(
    dir: &Path,
    files: Arc<dyn FileSystem>,
    options: PartitionOptions,
) -> Result<OpenedStore, OpenError> {
    let failed = |source| OpenError::Io { dir: dir.to_owned(), source };
    files.create_dir_all(dir).map_err(failed)?;
    let names = files.list(dir).map_err(failed)?;
    for name in names.iter().filter(|name| name.ends_with(STAGED_SUFFIX)) {
        files.remove_file(&dir.join(name)).map_err(failed)?;
    }

    let mut found: Vec<_> = names.iter().filter_map(|name| CheckpointName::parse(name)).collect();
    found.sort_unstable();
    let next_sequence = found.last().map_or(1, |newest| newest.sequence + 1);
    let newest_generation =
        names.iter().filter_map(|name| name.strip_prefix(CHUNKS_PREFIX)?.parse().ok()).max().unwrap_or(0);

    let mut store = CheckpointStore {
        dir: dir.to_owned(),
        files,
        options,
        generation: 0,
        newest_generation,
        next_sequence,
        kept: VecDeque::new(),
    };

    let (whole, damaged) = store.newest_intact(&found).map_err(failed)?;
    let (loaded, passed_over, consequence) = match whole {
        Some(loaded) => (
            Some(loaded),
            &damaged[..],
            "nothing is lost: the previous checkpoint is loaded and the WAL is replayed from there",
        ),
        // The Raft log does not reach back beyond the older checkpoint, so the remaining chunks are the only data left.
        None if damaged.len() >= CHECKPOINTS_MAX => {
            let (left, passed_over) = store.newest_salvageable(&damaged).map_err(failed)?;
            (left, passed_over, "no checkpoint is intact: the data that is still readable is used")
        }
        None => (
            None,
            &damaged[..],
            "there is no other checkpoint: the data is recovered from the WAL or from another replica",
        ),
    };

    let quarantined: io::Result<_> = passed_over.iter().map(|(name, error)| store.quarantine(*name, error)).collect();
    let quarantined: Vec<_> = quarantined.map_err(failed)?;

    if let Some(Loaded { name, state, raft_state }) = loaded {
        store.generation = name.generation;
        found.retain(|other| *other < name);
        state.files.list().iter().try_for_each(|segment| segment.truncate()).map_err(failed)?;
        store.keep_loaded(name, &state, &found);
        store.remove_unused();
        store.remove_orphans(&state);
        if quarantined.is_empty() {
            store.remove_incomplete_imports();
        }
        return Ok(OpenedStore { store, state, raft_state: Some(raft_state), quarantined, consequence });
    }

    store.generation = newest_generation + 1;
    store.newest_generation = store.generation;
    // Leave the chunk directory of a corrupt checkpoint untouched, so that an operator can inspect it.
    let left = (newest_generation > 0 && quarantined.is_empty()).then_some(newest_generation);
    let chunks = store.begin_chunks(left).map_err(failed)?;
    let state = State::new(ChunkFiles::new(chunks, store.options.segment_bytes_max), store.options.head());
    Ok(OpenedStore { store, state, raft_state: None, quarantined, consequence })
}

impl CheckpointStore {
    /// Prepares an empty directory for chunk files. Without a checkpoint, the generation `left` by an earlier start is
    /// useless. Its directory is emptied and renamed instead of creating a new one, because a node must also be able to
    /// start on a full disk.
    fn begin_chunks(&self, left: Option<u32>) -> io::Result<PathBuf> {
        let chunks = chunks_dir(&self.dir, self.generation);
        match left.map(|generation| chunks_dir(&self.dir, generation)) {
            Some(left) => {
                for name in self.files.list(&left)? {
                    self.files.remove_file(&left.join(name))?;
                }
                self.files.sync_dir(&left)?;
                self.files.rename(&left, &chunks)?;
            }
            None => self.files.create_dir_all(&chunks)?,
        }
        self.files.sync_dir(&self.dir)?;
        Ok(chunks)
    }

    /// Allocates the name of the next checkpoint.
    pub(super) fn next_name(&mut self) -> CheckpointName {
        let name = CheckpointName { sequence: self.next_sequence, generation: self.generation };
        self.next_sequence += 1;
        name
    }

    /// Returns whether no Raft snapshot has replaced the state since `name` was allocated.
    pub(super) fn is_current(&self, name: CheckpointName) -> bool {
        name.generation == self.generation
    }

    /// Records that the state [may differ](super::Partition::may_differ). The caller must sync the chunk directory.
    pub(super) fn mark_as_differing(&self) -> io::Result<()> {
        self.files.open_or_create(&chunks_dir(&self.dir, self.generation).join(DIFFERING_MARKER)).map(drop)
    }

    pub(super) fn is_marked_as_differing(&self) -> bool {
        self.files.open(&chunks_dir(&self.dir, self.generation).join(DIFFERING_MARKER)).is_ok()
    }

    /// Returns the newest intact checkpoint, and the corrupt checkpoints after it, newest first.
    fn newest_intact(&self, found: &[CheckpointName]) -> io::Result<(Option<Loaded>, Vec<Damaged>)> {
        let mut damaged = Vec::new();
        for &name in found.iter().rev() {
            let loaded = self.load(name).and_then(|loaded| {
                loaded.state.files.list().iter().try_for_each(|segment| segment.check())?;
                Ok(loaded)
            });
            match loaded {
                Ok(loaded) => return Ok((Some(loaded), damaged)),
                Err(error) if is_damage(&error) => damaged.push((name, error)),
                Err(error) => return Err(error),
            }
        }
        Ok((None, damaged))
    }

    /// Returns the newest checkpoint whose only corruption is in its chunk files, and the checkpoints skipped to reach
    /// it. Reads of its lost chunks fail, but all other data is available.
    fn newest_salvageable<'a>(&self, damaged: &'a [Damaged]) -> io::Result<(Option<Loaded>, &'a [Damaged])> {
        for (i, (name, _)) in damaged.iter().enumerate() {
            match self.load(*name) {
                Ok(loaded) => {
                    log_losses(&loaded.state);
                    return Ok((Some(loaded), &damaged[..i]));
                }
                Err(error) if is_damage(&error) => {}
                Err(error) => return Err(error),
            }
        }
        Ok((None, damaged))
    }

    fn load(&self, name: CheckpointName) -> io::Result<Loaded> {
        let bytes = self.files.read(&name.path(&self.dir))?;
        let decoded = decode(&bytes, &self.options)?;
        let chunks = chunks_dir(&self.dir, name.generation);
        let (state, raft_state) = restore(&*self.files, &self.options, chunks, decoded)?;
        Ok(Loaded { name, state, raft_state })
    }

    fn keep_loaded(&mut self, name: CheckpointName, state: &State, older: &[CheckpointName]) {
        self.kept.extend(older.iter().map(|&name| LoadedCheckpoint { name, first_segment: 0 }));
        self.kept.push_back(LoadedCheckpoint { name, first_segment: first_segment(state) });
    }

    fn quarantine(&self, name: CheckpointName, error: &io::Error) -> io::Result<Quarantined> {
        self.copy_chunks(name)?;
        let path = name.path(&self.dir);
        let quarantine_path = path.with_extension(&DAMAGED_SUFFIX[1..]);
        self.files.rename(&path, &quarantine_path)?;
        self.files.sync_dir(&self.dir)?;
        Ok(Quarantined { path: quarantine_path, reason: error.to_string() })
    }

    /// Copies the chunk files of a corrupt checkpoint, because the previous checkpoint and the Raft log may not cover
    /// all their data.
    fn copy_chunks(&self, name: CheckpointName) -> io::Result<()> {
        let chunks = chunks_dir(&self.dir, name.generation);
        let copy = chunks
            .with_file_name(format!("{CHUNKS_PREFIX}{:08}-{:016}{DAMAGED_SUFFIX}", name.generation, name.sequence));
        self.files.create_dir_all(&copy)?;
        for file in self.names(&chunks) {
            match self.files.read(&chunks.join(&file)) {
                Ok(bytes) => write_synced(&*self.files, &copy.join(&file), &bytes)?,
                Err(error) if is_damage(&error) => {
                    warn!(file, %error, "cannot copy a chunk file of a damaged checkpoint")
                }
                Err(error) => return Err(error),
            }
        }
        self.files.sync_dir(&copy)
    }

    /// Durably writes a checkpoint whose chunks are already synced. Reads it back to verify it, because the Raft log
    /// before it is purged next. `first_segment` is the oldest segment that it needs.
    pub(super) fn save(&mut self, name: CheckpointName, bytes: &[u8], first_segment: u32) -> io::Result<()> {
        let path = name.path(&self.dir);
        replace(&*self.files, &path, bytes)?;
        if self.files.read(&path)? != bytes {
            let text = format!("{} reads back differently", path.display());
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        let at = self.kept.partition_point(|kept| kept.name < name);
        self.kept.insert(at, LoadedCheckpoint { name, first_segment });
        self.remove_unused();
        Ok(())
    }

    /// Creates a directory for an incoming Raft snapshot, alongside the current state.
    pub(super) fn begin_import(&mut self, charge: CopyCharge) -> io::Result<Import> {
        // The directory of the current generation may be missing, because a backup can omit an empty directory.
        self.newest_generation = self.newest_generation.max(self.generation) + 1;
        let generation = self.newest_generation;
        let chunks = chunks_dir(&self.dir, generation);
        self.files.create_dir_all(&chunks)?;
        Ok(Import::new(Arc::clone(&self.files), self.options, chunks, generation, charge))
    }

    /// Replaces the state with a received Raft snapshot. No old file is touched until the new checkpoint is durable.
    pub(super) fn install(&mut self, mut import: Import, raft_state: &[u8]) -> io::Result<State> {
        let Some(state) = import.state.take().filter(|_| import.generation > self.generation) else {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                "the Raft snapshot is incomplete, or a newer one is already installed",
            ));
        };

        let generation = import.generation;
        let name = CheckpointName { generation, ..self.next_name() };
        replace(&*self.files, &name.path(&self.dir), &checkpoint::encode(&state, raft_state))?;
        import.keep();
        self.generation = generation;

        // The Raft log does not connect the older checkpoints to the new one, so they are useless.
        for kept in std::mem::take(&mut self.kept) {
            let path = kept.name.path(&self.dir);
            self.report(self.files.remove_file(&path), &path);
        }

        self.kept.push_back(LoadedCheckpoint { name, first_segment: first_segment(&state) });
        self.remove_unused();
        Ok(state)
    }

    /// Removes surplus checkpoints and the chunk files that no retained checkpoint needs. A failed removal only wastes
    /// space: it is logged and retried next time.
    fn remove_unused(&mut self) {
        while self.kept.len() > CHECKPOINTS_MAX {
            let oldest = self.kept.pop_front().expect("more than none are kept");
            let path = oldest.name.path(&self.dir);
            self.report(self.files.remove_file(&path), &path);
        }
        let generations: BTreeSet<u32> = self.kept.iter().map(|kept| kept.name.generation).collect();
        self.remove_generations(|generation| generation < self.generation && !generations.contains(&generation));
        let current = self.kept.iter().filter(|kept| kept.name.generation == self.generation);
        let needed_from = current.map(|kept| kept.first_segment).min().unwrap_or(0);
        self.remove_segments(|id| id < needed_from);
    }

    /// Removes the chunk files that were created after the checkpoint. Replaying the Raft log restores their chunks.
    fn remove_orphans(&self, state: &State) {
        self.remove_segments(|id| id >= state.files.next_id());
    }

    /// Removes Raft snapshots that were incomplete when the previous process exited.
    fn remove_incomplete_imports(&self) {
        self.remove_generations(|generation| generation > self.generation);
    }

    fn remove_generations(&self, unused: impl Fn(u32) -> bool) {
        for name in self.names(&self.dir) {
            let generation = name.strip_prefix(CHUNKS_PREFIX).and_then(|number| number.parse().ok());
            if generation.is_some_and(&unused) {
                let path = self.dir.join(name);
                self.report(self.files.remove_dir_all(&path), &path);
            }
        }
    }

    fn remove_segments(&self, unused: impl Fn(u32) -> bool) {
        let chunks = chunks_dir(&self.dir, self.generation);
        for name in self.names(&chunks) {
            let id = name.split_once('.').and_then(|(id, _)| id.parse().ok());
            if id.is_some_and(&unused) {
                let path = chunks.join(name);
                self.report(self.files.remove_file(&path), &path);
            }
        }
    }

    fn names(&self, dir: &Path) -> Vec<String> {
        self.files.list(dir).unwrap_or_else(|error| {
            warn!(dir = %dir.display(), %error, "cannot list the files of a partition");
            Vec::new()
        })
    }

    fn report(&self, result: io::Result<()>, path: &Path) {
        if let Err(error) = result {
            warn!(path = %path.display(), %error, "cannot remove an unused file, trying again later");
        }
    }
}

pub(super) fn first_segment(state: &State) -> u32 {
    state.files.list().iter().next().map_or(state.files.next_id(), |segment| segment.id())
}

/// Logs the time range of each corrupt chunk file.
fn log_losses(state: &State) {
    let mut from_ms = None;
    for (segment, coverage) in state.files.with_coverage() {
        let to_ms = coverage.iter().map(|of_head| of_head.newest_ts).max();
        if let Err(error) = segment.check() {
            error!(%error, from_ms, to_ms, "samples are lost: a chunk file is damaged, the rest of it is used. Check the disk");
        }
        from_ms = to_ms;
    }
}

/// Returns whether an error means that a file is corrupt or lost, as opposed to temporarily unreadable.
fn is_damage(error: &io::Error) -> bool {
    pharos_fs::is_lost(error)
        || matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof | io::ErrorKind::NotFound)
}

//! Pre-written spare segments, so that an append neither allocates blocks nor changes a file's size.
//!
//! A dedicated thread fills new files. Segments whose entries are all purged are recycled with their old content, which
//! the checksums distinguish from new records. When the disk is full, the thread retries periodically.
//!
//! Btrfs and ZFS are copy-on-write, so even an overwrite may run out of space. There, the write's own error is
//! decisive, and spare files are deleted to make room for it. Spare files are filled with incompressible data for that
//! reason.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_fs::{File, FileSystem, SYNC_BYTES_MAX};
use tracing::{info, warn};

use super::segment;
use super::space::LogSpace;
use super::worker::Notifier;

/// Size of each write when a file is filled.
const FILL_CHUNK_BYTES: usize = 1 << 20;

/// A pre-written file that will become a segment.
#[derive(Debug)]
pub(super) struct Spare {
    pub path: PathBuf,
    pub file: Arc<dyn File>,
    pub len: u64,
}

#[derive(Debug)]
pub(super) struct Spares {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    options: Options,
    space: Arc<LogSpace>,
    state: Mutex<State>,
    changed: Notifier,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Options {
    pub segment_bytes: u64,
    /// Size of the files that are prepared until the first one is taken. A new WAL starts small, because filling a
    /// file of full size would be most of what an idle node ever writes.
    pub initial_bytes: u64,
    /// Number of spare files to keep ready. No more than this are retained.
    pub ready: usize,
    pub retry_interval: Duration,
}

#[derive(Debug, Default)]
struct State {
    ready: Vec<Spare>,
    next_number: u64,
    has_rotated: bool,
    stopping: bool,
}

impl Spares {
    /// Adopts the spare files that an earlier run left in `dir`.
    pub(super) fn open(
        fs: Arc<dyn FileSystem>,
        dir: &Path,
        options: Options,
        space: Arc<LogSpace>,
    ) -> io::Result<Self> {
        let mut state = State::default();
        for name in fs.list_files(dir)?.iter().filter(|name| segment::is_spare_name(name)) {
            let path = dir.join(name);
            let file = fs.open(&path)?;
            let len = file.size()?;
            if [options.initial_bytes, options.segment_bytes].contains(&len) && state.ready.len() < options.ready {
                state.ready.push(Spare { path, file, len });
            } else {
                fs.remove_file(&path)?;
            }
        }

        let numbers = state.ready.iter().filter_map(|spare| segment::spare_number(&spare.path));
        state.next_number = numbers.max().map_or(0, |number| number + 1);
        space.set_spares(state.lens());
        Ok(Self { fs, dir: dir.to_owned(), options, space, state: Mutex::new(state), changed: Notifier::default() })
    }

    /// Waits for a spare segment. Returns `None` when stopped.
    pub(super) fn take(&self) -> Option<Spare> {
        let mut state = self.state.lock();
        loop {
            if state.stopping {
                return None;
            }
            if let Some(spare) = state.ready.pop() {
                state.has_rotated = true;
                self.space.set_spares(state.lens());
                self.changed.notify();
                return Some(spare);
            }
            self.changed.wait(&mut state);
        }
    }

    /// Deletes a spare file to make room for a write that ran out of space. Returns whether a file was deleted.
    pub(super) fn give_up(&self, reason: &io::Error) -> bool {
        let mut state = self.state.lock();
        let Some(spare) = state.ready.pop() else { return false };
        // Set the error before publishing the smaller count, so that no proposer waits for a replacement.
        self.space.set_unprepared(Some(reason.to_string()));
        self.space.set_spares(state.lens());
        drop(state);
        let removed = self.fs.remove_file(&spare.path).and_then(|()| self.fs.sync_dir(&self.dir));
        match &removed {
            Ok(()) => warn!(%reason, "disk full: removed a spare log segment to make space for a write"),
            Err(error) => warn!(%error, "disk full, and a spare log segment cannot be removed"),
        }
        // The preparing thread may be asleep, because there were enough spare files until this point.
        self.changed.notify();
        removed.is_ok()
    }

    /// Recycles a segment that is no longer needed, or deletes it if it cannot serve as a spare file.
    pub(super) fn recycle(&self, path: &Path, file: Arc<dyn File>) -> io::Result<()> {
        let len = file.size()?;
        let number = {
            let mut state = self.state.lock();
            if len != self.options.segment_bytes || state.ready.len() >= self.options.ready {
                drop(state);
                unless_gone(self.fs.remove_file(path))?;
                return self.fs.sync_dir(&self.dir);
            }
            state.next_number += 1;
            state.next_number - 1
        };

        let spare = self.dir.join(segment::spare_name(number));
        if !unless_gone(self.fs.rename(path, &spare))? {
            return self.fs.sync_dir(&self.dir);
        }
        // Without this sync, a power loss could bring back the old name for a file that holds a newer segment by then.
        self.fs.sync_dir(&self.dir)?;

        self.add(Spare { path: spare, file, len });
        Ok(())
    }

    fn add(&self, spare: Spare) {
        let mut state = self.state.lock();
        state.ready.push(spare);
        self.space.set_spares(state.lens());
        self.changed.notify();
    }

    /// Runs the preparing thread, which keeps the configured number of spare files ready until it is stopped.
    pub(super) fn prepare_until_stopped(&self) {
        let mut failing = false;
        while let Some(number) = self.wait_until_needed() {
            match self.prepare(number) {
                Ok(spare) => {
                    if std::mem::take(&mut failing) {
                        info!("there is space for log segments again");
                    }
                    self.add(spare);
                    self.space.set_unprepared(None);
                }
                Err(error) => {
                    if !std::mem::replace(&mut failing, true) {
                        warn!(%error, dir = %self.dir.display(), "no space for another log segment: writes are rejected once this one is full. Make space on the disk");
                    }
                    self.space.set_unprepared(Some(error.to_string()));

                    let mut state = self.state.lock();
                    if !state.stopping {
                        self.changed.wait_for(&mut state, self.options.retry_interval);
                    }
                }
            }
        }
    }

    /// Waits until another spare file is needed and returns its number. Returns `None` when stopped.
    fn wait_until_needed(&self) -> Option<u64> {
        let mut state = self.state.lock();
        loop {
            if state.stopping {
                return None;
            }
            if state.ready.len() < self.options.ready {
                state.next_number += 1;
                return Some(state.next_number - 1);
            }
            self.space.set_unprepared(None);
            self.changed.wait(&mut state);
        }
    }

    fn prepare(&self, number: u64) -> io::Result<Spare> {
        let path = self.dir.join(segment::spare_name(number));
        let draft = path.with_extension("tmp");
        self.check_space()?;
        let len = if self.state.lock().has_rotated { self.options.segment_bytes } else { self.options.initial_bytes };
        let prepared = self.fill(&draft, len).and_then(|file| {
            self.fs.rename(&draft, &path)?;
            self.fs.sync_dir(&self.dir)?;
            Ok(file)
        });
        match prepared {
            Ok(file) => Ok(Spare { path, file, len }),
            Err(error) => {
                // Free the space allocated so far. If that fails too, the next start removes the file.
                drop(self.fs.remove_file(&draft));
                Err(error)
            }
        }
    }

    /// Fails if a new file would not fit. Filling it anyway would starve all other writers on the disk until the
    /// attempt failed. A small file needs room for one of full size too, so that a new node reports a short disk at once.
    fn check_space(&self) -> io::Result<()> {
        let needed = self.options.segment_bytes + self.rewritten_bytes();
        match self.fs.free_bytes(&self.dir)? {
            Some(free) if free < needed => {
                let reason = format!("no space left on device: {free} bytes are free, a log segment takes {needed}");
                Err(io::Error::new(io::ErrorKind::StorageFull, reason))
            }
            _ => Ok(()),
        }
    }

    /// Returns how many bytes at the start of a new file are overwritten after it has been filled. The overwrite checks
    /// that a copy-on-write file system still has room for the first records.
    fn rewritten_bytes(&self) -> u64 {
        self.options.segment_bytes.min(FILL_CHUNK_BYTES as u64)
    }

    fn fill(&self, path: &Path, len: u64) -> io::Result<Arc<dyn File>> {
        let file = self.fs.create(path)?;
        let mut bytes = vec![0; FILL_CHUNK_BYTES];
        fastrand::Rng::with_seed(0).fill(&mut bytes);
        write_over(&*file, 0, len, &bytes)?;
        file.sync_data()?;
        // Overwrite the start, to check that a copy-on-write file system still has room for the first records.
        write_over(&*file, 0, self.rewritten_bytes().min(len), &bytes)?;
        file.sync_data()?;
        Ok(file)
    }

    pub(super) fn stop(&self) {
        self.state.lock().stopping = true;
        self.changed.notify();
    }
}

/// Returns whether the error means that the disk or the quota is full.
pub(super) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Returns whether the file existed. An earlier attempt may have renamed or removed it, and then failed to make that
/// durable.
fn unless_gone(changed: io::Result<()>) -> io::Result<bool> {
    match changed {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// Fills a range of a file with zeros, extending the file if necessary.
pub(super) fn write_zeros(file: &dyn File, from: u64, to: u64) -> io::Result<()> {
    write_over(file, from, to, &vec![0; FILL_CHUNK_BYTES.min(to.saturating_sub(from) as usize)])
}

/// Fills a range of a file by repeating `bytes`. The caller syncs the last part.
fn write_over(file: &dyn File, from: u64, to: u64, bytes: &[u8]) -> io::Result<()> {
    let mut at = from;
    let mut synced = from;
    while at < to {
        if at - synced >= SYNC_BYTES_MAX as u64 {
            file.sync_data()?;
            synced = at;
        }
        let len = bytes.len().min((to - at) as usize);
        file.write_all_at(&bytes[..len], at)?;
        at += len as u64;
    }
    Ok(())
}

impl State {
    fn lens(&self) -> Vec<u64> {
        self.ready.iter().map(|spare| spare.len).collect()
    }
}

#[cfg(test)]
mod tests {
    use prometheus::Registry;

    use super::super::space::SpaceLimits;
    use super::*;
    use crate::metrics::LogMetrics;
    use pharos_fs::sim::Sim;

    #[test]
    fn a_segment_that_does_not_fit_is_not_begun() {
        let sim = Sim::new();
        let dir = Path::new("/log");
        sim.create_dir_all(dir).unwrap();
        let options = Options {
            segment_bytes: 64 << 10,
            initial_bytes: 16 << 10,
            ready: 1,
            retry_interval: Duration::from_millis(1),
        };
        let limits = SpaceLimits { record_bytes_max: 8 << 10, segment_overhead: 0, housekeeping: 0 };
        let space = Arc::new(LogSpace::new(limits, LogMetrics::register(&Registry::new()).unwrap()));
        let spares = Spares::open(Arc::new(sim.clone()), dir, options, space).unwrap();
        sim.set_space_left(Some(options.segment_bytes));
        // Any change to a file would trigger the power loss.
        sim.lose_power_after(0, 1);
        let error = spares.prepare(0).unwrap_err();
        assert!(is_full(&error), "{error}");
        assert!(!sim.is_dark());
    }
}

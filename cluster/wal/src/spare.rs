//! Segments written in advance, so that an append neither allocates blocks nor changes a file's size.
//!
//! A thread of its own fills fresh files; files whose entries are all purged come back and keep what they held, which the checksums tell
//! from new records. When the disk is full the thread looks again from time to time.
//!
//! Btrfs and ZFS put what is written over a file in a new place, and that may find no room. So there a write's own error decides, and spare
//! files are given up for it: that is why they are filled with what no file system can compress.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_fs::{File, FileSystem};
use tracing::{info, warn};

use super::segment;
use super::space::LogSpace;
use super::worker::Notifier;

/// How much is filled in one write.
const FILL_CHUNK_BYTES: usize = 1 << 20;

/// A pre-written file that waits to become a segment.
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
    /// How many wait at least, and how many are kept at most.
    pub ready: usize,
    pub retry_interval: Duration,
}

#[derive(Debug, Default)]
struct State {
    ready: Vec<Spare>,
    next_number: u64,
    stopping: bool,
}

impl Spares {
    /// Takes over the spare files that an earlier run left in `dir`.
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
            if len == options.segment_bytes && state.ready.len() < options.ready {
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

    /// Waits for a spare segment; `None` when stopped.
    pub(super) fn take(&self) -> Option<Spare> {
        let mut state = self.state.lock();
        loop {
            if state.stopping {
                return None;
            }
            if let Some(spare) = state.ready.pop() {
                self.space.set_spares(state.lens());
                self.changed.notify();
                return Some(spare);
            }
            self.changed.wait(&mut state);
        }
    }

    /// Makes room for a write that found none, by removing a spare file. Whether there was one.
    pub(super) fn give_up(&self, reason: &io::Error) -> bool {
        let mut state = self.state.lock();
        let Some(spare) = state.ready.pop() else { return false };
        // Before the others are told that there is one less: nobody is to wait for another.
        self.space.set_unprepared(Some(reason.to_string()));
        self.space.set_spares(state.lens());
        drop(state);
        let removed = self.fs.remove_file(&spare.path).and_then(|()| self.fs.sync_dir(&self.dir));
        match &removed {
            Ok(()) => warn!(%reason, "disk full: removed a spare log segment to make space for a write"),
            Err(error) => warn!(%error, "disk full, and a spare log segment cannot be removed"),
        }
        // There may have been enough until now, and the preparing thread asleep.
        self.changed.notify();
        removed.is_ok()
    }

    /// Takes a segment back that nobody needs any more.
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
        // Else the old name might come back after power loss, with the content of the segment that the file is by then.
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

    /// The preparing thread: keeps the wanted number of segments ready until stopped.
    pub(super) fn prepare_until_stopped(&self) {
        let mut failing = false;
        while let Some(number) = self.wait_for_want() {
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

    /// A number for the next spare file when one is wanted; `None` when stopped.
    fn wait_for_want(&self) -> Option<u64> {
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
        let prepared = self.fill(&draft).and_then(|file| {
            self.fs.rename(&draft, &path)?;
            self.fs.sync_dir(&self.dir)?;
            Ok(file)
        });
        match prepared {
            Ok(file) => Ok(Spare { path, file, len: self.options.segment_bytes }),
            Err(error) => {
                // What was allocated so far is given back; when that fails too, the next start removes it.
                drop(self.fs.remove_file(&draft));
                Err(error)
            }
        }
    }

    /// Begins no file that does not fit: until it failed, everything else on the disk would find no room either.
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

    /// So much of a fresh file is written twice.
    fn rewritten_bytes(&self) -> u64 {
        self.options.segment_bytes.min(FILL_CHUNK_BYTES as u64)
    }

    fn fill(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let file = self.fs.create(path)?;
        let mut bytes = vec![0; FILL_CHUNK_BYTES];
        fastrand::Rng::with_seed(0).fill(&mut bytes);
        write_over(&*file, 0, self.options.segment_bytes, &bytes)?;
        file.sync_data()?;
        // Shows whether there is still room where the first records are put in another place than this.
        write_over(&*file, 0, self.rewritten_bytes(), &bytes)?;
        file.sync_data()?;
        Ok(file)
    }

    pub(super) fn stop(&self) {
        self.state.lock().stopping = true;
        self.changed.notify();
    }
}

/// Whether a write found no room.
pub(super) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Whether a name was there to be changed: an earlier try may have done it, and failed to make it durable.
fn unless_gone(changed: io::Result<()>) -> io::Result<bool> {
    match changed {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// Zeros the range of a file, growing it where needed.
pub(super) fn write_zeros(file: &dyn File, from: u64, to: u64) -> io::Result<()> {
    write_over(file, from, to, &vec![0; FILL_CHUNK_BYTES.min(to.saturating_sub(from) as usize)])
}

/// Fills the range of a file with the same bytes again and again.
fn write_over(file: &dyn File, from: u64, to: u64, bytes: &[u8]) -> io::Result<()> {
    let mut at = from;
    while at < to {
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
        let options = Options { segment_bytes: 64 << 10, ready: 1, retry_interval: Duration::from_millis(1) };
        let limits = SpaceLimits { record_bytes_max: 8 << 10, segment_overhead: 0, housekeeping: 0 };
        let space = Arc::new(LogSpace::new(limits, LogMetrics::register(&Registry::new()).unwrap()));
        let spares = Spares::open(Arc::new(sim.clone()), dir, options, space).unwrap();
        sim.set_space_left(Some(options.segment_bytes));
        // Any change of a file would use the last of the power.
        sim.lose_power_after(0, 1);
        let error = spares.prepare(0).unwrap_err();
        assert!(is_full(&error), "{error}");
        assert!(!sim.is_dark());
    }
}

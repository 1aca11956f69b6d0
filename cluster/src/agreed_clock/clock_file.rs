//! Persists the settled time, which sealing and deletion use, across restarts. The layout is in `docs/format/log.md`.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use pharos_fs::{FileSystem, read_all, replace};
use pharos_model::Clock;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use tracing::warn;

use super::{AgreedClock, SavedClock};

const FILE: &str = "clock.json";
const VERSION: u32 = 1;
/// Interval at which the clock is sampled.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(60);
/// Interval at which the file is written. After a crash, the settled time resumes from the saved value, which is up to
/// one interval old. Sealing and deletion may run up to [`super::SETTLED_AHEAD_MAX_MS`] ahead of the settled time. The
/// interval is shorter than that allowance, so the old value does not by itself delay them.
const SAVE_INTERVAL: Duration = Duration::from_secs(300);

#[derive(Serialize, Deserialize)]
struct File {
    version: u32,
    #[serde(flatten)]
    kept: SavedClock,
}

/// The clock file of one node. Only that node's process uses it.
#[derive(Clone, Debug)]
pub struct ClockFile {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    clock: Arc<AgreedClock>,
}

impl ClockFile {
    /// Creates a handle for the clock file in `dir`, the node's storage directory.
    pub fn new(fs: Arc<dyn FileSystem>, dir: &Path, clock: Arc<AgreedClock>) -> Self {
        Self { fs, path: dir.join(FILE), clock }
    }

    /// Returns the state that the previous run saved. An unreadable file is treated as missing.
    pub fn load(&self) -> Option<SavedClock> {
        match self.read() {
            Ok(kept) => Some(kept),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => {
                warn!(path = %self.path.display(), %error, "cannot read the saved clock state, using the clock of this machine. Check that it is correct");
                None
            }
        }
    }

    fn read(&self) -> io::Result<SavedClock> {
        let bytes = read_all(&*self.fs.open(&self.path)?)?;
        let file: File = serde_json::from_slice(&bytes)?;
        if file.version != VERSION {
            return Err(io::Error::other(format!("version {}, this binary supports {VERSION}", file.version)));
        }
        Ok(file.kept)
    }

    /// Writes the file, unless the clock has not been initialized yet. Blocks on disk I/O.
    pub fn save(&self) -> io::Result<()> {
        let Some(kept) = self.clock.kept() else { return Ok(()) };
        replace(&*self.fs, &self.path, &serde_json::to_vec(&File { version: VERSION, kept })?)
    }

    /// Periodically samples the clock and writes the file, until the future is dropped.
    pub async fn run(self) {
        let mut kept_at = None;
        loop {
            self.clock.look();
            let now = self.clock.monotonic();
            if kept_at.is_none_or(|kept_at| now.saturating_sub(kept_at) >= SAVE_INTERVAL) {
                let clock_file = self.clone();
                match pharos_blocking::spawn(move || clock_file.save()).await {
                    Ok(Ok(())) => kept_at = Some(now),
                    Ok(Err(error)) => {
                        warn!(path = %self.path.display(), %error, "cannot save the clock state, retrying")
                    }
                    Err(error) => warn!(%error, "the task that saves the clock state failed"),
                }
            }
            sleep(SAMPLE_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use pharos_fs::sim::Sim;
    use pharos_model::clock::ManualClock;
    use prometheus::Registry;

    use super::super::ClockMetrics;
    use super::*;

    fn clock_file(disk: &Sim, own: &Arc<ManualClock>) -> ClockFile {
        let clock = AgreedClock::new(Arc::clone(own) as _, ClockMetrics::register(&Registry::new()).unwrap());
        ClockFile::new(Arc::new(disk.clone()), Path::new("/node"), Arc::new(clock))
    }

    #[test]
    fn a_node_that_starts_with_another_time_goes_on_from_the_last() {
        const DAY: Duration = Duration::from_secs(86_400);
        let disk = Sim::new();
        let own = Arc::new(ManualClock::at(1_790_000_000_000));
        disk.create_dir_all(Path::new("/node")).unwrap();
        let first = clock_file(&disk, &own);
        assert_eq!(first.load(), None);
        first.clock.begin(None);
        first.save().unwrap();
        let settled_ms = first.clock.settled_ms();
        own.advance(DAY);
        let second = clock_file(&disk, &own);
        second.clock.begin(second.load());
        assert_eq!(second.clock.settled_ms(), settled_ms + super::super::SETTLED_AHEAD_MAX_MS);
    }

    /// Fixtures of files that have been written before must remain readable. Never change them.
    #[test]
    fn kept_files_are_read() {
        let disk = Sim::new();
        disk.create_dir_all(Path::new("/node")).unwrap();
        let clock_file = clock_file(&disk, &Arc::new(ManualClock::at(1_790_000_000_000)));
        let old = br#"{"version":1,"settled_ms":1790000000000,"readings_ms":[0,-4,86400000],"next_in_ms":1200000}"#;
        replace(&disk, &clock_file.path, old).unwrap();
        clock_file.clock.begin(clock_file.load());
        clock_file.save().unwrap();
        assert_eq!(read_all(&*disk.open(&clock_file.path).unwrap()).unwrap(), old);
        replace(&disk, &clock_file.path, br#"{"version":2}"#).unwrap();
        assert_eq!(clock_file.load(), None);
    }
}

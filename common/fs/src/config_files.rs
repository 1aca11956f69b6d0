//! Access to the operator's files: the configuration and the files it references. They are read whole and can be found
//! by glob patterns. There are no durability guarantees after a crash.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use pharos_model::{TimestampMs, text};

use crate::Disk;

/// The maximum size of a file that is read into memory. Configurations, target lists, secrets and certificates are all
/// far smaller.
pub const FILE_BYTES_MAX: u64 = 64 << 20;

/// The source of configurations, target lists, secrets and certificates: the disk ([`Disk`]) or a map ([`InMemory`]).
pub trait ConfigFiles: fmt::Debug + Send + Sync {
    /// Reads the whole file. Fails if it is longer than [`FILE_BYTES_MAX`].
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;

    /// Returns the modification time of the file.
    fn modified(&self, path: &Path) -> io::Result<TimestampMs>;

    /// Returns the files that match a glob pattern, sorted. The list is empty if nothing matches. An invalid pattern is
    /// an error.
    fn glob(&self, pattern: &str) -> io::Result<Vec<PathBuf>>;

    /// Appends to a file and creates it when it is missing.
    fn append(&self, path: &Path, bytes: &[u8]) -> io::Result<()>;
}

/// Reads a text file in any self-identifying encoding; see [`text::decode`]. Fails with [`io::ErrorKind::InvalidData`]
/// if the file is not text.
pub fn read_text(fs: &dyn ConfigFiles, path: &Path) -> io::Result<String> {
    text::decode(fs.read(path)?).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Formats an OS error as Go does, for example `no such file or directory`.
pub fn problem(error: &io::Error) -> String {
    let text = error.to_string();
    let text = text.split(" (os error").next().unwrap_or_default();
    let mut letters = text.chars();
    letters.next().map_or(String::new(), |first| first.to_lowercase().chain(letters).collect())
}

impl ConfigFiles for Disk {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let bytes = std::fs::metadata(path)?.len();
        if bytes > FILE_BYTES_MAX {
            let text = format!("file of {bytes} bytes is longer than the limit of {FILE_BYTES_MAX}");
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
        }
        std::fs::read(path)
    }

    fn modified(&self, path: &Path) -> io::Result<TimestampMs> {
        let since = std::fs::metadata(path)?.modified()?.duration_since(std::time::UNIX_EPOCH);
        Ok(since.map_or(0, |since| since.as_millis() as TimestampMs))
    }

    fn glob(&self, pattern: &str) -> io::Result<Vec<PathBuf>> {
        let paths = glob::glob(pattern).map_err(|e| io::Error::new(io::ErrorKind::InvalidInput, e))?;
        let mut found = paths.collect::<Result<Vec<_>, _>>().map_err(io::Error::from)?;
        found.sort();
        Ok(found)
    }

    fn append(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        use std::io::Write as _;
        std::fs::OpenOptions::new().create(true).append(true).open(path)?.write_all(bytes)
    }
}

/// Files in memory. The modification time of a file is the number of writes to it.
#[derive(Debug, Default)]
pub struct InMemory {
    files: Mutex<BTreeMap<PathBuf, (TimestampMs, Vec<u8>)>>,
}

impl InMemory {
    pub fn new<P: Into<PathBuf>, T: Into<Vec<u8>>>(files: impl IntoIterator<Item = (P, T)>) -> Self {
        let fs = Self::default();
        for (path, text) in files {
            fs.write(path, text);
        }
        fs
    }

    /// Creates or replaces a file.
    pub fn write(&self, path: impl Into<PathBuf>, bytes: impl Into<Vec<u8>>) {
        let mut files = self.files.lock();
        let entry = files.entry(path.into()).or_default();
        *entry = (entry.0 + 1, bytes.into());
    }

    pub fn remove(&self, path: impl AsRef<Path>) {
        self.files.lock().remove(path.as_ref());
    }
}

impl ConfigFiles for InMemory {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let files = self.files.lock();
        files.get(path).map(|(_, bytes)| bytes.clone()).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn modified(&self, path: &Path) -> io::Result<TimestampMs> {
        self.files.lock().get(path).map(|(ts, _)| *ts).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn glob(&self, pattern: &str) -> io::Result<Vec<PathBuf>> {
        let options = glob::MatchOptions { require_literal_separator: true, ..Default::default() };
        let pattern = glob::Pattern::new(pattern).map_err(|e| io::Error::new(io::ErrorKind::InvalidInput, e))?;
        Ok(self.files.lock().keys().filter(|path| pattern.matches_path_with(path, options)).cloned().collect())
    }

    fn append(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let mut files = self.files.lock();
        let entry = files.entry(path.to_owned()).or_default();
        entry.0 += 1;
        entry.1.extend_from_slice(bytes);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_file_systems_match_patterns_alike() {
        let dir = tempfile::tempdir().unwrap();
        let memory = InMemory::default();
        for name in ["b.yml", "a.yml", "c.json"] {
            std::fs::write(dir.path().join(name), "x").unwrap();
            memory.write(dir.path().join(name), "x");
        }
        for pattern in ["*.yml", "?.json", "nothing*", "[ab].yml"] {
            let pattern = dir.path().join(pattern);
            let pattern = pattern.to_str().unwrap();
            assert_eq!(Disk.glob(pattern).unwrap(), memory.glob(pattern).unwrap(), "{pattern}");
        }
        assert_eq!(Disk.glob(dir.path().join("*.yml").to_str().unwrap()).unwrap().len(), 2);
    }

    #[test]
    fn both_file_systems_append() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let memory = InMemory::default();
        for fs in [&Disk as &dyn ConfigFiles, &memory] {
            fs.append(&path, b"a").unwrap();
            fs.append(&path, b"b").unwrap();
            assert_eq!(fs.read(&path).unwrap(), b"ab");
        }
    }
}

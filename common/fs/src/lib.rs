//! All access to files: [`FileSystem`] for a node's storage folder (log, head, checkpoints, caches), [`ConfigFiles`] for the operator's.
//!
//! [`Disk`] is the machine's. For tests, `sim` is a disk in memory that loses power, and `faults` the machine's with a full disk or bad
//! sectors in its way. What is promised is what POSIX does: written bytes survive power loss after [`File::sync_data`], names (created,
//! renamed, removed) after [`FileSystem::sync_dir`] of their directory.

mod config_files;
mod disk;
#[cfg(any(test, feature = "simulation"))]
pub mod faults;
mod map;
#[cfg(any(test, feature = "simulation"))]
pub mod sim;
mod unreadable;

use std::fmt::Debug;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

pub use config_files::{ConfigFiles, FILE_BYTES_MAX, InMemory, problem, read_text};
pub use disk::Disk;
pub use map::Map;

/// A directory tree.
pub trait FileSystem: Debug + Send + Sync + 'static {
    /// A new empty file, open for reading and writing. An existing one is emptied.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>>;
    /// A file that is there, open for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>>;
    /// A file with what it has, or a new empty one.
    fn open_or_create(&self, path: &Path) -> io::Result<Arc<dyn File>>;
    /// The whole of a file, which need not be writable.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;
    /// When a file was last written to, in milliseconds since 1970.
    fn modified_ms(&self, path: &Path) -> io::Result<i64>;
    /// Replaces `to` in one step if it exists.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    fn remove_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Names of all that is directly in `dir`, sorted.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// Of these, the plain files.
    fn list_files(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// Makes a directory and those above it; the names of new ones survive power loss when it returns.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Bytes that files in `dir` may still grow by; `None` where the file system does not tell.
    fn free_bytes(&self, dir: &Path) -> io::Result<Option<u64>>;
    /// Takes the exclusive lock `path` until the guard is dropped; `WouldBlock` when another process or guard has it.
    fn lock(&self, path: &Path) -> io::Result<LockGuard>;
    /// How long the next write and its sync take in a simulation.
    #[cfg(any(test, feature = "simulation"))]
    fn latency(&self) -> std::time::Duration {
        std::time::Duration::ZERO
    }
}

/// An open file. Positions are byte offsets from its start.
pub trait File: Debug + Send + Sync + 'static {
    /// Size in bytes.
    fn size(&self) -> io::Result<u64>;
    /// Fills `buffer`; `UnexpectedEof` when the file ends before.
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
    /// Writes all of `bytes`, growing the file where needed. After an error any part of them may be written.
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Makes what was written durable. After an error nothing unsynced may be trusted, and a later success proves nothing.
    fn sync_data(&self) -> io::Result<()>;
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// The first `len` bytes, as later writes through this file change them; it may be shorter as yet. Only what was written may be read.
    fn map(&self, len: usize) -> io::Result<Map>;
}

/// Holds a lock file while it lives.
#[derive(Debug)]
pub struct LockGuard {
    #[expect(dead_code, reason = "held for its drop")]
    lock: Box<dyn Lock>,
}

trait Lock: Debug + Send + Sync {}

/// The whole of a file.
pub fn read_all(file: &dyn File) -> io::Result<Vec<u8>> {
    let len = usize::try_from(file.size()?).map_err(io::Error::other)?;
    let mut bytes = vec![0; len];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes)
}

/// Bytes that are given up together where the medium has lost some: systems read whole pages, and a page that cannot be read costs a
/// disk seconds.
const UNREADABLE_BYTES: usize = 4096;

/// Whether the medium has lost what was to be read. Anything else may be there again later.
pub fn is_lost(error: &io::Error) -> bool {
    error.raw_os_error() == Some(libc::EIO)
}

/// What the medium has left of a file.
#[derive(Debug)]
pub struct Left {
    /// All of the file, with zeros where it is lost.
    pub bytes: Vec<u8>,
    pub lost: Vec<Range<usize>>,
}

pub fn read_what_is_left(file: &dyn File) -> io::Result<Left> {
    let error = match read_all(file) {
        Err(error) if is_lost(&error) => error,
        read => return Ok(Left { bytes: read?, lost: Vec::new() }),
    };
    let mut bytes = vec![0; usize::try_from(file.size()?).map_err(io::Error::other)?];
    let mut lost = Vec::new();
    for (at, page) in bytes.chunks_mut(UNREADABLE_BYTES).enumerate() {
        let from = at * UNREADABLE_BYTES;
        match file.read_exact_at(page, from as u64) {
            Err(error) if is_lost(&error) => {
                page.fill(0);
                lost.push(from..from + page.len());
            }
            read => read?,
        }
    }
    tracing::error!(?file, %error, ?lost, "a part of a file cannot be read. Check the disk");
    Ok(Left { bytes, lost })
}

/// Makes `bytes` the content of `path`: after a crash at any moment the file has either the old content or the new.
pub fn replace(fs: &dyn FileSystem, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let Some(dir) = path.parent() else {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "a file needs a directory"));
    };
    let draft = path.with_extension("tmp");
    write_synced(fs, &draft, bytes)?;
    fs.rename(&draft, path)?;
    fs.sync_dir(dir)
}

/// Makes `bytes` the durable content of a file; its name is durable when the directory is synced.
pub fn write_synced(fs: &dyn FileSystem, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let file = fs.create(path)?;
    file.write_all_at(bytes, 0)?;
    file.sync_data()
}

//! All file access: [`FileSystem`] for a node's storage directory (WAL, head, checkpoints, caches), and [`ConfigFiles`]
//! for the operator's files.
//!
//! [`Disk`] is the real file system. For tests, `sim` is an in-memory disk that can lose power, and `faults` wraps the
//! real file system to inject a full disk or bad sectors.
//!
//! The durability guarantees are those of POSIX. Written bytes survive power loss after [`File::sync_data`]. Directory
//! entries (created, renamed or removed) survive it after [`FileSystem::sync_dir`] of their directory.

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

/// A large file is synced whenever this much has been written. A disk finishes one sync before the next, so a larger one
/// would delay the WAL, and with it every write.
pub const SYNC_BYTES_MAX: usize = 4 << 20;

/// A directory tree.
pub trait FileSystem: Debug + Send + Sync + 'static {
    /// Creates an empty file and opens it for reading and writing. An existing file is truncated.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>>;
    /// Opens an existing file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>>;
    /// Opens a file without truncating it, or creates an empty one.
    fn open_or_create(&self, path: &Path) -> io::Result<Arc<dyn File>>;
    /// Reads a whole file, which need not be writable.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;
    /// Returns the modification time of a file, in milliseconds since the Unix epoch.
    fn modified_ms(&self, path: &Path) -> io::Result<i64>;
    /// Renames a file, atomically replacing `to` if it exists.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    fn remove_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Returns the sorted names of the entries directly in `dir`.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// Returns the sorted names of the regular files directly in `dir`.
    fn list_files(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// Creates a directory and its missing parents. The new directories are durable when this returns.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Returns the free space for files in `dir`, in bytes, or `None` if the file system does not report it.
    fn free_bytes(&self, dir: &Path) -> io::Result<Option<u64>>;
    /// Takes an exclusive lock on `path` until the guard is dropped. Fails with `WouldBlock` if another process or
    /// guard holds the lock.
    fn lock(&self, path: &Path) -> io::Result<LockGuard>;
    /// Returns the simulated latency of the next write and its sync.
    #[cfg(any(test, feature = "simulation"))]
    fn latency(&self) -> std::time::Duration {
        std::time::Duration::ZERO
    }
}

/// An open file. Positions are byte offsets from its start.
pub trait File: Debug + Send + Sync + 'static {
    /// Returns the size in bytes.
    fn size(&self) -> io::Result<u64>;
    /// Fills `buffer`. Fails with `UnexpectedEof` if the file is too short.
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
    /// Writes all of `bytes`, extending the file if needed. After an error, any part of the data may have been written.
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Makes all written data durable. After an error, no unsynced data can be trusted, even if a later sync succeeds.
    fn sync_data(&self) -> io::Result<()>;
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Maps the first `len` bytes into memory. The map reflects later writes through this file, and the file may still
    /// be shorter than `len`. Only bytes that have been written may be read.
    fn map(&self, len: usize) -> io::Result<Box<dyn Map>>;
}

/// A read-only memory map of a file.
pub trait Map: Debug + Send + Sync {
    /// Appends a range of the map to `out`. The range must have been written to the file. Bytes that the disk cannot
    /// read, or that were truncated from the file, are returned as zeros. The caller must therefore verify the data
    /// after copying it, not before.
    fn copy_to(&self, range: Range<usize>, out: &mut Vec<u8>);
    /// Returns whether reading any page of the map has failed so far.
    fn has_unreadable_pages(&self) -> bool;
}

/// A guard that holds a file lock until it is dropped.
#[derive(Debug)]
pub struct LockGuard {
    #[expect(dead_code, reason = "held for its drop")]
    lock: Box<dyn Lock>,
}

trait Lock: Debug + Send + Sync {}

/// Reads a whole file.
pub fn read_all(file: &dyn File) -> io::Result<Vec<u8>> {
    let len = usize::try_from(file.size()?).map_err(io::Error::other)?;
    let mut bytes = vec![0; len];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes)
}

/// The unit in which unreadable data is skipped, in bytes. The OS reads whole pages, and each unreadable page can stall
/// a disk for seconds.
const UNREADABLE_BYTES: usize = 4096;

/// Returns whether the error means that the medium has lost the data. Any other error may be transient.
pub fn is_lost(error: &io::Error) -> bool {
    error.raw_os_error() == Some(libc::EIO)
}

/// The contents of a file that may be partly unreadable.
#[derive(Debug)]
pub struct Left {
    /// The whole file, with zeros in place of the unreadable ranges.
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

    tracing::error!(?file, %error, ?lost, "part of a file is unreadable, check the disk");
    Ok(Left { bytes, lost })
}

/// Atomically replaces the contents of `path` with `bytes`. After a crash at any point, the file has either the old or
/// the new contents.
pub fn replace(fs: &dyn FileSystem, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let Some(dir) = path.parent() else {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "a file needs a directory"));
    };
    let draft = path.with_extension("tmp");
    write_synced(fs, &draft, bytes)?;
    fs.rename(&draft, path)?;
    fs.sync_dir(dir)
}

/// Writes `bytes` to a file and syncs it. The file's name is durable only once its directory is synced.
pub fn write_synced(fs: &dyn FileSystem, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let file = fs.create(path)?;
    for (offset, piece) in (0..).step_by(SYNC_BYTES_MAX).zip(bytes.chunks(SYNC_BYTES_MAX)) {
        if offset > 0 {
            file.sync_data()?;
        }
        file.write_all_at(piece, offset)?;
    }
    file.sync_data()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_is_synced_in_pieces_survives_a_power_loss() {
        let disk = sim::Sim::default();
        let path = Path::new("/dir/file");
        let bytes: Vec<u8> = (0..2 * SYNC_BYTES_MAX + 1).map(|at| (at % 251) as u8).collect();
        disk.create_dir_all(Path::new("/dir")).and_then(|()| disk.sync_dir(Path::new("/"))).unwrap();
        replace(&disk, path, &bytes).unwrap();
        assert!(disk.reboot(1).read(path).unwrap() == bytes);
    }
}

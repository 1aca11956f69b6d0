//! A file system with fault injection for tests, such as a full disk that tears the failing write, or failing syncs.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use parking_lot::Mutex;

use super::{Disk, File, FileSystem, LockGuard, Map};

/// The injected faults, shared by a file system and its files.
#[derive(Debug)]
struct Faults {
    /// The number of bytes that can still be written.
    space_left: AtomicI64,
    sync_fails: AtomicBool,
    /// The number of files that can be opened before one open fails.
    descriptors: AtomicI64,
    reads_differ: AtomicBool,
    /// The unreadable sectors: a substring of the affected paths, and the offset from which reads fail.
    unreadable: Mutex<Option<(&'static str, u64)>>,
}

impl Faults {
    fn check_space(&self) -> io::Result<()> {
        if self.space_left.load(Ordering::SeqCst) > 0 { Ok(()) } else { Err(io::ErrorKind::StorageFull.into()) }
    }

    fn check_sectors(&self, path: &Path, end: u64) -> io::Result<()> {
        match *self.unreadable.lock() {
            Some((part, from)) if end > from && path.to_string_lossy().contains(part) => {
                Err(io::Error::from_raw_os_error(libc::EIO))
            }
            _ => Ok(()),
        }
    }
}

/// The real file system with injected faults.
#[derive(Clone, Debug)]
pub struct FaultyFileSystem {
    faults: Arc<Faults>,
}

impl Default for FaultyFileSystem {
    fn default() -> Self {
        Self {
            faults: Arc::new(Faults {
                space_left: AtomicI64::new(i64::MAX),
                sync_fails: AtomicBool::new(false),
                descriptors: AtomicI64::new(i64::MAX),
                reads_differ: AtomicBool::new(false),
                unreadable: Mutex::default(),
            }),
        }
    }
}

impl FaultyFileSystem {
    /// Allows `bytes` more bytes to be written. The write that exceeds this amount is torn at that point.
    pub fn set_space_left(&self, bytes: i64) {
        self.faults.space_left.store(bytes, Ordering::SeqCst);
    }

    /// Allows `files` more files to be opened and fails the next open, as if the process had briefly reached its file
    /// descriptor limit.
    pub fn set_descriptors(&self, files: i64) {
        self.faults.descriptors.store(files, Ordering::SeqCst);
    }

    /// Sets whether whole-file reads return the data with one bit flipped.
    pub fn set_reads_differ(&self, differ: bool) {
        self.faults.reads_differ.store(differ, Ordering::SeqCst);
    }

    /// Makes reads beyond an offset fail for files whose path contains a substring. Reads through a memory map are not
    /// affected.
    pub fn set_unreadable(&self, unreadable: Option<(&'static str, u64)>) {
        *self.faults.unreadable.lock() = unreadable;
    }

    pub fn set_sync_fails(&self, fails: bool) {
        self.faults.sync_fails.store(fails, Ordering::SeqCst);
    }

    fn faulty(&self, path: &Path, open: impl FnOnce() -> io::Result<Arc<dyn File>>) -> io::Result<Arc<dyn File>> {
        self.faults.check_space()?;
        if self.faults.descriptors.fetch_sub(1, Ordering::SeqCst) == 0 {
            return Err(io::Error::from_raw_os_error(libc::EMFILE));
        }
        Ok(Arc::new(FaultyFile { file: open()?, path: path.to_owned(), faults: Arc::clone(&self.faults) }))
    }
}

impl FileSystem for FaultyFileSystem {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        if !dir.is_dir() {
            self.faults.check_space()?;
        }
        Disk.create_dir_all(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        Disk.list(dir)
    }

    fn list_files(&self, dir: &Path) -> io::Result<Vec<String>> {
        Disk.list_files(dir)
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let mut bytes = Disk.read(path)?;
        self.faults.check_sectors(path, bytes.len() as u64)?;
        if self.faults.reads_differ.load(Ordering::SeqCst)
            && let Some(last) = bytes.last_mut()
        {
            *last ^= 1;
        }
        Ok(bytes)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        self.faulty(path, || Disk.create(path))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        self.faulty(path, || Disk.open(path))
    }

    fn open_or_create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        self.faulty(path, || Disk.open_or_create(path))
    }

    fn modified_ms(&self, path: &Path) -> io::Result<i64> {
        Disk.modified_ms(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        Disk.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        Disk.remove_file(path)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        Disk.remove_dir_all(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        Disk.sync_dir(dir)
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<Option<u64>> {
        Disk.free_bytes(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<LockGuard> {
        Disk.lock(path)
    }
}

#[derive(Debug)]
struct FaultyFile {
    file: Arc<dyn File>,
    path: PathBuf,
    faults: Arc<Faults>,
}

impl File for FaultyFile {
    fn size(&self) -> io::Result<u64> {
        self.file.size()
    }

    fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        self.faults.check_sectors(&self.path, offset + bytes.len() as u64)?;
        self.file.read_exact_at(bytes, offset)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let space_left = self.faults.space_left.fetch_sub(bytes.len() as i64, Ordering::SeqCst);
        if space_left >= bytes.len() as i64 {
            return self.file.write_all_at(bytes, offset);
        }
        self.faults.space_left.store(0, Ordering::SeqCst);
        self.file.write_all_at(&bytes[..space_left.max(0) as usize], offset)?;
        Err(io::ErrorKind::StorageFull.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        if self.faults.sync_fails.load(Ordering::SeqCst) {
            return Err(io::Error::other("injected sync failure"));
        }
        self.file.sync_data()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn map(&self, len: usize) -> io::Result<Box<dyn Map>> {
        self.file.map(len)
    }
}

//! The real file system.

use std::fs::{self, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use super::map::DiskMap;
use super::{File, FileSystem, Lock, LockGuard, Map};

/// The mode of new files, before the umask. Other users get no access, because the WAL and checkpoints hold
/// configuration documents with their passwords.
const FILE_MODE: u32 = 0o660;

/// The file system of the machine.
#[derive(Clone, Copy, Debug, Default)]
pub struct Disk;

impl FileSystem for Disk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(true).mode(FILE_MODE).open(path)?;
        Ok(Arc::new(DiskFile(file)))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        Ok(Arc::new(DiskFile(file)))
    }

    fn open_or_create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(false).mode(FILE_MODE).open(path)?;
        Ok(Arc::new(DiskFile(file)))
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        fs::read(path)
    }

    fn modified_ms(&self, path: &Path) -> io::Result<i64> {
        let since_1970 = fs::metadata(path)?.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
        Ok(i64::try_from(since_1970.as_millis()).unwrap_or(i64::MAX))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        fs::remove_dir_all(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        names_in(dir, |_| Ok(true))
    }

    fn list_files(&self, dir: &Path) -> io::Result<Vec<String>> {
        names_in(dir, |entry| Ok(entry.file_type()?.is_file()))
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        let named = dir.ancestors().take_while(|folder| !folder.as_os_str().is_empty());
        let missing: Vec<&Path> = named.take_while(|folder| !folder.exists()).collect();
        fs::create_dir_all(dir)?;
        missing.into_iter().rev().filter_map(Path::parent).try_for_each(|parent| {
            let parent = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
            self.sync_dir(parent)
        })
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        fs::File::open(dir)?.sync_all()
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<Option<u64>> {
        let disk = rustix::fs::statvfs(dir)?;
        Ok((disk.f_blocks > 0).then(|| disk.f_bavail.saturating_mul(disk.f_frsize)))
    }

    fn lock(&self, path: &Path) -> io::Result<LockGuard> {
        let file = OpenOptions::new().write(true).create(true).truncate(false).open(path)?;
        match file.try_lock() {
            Ok(()) => Ok(LockGuard { lock: Box::new(Flock { file }) }),
            Err(TryLockError::WouldBlock) => Err(io::ErrorKind::WouldBlock.into()),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }
}

fn names_in(dir: &Path, is_wanted: impl Fn(&fs::DirEntry) -> io::Result<bool>) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if is_wanted(&entry)? {
            // Pharos never creates a name that is not UTF-8, so such names are skipped.
            names.extend(entry.file_name().into_string());
        }
    }
    names.sort_unstable();
    Ok(names)
}

/// A file lock. The kernel releases it when the file is closed, even if the process is killed, so a leftover lock file
/// is harmless.
#[derive(Debug)]
struct Flock {
    #[expect(dead_code, reason = "the open file is the lock")]
    file: fs::File,
}

impl Lock for Flock {}

#[derive(Debug)]
struct DiskFile(fs::File);

impl File for DiskFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.read_exact_at(buffer, offset)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn map(&self, len: usize) -> io::Result<Box<dyn Map>> {
        Ok(Box::new(DiskMap::new(&self.0, len)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_users_cannot_read_new_files() {
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().unwrap();
        let paths = [dir.path().join("a"), dir.path().join("b")];
        Disk.create(&paths[0]).unwrap();
        Disk.open_or_create(&paths[1]).unwrap();
        assert_eq!(paths.map(|path| fs::metadata(path).unwrap().permissions().mode() & 0o007), [0, 0]);
    }

    #[test]
    fn folders_are_made_with_those_above_them() {
        let dir = tempfile::tempdir().unwrap();
        let deep = dir.path().join("a/b/c");
        for _ in 0..2 {
            Disk.create_dir_all(&deep).unwrap();
            assert!(deep.is_dir());
        }
        fs::write(dir.path().join("file"), b"").unwrap();
        assert!(Disk.create_dir_all(&dir.path().join("file/d")).is_err());
        assert_eq!(Disk.list(dir.path()).unwrap(), ["a", "file"]);
        assert_eq!(Disk.list_files(dir.path()).unwrap(), ["file"]);
    }
}

//! The file system operations of the simulated disk, with the faults that can affect each of them.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::state::{NameChange, Node};
use super::{SECTOR_BYTES, Sim};
use crate::{File, FileSystem, Lock, LockGuard, Map, read_all};

impl FileSystem for Sim {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let mut state = self.state.lock();
        state.operate_whole()?;
        let id = state.next_node;
        state.next_node += 1;
        state.nodes.insert(id, Node::default());
        state.rename_all(NameChange::Put(path.to_owned(), id));
        Ok(Arc::new(SimFile { sim: self.clone(), node: id }))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let mut state = self.state.lock();
        state.operate_whole()?;
        let node = state.node(path)?;
        Ok(Arc::new(SimFile { sim: self.clone(), node }))
    }

    fn open_or_create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let is_there = self.state.lock().names.contains_key(path);
        if is_there { self.open(path) } else { self.create(path) }
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        read_all(&*self.open(path)?)
    }

    /// Always fails, because the simulated disk has no clock.
    fn modified_ms(&self, _: &Path) -> io::Result<i64> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.operate_whole()?;
        state.check_name(from)?;
        state.node(from)?;
        state.rename_all(NameChange::Move(from.to_owned(), to.to_owned()));
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.operate_whole()?;
        state.check_name(path)?;
        let node = state.node(path)?;
        if state.faults.no_removals {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        let size = state.nodes[&node].data.len() as u64;
        if let Some(left) = &mut state.faults.space_left {
            *left += size;
        }
        state.rename_all(NameChange::Remove(path.to_owned()));
        Ok(())
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.paths().iter().filter(|path| path.starts_with(dir)).try_for_each(|path| self.remove_file(path))
    }

    /// Lists only files, because directories exist only as prefixes of file paths here.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.list_files(dir)
    }

    fn list_files(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut state = self.state.lock();
        state.operate_whole()?;
        let inside = state.names.keys().filter(|path| path.parent() == Some(dir));
        Ok(inside.filter_map(|path| Some(path.file_name()?.to_str()?.to_owned())).collect())
    }

    fn create_dir_all(&self, _: &Path) -> io::Result<()> {
        self.state.lock().operate_whole()
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.operate_whole()?;
        state.pending_names.clear();
        state.durable_names = state.names.clone();
        Ok(())
    }

    fn latency(&self) -> Duration {
        let mut state = self.state.lock();
        let Some((least, most, random)) = &mut state.faults.latency else { return Duration::ZERO };
        let spread = (*most - *least).as_micros() as u64;
        *least + Duration::from_micros(random.below(spread + 1))
    }

    fn free_bytes(&self, _: &Path) -> io::Result<Option<u64>> {
        Ok(self.state.lock().faults.space_left)
    }

    fn lock(&self, path: &Path) -> io::Result<LockGuard> {
        if !self.state.lock().locks.insert(path.to_owned()) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        Ok(LockGuard { lock: Box::new(SimLock { sim: self.clone(), path: path.to_owned() }) })
    }
}

#[derive(Debug)]
struct SimLock {
    sim: Sim,
    path: PathBuf,
}

impl Lock for SimLock {}

impl Drop for SimLock {
    fn drop(&mut self) {
        self.sim.state.lock().locks.remove(&self.path);
    }
}

#[derive(Clone, Debug)]
struct SimFile {
    sim: Sim,
    node: u64,
}

impl File for SimFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.sim.state.lock().nodes[&self.node].data.len() as u64)
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let state = self.sim.state.lock();
        let Node { data, lost, .. } = &state.nodes[&self.node];
        let sectors = offset as usize / SECTOR_BYTES..(offset as usize + buffer.len()).div_ceil(SECTOR_BYTES);
        if lost.range(sectors).next().is_some() {
            return Err(io::Error::from_raw_os_error(5));
        }
        let found = data.get(offset as usize..offset as usize + buffer.len());
        buffer.copy_from_slice(found.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut state = self.sim.state.lock();
        let state = &mut *state;
        if let Some(kind) = state.faults.write_error {
            return Err(kind.into());
        }

        let dark = state.operate()?;
        let has_space = state.faults.space_left.is_none_or(|left| bytes.len() as u64 <= left);
        if state.faults.copies_on_write && !has_space {
            return Err(io::ErrorKind::StorageFull.into());
        }

        let node = state.nodes.get_mut(&self.node).expect("a file keeps its node");
        let growth = (offset + bytes.len() as u64).saturating_sub(node.data.len() as u64);
        if let Some(left) = &mut state.faults.space_left {
            if growth > *left {
                let fits = bytes.len() - (growth - *left) as usize;
                *left = 0;
                node.write(&bytes[..fits], offset as usize);
                return Err(io::ErrorKind::StorageFull.into());
            }
            *left -= growth;
        }

        node.write(bytes, offset as usize);
        if dark { Err(state.lose_power()) } else { Ok(()) }
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut state = self.sim.state.lock();
        while state.faults.hold_syncs {
            self.sim.released.wait(&mut state);
        }
        state.operate_whole()?;
        state.syncs += 1;
        if state.lies_about(self.node) {
            return Ok(());
        }
        let failed = std::mem::take(&mut state.faults.sync_error);
        let node = state.nodes.get_mut(&self.node).expect("a file keeps its node");
        if failed {
            node.dirty.clear();
            return Err(io::Error::other("input/output error"));
        }
        node.sync();
        Ok(())
    }

    /// A truncation is durable at once.
    fn set_len(&self, len: u64) -> io::Result<()> {
        let size = self.size()?;
        if len > size {
            return self.write_all_at(&vec![0; (len - size) as usize], size);
        }
        let mut state = self.sim.state.lock();
        state.operate_whole()?;
        if let Some(left) = &mut state.faults.space_left {
            *left += size - len;
        }
        state.nodes.get_mut(&self.node).expect("a file keeps its node").truncate(len as usize);
        Ok(())
    }

    fn map(&self, len: usize) -> io::Result<Box<dyn Map>> {
        Ok(Box::new(SimMap { file: self.clone(), len, has_failed: AtomicBool::new(false) }))
    }
}

#[derive(Debug)]
struct SimMap {
    file: SimFile,
    len: usize,
    has_failed: AtomicBool,
}

impl Map for SimMap {
    /// One unreadable byte makes the whole range read as zeros.
    fn copy_to(&self, range: Range<usize>, out: &mut Vec<u8>) {
        assert!(range.end <= self.len, "{range:?} of {} mapped bytes", self.len);
        let start = out.len();
        out.resize(start + range.len(), 0);
        if self.file.read_exact_at(&mut out[start..], range.start as u64).is_err() {
            self.has_failed.store(true, Ordering::Relaxed);
        }
    }

    fn has_unreadable_pages(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_map_shows_later_writes_and_truncations() {
        let sim = Sim::new();
        let path = Path::new("/chunks");
        sim.put(path, vec![7; 2]);
        let file = sim.open(path).unwrap();
        let map = file.map(4 * SECTOR_BYTES).unwrap();
        let read = |range| {
            let mut bytes = vec![1];
            map.copy_to(range, &mut bytes);
            (bytes, map.has_unreadable_pages())
        };
        file.write_all_at(&[8; 2 * SECTOR_BYTES], 2).unwrap();
        assert_eq!(read(1..3), (vec![1, 7, 8], false));
        file.set_len(1).unwrap();
        assert_eq!(read(1..3), (vec![1, 0, 0], true));
        file.set_len(3).unwrap();
        file.sync_data().unwrap();
        assert_eq!(sim.reboot(0).content(path), Some(vec![7, 0, 0]));
    }
}

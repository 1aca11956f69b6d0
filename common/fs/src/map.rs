//! Memory-mapped reading of files. This module and [`unreadable`] contain the only `unsafe` code in this crate.
#![expect(unsafe_code, reason = "memory maps cannot be made safe by the compiler: another process may change the file")]

use std::fs::File;
use std::io;
use std::ops::Range;
use std::ptr;

use memmap2::{MmapOptions, MmapRaw};

use super::Map;
use super::unreadable::{self, Watched};

/// A memory map of a real file. Its bytes are in the page cache and use no anonymous memory.
#[derive(Debug)]
pub(super) struct DiskMap {
    /// Declared before `map` so that it is dropped first: the address range must be unregistered while it still belongs
    /// to this map.
    watched: Watched,
    map: MmapRaw,
}

impl DiskMap {
    pub(super) fn new(file: &File, len: usize) -> io::Result<Self> {
        let map = MmapOptions::new().len(len).map_raw_read_only(file)?;
        Ok(Self { watched: unreadable::watch(map.as_ptr() as usize, map.len()), map })
    }
}

impl Map for DiskMap {
    fn copy_to(&self, range: Range<usize>, out: &mut Vec<u8>) {
        assert!(
            range.start <= range.end && range.end <= self.map.len(),
            "{range:?} of {} mapped bytes",
            self.map.len()
        );
        let len = range.len();
        out.reserve(len);
        // SAFETY: the source is within the map, the destination is within the capacity just reserved, and the vector
        // grows by exactly the bytes written. No reference to the mapped bytes exists, so they may change during the
        // copy.
        unsafe {
            let target = out.as_mut_ptr().add(out.len());
            ptr::copy_nonoverlapping(self.map.as_ptr().add(range.start), target, len);
            out.set_len(out.len() + len);
        }
    }

    fn has_unreadable_pages(&self) -> bool {
        self.watched.faults() > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreadable_pages_read_as_zeros_without_a_crash() {
        let page = 1 << 16;
        let file = tempfile::tempfile().unwrap();
        std::os::unix::fs::FileExt::write_all_at(&file, &vec![7; 3 * page], 0).unwrap();
        let map = DiskMap::new(&file, 8 * page).unwrap();
        let read = |range: Range<usize>| {
            let mut bytes = vec![1];
            map.copy_to(range, &mut bytes);
            bytes
        };
        assert_eq!((read(0..2), map.has_unreadable_pages()), (vec![1, 7, 7], false));
        file.set_len(page as u64).unwrap();
        assert_eq!(read(page - 1..page + 1), [1, 7, 0], "the page that is left, and the one that is not");
        assert!(map.has_unreadable_pages());
        let other = DiskMap::new(&file, page).unwrap();
        assert!(!other.has_unreadable_pages());
    }
}

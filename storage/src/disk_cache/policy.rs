//! The admission and eviction policy of the disk cache, which the cache of decompressed pages also uses. Does no I/O.

use std::collections::{HashMap, HashSet};

use twox_hash::XxHash3_128;

use crate::lru::Lru;

/// The allocation unit of a file, in bytes. Rounding up to it also bounds the number of pieces.
const BLOCK_BYTES: u64 = 4096;
/// Maximum number of remembered pages that were rejected because the cache was full.
const REJECTED_MAX: usize = 16_384;

/// Identifies the content of a data file by a hash of its key and checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct FileId(pub u128);

/// The index of a data file, or one of its pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Piece {
    pub file: FileId,
    /// The offset of the page in its file, or `None` for the index.
    pub offset: Option<u64>,
}

impl FileId {
    pub(crate) fn new(key: &str, crc: u32) -> Self {
        Self(XxHash3_128::oneshot_with_seed(u64::from(crc), key.as_bytes()))
    }

    /// Identifies something that was computed from this file with the given parameters.
    pub(crate) fn derive(self, parameters: &[i64]) -> Self {
        let bytes = self.0.to_le_bytes().into_iter().chain(parameters.iter().flat_map(|it| it.to_le_bytes()));
        Self(XxHash3_128::oneshot(&Vec::from_iter(bytes)))
    }
}

impl Piece {
    pub(super) fn is_index(self) -> bool {
        self.offset.is_none()
    }

    /// Returns the file name. It includes the length, so that a directory listing is enough to restore the cache.
    pub(super) fn name(self, len: u64) -> String {
        let what = self.offset.map_or_else(|| "index".to_owned(), |offset| offset.to_string());
        format!("{:032x}-{what}-{len}", self.file.0)
    }

    pub(super) fn parse(name: &str) -> Option<(Self, u64)> {
        let [file, what, len] = name.split('-').collect::<Vec<_>>()[..] else { return None };
        let offset = if what == "index" { None } else { Some(what.parse().ok()?) };
        Some((Self { file: FileId(u128::from_str_radix(file, 16).ok()?), offset }, len.parse().ok()?))
    }
}

pub(crate) fn allocated(len: u64) -> u64 {
    len.max(1).div_ceil(BLOCK_BYTES).saturating_mul(BLOCK_BYTES)
}

#[derive(Debug, Default)]
pub(crate) struct Policy {
    bytes_max: u64,
    /// The length of each piece of the files that are not pinned.
    pieces: Lru<Piece, u64>,
    /// The same for pinned files. These pieces are evicted only if they alone exceed the limit.
    pinned_pieces: Lru<Piece, u64>,
    /// The pinned files, each with whether all of its pieces are known to be cached.
    pinned: HashMap<FileId, bool>,
    rejected: HashSet<Piece>,
}

impl Policy {
    pub(crate) fn new(bytes_max: u64) -> Self {
        Self { bytes_max, ..Self::default() }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.pieces.bytes() + self.pinned_pieces.bytes()
    }

    pub(super) fn bytes_max(&self) -> u64 {
        self.bytes_max
    }

    /// Marks a piece as recently used and returns its length, if it is cached.
    pub(crate) fn touch(&mut self, piece: Piece) -> Option<u64> {
        self.pieces_of(piece.file).get(&piece).copied()
    }

    fn pieces_of(&mut self, file: FileId) -> &mut Lru<Piece, u64> {
        if self.pinned.contains_key(&file) { &mut self.pinned_pieces } else { &mut self.pieces }
    }

    /// Replaces the set of pinned files.
    pub(super) fn pin(&mut self, files: &HashSet<FileId>) {
        if files.len() == self.pinned.len() && files.iter().all(|file| self.pinned.contains_key(file)) {
            return;
        }
        self.pinned = files.iter().map(|file| (*file, self.is_complete(*file))).collect();
        transfer(&mut self.pieces, &mut self.pinned_pieces, |file| files.contains(&file));
        transfer(&mut self.pinned_pieces, &mut self.pieces, |file| !files.contains(&file));
    }

    pub(super) fn is_complete(&self, file: FileId) -> bool {
        self.pinned.get(&file) == Some(&true)
    }

    /// Does nothing unless the file is pinned.
    pub(super) fn set_complete(&mut self, file: FileId, is_complete: bool) {
        self.pinned.entry(file).and_modify(|known| *known = is_complete);
    }

    /// Returns whether to cache a piece. A full cache admits a page only on its second read, so that one full scan does
    /// not flush the cache.
    pub(crate) fn admits(&mut self, piece: Piece, len: u64) -> bool {
        if piece.is_index() || self.bytes() + allocated(len) <= self.bytes_max || self.rejected.remove(&piece) {
            return true;
        }
        if self.rejected.len() >= REJECTED_MAX {
            self.rejected.clear();
        }
        self.rejected.insert(piece);
        false
    }

    /// Inserts a piece and returns the evicted pieces.
    pub(crate) fn insert(&mut self, piece: Piece, len: u64) -> Vec<(Piece, u64)> {
        let mut gone: Vec<_> = self.remove(piece).filter(|(_, before)| *before != len).into_iter().collect();
        let reserved = if self.pinned.contains_key(&piece.file) { 0 } else { self.pinned_pieces.bytes() };
        let Some(others_max) = self.bytes_max.checked_sub(allocated(len)).filter(|left| *left >= reserved) else {
            gone.push((piece, len));
            return gone;
        };
        gone.extend(self.evict_above(others_max));
        self.pieces_of(piece.file).insert(piece, len, allocated(len));
        gone
    }

    /// Changes the limit and returns the evicted pieces.
    pub(crate) fn resize(&mut self, bytes_max: u64) -> Vec<(Piece, u64)> {
        self.bytes_max = bytes_max;
        self.evict_above(bytes_max)
    }

    fn evict_above(&mut self, bytes_max: u64) -> Vec<(Piece, u64)> {
        let mut gone = Vec::new();
        while let Some((evicted, len)) = self.pinned_pieces.evict_above(bytes_max) {
            self.set_complete(evicted.file, false);
            gone.push((evicted, len));
        }
        let unpinned_max = bytes_max - self.pinned_pieces.bytes();
        gone.extend(std::iter::from_fn(|| self.pieces.evict_above(unpinned_max)));
        gone
    }

    pub(crate) fn remove(&mut self, piece: Piece) -> Option<(Piece, u64)> {
        self.set_complete(piece.file, false);
        Some((piece, self.pieces_of(piece.file).remove(&piece)?))
    }

    /// Removes and returns the pieces of all files that are neither pinned nor in `files`.
    pub(super) fn retain(&mut self, files: &HashSet<FileId>) -> Vec<(Piece, u64)> {
        let others: Vec<_> = self.pieces.keys().filter(|piece| !files.contains(&piece.file)).copied().collect();
        others.into_iter().filter_map(|piece| self.remove(piece)).collect()
    }
}

fn transfer(from: &mut Lru<Piece, u64>, to: &mut Lru<Piece, u64>, is_moved: impl Fn(FileId) -> bool) {
    let moved: Vec<Piece> = from.keys().filter(|piece| is_moved(piece.file)).copied().collect();
    for piece in moved {
        let len = from.remove(&piece).expect("the piece was listed");
        to.insert(piece, len, allocated(len));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(offset: u64) -> Piece {
        Piece { file: FileId::new("a", 1), offset: Some(offset) }
    }

    #[test]
    fn the_least_recently_used_go_first() {
        let mut policy = Policy::new(3 * BLOCK_BYTES);
        (0..3).for_each(|offset| assert_eq!(policy.insert(page(offset), 1), []));
        assert_eq!(policy.touch(page(0)), Some(1));
        assert_eq!(policy.insert(page(3), BLOCK_BYTES + 1), [(page(1), 1), (page(2), 1)]);
        assert_eq!(policy.insert(page(4), 4 * BLOCK_BYTES), [(page(4), 4 * BLOCK_BYTES)], "it would never fit");
        assert_eq!(policy.bytes(), 3 * BLOCK_BYTES);
    }

    #[test]
    fn other_files_cannot_evict_a_pinned_one_until_it_is_unpinned() {
        let other = |offset| Piece { file: FileId::new("b", 1), ..page(offset) };
        let mut policy = Policy::new(2 * BLOCK_BYTES);
        policy.insert(page(0), 1);
        policy.pin(&[page(0).file].into());
        policy.insert(other(0), 1);
        assert_eq!(policy.insert(other(1), 1), [(other(0), 1)]);
        assert_eq!(policy.insert(page(1), 1), [(other(1), 1)]);
        assert_eq!(policy.insert(other(2), 1), [(other(2), 1)]);
        assert_eq!(policy.insert(page(2), 1), [(page(0), 1)], "the limit holds for pinned files too");
        policy.pin(&HashSet::new());
        assert_eq!(policy.insert(other(2), 1), [(page(1), 1)]);
    }

    #[test]
    fn a_full_cache_admits_a_page_on_its_second_read() {
        let mut policy = Policy::new(BLOCK_BYTES);
        assert!(policy.admits(page(0), 1));
        policy.insert(page(0), 1);
        assert_eq!(
            [policy.admits(page(1), 1), policy.admits(page(2), 1), policy.admits(page(1), 1)],
            [false, false, true]
        );
        assert!(policy.admits(Piece { offset: None, ..page(0) }, 1));
    }

    #[test]
    fn names_are_those_of_the_format() {
        let index = Piece { file: FileId(0xab), offset: None };
        let file = format!("{:0>32}", "ab");
        assert_eq!(Piece::parse(&format!("{file}-index-7")), Some((index, 7)));
        assert_eq!(Piece { offset: Some(4), ..index }.name(9), format!("{file}-4-9"));
        assert_eq!(Piece::parse("notes.txt"), None);
    }
}

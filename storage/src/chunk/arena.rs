//! Arena allocator for open chunks. Each chunk is a chain of 32-byte blocks.
//!
//! All blocks have the same size because series that are scraped together grow together. With size classes, a whole
//! generation of small buffers would sit empty while the next size is in use. A chain wastes half a block on average.
//!
//! Invariant: the last block of a chain points to the first, so one id locates both ends.

use std::fmt;
use std::sync::Arc;

/// Number of stream bytes in one block.
pub(super) const BLOCK_PAYLOAD_BYTES: usize = 28;
/// Number of blocks that are allocated at once (4 KiB). Every head with a series has at least one page.
const PAGE_BLOCKS: usize = 128;
const NO_BLOCK: u32 = u32::MAX;

/// The index of a block in the arena.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ArenaBlockId(u32);

impl ArenaBlockId {
    pub(super) const NONE: Self = Self(NO_BLOCK);
}

#[derive(Clone, Copy)]
#[repr(C, align(32))]
struct ArenaBlock {
    next: u32,
    bytes: [u8; BLOCK_PAYLOAD_BYTES],
}

/// The blocks of all open chunks of one head.
pub struct ChunkArena {
    pages: Vec<Box<[ArenaBlock; PAGE_BLOCKS]>>,
    /// Number of blocks that were allocated at least once. The remaining blocks of the last page are untouched.
    used: u32,
    /// First block of the free list.
    free: u32,
    /// Number of released blocks, including those of `retained`.
    free_len: u32,
    /// The tails of the chains that were released while the arena was pinned.
    retained: Vec<ArenaBlockId>,
    pins: ArenaPin,
}

/// Keeps the released chains of an arena readable until it is dropped.
#[derive(Debug, Default)]
pub(crate) struct ArenaPin(Arc<()>);

impl Default for ChunkArena {
    fn default() -> Self {
        Self {
            pages: Vec::new(),
            used: 0,
            free: NO_BLOCK,
            free_len: 0,
            retained: Vec::new(),
            pins: ArenaPin::default(),
        }
    }
}

impl fmt::Debug for ChunkArena {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChunkArena").field("used", &self.used).field("free", &self.free_len).finish()
    }
}

impl ChunkArena {
    /// Returns the bytes in use and the bytes reserved for later use.
    pub fn bytes(&self) -> (usize, usize) {
        let live = (self.used - self.free_len) as usize * size_of::<ArenaBlock>();
        (live, self.pages.len() * PAGE_BLOCKS * size_of::<ArenaBlock>() - live)
    }

    pub(crate) fn pin(&self) -> ArenaPin {
        ArenaPin(Arc::clone(&self.pins.0))
    }

    fn is_pinned(&self) -> bool {
        Arc::strong_count(&self.pins.0) > 1
    }

    pub(crate) fn is_pinned_by(&self, pin: &ArenaPin) -> bool {
        Arc::ptr_eq(&self.pins.0, &pin.0)
    }

    fn block(&self, id: u32) -> &ArenaBlock {
        &self.pages[id as usize / PAGE_BLOCKS][id as usize % PAGE_BLOCKS]
    }

    fn block_mut(&mut self, id: u32) -> &mut ArenaBlock {
        &mut self.pages[id as usize / PAGE_BLOCKS][id as usize % PAGE_BLOCKS]
    }

    /// Appends a zeroed block after `tail`, or starts a new chain if `tail` is `NONE`. Returns the new tail.
    pub(super) fn extend(&mut self, tail: ArenaBlockId) -> ArenaBlockId {
        let id = self.take();
        let first = if tail == ArenaBlockId::NONE {
            id
        } else {
            let tail = self.block_mut(tail.0);
            std::mem::replace(&mut tail.next, id)
        };
        *self.block_mut(id) = ArenaBlock { next: first, bytes: [0; BLOCK_PAYLOAD_BYTES] };
        ArenaBlockId(id)
    }

    fn take(&mut self) -> u32 {
        if !self.retained.is_empty() && !self.is_pinned() {
            std::mem::take(&mut self.retained).into_iter().for_each(|tail| self.push_free(tail));
        }
        if self.free != NO_BLOCK {
            let id = self.free;
            self.free = self.block(id).next;
            self.free_len -= 1;
            return id;
        }
        if self.used as usize == self.pages.len() * PAGE_BLOCKS {
            self.pages.push(Box::new([ArenaBlock { next: NO_BLOCK, bytes: [0; BLOCK_PAYLOAD_BYTES] }; PAGE_BLOCKS]));
        }
        self.used += 1;
        self.used - 1
    }

    /// Frees a whole chain of `len` blocks.
    pub(super) fn release(&mut self, tail: ArenaBlockId, len: usize) {
        if tail == ArenaBlockId::NONE {
            return;
        }
        self.free_len += len as u32;
        if self.is_pinned() { self.retained.push(tail) } else { self.push_free(tail) }
    }

    fn push_free(&mut self, tail: ArenaBlockId) {
        let free = self.free;
        self.free = std::mem::replace(&mut self.block_mut(tail.0).next, free);
    }

    #[inline]
    pub(super) fn payload_mut(&mut self, id: ArenaBlockId) -> &mut [u8; BLOCK_PAYLOAD_BYTES] {
        &mut self.block_mut(id.0).bytes
    }

    /// Loads the last block of each chain into the CPU cache, and then its first `depth` blocks.
    pub(super) fn preload(&self, tails: &mut [ArenaBlockId], depth: usize) {
        for _ in 0..=depth {
            tails.iter_mut().filter(|id| **id != ArenaBlockId::NONE).for_each(|id| id.0 = self.block(id.0).next);
        }
        std::hint::black_box(tails);
    }

    /// Appends the first `len` bytes of a chain to `out`.
    pub(super) fn copy_chain(&self, tail: ArenaBlockId, len: usize, out: &mut Vec<u8>) {
        if tail != ArenaBlockId::NONE {
            self.copy_from(self.block(tail.0).next, len, out);
        }
    }

    /// Appends the first `len` bytes of a chain that may have grown since they ended in the block `former_tail`.
    pub(super) fn copy_grown_chain(&self, former_tail: ArenaBlockId, len: usize, out: &mut Vec<u8>) {
        if former_tail == ArenaBlockId::NONE {
            return;
        }
        // The ring continues with the blocks that were added, and then with the first block.
        let ring = || std::iter::successors(Some(former_tail.0), |id| Some(self.block(*id).next)).skip(1);
        let blocks = 1 + ring().take_while(|id| *id != former_tail.0).count();
        let first = ring().nth(blocks - len.div_ceil(BLOCK_PAYLOAD_BYTES)).expect("a ring has no end");
        self.copy_from(first, len, out);
    }

    fn copy_from(&self, mut id: u32, len: usize, out: &mut Vec<u8>) {
        let end = out.len() + len;
        // A copy of a constant size needs no call.
        while out.len() < end {
            let block = self.block(id);
            out.extend_from_slice(&block.bytes);
            id = block.next;
        }
        out.truncate(end);
    }

    /// Stores `bytes` in a new chain and returns its tail.
    pub(super) fn store_chain(&mut self, bytes: &[u8]) -> ArenaBlockId {
        let mut tail = ArenaBlockId::NONE;
        for part in bytes.chunks(BLOCK_PAYLOAD_BYTES) {
            tail = self.extend(tail);
            self.payload_mut(tail)[..part.len()].copy_from_slice(part);
        }
        tail
    }
}

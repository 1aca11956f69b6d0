//! Reads and writes blocks of Prometheus' time-series database, which Thanos and Mimir have too: `meta.json`, the index, chunk files and tombstones.
//!
//! Decoders are pure and work on slices; files are read in ranges through [`ReadAt`], so that a block of any size takes little memory: the
//! places of every 32nd text of the index, and one series. Posting lists are written and not read: whoever wants a whole block needs none.
//!
//! Invariant: what is read has the checksum that the block says, or it is a [`BlockError`] that names the file and the place.

mod block;
pub use block::{Block, BlockFiles, blocks_below};

mod meta;
pub use meta::{Meta, Stats};

mod index;
pub use index::{ChunkMeta, Index, Series, SeriesReader, SeriesRef};

mod symbols;

mod segments;
pub use segments::{RawChunk, Segments};

mod tombstones;
pub use tombstones::Tombstones;

pub mod chunk;

mod writer;
pub use writer::{BlockWriter, WriteError, WrittenBlock};

mod ulid;
pub use ulid::ulid;

mod bytes;
mod crc32c;
pub use crc32c::of as crc32c;

mod read_at;
pub use read_at::ReadAt;

mod error;
pub use error::{BlockError, Reason};

#[cfg(test)]
mod tests;

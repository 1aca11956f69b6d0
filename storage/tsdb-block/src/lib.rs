//! Reads and writes Prometheus TSDB blocks, which Thanos and Mimir also use: `meta.json`, the index, chunk files and
//! tombstones. It also turns the WAL of a Prometheus into a block.
//!
//! Decoders are pure functions on slices. Files are read in ranges through [`ReadAt`], so a block of any size needs
//! little memory: the offset of every 32nd symbol in the index, and one series. Postings lists are written but never
//! read, because reading a whole block does not need them.
//!
//! Invariant: all data that is read matches the block's checksums. Otherwise the result is a [`BlockError`] that names
//! the file and the offset.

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

mod wal;
pub use wal::{Wal, WalSurvey};

mod ulid;
pub use ulid::ulid;

mod bytes;
pub use crc32c::crc32c;

mod read_at;
pub use read_at::ReadAt;

mod error;
pub use error::{BlockError, Reason};

#[cfg(test)]
mod tests;

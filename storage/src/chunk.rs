//! Chunks: up to 120 samples of one series, compressed into one stream.
//!
//! [`codec`] encodes float samples and [`histogram`] encodes native histograms. Open chunks grow in the memory of an
//! [`arena`]. Full chunks move to the append-only files of `chunk_file` and `files`. The head decides when to cut a
//! chunk and which chunk a sample goes to. Layouts: `docs/format/chunk.md`.
//!
//! Invariant: a chunk is written once and never changes after it is cut.

pub mod codec;
pub mod histogram;

pub mod arena;

pub(crate) mod chunk_file;
pub(crate) mod files;

#[cfg(test)]
mod tests;

//! Compacts neighbouring data files into longer ones, level by level, so that years are some dozens of files and not thousands.
//!
//! What comes next is decided by [`merges`] from the list of files alone. The new file is written under a key of its own, one commit puts it in the
//! place of those that it was made of, and their objects go once no query reads them ([`crate::manifest`]). Sealing and
//! deletions go on meanwhile: a commit that does not find all files any more changes nothing, and what was deleted since the files were
//! begun to be read is hidden from the new one too.
//!
//! Invariant: a query of all time reads the same before and after, bit for bit.

mod encode;
mod error;
mod job;
mod plan;
mod rewrite_downsampled;
mod run;
mod tombstones;

pub use error::CompactError;
pub use plan::{INPUT_BYTES_MAX, INPUT_ROWS_MAX, INPUTS_MAX, Merge, MergeRule, merges};
pub use run::{Compacted, Compactor, LeftOut};

#[cfg(test)]
mod tests;

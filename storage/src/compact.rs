//! Compaction of adjacent data files into longer ones, level by level, so that years of data take dozens of files
//! instead of thousands.
//!
//! [`merges`] plans the work from the list of files alone. The output is written under a new key, and one commit
//! replaces the inputs with it. The input objects are deleted once no query reads them ([`crate::manifest`]). Sealing
//! and deletions continue during a compaction. The commit changes nothing if an input has left the manifest, and
//! tombstones created after the compaction started also apply to the output.
//!
//! Invariant: a query over all time returns the same result before and after a compaction, bit for bit.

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

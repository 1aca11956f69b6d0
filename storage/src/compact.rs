//! Compaction of adjacent data files into longer ones, level by level, so that years of data take dozens of files
//! instead of thousands.
//!
//! [`merges`] plans the work from the list of files alone. The output is written under a new key, and one commit
//! replaces the inputs with it. The input objects are deleted once no query reads them ([`crate::manifest`]). Sealing
//! and deletions continue during a compaction. The commit changes nothing if an input has left the manifest, and
//! tombstones created after the compaction started also apply to the output.
//!
//! Every job also writes the downsampled files of its output, and a file that no merge reaches gets a job of its own.
//! See `docs/adr/0052-downsampling-before-expiry.md`.
//!
//! Invariant: a query over all time returns the same result before and after a compaction, bit for bit.

mod backlog;
mod compactor;
mod downsampled_plan;
mod downsampling;
mod encode;
mod error;
mod footprint;
mod inputs;
mod job;
mod output;
mod plan;
mod rewrite_downsampled;
mod rule;
mod run;
mod summarize;
mod tombstones;

pub use compactor::{Compactor, LeftOut};
pub(crate) use encode::columns_of;
pub use error::CompactError;
pub use plan::{Merge, merges};
pub use rule::{MergeLimits, MergeRule};
pub use run::Compacted;

#[cfg(test)]
mod tests;

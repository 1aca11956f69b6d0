//! Sealing: moves closed blocks from the head to data files.
//!
//! [`next_step`] derives the next action from the current state alone, so recovery from a crash just decides and
//! repeats the step. A block is always written before it is dropped, and only a [`Copied`] yields the command that
//! drops it. If the manifest has a file for its time already, both files are kept unless they are identical.
//!
//! Samples that arrive after their block was closed are written to files of their own by the [`LateFlusher`], and so
//! are ended series that cannot wait for their block.
//!
//! Invariant: readers see each sample exactly once throughout, because [`crate::select`] merges the head and the files
//! by time.

mod block;
mod copied;
mod encode;
mod error;
mod head_log;
mod late;
mod part;
mod release;
mod sealer;
mod work;
mod written;

pub(crate) use block::SelectedBlock;
pub use copied::Copied;
pub use encode::{BlockFile, OnDamage};
pub use error::{HeadLogError, SealError};
pub use head_log::HeadLog;
pub(crate) use late::LateFiles;
pub use late::LateFlusher;
pub(crate) use part::Flushed;
pub use sealer::Sealer;
pub use work::SealWork;
pub use written::SealReport;
pub(crate) use written::file_entry;

use pharos_model::{BlockSpan, TimestampMs};

use crate::head::sealing::{HeadExtent, SealRule, closed_blocks};

/// The next action for the oldest block that is ready to be sealed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SealStep {
    /// Propose a command that makes the head reject samples before this time.
    Close { until_ms: TimestampMs },
    /// Write the block's data file and index, commit them, and drop the block.
    Move { span: BlockSpan },
    /// Drop a closed time range without samples, as a restore leaves one. Compaction waits for that.
    Drop(Copied),
}

/// Returns the next step, or `None` if no block is ready.
pub fn next_step(extent: &HeadExtent, rule: &SealRule, now_ms: TimestampMs) -> Option<SealStep> {
    match closed_blocks(extent, rule, now_ms).into_iter().find(|span| extent.dropped_until_ms < span.end_ms) {
        Some(span) if extent.sealed_until_ms < span.end_ms => Some(SealStep::Close { until_ms: span.end_ms }),
        Some(span) => Some(SealStep::Move { span }),
        None => Copied::from_empty_range(extent).map(SealStep::Drop),
    }
}

#[cfg(test)]
mod tests;

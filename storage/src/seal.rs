//! Sealing: moves closed blocks from the head to data files.
//!
//! [`next_step`] derives the next action from the current state alone, so recovery from a crash just decides and
//! repeats the step. A file's key depends only on the block and the writer's term, the manifest accepts each block
//! once, and the head drops only what a committed manifest covers.
//!
//! Samples that arrive after their block was closed are written to files of their own by the [`LateFlusher`], and so
//! are ended series that cannot wait for their block.
//!
//! Invariant: readers see each sample exactly once throughout, because [`crate::select`] merges the head and the files
//! by time.

mod encode;
mod error;
mod late;
mod release;
mod sealer;
mod work;

pub use encode::{BlockFile, OnDamage};
pub use error::{HeadLogError, SealError};
pub use late::LateFlusher;
pub(crate) use late::{Flushed, LateFiles};
pub(crate) use sealer::file_entry;
pub use sealer::{HeadLog, SealReport, Sealer};
pub use work::SealWork;

use pharos_model::{BlockSpan, TimestampMs};

use crate::head::sealing::{HeadExtent, SealRule, closed_blocks};
use crate::manifest::Manifest;

/// The next action for the oldest block that is ready to be sealed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SealStep {
    /// Propose a command that makes the head reject samples before this time.
    Close { until_ms: TimestampMs },
    /// Write the block's data file and index, and commit them.
    Write { span: BlockSpan },
    /// Propose a command that makes the head drop the samples before this time, because files cover them or the block
    /// is empty.
    Drop { until_ms: TimestampMs },
}

/// Returns the next step, or `None` if no block is ready. `empty` lists the blocks that turned out to have no samples.
pub fn next_step(
    extent: &HeadExtent,
    manifest: &Manifest,
    rule: &SealRule,
    empty: &[BlockSpan],
    now_ms: TimestampMs,
) -> Option<SealStep> {
    let span = closed_blocks(extent, rule, now_ms).into_iter().find(|span| extent.dropped_until_ms < span.end_ms)?;
    Some(if extent.sealed_until_ms < span.end_ms {
        SealStep::Close { until_ms: span.end_ms }
    } else if manifest.covers(span, 0) || empty.contains(&span) {
        SealStep::Drop { until_ms: span.end_ms }
    } else {
        SealStep::Write { span }
    })
}

#[cfg(test)]
mod tests;

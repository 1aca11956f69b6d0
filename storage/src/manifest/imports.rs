//! Manifest support for imported blocks: their data files and their import progress.
//!
//! An imported file must not cover a block of the head, or that block would appear to be sealed. Its span is therefore
//! just the time of its last sample, which also determines its age for retention. The progress of a block is updated in
//! the same version that adds its files.

use pharos_model::{BlockSpan, TimestampMs};
use serde::{Deserialize, Serialize};

use super::{FileEntry, Manifest};
use crate::keys::{is_ended, is_imported};

/// The import progress of one block in one partition. All samples before `until_ms` are imported, and so are the first
/// `series` series of the part that starts there. The importing client defines the parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ImportPosition {
    pub until_ms: TimestampMs,
    pub series: u64,
}

impl Manifest {
    /// Returns the import progress of a block, or `None` before its first part.
    pub fn import_position(&self, block: &str) -> Option<ImportPosition> {
        self.imports.get(block).copied()
    }
}

impl FileEntry {
    /// Returns whether the file contains only imported data, and so represents no block of the head.
    pub fn is_imported(&self) -> bool {
        is_imported(&self.key)
    }

    /// Returns whether the file has series that left the head before their block was sealed. It counts as imported,
    /// but its span begins with its block, so that it precedes the sealed file.
    pub(crate) fn has_ended_series(&self) -> bool {
        is_ended(&self.key)
    }
}

/// Returns the span of an imported file whose last sample is at `max_ts`.
pub(crate) fn imported_span(max_ts: TimestampMs) -> BlockSpan {
    BlockSpan { start_ms: max_ts, end_ms: max_ts.saturating_add(1) }
}

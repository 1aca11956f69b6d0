//! Manifest support for imported blocks: their data files and their import progress.
//!
//! An imported file must not cover a block of the head, or that block would appear to be sealed. Its span is therefore
//! just the time of its last sample, which also determines its age for retention. The progress of a block is stored in
//! the retired list under a key that no object has, so that releases without imports preserve it. It is updated in the
//! same version that adds the files.

use pharos_model::{BlockSpan, TimestampMs};

use super::{FileEntry, Manifest, Retired};
use crate::keys::{ROOT, is_imported};

/// The import progress of one block in one partition. All samples before `until_ms` are imported, and so are the first
/// `series` series of the part that starts there. The importing client defines the parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ImportPosition {
    pub until_ms: TimestampMs,
    pub series: u64,
}

impl Manifest {
    /// Returns the import progress of a block, or `None` before its first part.
    pub fn import_position(&self, block: &str) -> Option<ImportPosition> {
        let prefix = self.note_prefix(block);
        let position = self.retired.iter().find_map(|retired| retired.key.strip_prefix(&prefix))?;
        let (until_ms, series) = position.rsplit_once('_')?;
        Some(ImportPosition { until_ms: until_ms.parse().ok()?, series: series.parse().ok()? })
    }

    pub(super) fn record_imported(&mut self, block: &str, position: ImportPosition) {
        let prefix = self.note_prefix(block);
        self.retired.retain(|retired| !retired.key.starts_with(&prefix));
        let key = format!("{prefix}{}_{}", position.until_ms, position.series);
        self.retired.push(Retired { key, since_ms: Retired::NEVER_DELETED });
    }

    fn note_prefix(&self, block: &str) -> String {
        format!("{ROOT}/{}/{:05}/imports/{block}_", self.tenant, self.partition)
    }
}

impl FileEntry {
    /// Returns whether the file contains only imported data, and so represents no block of the head.
    pub fn is_imported(&self) -> bool {
        is_imported(&self.key)
    }
}

/// Returns the span of an imported file whose last sample is at `max_ts`.
pub(crate) fn imported_span(max_ts: TimestampMs) -> BlockSpan {
    BlockSpan { start_ms: max_ts, end_ms: max_ts.saturating_add(1) }
}

//! Blocks of other stores: data files that are made of them, and how far each has come.
//!
//! An imported file stands for no block of the head, or one that is still there would pass for sealed: its span is the time of its last sample,
//! which is also what its age is counted by. How far a block has come is noted among the retired objects, under a key that no object
//! has, so that releases before imports keep it: it changes in the same version that names the files.

use pharos_model::{BlockSpan, TimestampMs};

use super::{FileEntry, Manifest, Retired};
use crate::keys::{ROOT, is_imported};

/// Up to where the series of a partition in a block are imported: their samples before a time, and those of the first few series in the part that
/// begins there. Whoever imports says what a part is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ImportPosition {
    pub until_ms: TimestampMs,
    pub series: u64,
}

impl Manifest {
    /// How far a block has come; `None` before its first part.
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
    /// Whether it is made of blocks of another store alone, and stands for none of the head.
    pub fn is_imported(&self) -> bool {
        is_imported(&self.key)
    }
}

/// What an imported file stands for.
pub(crate) fn imported_span(max_ts: TimestampMs) -> BlockSpan {
    BlockSpan { start_ms: max_ts, end_ms: max_ts.saturating_add(1) }
}

//! What a manifest says about one data file.

use pharos_model::{BlockSpan, TimestampMs};
use serde::{Deserialize, Serialize};

use crate::datafile::FileIdentity;
use crate::keys::{WriterTerm, index_key};

/// One data file and its index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FileEntry {
    /// Key of the data file in the object store. The key of the index has `.idx` instead of `.parquet`.
    pub key: String,
    /// The span of the file. The start is inclusive and the end is exclusive.
    pub start_ms: TimestampMs,
    pub end_ms: TimestampMs,
    /// The timestamp of the first sample. `max_ts` is that of the last.
    pub min_ts: TimestampMs,
    pub max_ts: TimestampMs,
    /// The compaction level: 0 for a file sealed from the head, and higher for a compacted file.
    pub level: u8,
    pub rows: u64,
    pub samples: u64,
    pub bytes: u64,
    pub index_bytes: u64,
    /// CRC-32 of the data file.
    pub crc: u32,
    pub owner: WriterTerm,
    /// The manifest version at which the writer started reading the samples of this file. Only newer tombstones apply
    /// to the file.
    pub read_at_version: u64,
    /// The window width of a [downsampled](crate::downsample) file, or 0 for a raw file.
    #[serde(default, skip_serializing_if = "is_raw")]
    pub resolution_ms: i64,
}

fn is_raw(resolution_ms: &i64) -> bool {
    *resolution_ms == 0
}

impl FileEntry {
    pub fn span(&self) -> BlockSpan {
        BlockSpan { start_ms: self.start_ms, end_ms: self.end_ms }
    }

    pub(super) fn covers(&self, span: BlockSpan) -> bool {
        self.start_ms <= span.start_ms && span.end_ms <= self.end_ms && !self.has_ended_series()
    }

    /// Records that the file may have only a part of its block, as in a backup, by narrowing its span to its samples
    /// and never leaving that of a block. The span survives a rewrite of the file, and every release reads it. A
    /// compacted file is never partial, because its blocks had left the head.
    pub(super) fn narrow(&mut self) {
        if self.is_imported() || self.level > 0 {
            return;
        }
        (self.start_ms, self.end_ms) = (self.min_ts, self.max_ts.saturating_add(1));
        while self.has_block_span() {
            self.start_ms += 1;
        }
    }

    /// Returns whether the span is that of a block of any width. Blocks are aligned to their width.
    pub(super) fn has_block_span(&self) -> bool {
        let width_ms = self.end_ms.saturating_sub(self.start_ms);
        width_ms > 1 && self.start_ms.rem_euclid(width_ms) == 0
    }

    /// Returns whether the head may have more samples in the span of this file.
    pub(super) fn is_partial(&self) -> bool {
        self.level == 0 && !self.has_block_span()
    }

    pub fn index_key(&self) -> String {
        index_key(&self.key)
    }
}

impl From<&FileEntry> for FileIdentity {
    fn from(entry: &FileEntry) -> Self {
        let FileEntry { key, bytes, crc, rows, .. } = entry;
        Self { key: key.clone(), index_key: entry.index_key(), bytes: *bytes, crc: *crc, rows: *rows }
    }
}

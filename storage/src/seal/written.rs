//! Describes written data files, for the manifest and for the caller.

use pharos_model::BlockSpan;

use crate::datafile::FileSummary;
use crate::manifest::{FileEntry, WriterTerm};

/// The result of one run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SealReport {
    pub files: usize,
    pub samples: u64,
    /// Number of data files deleted by retention.
    pub expired: usize,
}

/// Returns the manifest entry of a non-empty file.
pub(crate) fn file_entry(
    key: String,
    span: BlockSpan,
    owner: WriterTerm,
    read_at_version: u64,
    summary: &FileSummary,
) -> FileEntry {
    let (min_ts, max_ts) = summary.times.unwrap_or((span.start_ms, span.start_ms));
    FileEntry {
        key,
        start_ms: span.start_ms,
        end_ms: span.end_ms,
        min_ts,
        max_ts,
        level: 0,
        rows: summary.rows,
        samples: summary.samples,
        bytes: summary.bytes,
        index_bytes: summary.index.len() as u64,
        crc: summary.crc,
        owner,
        read_at_version,
        resolution_ms: 0,
    }
}

//! A part of a block on its way from whoever has the block to the leader of its partition. Layout: `docs/format/import-part.md`.
//!
//! Chunks travel as they are stored: a byte or two a sample. What they mean is read where they are written to data files.

mod decode;
mod encode;
mod samples;

pub use decode::{Part, PartError};
pub use encode::PartBuilder;

use pharos_model::{BlockSpan, TimestampMs};
use pharos_storage::manifest::ImportPosition;
use serde::{Deserialize, Serialize};

/// The layout that this version writes, and the only one it reads.
const FORMAT: u32 = 1;
/// Largest part that is taken.
pub const PART_BYTES_MAX: usize = 64 << 20;
/// Bytes of the checksum at the end.
const CHECKSUM_BYTES: usize = 8;

/// What is said before the series.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartHeader {
    format: u32,
    /// See [`block_name`].
    pub block: String,
    pub partition: u16,
    /// Up to where the block is imported before this part, and with it.
    pub from: Option<ResumePosition>,
    pub to: ResumePosition,
    /// Samples outside are not taken: start in, end out.
    pub start_ms: TimestampMs,
    pub end_ms: TimestampMs,
}

/// [`ImportPosition`] as a message has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResumePosition(TimestampMs, u64);

impl From<ImportPosition> for ResumePosition {
    fn from(position: ImportPosition) -> Self {
        Self(position.until_ms, position.series)
    }
}

impl From<ResumePosition> for ImportPosition {
    fn from(ResumePosition(until_ms, series): ResumePosition) -> Self {
        Self { until_ms, series }
    }
}

impl PartHeader {
    pub fn new(
        block: &str,
        partition: u16,
        window: BlockSpan,
        from: Option<ImportPosition>,
        to: ImportPosition,
    ) -> Self {
        Self {
            format: FORMAT,
            block: block.to_owned(),
            partition,
            from: from.map(ResumePosition::from),
            to: to.into(),
            start_ms: window.start_ms,
            end_ms: window.end_ms,
        }
    }
}

/// Whether it can be a block's name: that of [`block_name`].
pub fn is_block_name(name: &str) -> bool {
    (1..=64).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_digit() || byte.is_ascii_uppercase())
}

/// A block and the labels that its series get: the same block from another source has other series.
pub fn block_name(ulid: &str, external_labels: &pharos_model::LabelSet) -> String {
    if external_labels.is_empty() { ulid.to_owned() } else { format!("{ulid}X{:016X}", external_labels.hash64()) }
}

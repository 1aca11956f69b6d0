//! The message that carries a part of a block from the importing client to the leader of its partition. The layout is
//! in `docs/format/import-part.md`.
//!
//! Chunks are sent in their stored encoding, at one or two bytes per sample. They are decoded on the node that writes
//! them to data files.

mod counters;
mod decode;
mod encode;
mod histograms;
mod samples;
mod windows;

pub use decode::{Part, PartError};
pub use encode::PartBuilder;
pub use windows::SeriesWindows;

use pharos_model::{BlockSpan, TimestampMs};
use pharos_storage::manifest::{ImportPosition, ProgressName};
use serde::{Deserialize, Serialize};

/// The format of a part with raw samples, which every release reads.
const FORMAT_RAW: u32 = 1;
/// The format of a part of a downsampled block.
const FORMAT_DOWNSAMPLED: u32 = 2;
/// Maximum size of a part.
pub const PART_BYTES_MAX: usize = 64 << 20;
/// Size of the trailing checksum.
const CHECKSUM_BYTES: usize = 8;

/// The header that precedes the series.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartHeader {
    format: u32,
    /// An encoded [`ProgressName`].
    pub block: String,
    pub partition: u16,
    /// The import position before this part. `to` is the position after it.
    pub from: Option<ResumePosition>,
    pub to: ResumePosition,
    /// The time range of the part, including `start_ms` and excluding `end_ms`. Samples outside it are skipped.
    pub start_ms: TimestampMs,
    pub end_ms: TimestampMs,
    /// The resolution of the block, or 0 for raw samples.
    #[serde(default)]
    pub resolution_ms: i64,
}

/// The wire format of [`ImportPosition`].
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
            format: FORMAT_RAW,
            block: block.to_owned(),
            partition,
            from: from.map(ResumePosition::from),
            to: to.into(),
            start_ms: window.start_ms,
            end_ms: window.end_ms,
            resolution_ms: 0,
        }
    }

    /// Returns the header for a block of this resolution, which is 0 for raw samples.
    #[must_use]
    pub fn with_resolution(self, resolution_ms: i64) -> Self {
        Self { format: if resolution_ms == 0 { FORMAT_RAW } else { FORMAT_DOWNSAMPLED }, resolution_ms, ..self }
    }

    /// Returns the finest resolution at which the part is to be stored.
    fn stored_resolution_ms(&self) -> i64 {
        ProgressName::decode(&self.block).map_or(0, |name| name.kind.resolution_ms())
    }
}

/// Returns whether `name` is valid as the name of an import's progress.
pub fn is_block_name(name: &str) -> bool {
    (1..=64).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_digit() || byte.is_ascii_uppercase())
}

/// Returns the name that identifies a block together with its external labels. The same block with other external
/// labels yields different series.
pub fn block_name(ulid: &str, external_labels: &pharos_model::LabelSet) -> String {
    if external_labels.is_empty() { ulid.to_owned() } else { format!("{ulid}X{:016X}", external_labels.hash64()) }
}

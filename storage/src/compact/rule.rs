//! The limits of compaction.

use pharos_model::TimestampMs;

use crate::datafile::{FILE_SPAN_MS_MAX, INDEX_BYTES_MAX};
use crate::downsample::RESOLUTIONS_MS;

/// The window width of each level above level 0, in blocks. Windows are aligned to their width. With blocks of 2 h, the
/// widths are a day, a week and four weeks.
pub(super) const LEVEL_BLOCKS: [i64; 3] = [12, 84, 336];
/// The widths that can take the place of the first level. Each divides it, so that a longer retention can merge further.
const SHORT_LEVEL_BLOCKS: [i64; 4] = [6, 4, 3, 2];

/// Limits on the files that compaction produces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MergeRule {
    /// Width of a sealed block.
    pub block_ms: i64,
    /// Maximum time span of a merge by level. It is limited because a file is retained in full until its end has expired.
    pub span_ms_max: i64,
    /// The same for the files of each downsampled resolution, once their raw files have expired.
    pub downsampled_span_ms_max: [i64; RESOLUTIONS_MS.len()],
    /// Maximum size of such a merge. It is limited for the same reason when retention is by size.
    pub bytes_max: u64,
    /// The disk space that one merge may use.
    pub space_bytes_max: u64,
    /// Whether the first level is shortened if it exceeds `span_ms_max`. That pays if downsampled files outlive their
    /// raw files, because there would otherwise be some for each block.
    pub shortens_first_level: bool,
    /// Files that end at or before this time are downsampled without waiting for the other files of their window.
    pub overdue_until_ms: TimestampMs,
    pub limits: MergeLimits,
}

/// What one job may hold in memory: the indexes of its inputs and outputs, and some pages of each input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MergeLimits {
    /// Maximum number of input files, at least 2. The shards of a file count as one.
    pub inputs_max: usize,
    /// Beyond this, a job leaves its remaining inputs to the next.
    pub memory_bytes_target: usize,
    /// The limit for a job that cannot leave out any input.
    pub memory_bytes_max: usize,
    /// The limit for the indexes of one output, however much memory is left.
    pub output_bytes_max: usize,
}

impl MergeLimits {
    /// The limits that apply however much memory there is.
    pub const LARGEST: Self = Self {
        inputs_max: 32,
        memory_bytes_target: INDEX_BYTES_MAX as usize,
        memory_bytes_max: usize::MAX,
        output_bytes_max: INDEX_BYTES_MAX as usize,
    };

    /// Returns the memory at which a shard ends. It leaves most of the memory to the inputs.
    pub(super) fn shard_bytes(self) -> usize {
        self.output_bytes_max.min(self.memory_bytes_max / 4)
    }
}

impl MergeRule {
    /// Returns the rule of a store that has no retention and enough disk space and memory.
    pub const fn for_blocks(block_ms: i64) -> Self {
        Self {
            block_ms,
            span_ms_max: i64::MAX,
            downsampled_span_ms_max: [i64::MAX; RESOLUTIONS_MS.len()],
            bytes_max: u64::MAX,
            space_bytes_max: u64::MAX,
            shortens_first_level: false,
            overdue_until_ms: TimestampMs::MIN,
            limits: MergeLimits::LARGEST,
        }
    }

    /// Returns the window widths of the levels in use, from level 1 on.
    pub(super) fn widths_ms(&self) -> Vec<i64> {
        let if_allowed = |blocks: i64| {
            let width_ms = blocks.saturating_mul(self.block_ms);
            (width_ms <= self.span_ms_max.min(FILE_SPAN_MS_MAX)).then_some(width_ms)
        };
        let mut widths_ms: Vec<_> = LEVEL_BLOCKS.into_iter().map_while(if_allowed).collect();
        if widths_ms.is_empty() && self.shortens_first_level {
            widths_ms.extend(SHORT_LEVEL_BLOCKS.into_iter().find_map(if_allowed));
        }
        widths_ms
    }
}

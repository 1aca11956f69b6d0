//! Salvages the readable samples of a series that has corrupt chunks.
//!
//! Each chunk points to the previous one, so one lost chunk hides all earlier chunks. Salvaging finds them by scanning
//! all chunk files of the partition, which is only worth the cost when the samples would otherwise be lost.

use pharos_model::{TimeRange, TimestampMs};

use super::{HeadSelection, SelectedSeries};
use crate::chunk::chunk_file::{ChunkBytes, ChunkPtr};
use crate::chunk::files::RecoveredChunks;
use crate::head::lookup::first_ts;
use crate::read::{ReadError, SampleColumns};

/// The lost samples of a series.
#[derive(Debug)]
pub(crate) struct Loss {
    pub damage: ReadError,
    /// A range that contains all lost samples. It may also contain intact samples.
    pub range: TimeRange,
}

impl HeadSelection {
    /// Reads a series like [`HeadSelection::read`], but skips corrupt chunks. Returns the loss, if there is any.
    pub(crate) fn read_salvaged(
        &self,
        i: usize,
        range: TimeRange,
        out: &mut SampleColumns,
    ) -> Result<Option<Loss>, ReadError> {
        let damage = match self.read(i, range, out) {
            Err(damage @ ReadError::DamagedChunk { .. }) => damage,
            read => return read.map(|()| None),
        };
        let found = self.found.get_or_init(|| self.segments.scan());
        self.read_chunks(i, range, Some(found), out)?;
        let range = self.lost(&self.series[i], found, range);
        // A corrupt chunk outside `range` can hide other chunks without causing a loss in `range`.
        Ok((!range.is_empty()).then_some(Loss { damage, range }))
    }

    /// Returns the part of `range` that covers the gaps in the linked list of intact chunks.
    fn lost(&self, series: &SelectedSeries, found: &RecoveredChunks, range: TimeRange) -> TimeRange {
        let open = &self.streams[series.stream_at..][..usize::from(series.stream_len)];
        let mut newer_ts = first_ts(open).unwrap_or(range.end_ms);
        let mut expected = series.last_chunk;
        let mut lost = TimeRange::new(TimestampMs::MAX, TimestampMs::MIN);
        let mut note = |from_ms: TimestampMs, to_ms: TimestampMs| {
            let gap = TimeRange::new(from_ms.max(range.start_ms), to_ms.min(range.end_ms));
            if !gap.is_empty() {
                lost = lost.union(gap);
            }
        };

        let mut chunk = ChunkBytes::default();
        let mut later_max_ts = TimestampMs::MAX;
        for at in found.of(series.series, series.last_chunk) {
            let Some(Ok(header)) = self.segments.read(at, &mut chunk) else { continue };
            // The original of a relocated chunk links to a file that may be gone, which would hide the loss.
            if !header.out_of_order && header.max_ts >= later_max_ts {
                continue;
            }

            if at != expected {
                note(header.max_ts.saturating_add(1), newer_ts.saturating_sub(1));
            }
            expected = header.prev;
            if !header.out_of_order {
                later_max_ts = header.max_ts;
                newer_ts = first_ts(chunk.stream()).unwrap_or(newer_ts);
            }
            if expected == ChunkPtr::NONE {
                break;
            }
        }

        if expected != ChunkPtr::NONE && self.segments.get(expected.segment()).is_some() {
            note(range.start_ms, newer_ts.saturating_sub(1));
        }
        lost
    }
}

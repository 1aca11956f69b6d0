//! What is left of a series with chunks that cannot be read.
//!
//! Chunks lead to the one before them, so one that is lost hides all before it. Here they are found by looking at everything that the
//! partition's chunk files have, which is worth it only where samples are about to be given up.

use pharos_model::{TimeRange, TimestampMs};

use super::{HeadSelection, SelectedSeries};
use crate::chunk::chunk_file::{ChunkBytes, ChunkPtr};
use crate::chunk::files::RecoveredChunks;
use crate::head::lookup::first_ts;
use crate::read::{ReadError, SampleColumns};

/// Samples of a series that are gone.
#[derive(Debug)]
pub(crate) struct Loss {
    pub damage: ReadError,
    /// All that are gone lie in it, and others may.
    pub range: TimeRange,
}

impl HeadSelection {
    /// As [`HeadSelection::read`], but of a series with damaged chunks what is left; says what is not.
    pub(crate) fn read_left(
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
        // A damaged chunk of another time hides others, and has nothing of this one.
        Ok((!range.is_empty()).then_some(Loss { damage, range }))
    }

    /// The times between whole chunks that do not lead to one another, within `range`.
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
        for at in found.of(series.series, series.last_chunk) {
            let Some(Ok(header)) = self.segments.read(at, &mut chunk) else { continue };
            if at != expected {
                note(header.max_ts.saturating_add(1), newer_ts.saturating_sub(1));
            }
            expected = header.prev;
            if !header.out_of_order {
                newer_ts = first_ts(chunk.stream()).unwrap_or(newer_ts);
            }
        }
        if expected != ChunkPtr::NONE && self.segments.get(expected.segment()).is_some() {
            note(range.start_ms, newer_ts.saturating_sub(1));
        }
        lost
    }
}

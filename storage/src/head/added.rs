//! Reports which samples a scrape has added, so that the reads that began before it can leave them out.

use std::collections::HashMap;
use std::sync::Arc;

use pharos_model::{Periods, TimeRange, TimestampMs};
use roaring::RoaringBitmap;

use super::Head;
use crate::index::Slot;
use crate::record::SeriesRef;

/// One sample for each of several consecutive series. The series of a target are mostly consecutive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AddedRun {
    pub(crate) ts: TimestampMs,
    first: SeriesRef,
    last: SeriesRef,
}

/// The samples that one scrape has added, ordered by time.
pub(crate) type AddedSamples = Arc<[AddedRun]>;

impl AddedRun {
    /// Extends the run by `next` if that continues it.
    fn absorb(&mut self, next: Self) -> bool {
        let continues = self.ts == next.ts && self.last.0.checked_add(1) == Some(next.first.0);
        if continues {
            self.last = next.last;
        }
        continues
    }
}

impl Head {
    /// Starts recording the samples that the next records add.
    pub(crate) fn record_added(&mut self) {
        self.added = Some(Vec::new());
    }

    #[inline]
    pub(super) fn note_added(&mut self, slot: Slot, ts: TimestampMs) {
        let Some(runs) = &mut self.added else { return };
        let series = self.series[slot.0 as usize].series;
        let run = AddedRun { ts, first: series, last: series };
        if !runs.last_mut().is_some_and(|last| last.absorb(run)) {
            runs.push(run);
        }
    }

    /// Returns the recorded samples, and stops recording.
    pub(crate) fn take_added(&mut self) -> AddedSamples {
        let mut runs = self.added.take().unwrap_or_default();
        runs.sort_unstable();
        runs.dedup_by(|next, run| run.absorb(*next));
        runs.into()
    }

    /// Returns the times of the `hidden` samples that belong to the series in `slots`, in the form of tombstones.
    pub(super) fn hidden_ranges(
        &self,
        slots: &RoaringBitmap,
        range: TimeRange,
        hidden: &[AddedSamples],
    ) -> HashMap<SeriesRef, Periods> {
        let mut ranges = HashMap::<_, Periods>::new();
        let mut runs = hidden.iter().flat_map(|runs| runs.iter()).filter(|run| range.contains(run.ts)).peekable();
        if slots.is_empty() || runs.peek().is_none() {
            return ranges;
        }

        let mut selected: Vec<_> = slots.iter().map(|slot| self.series_at(Slot(slot))).collect();
        selected.sort_unstable();
        for run in runs {
            let from = selected.partition_point(|series| *series < run.first);
            for series in selected[from..].iter().take_while(|series| **series <= run.last) {
                ranges.entry(*series).or_default().insert(TimeRange::new(run.ts, run.ts));
            }
        }
        ranges
    }
}

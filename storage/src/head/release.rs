//! Removes ended series from a head before their blocks are sealed. See `docs/adr/0045-ended-series.md`.
//!
//! One command *chooses* the series, the leader writes them to data files, and a second command *releases* them. A
//! released series leaves a *trace* of its newest sample, by which later samples are judged if it returns.
//!
//! Invariant: a series that gets a sample is no longer chosen, so the files have all samples of the released series.

use std::cmp::Reverse;

use pharos_model::sample::STALE_NAN_BITS;
use pharos_model::{LabelSet, TimestampMs};
use roaring::RoaringBitmap;
use twox_hash::XxHash3_64;

use super::{Head, Shared};
use crate::index::Slot;
use crate::record::SeriesRef;

// Applying a record depends on the traces, so their bounds are part of its format: see `docs/format/append-record.md`.
/// A head has room for one trace for each of its series, which their charge covers, and at least for this many.
const TRACES_MIN: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Releases {
    /// The number of choices so far. A command that is repeated or delayed names another generation.
    pub(super) generation: u64,
    /// The slots of the series of the newest choice.
    pub(super) chosen: RoaringBitmap,
    /// Sorted by hash.
    pub(super) traces: Vec<Trace>,
}

/// The newest sample of a released series.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trace {
    pub(super) hash: u64,
    pub(super) ts: TimestampMs,
    /// The bits of the value, or of the sum of a histogram.
    pub(super) bits: u64,
    /// Whether it is a total of deltas. Such a trace is never evicted, because its counter would restart.
    pub(super) is_total: bool,
}

impl Releases {
    pub(super) fn trace(&self, labels: &[u8]) -> Option<Trace> {
        let hash = (!self.traces.is_empty()).then(|| XxHash3_64::oneshot(labels))?;
        self.traces.binary_search_by_key(&hash, |trace| trace.hash).ok().map(|at| self.traces[at])
    }

    /// Makes the trace of a total an ordinary one, because the head has that total again.
    pub(super) fn end_total(&mut self, hash: u64) {
        if let Ok(at) = self.traces.binary_search_by_key(&hash, |trace| trace.hash) {
            self.traces[at].is_total = false;
        }
    }

    #[inline]
    pub(super) fn keep_series(&mut self, slot: Slot) {
        if !self.chosen.is_empty() {
            self.chosen.remove(slot.0);
        }
    }

    pub(super) fn retain_traces(&mut self, is_kept: impl FnMut(&Trace) -> bool) {
        self.traces.retain(is_kept);
        self.traces.shrink_to_fit();
    }

    /// Adds traces. The oldest ones are evicted beyond the room for a head of `series` series.
    fn add_traces(&mut self, mut traces: Vec<Trace>, series: usize) {
        let room = series.max(TRACES_MIN).max(self.traces.len());
        traces.append(&mut self.traces);
        traces.sort_by_key(|trace| (trace.hash, Reverse(trace.ts)));
        traces.dedup_by_key(|trace| trace.hash);
        if traces.len() > room {
            traces.sort_unstable_by_key(|trace| (!trace.is_total, Reverse(trace.ts), trace.hash));
            traces.truncate(room.max(traces.partition_point(|trace| trace.is_total)));
            traces.sort_unstable_by_key(|trace| trace.hash);
        }
        traces.shrink_to_fit();
        self.traces = traces;
    }
}

impl Head {
    pub(crate) fn release_generation(&self) -> u64 {
        self.releases.generation
    }

    /// Continues the generations of the head that this one replaces.
    pub(crate) fn succeed(&mut self, earlier: &Self) {
        self.releases.generation = earlier.releases.generation;
    }

    pub(crate) fn chosen_slots(&self) -> &RoaringBitmap {
        &self.releases.chosen
    }

    /// Returns whether a series was released without a staleness marker, so that it may merely have paused.
    pub(crate) fn has_released_silent(&self, labels: &[u8]) -> bool {
        self.releases.trace(labels).is_some_and(|trace| trace.bits != STALE_NAN_BITS)
    }

    /// Replaces the choice, if `generation` is the next one.
    pub(crate) fn choose(&mut self, generation: u64, series: &[SeriesRef], shared: &Shared<'_>) {
        if generation.checked_sub(1) == Some(self.releases.generation) {
            let slots = series.iter().filter_map(|series| shared.refs.resolve(self.head_number, *series));
            self.releases.chosen = slots.filter(|slot| self.can_release(*slot)).map(|slot| slot.0).collect();
            self.releases.generation = generation;
        }
    }

    /// Removes the series that are still chosen, if the choice has this generation. `on_released` gets the labels and
    /// the charge of each.
    pub(crate) fn release(
        &mut self,
        generation: u64,
        shared: &mut Shared<'_>,
        mut on_released: impl FnMut(&LabelSet, u64),
    ) {
        if generation != self.releases.generation || self.releases.chosen.is_empty() {
            return;
        }

        let series = self.index.len();
        let mut traces = Vec::new();
        let mut labels = Vec::new();
        for slot in std::mem::take(&mut self.releases.chosen).into_iter().map(Slot) {
            labels.clear();
            self.index.copy_labels(slot, &mut labels);

            let ts = self.series[slot.0 as usize].chunk.newest_ts();
            let is_total = self.delta_ids.has(slot);
            // A trace would keep deleted samples from being written again.
            let has_deletions = !is_total && self.tombstones.contains_key(&self.series_at(slot));
            if ts != TimestampMs::MIN && !has_deletions {
                traces.push(Trace { hash: XxHash3_64::oneshot(&labels), ts, bits: self.newest_bits(slot), is_total });
            }

            let charged_before = self.series_charged_bytes();
            self.remove_series(slot, shared);
            on_released(&LabelSet::from_canonical_trusted(&labels), charged_before - self.series_charged_bytes());
        }

        self.drop_orphaned_exemplars(shared);
        self.releases.add_traces(traces, series);
    }
}

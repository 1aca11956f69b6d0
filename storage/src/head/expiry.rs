//! Removes data from a head: raises the seal floor, drops blocks that are stored in data files, and deletes samples.

use pharos_model::{TimeRange, TimestampMs};

use super::ended::Activity;
use super::{CELL_MS, Head, Shared};
use crate::index::Slot;
use crate::record::DeleteCommand;

impl Head {
    /// Raises the seal floor, so that samples before `until_ms` are rejected.
    pub(crate) fn seal_floor(&mut self, until_ms: TimestampMs) {
        self.sealed_until_ms = self.sealed_until_ms.max(until_ms);
    }

    /// Drops the samples before `until_ms`, and the series that have no later samples. Returns the number of removed
    /// series. Full chunks remain until the partition removes their segments, and reads filter out their old samples in
    /// the meantime.
    pub(crate) fn drop_sealed(&mut self, until_ms: TimestampMs, shared: &mut Shared<'_>) -> u64 {
        if until_ms <= self.dropped_until_ms {
            return 0;
        }
        self.dropped_until_ms = until_ms;
        self.seal_floor(until_ms);

        // Out-of-order samples are older than the newest sample of their series, so checking the newest sample
        // suffices.
        let empty = |slot: &Slot| self.series[slot.0 as usize].chunk.newest_ts() < until_ms;
        let gone: Vec<Slot> = self.index.live_slots().iter().map(Slot).filter(empty).collect();
        self.remove_all(&gone, shared);

        self.out_of_order.retain(|_, buffer| {
            buffer.retain(|&(ts, _)| ts >= until_ms);
            !buffer.is_empty()
        });
        self.out_of_order_histograms.retain(|_, buffer| {
            buffer.retain(|(ts, _)| *ts >= until_ms);
            !buffer.is_empty()
        });
        self.start_timestamps.drop_out_of_order_before(until_ms);
        self.releases.retain_traces(|trace| trace.ts >= until_ms);
        self.tombstones.retain(|_, ranges| {
            ranges.forget_before(until_ms);
            !ranges.is_empty()
        });

        self.occupied = self.occupied.split_off(&until_ms.div_euclid(CELL_MS));
        self.last_cell = None;
        let first_cell = self.occupied.first().map(|cell| cell.saturating_mul(CELL_MS));
        self.min_ts = self.min_ts.max(Some(until_ms)).max(first_cell);
        gone.len() as u64
    }

    pub(super) fn remove_all(&mut self, slots: &[Slot], shared: &mut Shared<'_>) {
        for &slot in slots {
            self.remove_series(slot, shared);
        }
        self.drop_orphaned_exemplars(shared);
    }

    pub(super) fn drop_orphaned_exemplars(&mut self, shared: &Shared<'_>) {
        let head_number = self.head_number;
        let refs = &*shared.refs;
        self.exemplars.retain(|series| refs.resolve(head_number, series).is_some());
    }

    pub(super) fn remove_series(&mut self, slot: Slot, shared: &mut Shared<'_>) {
        self.clear_samples(slot);
        self.delta_ids.take(slot);
        shared.refs.release(self.series_at(slot));
        self.index.remove(slot);
    }

    /// Frees the open chunk, the out-of-order samples and the tombstones of a series.
    pub(super) fn clear_samples(&mut self, slot: Slot) {
        self.clear_open_chunk(slot);
        self.out_of_order.remove(&slot);
        self.out_of_order_histograms.remove(&slot);
        self.start_timestamps.remove(slot);
        self.tombstones.remove(&self.series[slot.0 as usize].series);
    }

    pub(super) fn clear_open_chunk(&mut self, slot: Slot) {
        self.set_activity(slot, Activity::Unknown);
        self.releases.keep_series(slot);
        let series = &mut self.series[slot.0 as usize];
        self.open_chunks -= usize::from(series.chunk.count() > 0);
        series.chunk.clear(&mut self.pool);
        self.open_chunks -= usize::from(self.histograms.remove(&slot).is_some());
        self.start_timestamps.open.remove(&slot);
    }

    /// Deletes the existing samples of the matching series. A series that loses all its samples is removed if the
    /// command says so, and the others get tombstones. Returns the number of affected series.
    pub(crate) fn delete(&mut self, command: &DeleteCommand, shared: &mut Shared<'_>) -> u64 {
        let removes = command.removes_series && Some(command.range.start_ms) <= self.min_ts;
        let mut touched = 0;
        let mut emptied = Vec::new();
        for slot in self.index.select(&command.matchers) {
            let series = &self.series[slot as usize];
            // Samples that arrive later with newer timestamps are not deleted.
            let end_ms = command.range.end_ms.min(series.chunk.newest_ts());
            let range = TimeRange::new(command.range.start_ms, end_ms);
            if range.is_empty() {
                continue;
            }

            touched += 1;
            if removes && end_ms == series.chunk.newest_ts() {
                emptied.push(Slot(slot));
            } else {
                self.tombstones.entry(series.series).or_default().insert(range);
            }
        }

        self.remove_all(&emptied, shared);
        // Traces have no labels to match, and must not keep deleted samples from being written again.
        self.releases.retain_traces(|trace| trace.is_total || trace.ts < command.range.start_ms);
        touched
    }

    /// Returns whether removed series occupy so much memory that the head should be rebuilt.
    pub(crate) fn needs_rebuild(&self) -> bool {
        let (live, held) = self.pool.bytes();
        const POOL_SLACK_BYTES: usize = 1 << 20;
        self.index.is_mostly_dead() || held > live + POOL_SLACK_BYTES
    }
}

//! Start timestamps in a head. They are stored outside the series table because few samples have one. The start
//! timestamps of full chunks are in the chunk files.

use std::collections::{BTreeMap, HashMap};

use pharos_model::TimestampMs;

use crate::index::Slot;
use crate::start_timestamps::StartTimestampColumn;

/// Start timestamps, keyed by sample timestamp.
pub(super) type OutOfOrderStartTimestamps = BTreeMap<TimestampMs, TimestampMs>;

/// The start timestamps of the samples that are not yet in a full chunk.
#[derive(Debug, Default)]
pub(super) struct HeadStartTimestamps {
    /// Whether the head has ever stored a start timestamp, in which case its full chunks may have some.
    pub(super) any: bool,
    /// The column of each open chunk. It is shorter than the chunk if the newest samples have no start timestamp.
    pub(super) open: HashMap<Slot, StartTimestampColumn>,
    /// The start timestamps of buffered out-of-order samples.
    pub(super) out_of_order: HashMap<Slot, OutOfOrderStartTimestamps>,
}

impl HeadStartTimestamps {
    /// Records the start timestamp of the newest sample, which is at position `before` in its chunk.
    pub(super) fn record(&mut self, slot: Slot, before: usize, start: TimestampMs) {
        self.any = true;
        let column = self.open.entry(slot).or_default();
        column.pad(before);
        column.push(start);
    }

    pub(super) fn record_out_of_order(&mut self, slot: Slot, ts: TimestampMs, start: TimestampMs) {
        self.any = true;
        self.out_of_order.entry(slot).or_default().insert(ts, start);
    }

    /// Removes and encodes the start timestamps of an open chunk of `count` samples that is being cut.
    pub(super) fn cut(&mut self, slot: Slot, count: u8) -> Vec<u8> {
        if self.open.is_empty() {
            return Vec::new();
        }
        self.open.remove(&slot).map_or_else(Vec::new, |column| column.into_bytes(count.into()))
    }

    /// Removes and encodes the start timestamps of an out-of-order chunk whose samples are at `times`.
    pub(super) fn cut_out_of_order(&mut self, slot: Slot, times: &[TimestampMs]) -> Vec<u8> {
        let Some(waiting) = self.out_of_order.get_mut(&slot) else { return Vec::new() };
        let mut column = StartTimestampColumn::default();
        for (at, ts) in times.iter().enumerate() {
            if let Some(start) = waiting.remove(ts) {
                column.pad(at);
                column.push(start);
            }
        }
        if waiting.is_empty() {
            self.out_of_order.remove(&slot);
        }
        column.into_bytes(times.len())
    }

    /// Returns the start timestamp of the newest sample in an open chunk of `count` samples, or 0 if it is unknown.
    pub(super) fn newest(&self, slot: Slot, count: u8) -> TimestampMs {
        self.open.get(&slot).filter(|column| column.len() == usize::from(count)).map_or(0, StartTimestampColumn::last)
    }

    /// Drops the start timestamps of buffered out-of-order samples before `until_ms`.
    pub(super) fn drop_out_of_order_before(&mut self, until_ms: TimestampMs) {
        self.out_of_order.retain(|_, waiting| {
            *waiting = waiting.split_off(&until_ms);
            !waiting.is_empty()
        });
    }

    pub(super) fn remove(&mut self, slot: Slot) {
        self.open.remove(&slot);
        self.out_of_order.remove(&slot);
    }
}

//! Remembers which deltas each series has counted, so that a retry can be told from a delta that is merely late.
//!
//! The limits are part of the format of append records (`docs/format/append-record.md`). Changing one needs a new kind
//! of record, because replicas of two releases would count different deltas.
//!
//! Invariant: every delta that a series has counted is either listed, or no later than its `forgotten_until_ms`.

use std::collections::HashMap;

use pharos_append::DeltaOrigin;
use pharos_model::TimestampMs;

use super::delta_copies::{Overlap, overlap, reaches_back_to, tolerance_ms};
use crate::index::Slot;

/// The number of IDs that the series of a head share equally, and the bounds on the share of one.
const HEAD_IDS: usize = 32_768;
const SERIES_IDS_MIN: usize = 32;
const SERIES_IDS_MAX: usize = 1_024;
/// An ID is forgotten once its series has a delta that is this much newer.
const AGE_MAX_MS: i64 = 3_600_000;

/// The timestamp and the ID of a delta.
pub(super) type DeltaKey = (TimestampMs, u64);

/// The IDs of all series of a head that have had a delta with an ID.
#[derive(Debug, Default)]
pub(super) struct DeltaIds {
    by_series: HashMap<Slot, CountedDeltas>,
    /// The total capacity of the lists.
    capacity: usize,
}

/// The deltas that one series has counted most recently.
#[derive(Debug)]
pub(super) struct CountedDeltas {
    /// Ascending.
    pub(super) keys: Vec<DeltaKey>,
    pub(super) forgotten_until_ms: TimestampMs,
    /// The newest timestamp of the series after its last delta with an ID.
    pub(super) stored_until_ms: TimestampMs,
}

impl DeltaIds {
    pub(super) fn is_empty(&self) -> bool {
        self.by_series.is_empty()
    }

    pub(super) fn has(&self, slot: Slot) -> bool {
        self.by_series.contains_key(&slot)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Slot, &CountedDeltas)> {
        self.by_series.iter()
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        self.by_series.capacity() * size_of::<(Slot, CountedDeltas)>() + self.capacity * size_of::<DeltaKey>()
    }

    pub(super) fn take(&mut self, slot: Slot) -> Option<CountedDeltas> {
        self.by_series.remove(&slot).inspect(|counted| self.capacity -= counted.keys.capacity())
    }

    pub(super) fn insert(&mut self, slot: Slot, counted: CountedDeltas) {
        self.take(slot);
        self.capacity += counted.keys.capacity();
        self.by_series.insert(slot, counted);
    }

    /// Takes out the IDs of a series whose newest sample is at `newest_ms`, to count more deltas.
    pub(super) fn open(&mut self, slot: Slot, newest_ms: TimestampMs) -> CountedDeltas {
        let mut counted = self.take(slot).unwrap_or(CountedDeltas {
            keys: Vec::new(),
            forgotten_until_ms: TimestampMs::MIN,
            stored_until_ms: TimestampMs::MIN,
        });
        // Totals that a restore or an older release has written include deltas whose IDs are unknown.
        if counted.stored_until_ms != newest_ms {
            counted.forgotten_until_ms = counted.forgotten_until_ms.max(newest_ms);
        }
        counted
    }

    /// Puts back what [`Self::open`] has returned, without the IDs beyond the limits.
    pub(super) fn close(&mut self, slot: Slot, mut counted: CountedDeltas, newest_ms: TimestampMs) {
        let share = (HEAD_IDS / (self.by_series.len() + 1)).clamp(SERIES_IDS_MIN, SERIES_IDS_MAX);
        let expired_ms = counted.keys.last().map_or(TimestampMs::MIN, |(ts, _)| ts.saturating_sub(AGE_MAX_MS));
        let expired = counted.keys.partition_point(|(ts, _)| *ts <= expired_ms);
        let excess = expired.max(counted.keys.len().saturating_sub(share));
        if let Some((ts, _)) = counted.keys.drain(..excess).next_back() {
            counted.forgotten_until_ms = counted.forgotten_until_ms.max(ts);
        }
        counted.keys.shrink_to(counted.keys.len() + 1);
        counted.stored_until_ms = newest_ms;
        self.insert(slot, counted);
    }
}

impl CountedDeltas {
    /// Returns whether a delta has been counted, also as the copy of another source, or `None` if that cannot be known.
    pub(super) fn contains(&self, key: DeltaKey) -> Option<bool> {
        if self.keys.binary_search(&key).is_ok() {
            return Some(true);
        }
        let (ts, id) = key;
        let Some(origin) = DeltaOrigin::of(id) else { return (ts > self.forgotten_until_ms).then_some(false) };
        match overlap(&self.keys, ts, origin) {
            Overlap::Whole => Some(true),
            // The next delta of the elected server may cover the rest.
            Overlap::Part if origin.is_standby() && self.keys.last().is_some_and(|last| last.0 < ts) => Some(false),
            Overlap::Part => None,
            Overlap::Nothing => self.follows_forgotten(ts, origin).then_some(false),
        }
    }

    /// Returns whether a delta of an HA pair is after the forgotten deltas, which any server may have sent.
    fn follows_forgotten(&self, ts: TimestampMs, origin: DeltaOrigin) -> bool {
        let until_ms = self.forgotten_until_ms;
        let reaches_back = |&(other_ms, id): &DeltaKey| {
            other_ms > until_ms && DeltaOrigin::of(id).is_some_and(|other| reaches_back_to(until_ms, other_ms, other))
        };
        // If a counted delta reaches back too, the deltas of this series overlap anyway, and only their timestamps count.
        ts.saturating_sub(tolerance_ms(origin)) > until_ms
            && (!reaches_back_to(until_ms, ts, origin) || self.keys.iter().any(reaches_back))
    }

    pub(super) fn insert(&mut self, key: DeltaKey) {
        self.keys.insert(self.keys.partition_point(|other| *other < key), key);
    }
}

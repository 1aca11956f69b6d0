//! Partial aggregation of samples by labels and time bucket.
//!
//! Invariant: a summary covers samples of one bucket only. A bucket may have several summaries.

use datafusion::common::Result;
use datafusion::execution::memory_pool::MemoryReservation;
use hashbrown::HashMap;
use pharos_model::TimestampMs;
use pharos_model::sample::is_stale;

use crate::functions::kahan::KahanSum;
use crate::source::SeriesSamples;
use crate::wire::{wire_enum, wire_struct};

/// Summaries are passed on once they take this many bytes.
const SUMMARIES_BYTES_MAX: usize = 16 << 20;
/// The memory of a summary, with its entry in the index and the spare capacity of both.
const SUMMARY_BYTES: usize = 2 * size_of::<Summary>();
/// Memory is reserved in steps of this size.
const RESERVATION_BYTES: usize = 64 << 10;

/// The division of time into buckets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Buckets {
    Single,
    /// Buckets of this many milliseconds, starting at the Unix epoch.
    Every(i64),
}

/// The aggregates of some samples.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Summary {
    pub first_ms: TimestampMs,
    pub last_ms: TimestampMs,
    pub histograms: i64,
    /// The number of floats. Without any, the remaining fields have no meaning.
    pub floats: i64,
    pub sum: KahanSum,
    /// The [`order_key`]s of the extremes.
    pub min_key: i64,
    pub max_key: i64,
}

wire_enum!(Buckets { 0 = Single, 1 = Every(width_ms) });
wire_struct!(Summary { first_ms, last_ms, histograms, floats, sum, min_key, max_key });
wire_struct!(KahanSum { sum, lost });

/// Gives all NaNs the same bits. DataFusion compares bits, and would sort a NaN with a sign below all numbers.
pub(crate) fn one_nan(value: f64) -> f64 {
    if value.is_nan() { f64::NAN.abs() } else { value }
}

/// Maps a float to an integer of the same order. NaN is the largest value, as in PostgreSQL and DuckDB.
pub(crate) fn order_key(value: f64) -> i64 {
    flip_negative(one_nan(value).to_bits() as i64)
}

pub(crate) fn value_of_key(key: i64) -> f64 {
    f64::from_bits(flip_negative(key) as u64)
}

fn flip_negative(bits: i64) -> i64 {
    bits ^ ((bits >> 63) & i64::MAX)
}

impl Buckets {
    /// Returns the last millisecond of the bucket that contains `ts`.
    fn end_of(self, ts: TimestampMs) -> TimestampMs {
        match self {
            Self::Every(width_ms @ 1..) => ts.saturating_add(width_ms - 1 - ts.rem_euclid(width_ms)),
            _ => TimestampMs::MAX,
        }
    }
}

impl Summary {
    const EMPTY: Self = Self {
        first_ms: TimestampMs::MAX,
        last_ms: TimestampMs::MIN,
        histograms: 0,
        floats: 0,
        sum: KahanSum { sum: 0.0, lost: 0.0 },
        min_key: i64::MAX,
        max_key: i64::MIN,
    };

    /// Adds floats up to `end_ms` or to the next staleness marker, and returns their number. There must be one.
    fn add_floats(&mut self, ts: &[TimestampMs], values: &[f64], end_ms: TimestampMs) -> usize {
        let mut sum = self.sum;
        let mut min_key = self.min_key;
        let mut max_key = self.max_key;
        let mut count = 0;
        for (_, &value) in ts.iter().zip(values).take_while(|(ts, value)| **ts <= end_ms && !is_stale(**value)) {
            let key = order_key(value);
            (min_key, max_key) = (min_key.min(key), max_key.max(key));
            sum.add(value);
            count += 1;
        }
        *self = Self { sum, min_key, max_key, floats: self.floats + count as i64, ..*self };
        self.cover(ts[0], ts[count - 1]);
        count
    }

    fn cover(&mut self, first_ms: TimestampMs, last_ms: TimestampMs) {
        self.first_ms = self.first_ms.min(first_ms);
        self.last_ms = self.last_ms.max(last_ms);
    }
}

/// The summaries of one label set.
#[derive(Default)]
struct Group {
    /// Each summary with the end of its bucket.
    list: Vec<(TimestampMs, Summary)>,
    by_end: HashMap<TimestampMs, usize>,
    /// The position after the latest lookup. Series mostly visit the same buckets in order, which then needs no hashing.
    next: usize,
}

impl Group {
    fn bucket(&mut self, ts: TimestampMs, buckets: Buckets) -> &mut (TimestampMs, Summary) {
        let end_ms = buckets.end_of(ts);
        if self.list.get(self.next).is_none_or(|(known, _)| *known != end_ms) {
            self.next = *self.by_end.entry(end_ms).or_insert(self.list.len());
            if self.next == self.list.len() {
                self.list.push((end_ms, Summary::EMPTY));
            }
        }
        self.next += 1;
        &mut self.list[self.next - 1]
    }
}

/// The summaries that a scan has not passed on yet.
pub(super) struct Summaries {
    buckets: Buckets,
    groups: HashMap<Vec<u8>, Group>,
    bytes: usize,
    memory: MemoryReservation,
}

impl Summaries {
    pub(super) fn new(buckets: Buckets, memory: MemoryReservation) -> Self {
        Self { buckets, groups: HashMap::new(), bytes: 0, memory }
    }

    pub(super) fn add(&mut self, labels: &[u8], samples: &SeriesSamples<'_>) -> Result<()> {
        if !self.groups.contains_key(labels) {
            self.groups.insert(labels.to_vec(), Group::default());
            self.bytes += labels.len() + size_of::<Group>() + 2 * SUMMARY_BYTES;
        }

        let group = self.groups.get_mut(labels).expect("the group was just added");
        let before = group.list.len();
        let ts = samples.floats.ts;
        let values = samples.floats.values;
        let mut at = 0;
        while at < ts.len() {
            if is_stale(values[at]) {
                at += 1;
                continue;
            }
            let (end_ms, summary) = group.bucket(ts[at], self.buckets);
            at += summary.add_floats(&ts[at..], &values[at..], *end_ms);
        }

        for (_, &ts) in samples.histograms.ts.iter().enumerate().filter(|(at, _)| !samples.histograms.is_stale(*at)) {
            let (_, summary) = group.bucket(ts, self.buckets);
            summary.histograms += 1;
            summary.cover(ts, ts);
        }

        self.bytes += (group.list.len() - before) * SUMMARY_BYTES;
        if self.bytes > self.memory.size() { self.memory.try_resize(self.bytes + RESERVATION_BYTES) } else { Ok(()) }
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= SUMMARIES_BYTES_MAX
    }

    /// Removes all summaries, and returns them with their labels.
    pub(super) fn take(&mut self) -> Vec<(Vec<u8>, Vec<Summary>)> {
        self.bytes = 0;
        let summaries = |group: Group| group.list.into_iter().map(|(_, summary)| summary).collect();
        self.groups.drain().map(|(labels, group)| (labels, summaries(group))).collect()
    }
}

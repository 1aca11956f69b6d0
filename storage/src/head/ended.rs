//! Tracks which series have ended: by a staleness marker, or because their samples have stopped arriving.
//!
//! Markers are replicated state, so applying a record may depend on them. Silence is measured by this replica's clock.
//! It does not depend on timestamps, so a sender that lags or backfills is not silent. Only a sample whose arrival the
//! replica has missed, as after a restart or a move, is taken to have arrived at its timestamp.

use pharos_model::sample::STALE_NAN_BITS;
use pharos_model::{LabelSet, TimestampMs};
use roaring::RoaringBitmap;

use super::Head;
use super::refs::SeriesRefTable;
use crate::index::Slot;
use crate::record::SeriesRef;

/// A series is silent after two of its intervals and this much more.
const SILENCE_EXTRA_S: u16 = 30;
/// A series whose interval is unknown is silent after this time.
const SILENCE_DEFAULT_S: u16 = 300;
/// A series is overdue after its interval and more than this. The clock has whole seconds and is set once a second, so
/// the series is then at least two seconds late. The memory guard cannot have caused that in the first moments of a hold.
const OVERDUE_EXTRA_S: u16 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Activity {
    /// This process has not seen the last sample arrive.
    Unknown,
    /// The last sample arrived at `at_s`, in seconds of a clock that wraps. An interval of 0 is unknown.
    Seen {
        at_s: u16,
        interval_s: u8,
    },
    Silent,
    /// The newest sample is a staleness marker.
    Marker,
}

#[derive(Debug, Default)]
pub(super) struct EndedSeries {
    /// `None` while the samples that are applied have arrived at an unknown time, as during a replay.
    now_s: Option<u16>,
    swept_at_s: Option<u16>,
    /// Whether a sweep has judged all series that were restored or replayed.
    is_judged: bool,
    markers: RoaringBitmap,
    silent: RoaringBitmap,
    overdue: u64,
    awaited: u64,
}

/// The series of a head, by whether they have ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EndedCounts {
    pub series: u64,
    pub markers: u64,
    pub silent: u64,
    /// The series that had missed a sample at the last sweep, but were not silent yet.
    pub overdue: u64,
    /// The overdue series, and those whose next sample was still awaited.
    pub awaited: u64,
}

impl EndedCounts {
    pub fn ended(self) -> u64 {
        self.markers + self.silent
    }
}

/// What a replica knows about the arrival of samples, while its head is rebuilt.
#[derive(Debug)]
pub(crate) struct Arrivals(Vec<(SeriesRef, Activity)>);

impl Head {
    /// Sets the time at which the next samples arrive.
    pub(crate) fn set_clock(&mut self, now_s: Option<u16>) {
        self.ended.now_s = now_s;
    }

    /// Records that a sample has arrived, whether or not it will be stored.
    #[inline]
    pub(super) fn note_arrival(&mut self, slot: Slot, ts: TimestampMs) {
        let Some(now_s) = self.ended.now_s else { return self.forget_arrival(slot) };
        let series = &mut self.series[slot.0 as usize];
        let by_arrival_s = match series.activity {
            Activity::Seen { at_s, .. } if at_s == now_s => return,
            // The previous interval fades slowly, so that one retry does not make the series look fast.
            Activity::Seen { at_s, interval_s } => now_s.wrapping_sub(at_s).max(u16::from(interval_s / 2)),
            Activity::Unknown => 0,
            Activity::Silent => {
                self.ended.silent.remove(slot.0);
                u8::MAX.into()
            }
            Activity::Marker => return,
        };
        let newest_ts = series.chunk.newest_ts();
        let by_timestamp_s = ts.saturating_sub(newest_ts) / 1_000;
        let interval_s = match newest_ts {
            // The time between the creation of a series and its first sample says nothing about its interval.
            TimestampMs::MIN => 0,
            _ => u8::try_from(by_timestamp_s.max(by_arrival_s.into())).unwrap_or(u8::MAX),
        };
        series.activity = Activity::Seen { at_s: now_s, interval_s };
    }

    #[cold]
    fn forget_arrival(&mut self, slot: Slot) {
        self.ended.is_judged = false;
        if self.series[slot.0 as usize].activity != Activity::Marker {
            self.set_activity(slot, Activity::Unknown);
        }
    }

    /// Records the bits of a series' new newest sample, or of its sum if it is a histogram.
    #[inline]
    pub(super) fn note_newest(&mut self, slot: Slot, bits: u64) {
        if bits == STALE_NAN_BITS {
            self.set_activity(slot, Activity::Marker);
        } else if self.series[slot.0 as usize].activity == Activity::Marker {
            let seen = self.ended.now_s.map(|at_s| Activity::Seen { at_s, interval_s: 0 });
            self.set_activity(slot, seen.unwrap_or(Activity::Unknown));
        }
    }

    pub(super) fn set_activity(&mut self, slot: Slot, activity: Activity) {
        match std::mem::replace(&mut self.series[slot.0 as usize].activity, activity) {
            Activity::Marker => _ = self.ended.markers.remove(slot.0),
            Activity::Silent => _ = self.ended.silent.remove(slot.0),
            Activity::Unknown | Activity::Seen { .. } => {}
        }
        match activity {
            Activity::Marker => _ = self.ended.markers.insert(slot.0),
            Activity::Silent => _ = self.ended.silent.insert(slot.0),
            Activity::Unknown | Activity::Seen { .. } => {}
        }
    }

    /// Returns whether the counts may include series that ended before a restart or a move.
    pub(crate) fn lacks_sweep(&self, now_s: u16) -> bool {
        !self.ended.is_judged && self.ended.swept_at_s != Some(now_s)
    }

    /// Finds the series that have become silent, and counts those that are overdue. A series with a known interval is
    /// also awaited if it has had no sample in the last `awaited_s` seconds.
    pub(crate) fn sweep(&mut self, now_s: u16, now_ms: TimestampMs, awaited_s: u16) {
        let mut silent = Vec::new();
        let mut overdue = 0;
        let mut awaited = 0;
        for slot in self.index.live_slots() {
            match self.series[slot as usize].activity {
                Activity::Unknown if self.was_silent(Slot(slot), now_ms) => silent.push(Slot(slot)),
                Activity::Unknown => {
                    self.series[slot as usize].activity = Activity::Seen { at_s: now_s, interval_s: 0 }
                }
                Activity::Seen { at_s, interval_s } => {
                    let idle_s = now_s.wrapping_sub(at_s);
                    let interval_s = u16::from(interval_s);
                    let is_overdue = interval_s > 0 && idle_s > interval_s + OVERDUE_EXTRA_S;
                    let is_awaited = is_overdue || (interval_s > 0 && idle_s >= awaited_s);

                    if idle_s >= silence_s(interval_s) && self.can_release(Slot(slot)) {
                        silent.push(Slot(slot));
                    } else if is_awaited && self.can_release(Slot(slot)) {
                        overdue += u64::from(is_overdue);
                        awaited += 1;
                    }
                }
                Activity::Silent | Activity::Marker => {}
            }
        }

        silent.into_iter().for_each(|slot| self.set_activity(slot, Activity::Silent));
        (self.ended.overdue, self.ended.awaited) = (overdue, awaited);
        self.ended.swept_at_s = Some(now_s);
        self.ended.is_judged = true;
    }

    /// Returns whether a series would be silent if its samples had arrived at their timestamps.
    fn was_silent(&self, slot: Slot, now_ms: TimestampMs) -> bool {
        let chunk = &self.series[slot.0 as usize].chunk;
        let newest_ts = chunk.newest_ts();
        let interval_ms = chunk.previous_ts().map_or(0, |ts| newest_ts.abs_diff(ts));
        let interval_s = u8::try_from(interval_ms.div_ceil(1_000)).unwrap_or(u8::MAX);
        let silence_ms = i64::from(silence_s(interval_s.into())) * 1_000;
        newest_ts != TimestampMs::MIN && now_ms.saturating_sub(newest_ts) >= silence_ms && self.can_release(slot)
    }

    /// Returns false for a total of delta histograms that may continue, because nothing else could keep that total.
    pub(super) fn can_release(&self, slot: Slot) -> bool {
        let is_total = self.histograms.contains_key(&slot) && self.delta_ids.has(slot);
        !is_total || self.series[slot.0 as usize].activity == Activity::Marker
    }

    pub(crate) fn ended_counts(&self) -> EndedCounts {
        let EndedSeries { markers, silent, overdue, awaited, .. } = &self.ended;
        let series = self.index.len() as u64;
        EndedCounts { series, markers: markers.len(), silent: silent.len(), overdue: *overdue, awaited: *awaited }
    }

    /// Returns the number of series of a metric that have not ended.
    pub(crate) fn active_series_of(&self, metric: &str) -> u64 {
        let ended = |slots: &RoaringBitmap| self.index.series_of_metric_among(metric, slots);
        self.index.series_of_metric(metric) - ended(&self.ended.markers) - ended(&self.ended.silent)
    }

    /// Returns about `max` evenly spaced series among those that have not ended, and for how many each of them stands.
    pub(crate) fn sample_of_active_series(&self, max: u64) -> (Vec<LabelSet>, u64) {
        let active = self.index.live_slots() - &self.ended.markers - &self.ended.silent;
        let step = active.len().div_ceil(max).max(1);
        let mut bytes = Vec::new();
        let labels = |slot: u32| {
            bytes.clear();
            self.index.copy_labels(Slot(slot), &mut bytes);
            LabelSet::from_canonical_trusted(&bytes)
        };
        (active.iter().step_by(step as usize).map(labels).collect(), step)
    }

    pub(crate) fn ended_series(&self) -> impl Iterator<Item = SeriesRef> {
        self.ended.markers.iter().chain(&self.ended.silent).map(|slot| self.series_at(Slot(slot)))
    }

    pub(crate) fn arrivals(&self) -> Arrivals {
        let series = self.index.live_slots().iter().map(|slot| &self.series[slot as usize]);
        Arrivals(series.map(|series| (series.series, series.activity)).collect())
    }

    pub(crate) fn restore_arrivals(&mut self, Arrivals(arrivals): Arrivals, refs: &SeriesRefTable) {
        for (series, activity) in arrivals {
            let slot = refs.resolve(self.head_number, series).expect("a rebuilt head has the same series");
            self.set_activity(slot, activity);
        }
    }
}

/// Returns the time without a sample after which a series is silent. An interval of 0 is unknown.
fn silence_s(interval_s: u16) -> u16 {
    if interval_s == 0 { SILENCE_DEFAULT_S } else { 2 * interval_s + SILENCE_EXTRA_S }
}

//! Recognizes counters, and decides whether one replica can continue the counter of another.
//!
//! Replicas that scrape the same target agree. They do not if each scrapes itself, or records a rule of its own counts.

use pharos_model::{Sample, TimestampMs};

use super::track::{Chosen, Replica, Track, Window, summarize};

/// A series without the name of a counter is one if it rises this often, and ten times as often as it falls.
const RISES_MIN: usize = 5;
const RISES_PER_FALL_MIN: usize = 10;
/// A series with such a name is a gauge if it falls this often, and for every fourth rise.
const GAUGE_FALLS_MIN: usize = 3;
const GAUGE_RISES_PER_FALL_MAX: usize = 4;
/// Where no replica has seen a time, a counter may have grown by this multiple of its highest rate.
const PEAK_FACTOR: f64 = 2.0;
const UNSEEN_MIN_MS: i64 = 60_000;
/// The number of common windows before a time, and after it, in which two replicas are compared.
const COMPARED_WINDOWS: usize = 3;
/// The resolution at which raw samples are compared.
const COMPARED_MS: i64 = 300_000;
/// The relative error of sums of floats.
const ROUNDING: f64 = 1e-9;

/// How a series moves, in all replicas together.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Trend {
    rises: usize,
    falls: usize,
    peak_per_ms: f64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Counter {
    pub trend: Trend,
    pub tail: Option<Tail>,
}

/// The end of a counter in one slice, which the next slice has to continue.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tail {
    pub(super) replica: u64,
    last: Sample,
    peak_per_ms: f64,
    /// Whether another replica is known to have other values.
    is_disputed: bool,
}

/// Whether two replicas agree in each window that both have, by the start of the window.
#[derive(Debug)]
pub(super) struct Agreement(Vec<(TimestampMs, bool)>);

impl Trend {
    pub(super) fn of_tracks<'a>(tracks: impl Iterator<Item = &'a Track>) -> Self {
        let mut trend = Self::default();
        for track in tracks {
            for pair in track.samples.windows(2) {
                trend.add(pair[0].value, pair[1].value, pair[1].ts - pair[0].ts);
            }
            for window in &track.windows {
                trend.rises += usize::from(window.min < window.max);
            }
            for pair in track.windows.windows(2) {
                // The windows of a gauge overlap in their values, even if their maxima rise.
                let next = if pair[1].min < pair[0].max { pair[1].min } else { pair[1].max };
                trend.add(pair[0].max, next, pair[1].span.end_ms - pair[0].span.end_ms);
            }
        }
        trend
    }

    pub(super) fn is_counter(&self, is_declared: bool) -> bool {
        if is_declared {
            self.falls < GAUGE_FALLS_MIN || self.falls * GAUGE_RISES_PER_FALL_MAX < self.rises
        } else {
            self.rises >= RISES_MIN.max(self.falls * RISES_PER_FALL_MIN)
        }
    }

    fn add(&mut self, before: f64, after: f64, elapsed_ms: i64) {
        if after < before {
            self.falls += 1;
        } else if after > before {
            self.rises += 1;
            self.peak_per_ms = self.peak_per_ms.max((after - before) / elapsed_ms as f64);
        }
    }
}

impl Counter {
    /// Returns whether `after` of one replica may follow `before` of another. The evidence is the one of their `tracks`
    /// that has samples closest around both.
    pub(super) fn may_switch(&self, before: Sample, after: Sample, tracks: [&[Sample]; 2]) -> bool {
        let witnesses = tracks.into_iter().filter_map(|samples| around(samples, before.ts, after.ts));
        let Some(witness) = witnesses.min_by_key(|samples| samples[samples.len() - 1].ts - samples[0].ts) else {
            return self.is_plausible(before, after);
        };

        let has_reset = witness.windows(2).any(|pair| pair[1].value < pair[0].value);
        let seen: f64 = witness.windows(2).map(|pair| increase(pair[0], pair[1])).sum();
        let falls = after.value < before.value && !has_reset;
        let jumps = increase(before, after) > seen + after.value.abs() * ROUNDING;
        !falls && !jumps
    }

    /// Returns whether the slice may begin with this sample of a replica.
    pub(super) fn may_begin(&self, replica: u64, first: Sample) -> bool {
        self.tail
            .is_none_or(|tail| tail.replica == replica || (!tail.is_disputed && self.is_plausible(tail.last, first)))
    }

    /// Returns whether the counter can have got from `before` to `after` while no replica saw it.
    pub(super) fn is_plausible(&self, before: Sample, after: Sample) -> bool {
        let peak_per_ms = self.peak_per_ms();
        let is_idle = peak_per_ms == 0.0 && after.value >= before.value;
        let elapsed_ms = (after.ts - before.ts).max(UNSEEN_MIN_MS);
        let jumps = increase(before, after) > PEAK_FACTOR * peak_per_ms * elapsed_ms as f64;
        is_idle || !jumps
    }

    /// Compares windows of the same resolution. Two agree if the values of one are within those of the other, give or take
    /// two scrapes.
    pub(super) fn agreement(&self, ours: &[Window], theirs: &[Window]) -> Agreement {
        let usual = ours.iter().chain(theirs).map(|window| window.count).max().unwrap_or(0);
        let compare = |ours: &Window| {
            let theirs = &theirs[theirs.binary_search_by_key(&ours.span, |window| window.span).ok()?];
            let at_peak = self.trend.peak_per_ms * (ours.span.end_ms - ours.span.start_ms) as f64;
            let growth = at_peak.max(ours.max - ours.min).max(theirs.max - theirs.min);
            let slack = 2.0 * growth / f64::from(ours.count.max(theirs.count)) + ours.max.abs() * ROUNDING;
            let exceeds =
                |inner: &Window, outer: &Window| inner.min < outer.min - slack || inner.max > outer.max + slack;
            let agrees = !exceeds(ours, theirs) || !exceeds(theirs, ours);
            // Two incomplete windows may have samples of different times.
            let is_complete = ours.count.max(theirs.count) >= usual.saturating_sub(1);
            (agrees || is_complete).then_some((ours.span.start_ms, agrees))
        };
        Agreement(ours.iter().filter_map(compare).collect())
    }

    /// Returns how the member `at` ends with this choice.
    pub(super) fn next_tail(&self, replicas: &[Replica], at: usize, chosen: &Chosen) -> Option<Tail> {
        let ends = replicas.iter().zip(&chosen.kept).filter_map(|(replica, kept)| {
            let Track { samples, windows, .. } = &replica.tracks[at];
            let sample = samples.iter().rfind(|sample| kept.contains(sample.ts)).copied();
            let window = windows.iter().rfind(|window| kept.contains(window.span.start_ms));
            Some((replica, sample.or(window.map(|window| window.last_sample(windows)))?))
        });
        let Some((owner, last)) = ends.max_by_key(|(_, last)| last.ts) else {
            let is_refused = chosen.left.iter().any(|left| !left.is_empty());
            return self.tail.map(|tail| Tail { is_disputed: tail.is_disputed || is_refused, ..tail });
        };

        let disagrees = |other: &Replica| {
            let resolution_ms = COMPARED_MS.max(owner.resolution_ms).max(other.resolution_ms);
            let [ours, theirs] = [owner, other].map(|replica| last_windows(&replica.tracks[at], resolution_ms));
            self.agreement(&ours, &theirs).near(TimestampMs::MAX) == Some(false)
        };
        let is_disputed = chosen.left.iter().any(|left| left.iter().any(|span| span.end_ms > last.ts))
            || replicas.iter().filter(|other| other.id != owner.id).any(disagrees);
        Some(Tail { replica: owner.id, last, peak_per_ms: self.peak_per_ms(), is_disputed })
    }

    fn peak_per_ms(&self) -> f64 {
        let earlier = self.tail.filter(|_| self.trend.peak_per_ms == 0.0);
        earlier.map_or(self.trend.peak_per_ms, |tail| tail.peak_per_ms)
    }
}

impl Agreement {
    /// Returns whether most windows near a time agree, or `None` if the replicas have none in common.
    pub(super) fn near(&self, ts: TimestampMs) -> Option<bool> {
        let at = self.0.partition_point(|(start_ms, _)| *start_ms < ts);
        let near = &self.0[at.saturating_sub(COMPARED_WINDOWS)..self.0.len().min(at + COMPARED_WINDOWS)];
        (!near.is_empty()).then(|| 2 * near.iter().filter(|(_, agrees)| *agrees).count() >= near.len())
    }
}

/// Returns the increase that `rate` sees between two samples.
fn increase(before: Sample, after: Sample) -> f64 {
    if after.value < before.value { after.value } else { after.value - before.value }
}

/// Returns the samples that enclose a time. One more on each side allows for a recording rule that lags a scrape behind.
fn around(samples: &[Sample], from_ms: TimestampMs, to_ms: TimestampMs) -> Option<&[Sample]> {
    let first = samples.partition_point(|sample| sample.ts <= from_ms).checked_sub(1)?;
    let last = samples.partition_point(|sample| sample.ts < to_ms);
    let width_ms = samples.get(last)?.ts - samples[first].ts;

    // A sample beyond a hole would make any jump look small.
    let reach_ms = width_ms + width_ms / 2;
    let has_earlier = first > 0 && samples[first].ts - samples[first - 1].ts <= reach_ms;
    let has_later = samples.get(last + 1).is_some_and(|next| next.ts - samples[last].ts <= reach_ms);
    Some(&samples[first - usize::from(has_earlier)..=last + usize::from(has_later)])
}

/// Returns the windows of a track, but of raw samples only the last few, to save time.
fn last_windows(track: &Track, resolution_ms: i64) -> Vec<Window> {
    let Some(last) = track.samples.last() else { return track.windows_at(resolution_ms) };
    let from_ms = (last.ts.div_euclid(resolution_ms) - COMPARED_WINDOWS as i64) * resolution_ms;
    let recent = &track.samples[track.samples.partition_point(|sample| sample.ts < from_ms)..];
    summarize(recent.iter().map(Window::from), resolution_ms)
}

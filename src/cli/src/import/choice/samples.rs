//! Fills the holes of raw samples with those of another replica.

use pharos_model::{BlockSpan, Sample, TimestampMs};

use super::counter::Counter;
use super::track::{ALWAYS, Chosen, Replica, within};
use crate::spans::Spans;

/// Queries no longer see a sample after this time, which is the default lookback delta.
const LOOKBACK_MS: i64 = 300_000;
/// The interval that is assumed for a series with a single sample.
const INTERVAL_DEFAULT_MS: i64 = 60_000;
/// The number of spacings from which an interval is estimated.
const SPACINGS_MAX: usize = 31;

#[derive(Debug)]
pub(super) struct SampleChoice<'a> {
    replicas: &'a [Replica],
    counters: &'a [Option<Counter>],
    chosen: Vec<Chosen>,
    /// The replicas that have left a hole.
    refused: Vec<usize>,
}

/// A hole of one series that a replica can fill.
#[derive(Clone, Copy, Debug)]
struct Hole {
    /// The time between the chosen samples.
    gap: BlockSpan,
    /// The time from the first to the last sample that fills it.
    filled: BlockSpan,
}

/// Consecutive samples of a replica, and the chosen samples between which they would be.
#[derive(Debug)]
struct Run<'a> {
    samples: &'a [Sample],
    interval_ms: i64,
    before: Option<Sample>,
    after: Option<Sample>,
}

impl<'a> SampleChoice<'a> {
    pub(super) fn new(replicas: &'a [Replica], counters: &'a [Option<Counter>]) -> Self {
        let none = vec![Spans::default(); replicas.len()];
        let chosen = vec![Chosen { samples: Vec::new(), kept: none.clone(), left: none }; counters.len()];
        Self { replicas, counters, chosen, refused: Vec::new() }
    }

    /// Switches the whole family to a replica where that fills a hole of any member, unless a counter forbids it.
    pub(super) fn fill_from(&mut self, replica: usize) {
        let tracks = &self.replicas[replica].tracks;
        let members = self.chosen.iter().zip(tracks);
        let holes = Vec::from_iter(members.flat_map(|(chosen, track)| fillable(&chosen.samples, &track.samples)));
        let filled: Spans = holes.iter().map(|hole| hole.filled).collect();
        let gaps: Spans = holes.iter().map(|hole| hole.gap).collect();

        let mut accepted: Vec<Vec<Run<'a>>> = tracks.iter().map(|_| Vec::new()).collect();
        // Where the series of a family have different holes, those in one gap become one.
        for gap in gaps.iter() {
            let Some(filled) = Spans::from(gap).within(&filled).joined_to(1).iter().next() else { continue };
            let hole = Hole { gap, filled };
            let members = self.chosen.iter().zip(tracks);
            let all = Vec::from_iter(members.map(|(chosen, track)| runs(&chosen.samples, &track.samples, hole)));
            if all.iter().enumerate().all(|(at, runs)| runs.iter().all(|run| self.fits(at, replica, run))) {
                accepted.iter_mut().zip(all).for_each(|(accepted, runs)| accepted.extend(runs));
            } else if self.refused.last() != Some(&replica) {
                self.refused.push(replica);
            }
        }

        for ((chosen, track), runs) in self.chosen.iter_mut().zip(tracks).zip(accepted) {
            if !runs.is_empty() {
                take(chosen, replica, &track.markers, &runs);
            }
        }
    }

    pub(super) fn finish(mut self) -> Vec<Chosen> {
        for (at, chosen) in self.chosen.iter_mut().enumerate() {
            // A later replica may have filled what an earlier one could not.
            for &replica in &self.refused {
                let samples = &self.replicas[replica].tracks[at].samples;
                chosen.left[replica] = fillable(&chosen.samples, samples).iter().map(|hole| hole.filled).collect();
            }

            // A series that has ended with the previous block has only its staleness marker here.
            if chosen.samples.is_empty() {
                let mut tracks = self.replicas.iter().map(|replica| &replica.tracks[at]);
                if let Some(first) = tracks.position(|track| track.samples.is_empty() && !track.markers.is_empty()) {
                    chosen.kept[first] = ALWAYS.into();
                }
            }
        }
        self.chosen
    }

    /// Returns whether the member `at` can switch to a run of a replica, and back.
    fn fits(&self, at: usize, replica: usize, run: &Run<'_>) -> bool {
        let Some(counter) = &self.counters[at] else { return true };
        let samples_of = |replica: usize| &self.replicas[replica].tracks[at].samples[..];
        let tracks =
            |other: Sample| [samples_of(replica), self.chosen[at].replica_at(other.ts).map_or(&[][..], samples_of)];

        let enters = match run.before {
            Some(before) => counter.may_switch(before, run.first(), tracks(before)),
            None => counter.may_begin(self.replicas[replica].id, run.first()),
        };
        enters && run.after.is_none_or(|after| counter.may_switch(run.last(), after, tracks(after)))
    }
}

impl Run<'_> {
    fn first(&self) -> Sample {
        self.samples[0]
    }

    fn last(&self) -> Sample {
        self.samples[self.samples.len() - 1]
    }

    /// Returns its times, with the staleness marker that ends it, unless another replica continues at once.
    fn span(&self, markers: &[TimestampMs]) -> BlockSpan {
        let last_ms = self.last().ts;
        let marker = markers.get(markers.partition_point(|ts| *ts <= last_ms));
        let is_own = |ts: &&TimestampMs| {
            let ends = |after: Sample| **ts < after.ts && 2 * (after.ts - last_ms) > 3 * self.interval_ms;
            **ts - last_ms <= LOOKBACK_MS.max(2 * self.interval_ms) && self.after.is_none_or(ends)
        };
        BlockSpan::new(self.first().ts, marker.filter(is_own).unwrap_or(&last_ms) + 1)
    }

    /// Returns the times that other replicas give up. Their staleness markers there would hide the run.
    fn claim(&self) -> BlockSpan {
        let start_ms = self.before.map_or(TimestampMs::MIN, |before| before.ts + 1);
        let end_ms = self.after.map_or(TimestampMs::MAX, |after| after.ts);
        BlockSpan::new(start_ms.max(self.first().ts - self.interval_ms), end_ms.min(self.last().ts + self.interval_ms))
    }
}

fn take(chosen: &mut Chosen, replica: usize, markers: &[TimestampMs], runs: &[Run<'_>]) {
    if let ([], [run]) = (&chosen.samples[..], runs) {
        chosen.kept[replica] = ALWAYS.into();
        chosen.samples = run.samples.to_vec();
        return;
    }

    let claimed: Spans = runs.iter().map(Run::claim).collect();
    chosen.kept.iter_mut().for_each(|kept| *kept = kept.without(&claimed));
    chosen.kept[replica] = runs.iter().map(|run| run.span(markers)).collect();
    chosen.samples.retain(|sample| !claimed.contains(sample.ts));
    chosen.samples.extend(runs.iter().flat_map(|run| run.samples));
    chosen.samples.sort_by_key(|sample| sample.ts);
}

/// Returns the holes of the `chosen` samples that the `offered` ones can fill. A hole lacks a whole scrape, and a
/// sample that fills it keeps half an interval from its edges, so that no scrape counts twice.
fn fillable(chosen: &[Sample], offered: &[Sample]) -> Vec<Hole> {
    let hull = |samples: &[Sample]| Some(BlockSpan::new(samples.first()?.ts, samples.last()?.ts + 1));
    if chosen.is_empty() {
        return Vec::from_iter(hull(offered).map(|filled| Hole { gap: ALWAYS, filled }));
    }
    let usual_ms = interval_ms(chosen).unwrap_or(0);

    let mut holes = Vec::new();
    let mut next = 0;
    let mut start = 0;
    while start < offered.len() {
        while next < chosen.len() && chosen[next].ts < offered[start].ts {
            next += 1;
        }
        let before_ms = next.checked_sub(1).map(|at| chosen[at].ts);
        let after_ms = chosen.get(next).map(|sample| sample.ts);
        if after_ms == Some(offered[start].ts) {
            start += 1;
            continue;
        }
        let mut end = start + 1;
        while end < offered.len() && after_ms.is_none_or(|ts| offered[end].ts < ts) {
            end += 1;
        }
        let between = &offered[start..end];
        let with_neighbours = &offered[start.saturating_sub(1)..offered.len().min(end + 1)];
        let gap = BlockSpan::new(before_ms.map_or(ALWAYS.start_ms, |ts| ts + 1), after_ms.unwrap_or(ALWAYS.end_ms));
        start = end;

        // Receivers of one sender have the same timestamps, so whatever one has more is a sample that the other has missed.
        let is_copy = before_ms.is_none_or(|ts| ts == with_neighbours[0].ts)
            && after_ms.is_none_or(|ts| ts == with_neighbours[with_neighbours.len() - 1].ts);
        if is_copy {
            holes.extend(hull(between).map(|filled| Hole { gap, filled }));
            continue;
        }
        let is_hole = |interval_ms: i64| match (before_ms, after_ms) {
            (Some(before_ms), Some(after_ms)) => 2 * (after_ms - before_ms) > 3 * interval_ms,
            (Some(before_ms), None) => between[between.len() - 1].ts - before_ms >= interval_ms,
            (None, _) => chosen[0].ts - between[0].ts >= interval_ms,
        };
        if !is_hole(usual_ms.min(LOOKBACK_MS)) {
            continue;
        }
        // The scrape interval may have changed within the block.
        let local_ms = interval_ms(with_neighbours).unwrap_or(INTERVAL_DEFAULT_MS).min(usual_ms.max(LOOKBACK_MS));
        if is_hole(local_ms) {
            let start_ms = before_ms.map_or(TimestampMs::MIN, |ts| ts + local_ms / 2 + 1);
            let end_ms = after_ms.map_or(TimestampMs::MAX, |ts| ts - local_ms / 2 + 1);
            holes.extend(hull(within(between, BlockSpan { start_ms, end_ms })).map(|filled| Hole { gap, filled }));
        }
    }
    holes
}

/// Returns the `offered` samples in a hole of the family. They replace chosen ones, except where they have a hole too.
fn runs<'a>(chosen: &[Sample], offered: &'a [Sample], hole: Hole) -> Vec<Run<'a>> {
    let inside = within(offered, hole.filled);
    let interval_ms = interval_ms(inside).filter(|_| inside.len() > 3).or_else(|| interval_ms(offered));
    let interval_ms = interval_ms.unwrap_or(INTERVAL_DEFAULT_MS).min(LOOKBACK_MS);
    let margin_ms = interval_ms / 2;

    let is_joined = |a: &Sample, b: &Sample| {
        2 * (b.ts - a.ts) <= 3 * interval_ms
            || within(chosen, BlockSpan { start_ms: a.ts + margin_ms, end_ms: b.ts - margin_ms }).is_empty()
    };
    let run = |samples: &'a [Sample]| {
        // The run also replaces the scrapes next to its ends, unless it is a copy with the same timestamps.
        let reach_ms =
            |ts| if chosen.binary_search_by_key(&ts, |sample| sample.ts).is_ok() { 0 } else { interval_ms - 1 };
        let first_ms = samples[0].ts;
        let last_ms = samples[samples.len() - 1].ts;
        let start_ms = hole.gap.start_ms.max(first_ms - reach_ms(first_ms));
        let end_ms = hole.gap.end_ms.min(last_ms + reach_ms(last_ms) + 1);
        let first = chosen.partition_point(|sample| sample.ts < start_ms);
        let end = chosen.partition_point(|sample| sample.ts < end_ms);
        Run { samples, interval_ms, before: chosen[..first].last().copied(), after: chosen.get(end).copied() }
    };
    inside.chunk_by(is_joined).map(run).collect()
}

/// Returns the median time between two samples.
fn interval_ms(samples: &[Sample]) -> Option<i64> {
    let pairs = samples.windows(2).step_by(samples.len() / SPACINGS_MAX + 1);
    let mut spacings = Vec::from_iter(pairs.map(|pair| pair[1].ts - pair[0].ts));
    spacings.sort_unstable();
    spacings.get(spacings.len().checked_sub(1)? / 2).copied()
}

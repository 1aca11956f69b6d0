//! Fills the holes that raw samples and finer windows have left with the windows of a downsampled block.
//!
//! A window cannot be cut, so it is stored beside the samples that it completes, and a query reads the fuller of the two.
//! Whole hours are taken even of a 5-minute block, because its hourly file may be all that is left later.

use pharos_model::BlockSpan;

use super::counter::Counter;
use super::track::{Chosen, Replica, Track, Window, summarize};
use crate::spans::Spans;

/// Unless the scrape interval divides the window, the counts of two replicas differ by one.
const MISSING_MIN: u32 = 2;
const HOUR_MS: i64 = 3_600_000;

#[derive(Debug)]
pub(super) struct WindowChoice<'a> {
    replicas: &'a [Replica],
    counters: &'a [Option<Counter>],
    chosen: Vec<Chosen>,
    /// What is stored of each member so far.
    stored: Vec<Track>,
    /// The same by hours, of which a query reads only the fullest single source.
    hours: Vec<Track>,
    /// The replicas that have left a hole.
    refused: Vec<usize>,
}

impl<'a> WindowChoice<'a> {
    pub(super) fn new(
        replicas: &'a [Replica],
        counters: &'a [Option<Counter>],
        mut chosen: Vec<Chosen>,
        raw_retained: &Spans,
    ) -> Self {
        let has_windows = replicas.iter().any(|replica| replica.resolution_ms > 0);
        let retained = |chosen: &mut Chosen| {
            let mut samples = if has_windows { std::mem::take(&mut chosen.samples) } else { Vec::new() };
            samples.retain(|sample| raw_retained.contains(sample.ts));
            Track { samples, ..Track::default() }
        };
        let stored: Vec<Track> = chosen.iter_mut().map(retained).collect();
        let hours = stored.iter().map(|raw| Track { windows: raw.windows_at(HOUR_MS), ..Track::default() }).collect();
        Self { replicas, counters, chosen, stored, hours, refused: Vec::new() }
    }

    /// Takes the hours in which a replica has more of any member, unless a counter forbids it.
    pub(super) fn fill_from(&mut self, replica: usize) {
        let Replica { resolution_ms, tracks, .. } = &self.replicas[replica];
        for stored in &mut self.stored {
            *stored = Track { windows: stored.windows_at(*resolution_ms), ..Track::default() };
        }
        let offered_hours = Vec::from_iter(tracks.iter().map(|track| track.windows_at(HOUR_MS)));
        let mut holes: Vec<BlockSpan> = Vec::new();
        for (at, track) in tracks.iter().enumerate() {
            holes.extend(fuller(&self.stored[at].windows, &track.windows).map(|window| window.span));
            holes.extend(fuller(&self.hours[at].windows, &offered_hours[at]).map(|window| window.span));
        }
        let holes = Spans::from_iter(holes).widened(HOUR_MS);

        let misfits: Spans = (0..tracks.len()).flat_map(|at| self.misfits(at, replica, &holes)).collect();
        if !misfits.is_empty() {
            self.refused.push(replica);
        }
        let taken = holes.without(&misfits);
        for ((chosen, stored), track) in self.chosen.iter_mut().zip(&mut self.stored).zip(tracks) {
            stored.windows.extend(track.windows.iter().filter(|window| taken.contains(window.span.start_ms)));
            stored.sort();
            chosen.kept[replica] = taken.clone();
        }
        for (hours, offered) in self.hours.iter_mut().zip(offered_hours) {
            hours.windows.extend(offered.into_iter().filter(|window| taken.contains(window.span.start_ms)));
            hours.sort();
        }
    }

    pub(super) fn finish(mut self) -> Vec<Chosen> {
        for &replica in &self.refused {
            for ((chosen, stored), track) in
                self.chosen.iter_mut().zip(&self.stored).zip(&self.replicas[replica].tracks)
            {
                // A later replica may have filled what this one could not, also at a coarser resolution.
                let Some(resolution_ms) = stored.windows.iter().chain(&track.windows).map(width_ms).max() else {
                    continue;
                };
                let offered = summarize(track.windows.iter().copied(), resolution_ms);
                let left = fuller(&stored.windows, &offered).filter(|window| window.count >= MISSING_MIN);
                chosen.left[replica] = left.map(|window| window.span).collect();
            }
        }
        self.chosen
    }

    /// Returns the holes in which the member `at` cannot switch to a replica, or not back.
    fn misfits(&self, at: usize, replica: usize, holes: &Spans) -> Vec<BlockSpan> {
        let Some(counter) = &self.counters[at] else { return Vec::new() };
        let id = self.replicas[replica].id;
        let stored = &self.stored[at].windows;
        let offered = &self.replicas[replica].tracks[at].windows;
        let mut sources = self.replicas.iter().zip(&self.chosen[at].kept).filter(|(_, kept)| !kept.is_empty());
        let is_alone = sources.all(|(source, _)| source.id == id);
        let agreement = counter.agreement(stored, offered);

        let fits = |hole: BlockSpan| {
            let mut inside = offered.iter().filter(|window| hole.contains(window.span.start_ms));
            let Some(first) = inside.next() else { return true };
            let last = inside.next_back().unwrap_or(first);
            let before = stored.iter().rfind(|window| window.span.start_ms < hole.start_ms);
            let after = stored.iter().find(|window| window.span.start_ms >= hole.end_ms);

            let enters = match before {
                None => counter.may_begin(id, first.first_sample(offered)),
                Some(_) if is_alone => true,
                Some(before) => agreement
                    .near(hole.start_ms)
                    .unwrap_or_else(|| counter.is_plausible(before.last_sample(stored), first.first_sample(offered))),
            };
            let leaves = || {
                agreement.near(hole.end_ms).unwrap_or_else(|| {
                    after
                        .is_none_or(|after| counter.is_plausible(last.last_sample(offered), after.first_sample(stored)))
                })
            };
            enters && (is_alone || leaves())
        };
        holes.iter().filter(|hole| !fits(*hole)).collect()
    }
}

/// Returns the `offered` windows that have samples which the `stored` ones lack.
fn fuller<'w>(stored: &'w [Window], offered: &'w [Window]) -> impl Iterator<Item = &'w Window> {
    offered.iter().filter(|window| match stored.binary_search_by_key(&window.span, |stored| stored.span) {
        Ok(at) => window.count >= stored[at].count.saturating_add(MISSING_MIN),
        Err(_) => true,
    })
}

fn width_ms(window: &Window) -> i64 {
    window.span.end_ms - window.span.start_ms
}

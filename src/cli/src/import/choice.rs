//! Chooses the replica for each time of a family: one series, or all series of a classic histogram or summary.
//!
//! The first replica is taken as it is, and each later one fills the holes that are left. This module reads no file.
//!
//! Invariants: no value changes, the series of a family switch replicas together, and no switch makes a counter fall or
//! jump. The choice for raw samples does not depend on which times are imported.

mod counter;
mod samples;
mod track;
mod windows;

pub(super) use counter::Tail;
pub(super) use track::{ALWAYS, Replica, Track, Window, summarize};

use counter::Trend;
use samples::SampleChoice;
use windows::WindowChoice;

use crate::spans::Spans;

/// What is known of one series of a family besides its samples.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Member {
    /// Whether its name or its type says that it is a counter.
    pub is_declared_counter: bool,
    /// How it ended in the previous slice.
    pub tail: Option<Tail>,
}

/// The result for one series.
#[derive(Clone, Debug, Default)]
pub(super) struct Choice {
    /// The times that are taken from each replica.
    pub kept: Vec<Spans>,
    /// The times that are left as holes although a replica has them, for each replica.
    pub left: Vec<Spans>,
    /// How it ends, if it is a counter.
    pub tail: Option<Tail>,
}

/// Returns the choice for each member. The `replicas` are ordered by resolution, and then by preference. Windows also
/// stand in for raw samples outside of `raw_retained`.
pub(super) fn choose(members: &[Member], replicas: &[Replica], raw_retained: &Spans) -> Vec<Choice> {
    let counters = Vec::from_iter(members.iter().enumerate().map(|(at, member)| {
        let trend = Trend::of_tracks(replicas.iter().map(|replica| &replica.tracks[at]));
        trend.is_counter(member.is_declared_counter).then_some(counter::Counter { trend, tail: member.tail })
    }));
    let order = order(replicas, &counters);
    let (raw, downsampled): (Vec<usize>, Vec<usize>) = order.iter().partition(|at| replicas[**at].resolution_ms == 0);

    let mut samples = SampleChoice::new(replicas, &counters);
    raw.iter().for_each(|at| samples.fill_from(*at));
    let chosen = samples.finish();

    let mut windows = WindowChoice::new(replicas, &counters, chosen, raw_retained);
    downsampled.iter().for_each(|at| windows.fill_from(*at));

    let conclude = |(at, chosen): (usize, track::Chosen)| {
        let tail = counters[at].and_then(|counter| counter.next_tail(replicas, at, &chosen));
        Choice { kept: chosen.kept, left: chosen.left, tail }
    };
    windows.finish().into_iter().enumerate().map(conclude).collect()
}

/// Returns the order of the replicas. The one that a counter ended with goes first if the preferred one cannot follow it.
fn order(replicas: &[Replica], counters: &[Option<counter::Counter>]) -> Vec<usize> {
    let staying = counters.iter().enumerate().find_map(|(at, counter)| {
        let counter = counter.as_ref()?;
        let (id, first) = replicas.iter().find_map(|replica| Some((replica.id, replica.tracks[at].first()?)))?;
        counter.tail.filter(|_| !counter.may_begin(id, first)).map(|tail| tail.replica)
    });

    let mut order = Vec::from_iter(0..replicas.len());
    order.sort_by_key(|at| (replicas[*at].resolution_ms, Some(replicas[*at].id) != staying));
    order
}

#[cfg(test)]
mod tests;

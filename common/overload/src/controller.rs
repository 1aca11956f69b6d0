//! Decides how far queries and pushes are held back. It is pure, and counts time in steps.
//!
//! It holds back nothing unless scrapes or rules are late *and* threads wait for a CPU. The first alone is a slow target
//! or an election, and the second alone is a busy node. The late work may be that of a peer on the same machine.
//!
//! Even then, it holds back a kind of request only while that uses enough of the CPU to make a difference.

#[cfg(test)]
mod tests;

use std::time::Duration;

use crate::deadlines::lateness;
use crate::{CpuUse, Permits};

/// The time between two steps.
pub const STEP: Duration = Duration::from_millis(500);
/// The lateness from which queries are held back.
pub const LATE: f64 = 0.5;
/// The lateness from which pushes are held back too.
const NEARLY_OVERDUE: f64 = 0.8;
/// A kind of request is left alone while it uses at most this part of the node's CPU time.
const SPARED_SHARE: f64 = 0.2;
/// The time constant over which that part is averaged, so that the panels of one dashboard are no flood.
const AVERAGED_OVER: Duration = Duration::from_secs(5);

/// The permits at each level of a [`Ladder`].
const QUERY_PERMITS: [f64; 6] = [4.0, 1.0, 0.5, 0.25, 0.125, 0.0625];
const PUSH_PERMITS: [f64; 5] = [32.0, 8.0, 1.0, 0.25, 0.0625];
/// From this level on, running queries are canceled, because fewer new ones have not been enough.
const CANCELING_LEVEL_MIN: usize = 4;
/// A level rises by one in each step, and falls by one after this many steps that do not need it.
const CALM_STEPS: u32 = 10;

/// A late call makes up for at most this many steps, which is enough to reach the highest level.
const STEPS_AT_ONCE_MAX: u32 = (QUERY_PERMITS.len() + PUSH_PERMITS.len()) as u32;

/// What has happened since the last step.
#[derive(Clone, Copy, Debug)]
pub struct Observation {
    /// See [`Deadlines::take_lateness`](crate::Deadlines::take_lateness).
    pub lateness: f64,
    pub lacks_cpu: bool,
    /// Zero if it was not measured.
    pub used: CpuUse,
    /// Whether a peer on the same machine [needs help](Decision::needs_help).
    pub peer_needs_help: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Decision {
    /// 0 if nothing is held back. The levels of pushes follow those of queries.
    pub level: usize,
    pub queries: Permits,
    pub pushes: Permits,
    /// Whether all running queries but one should be canceled.
    pub cancels_queries: bool,
    /// Whether peers that lack CPU should hold back their queries too. It follows only from this node's own work, so
    /// that nodes cannot keep each other throttled.
    pub needs_help: bool,
}

#[derive(Debug, Default)]
pub struct Controller {
    queries: Ladder,
    pushes: Ladder,
    recent: CpuUse,
}

/// How far one kind of request is held back.
#[derive(Debug, Default)]
struct Ladder {
    level: usize,
    calm_steps: u32,
}

impl Controller {
    /// Makes the steps for the time since the last call. Under a flood, the caller waits for its turn like all other tasks,
    /// and so do the scrapes and evaluations that have yet to begin. Its delay therefore counts as lateness.
    pub fn advance(&mut self, observed: Observation, elapsed: Duration) -> Decision {
        let own_lateness = lateness(elapsed.saturating_sub(STEP), STEP);
        let steps = (elapsed.div_duration_f64(STEP) as u32).clamp(1, STEPS_AT_ONCE_MAX);
        self.recent = self.recent.fade_into((-elapsed.div_duration_f64(AVERAGED_OVER)).exp(), observed.used);

        let lateness = if observed.lacks_cpu { observed.lateness.max(own_lateness) } else { 0.0 };
        let helps_peer = observed.lacks_cpu && observed.peer_needs_help;
        (0..steps).fold(Decision::default(), |_, _| self.step(lateness, helps_peer))
    }

    fn step(&mut self, lateness: f64, helps_peer: bool) -> Decision {
        let spared = SPARED_SHARE * self.recent.total;
        let is_late = lateness >= LATE || helps_peer;
        let holds_queries = self.recent.queries > spared && (is_late || self.pushes.level > 0);
        let holds_pushes = self.recent.pushes > spared && lateness >= NEARLY_OVERDUE;

        // Pushes give up nothing more while queries still can.
        let are_queries_next = holds_queries && self.queries.level < QUERY_PERMITS.len();
        let push_level_max = if are_queries_next { self.pushes.level } else { PUSH_PERMITS.len() };
        self.queries.approach(if holds_queries { QUERY_PERMITS.len() } else { 0 });
        self.pushes.approach(if holds_pushes { push_level_max } else { 0 });

        Decision {
            level: if self.pushes.level > 0 { QUERY_PERMITS.len() + self.pushes.level } else { self.queries.level },
            queries: self.queries.permits(&QUERY_PERMITS),
            pushes: self.pushes.permits(&PUSH_PERMITS),
            cancels_queries: holds_queries && is_late && self.queries.level >= CANCELING_LEVEL_MIN,
            needs_help: lateness >= LATE,
        }
    }
}

impl Ladder {
    fn permits(&self, by_level: &[f64]) -> Permits {
        self.level.checked_sub(1).map(|index| by_level[index])
    }

    fn approach(&mut self, needed: usize) {
        self.calm_steps = if self.level > needed { self.calm_steps + 1 } else { 0 };
        if self.level < needed {
            self.level += 1;
        } else if self.calm_steps >= CALM_STEPS {
            self.level -= 1;
            self.calm_steps = 0;
        }
    }
}

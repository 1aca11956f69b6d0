//! Decides how far queries and pushes are held back. It is pure, and counts time in steps.
//!
//! It holds back nothing unless scrapes or rules are late *and* threads wait for a CPU. The first alone is a slow target
//! or an election, and the second alone is a busy node. The late work may be that of a peer on the same machine.

#[cfg(test)]
mod tests;

use std::time::Duration;

use crate::Permits;
use crate::deadlines::lateness;

/// The time between two steps.
pub const STEP: Duration = Duration::from_millis(500);
/// The lateness from which queries are held back.
pub const LATE: f64 = 0.5;
/// The lateness from which pushes are held back too.
const NEARLY_OVERDUE: f64 = 0.8;
/// Work that is this late has had a whole interval without pushes. Below that, it may be catching up.
const HOPELESS: f64 = NEARLY_OVERDUE + 1.0;

/// The permits of queries at the first levels. They keep the last value while the further levels hold back pushes.
const QUERY_PERMITS: [f64; 6] = [4.0, 1.0, 0.5, 0.25, 0.125, 0.0625];
const PUSH_PERMITS: [f64; 5] = [32.0, 8.0, 1.0, 0.25, 0.0625];
const LEVEL_MAX: usize = QUERY_PERMITS.len() + PUSH_PERMITS.len();
/// From this level on, running queries are canceled, because fewer new ones have not been enough.
const CANCELING_LEVEL_MIN: usize = 4;
/// The level rises by one in each step, and falls by one after this many steps that do not need it.
const CALM_STEPS: u32 = 10;

/// A late call makes up for at most this many steps, which is enough to reach the highest level.
const STEPS_AT_ONCE_MAX: u32 = LEVEL_MAX as u32;

/// If work has been [`HOPELESS`] in this many steps at the highest level, pushes are not its problem. A rule group
/// that can never be on time must not cost the senders their samples, nor the peers their queries.
const FUTILE_STEPS_MAX: u32 = 20;
/// Both are then spared for this many steps. Futile steps are also forgotten after this many without another.
const SPARED_STEPS: u32 = 1_200;

/// What has happened since the last step.
#[derive(Clone, Copy, Debug)]
pub struct Observation {
    /// See [`Deadlines::take_lateness`](crate::Deadlines::take_lateness).
    pub lateness: f64,
    pub lacks_cpu: bool,
    /// Whether a peer on the same machine [needs help](Decision::needs_help).
    pub peer_needs_help: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Decision {
    /// 0 if nothing is held back.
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
    level: usize,
    calm_steps: u32,
    futile_steps: u32,
    steps_since_futile: u32,
}

impl Controller {
    /// Makes the steps for the time since the last call. Under a flood, the caller waits for its turn like all other tasks,
    /// and so do the scrapes and evaluations that have yet to begin. Its delay therefore counts as lateness.
    pub fn advance(&mut self, observed: Observation, elapsed: Duration) -> Decision {
        let own_lateness = lateness(elapsed.saturating_sub(STEP), STEP);
        let steps = (elapsed.div_duration_f64(STEP) as u32).clamp(1, STEPS_AT_ONCE_MAX);
        self.count_futile_steps(observed, steps);

        let lateness = if observed.lacks_cpu { observed.lateness.max(own_lateness) } else { 0.0 };
        let helps_peer = observed.lacks_cpu && observed.peer_needs_help;
        (0..steps).fold(Decision::default(), |_, _| self.step(lateness, helps_peer))
    }

    fn step(&mut self, lateness: f64, helps_peer: bool) -> Decision {
        let is_futile = self.futile_steps >= FUTILE_STEPS_MAX;
        let needed = if lateness >= NEARLY_OVERDUE && !is_futile {
            LEVEL_MAX
        } else if lateness >= LATE || helps_peer {
            QUERY_PERMITS.len()
        } else {
            0
        };
        self.approach(needed);

        let permits = |levels: &[f64], level: usize| levels.iter().take(level).next_back().copied();
        Decision {
            level: self.level,
            queries: permits(&QUERY_PERMITS, self.level),
            pushes: permits(&PUSH_PERMITS, self.level.saturating_sub(QUERY_PERMITS.len())),
            cancels_queries: needed > 0 && self.level >= CANCELING_LEVEL_MIN,
            needs_help: lateness >= LATE && !is_futile,
        }
    }

    /// Judges the level that was in force during these steps. One that has yet to be applied cannot have been futile.
    fn count_futile_steps(&mut self, observed: Observation, steps: u32) {
        self.steps_since_futile = self.steps_since_futile.saturating_add(steps);
        if observed.lacks_cpu && observed.lateness >= HOPELESS && self.level == LEVEL_MAX {
            self.futile_steps += steps;
            self.steps_since_futile = 0;
        } else if self.steps_since_futile >= SPARED_STEPS {
            self.futile_steps = 0;
        }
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

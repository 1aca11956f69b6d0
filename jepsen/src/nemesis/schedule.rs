//! Generates the sequence of faults from the seed. The same seed and settings always give the same steps.

use std::time::Duration;

use super::partition::Shape;
use super::{Extent, Fault, Reach};
use crate::env::node::Clock;

/// The offsets in seconds by which one node's clock can jump.
const CLOCK_JUMPS_S: [i64; 7] = [1800, -3600, 86_400, -86_400, -100 * 86_400, 30, -30];
/// The rates at which one node's clock can run instead.
const CLOCK_RATES: [f64; 2] = [1.1, 0.9];
/// The offsets in seconds by which all clocks can jump together.
const CLOCKS_JUMPS_S: [i64; 2] = [86_400, -86_400];
const SLOW_BYTES_PER_SECOND: std::ops::Range<u64> = 256 << 10..1 << 20;
const SLOW_LINK_KILOBYTES: std::ops::Range<u32> = 64..512;
const LOSS_PERCENT: std::ops::Range<u8> = 5..40;

/// One fault, from injection to healing.
#[derive(Clone, Debug, PartialEq)]
pub struct Step {
    /// The fault-free time before the step.
    pub quiet: Duration,
    pub fault: Fault,
    /// The indexes of all nodes, with the affected ones first. If two are affected, the first loses power. In a network
    /// partition, the first nodes form the minority.
    pub order: Vec<usize>,
    pub hold: Duration,
    pub detail: Detail,
}

/// The randomly drawn parameters of a fault.
#[derive(Clone, Debug, PartialEq)]
pub enum Detail {
    None,
    Cut(Shape),
    LossPercent(u8),
    LinkKilobytes(u32),
    BytesPerSecond(u64),
    Clock(Clock),
    /// The number of nodes in the affected zone.
    ZoneNodes(usize),
    /// Whether the leaving node is killed instead of drained, and whether another node is killed in the meantime.
    Leave {
        dead: bool,
        disturbed: bool,
    },
}

impl Step {
    pub fn victims(&self) -> &[usize] {
        if let Detail::ZoneNodes(count) = self.detail {
            return &self.order[..count];
        }
        let nodes = self.order.len();
        let count = match self.fault.reach() {
            Reach::One => 1,
            Reach::Two => 2,
            Reach::Majority => nodes / 2 + 1,
            Reach::All | Reach::Across => nodes,
        };
        &self.order[..count]
    }

    /// Returns this step with all nodes in the zone of its first node as the affected ones. `zones` has each node's.
    pub fn aimed_at_zone(mut self, zones: &[usize]) -> Self {
        let zone = zones[self.order[0]];
        self.order.sort_by_key(|&node| zones[node] != zone);
        Self { detail: Detail::ZoneNodes(zones.iter().filter(|&&other| other == zone).count()), ..self }
    }

    /// Returns this step with `node` as the first affected node.
    pub fn aimed_at(mut self, node: usize) -> Self {
        self.order.retain(|&other| other != node);
        self.order.insert(0, node);
        self
    }
}

/// An endless sequence of steps.
#[derive(Debug)]
pub struct Schedule {
    rng: fastrand::Rng,
    faults: Vec<Fault>,
    quiet: Duration,
    /// The faults that have not occurred in this cycle. Drawing without replacement lets even a short run cover every
    /// fault.
    left: Vec<Fault>,
}

impl Schedule {
    /// Creates a schedule. `quiet` is the mean time between faults.
    pub fn new(rng: fastrand::Rng, faults: Vec<Fault>, quiet: Duration) -> Self {
        Self { rng, faults, quiet, left: Vec::new() }
    }

    /// Returns the next step for a cluster of `nodes` nodes, or `None` if no faults are selected.
    pub fn next(&mut self, nodes: usize) -> Option<Step> {
        if self.left.is_empty() {
            self.left = self.faults.clone();
            self.rng.shuffle(&mut self.left);
        }
        let fault = self.left.pop()?;
        let quiet = self.quiet.mul_f64(0.5 + self.rng.f64());
        let hold = Duration::from_millis(self.rng.u64(fault.hold_ms()));
        let mut order: Vec<usize> = (0..nodes).collect();
        self.rng.shuffle(&mut order);
        Some(Step { quiet, fault, order, hold, detail: self.detail(fault) })
    }

    fn detail(&mut self, fault: Fault) -> Detail {
        match fault {
            Fault::Partition => Detail::Cut(Shape::ALL[self.rng.usize(..Shape::ALL.len())]),
            Fault::LeaderAlone => Detail::Cut(Shape::Alone),
            Fault::Loss(_) => Detail::LossPercent(self.rng.u8(LOSS_PERCENT)),
            Fault::SlowLink(_) => Detail::LinkKilobytes(self.rng.u32(SLOW_LINK_KILOBYTES)),
            Fault::SlowDisk => Detail::BytesPerSecond(self.rng.u64(SLOW_BYTES_PER_SECOND)),
            Fault::Clock(Extent::All) => {
                Detail::Clock(Clock::Off(CLOCKS_JUMPS_S[self.rng.usize(..CLOCKS_JUMPS_S.len())]))
            }
            Fault::Clock(_) => Detail::Clock(match self.rng.usize(..CLOCK_JUMPS_S.len() + CLOCK_RATES.len()) {
                jump if jump < CLOCK_JUMPS_S.len() => Clock::Off(CLOCK_JUMPS_S[jump]),
                rate => Clock::Rate(CLOCK_RATES[rate - CLOCK_JUMPS_S.len()]),
            }),
            Fault::Replace => Detail::Leave { dead: true, disturbed: self.rng.bool() },
            Fault::Resize => Detail::Leave { dead: self.rng.bool(), disturbed: self.rng.bool() },
            _ => Detail::None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn steps(seed: u64, nodes: usize) -> Vec<Step> {
        let mut schedule = Schedule::new(fastrand::Rng::with_seed(seed), Fault::ALL.to_vec(), Duration::from_secs(2));
        (0..2 * Fault::ALL.len()).filter_map(|_| schedule.next(nodes)).collect()
    }

    #[test]
    fn a_seed_gives_the_same_steps() {
        assert_eq!(steps(7, 3), steps(7, 3));
        assert_ne!(steps(7, 3), steps(8, 3));
    }

    #[test]
    fn every_fault_has_its_turn_and_its_victims() {
        let steps = steps(7, 5);
        let mut faults: Vec<Fault> = steps[..Fault::ALL.len()].iter().map(|step| step.fault).collect();
        faults.sort_unstable();
        assert_eq!(faults, Fault::ALL);
        for step in &steps {
            let expected = match step.fault.reach() {
                Reach::One => 1,
                Reach::Two => 2,
                Reach::Majority => 3,
                Reach::All | Reach::Across => 5,
            };
            assert_eq!(step.victims().len(), expected, "{step:?}");
            assert!((1.0..=3.0).contains(&step.quiet.as_secs_f64()), "{step:?}");
        }
    }

    #[test]
    fn a_step_can_be_aimed_at_a_zone() {
        let step = Schedule::new(fastrand::Rng::with_seed(1), vec![Fault::KillZone], Duration::ZERO).next(6);
        assert_eq!(step.unwrap().aimed_at(4).aimed_at_zone(&[0, 1, 2, 0, 1, 2]).victims(), [4, 1]);
    }

    #[test]
    fn a_step_can_be_aimed() {
        let step =
            Schedule::new(fastrand::Rng::with_seed(1), vec![Fault::Kill(Extent::Leader)], Duration::ZERO).next(3);
        let step = step.unwrap().aimed_at(2);
        assert_eq!(step.victims(), [2]);
        assert_eq!(step.order.len(), 3);
    }
}

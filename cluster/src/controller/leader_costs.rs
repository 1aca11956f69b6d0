//! Balances the cost of leaderships. [`crate::placement`] makes every node the preferred leader of equally many partitions,
//! but one with a huge target or rule group costs its leader as much as several others.
//!
//! The leader of such a partition gives cheap ones away. Each change narrows the gap between two nodes,
//! so the changes end while the costs stay the same.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use pharos_model::{NodeId, PartitionId};

use super::{Observed, View};
use crate::placement::Replicas;

/// What each leadership costs beyond the reported work, mostly for replication.
const FIXED_MICROCORES: u64 = 2_000;
/// Smaller costs and differences do not matter.
const SMALL_MICROCORES: u64 = 3_000;
/// A change must gain more than this fraction of the busier node's load, so that costs can vary a little.
const SLACK_PARTS: u64 = 20;

/// The last reported cost of each partition. It stands in while a new leader measures, so that elections do not hold up
/// the balancing.
#[derive(Debug, Default)]
pub(crate) struct KnownCosts(BTreeMap<PartitionId, u64>);

impl KnownCosts {
    pub(crate) fn complete(&mut self, observed: &mut Observed) {
        for (partition, report) in &mut observed.partitions {
            self.0.extend(report.leader_microcores.map(|cost| (*partition, cost)));
            report.leader_microcores = self.0.get(partition).copied();
        }
    }
}

/// Returns the preferred leader of each partition, or `None` if equal numbers of leaderships will do. `current` has the
/// replicas of each partition, with its preferred leader first.
pub(super) fn preferred_leaders(view: View<'_>, current: &[Replicas]) -> Option<Vec<NodeId>> {
    let cost = |(partition, _)| view.observed.partitions.get(&partition)?.leader_microcores;
    let costs: Vec<Option<u64>> = view.placement().map(cost).collect();
    balance(current, &costs, |node| view.accepts_work(node))
}

fn balance(current: &[Replicas], costs: &[Option<u64>], accepts: impl Fn(NodeId) -> bool) -> Option<Vec<NodeId>> {
    let mut leaders: Vec<NodeId> = current.iter().map(|replicas| replicas.first().copied()).collect::<Option<_>>()?;
    let total: u64 = costs.iter().flatten().sum();
    if costs.contains(&None) {
        // The unknown partition may be a costly one, and equal numbers would then undo the changes that it has caused.
        return (total > SMALL_MICROCORES).then_some(leaders);
    }

    let usual = total.checked_div(costs.len() as u64)?.max(SMALL_MICROCORES);
    if costs.iter().flatten().all(|cost| *cost < usual + usual / 2) {
        return None;
    }

    let weights: Vec<u64> = costs.iter().flatten().map(|cost| cost + FIXED_MICROCORES).collect();
    let mut loads: BTreeMap<NodeId, u64> = current.iter().flatten().map(|node| (*node, 0)).collect();
    leaders.iter().zip(&weights).for_each(|(leader, weight)| *loads.entry(*leader).or_default() += weight);

    loop {
        let changes = current.iter().enumerate().flat_map(|(at, replicas)| replicas.iter().map(move |to| (at, *to)));
        let useful = changes.filter(|&(at, to)| {
            let load = loads[&leaders[at]];
            loads[&to] + weights[at] + SMALL_MICROCORES.max(load / SLACK_PARTS) < load && accepts(to)
        });
        // A new leader starts with empty caches, so the costly partitions stay if they can.
        let best = useful.min_by_key(|&(at, to)| (Reverse(loads[&leaders[at]]), weights[at], loads[&to]));
        let Some((at, to)) = best else { return Some(leaders) };

        *loads.entry(leaders[at]).or_default() -= weights[at];
        *loads.entry(to).or_default() += weights[at];
        leaders[at] = to;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::placement::{Candidate, target};

    const USUAL: Option<u64> = Some(SMALL_MICROCORES);

    fn nine_nodes() -> Vec<Replicas> {
        let hosts = Vec::from_iter((0..9).map(|at| Candidate { node: NodeId(at), zone: (at % 3).to_string() }));
        target(&hosts, 72, 3, &[])
    }

    fn firsts(placed: &[Replicas]) -> Vec<NodeId> {
        placed.iter().map(|replicas| replicas[0]).collect()
    }

    fn prefer(placed: &mut [Replicas], leaders: &[NodeId]) {
        placed.iter_mut().zip(leaders).for_each(|(replicas, leader)| replicas.sort_by_key(|node| node != leader));
        assert_eq!(firsts(placed), leaders, "a leader has a replica");
    }

    #[test]
    fn the_leader_of_a_huge_target_keeps_it_and_gives_the_others_away() {
        let mut placed = nine_nodes();
        let mut costs = [USUAL; 72];
        let busiest = placed[0][0];
        costs[0] = Some(20 * SMALL_MICROCORES);
        assert_eq!(balance(&placed, &costs, |_| false), Some(firsts(&placed)));
        let leaders = balance(&placed, &costs, |_| true).unwrap();
        assert_eq!(Vec::from_iter((0..72).filter(|at| leaders[*at] == busiest)), [0]);

        prefer(&mut placed, &leaders);
        costs[0] = None;
        assert_eq!(balance(&placed, &costs, |_| true), Some(leaders), "its leader has restarted");
        assert_eq!(balance(&placed, &[USUAL; 72], |_| true), None, "the target is gone");
    }

    #[test]
    fn cheap_partitions_count_with_their_own_cost_and_not_with_the_mean() {
        let placed: Vec<Replicas> = (0..24).map(|at| (at..at + 3).map(|node| NodeId(node % 3)).collect()).collect();
        let mut costs = [Some(1_000); 24];
        costs[..2].fill(Some(60_000));
        let leaders = balance(&placed, &costs, |_| true).unwrap();
        assert_eq!(leaders.iter().filter(|leader| **leader == NodeId(2)).count(), 20);
    }

    #[test]
    fn small_costs_and_small_differences_change_nothing() {
        let placed = nine_nodes();
        assert_eq!(balance(&placed, &[None; 72], |_| true), None);
        let mut costs = [Some(0); 72];
        costs[0] = USUAL;
        assert_eq!(balance(&placed, &costs, |_| true), None);
        costs[0] = Some(SMALL_MICROCORES + FIXED_MICROCORES);
        assert_eq!(balance(&placed, &costs, |_| true), Some(firsts(&placed)));
    }

    #[test]
    fn changes_become_rare_although_the_costs_keep_varying() {
        for seed in 0..30 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut placed = nine_nodes();
            let usual = Vec::from_iter((0..72).map(|at| random.u64(2_000..if at < 12 { 40_000 } else { 4_000 })));
            let mut late_changes = 0;
            for round in 0..100 {
                let costs = Vec::from_iter(usual.iter().map(|cost| Some(cost * random.u64(97..=103) / 100)));
                let leaders = balance(&placed, &costs, |_| true).unwrap();
                late_changes += usize::from(round >= 50 && leaders != firsts(&placed));
                prefer(&mut placed, &leaders);
                assert_eq!(balance(&placed, &costs, |_| true), Some(leaders), "seed {seed}");
            }
            assert!(late_changes <= 2, "seed {seed}: {late_changes}");
        }
    }
}

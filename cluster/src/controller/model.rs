//! A seeded model of a cluster for testing the controller. Nodes die, return, join, are drained and are removed.
//! Half of the clusters have cells, and half repair themselves.
//! Observations are stale. Steps arrive late, twice or never, which models a controller crash between any two of them.
//!
//! [`world::World::check`] runs after every round. Once the faults have stopped, the test checks that the cluster
//! reaches its target, and that no more replicas were copied than the membership changes required.

mod group;
mod world;

use super::Imbalance;
use pharos_fs::sim::Random;
use pharos_model::NodeId;
use world::World;

/// Number of rounds with faults, followed by the number of rounds allowed for convergence.
const FAULTY_ROUNDS: u64 = 120;
const CALM_ROUNDS: u64 = 600;
/// Short enough for nodes to return before, during and after their repair.
const REPAIR_ROUNDS: u64 = 8;
/// All seeds take minutes without optimization, so a debug build runs fewer.
const SEEDS: u64 = if cfg!(debug_assertions) { 100 } else { 2000 };

fn run(seed: u64) {
    let mut random = Random(seed.wrapping_mul(0x1234_5678_9abc_def1));
    let zones = random.below(4);
    let partitions = 2 + random.below(5) as u16;
    let mut world = World::new(seed, partitions, zones);
    for _ in 0..random.below(5) {
        world.join();
    }
    if seed % 2 == 1 {
        world.use_cells();
        (0..3).for_each(|_| world.join());
    }
    if seed % 4 >= 2 {
        world.repair_after(REPAIR_ROUNDS);
    }

    // Half of the runs start from a converged cluster.
    if random.below(2) == 0 {
        (0..200).for_each(|_| world.round(false));
    }

    for _ in 0..FAULTY_ROUNDS {
        world.change();
        world.round(true);
        world.check();
    }

    world.heal();
    let settled = (0..CALM_ROUNDS).any(|_| {
        world.round(false);
        world.check();
        world.is_settled()
    });

    assert!(settled, "seed {seed} does not settle:\n{}", world.describe());
    assert_eq!(world.left(), Imbalance::default(), "seed {seed} has settled, and something is left");
    world.check_copies();
}

fn run_seeds(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        let failed = std::panic::catch_unwind(|| run(seed));
        assert!(failed.is_ok(), "seed {seed}");
    }
}

#[test]
fn the_cluster_settles_and_loses_nothing_whatever_happens_on_the_way() {
    run_seeds(0..SEEDS);
}

#[test]
fn two_nodes_that_die_one_after_the_other_are_replaced_despite_late_steps() {
    for seed in 0..SEEDS / 5 {
        let nodes = 5 + seed % 3;
        let mut world = World::new(seed, 6, 0);
        if seed % 2 == 1 {
            world.use_cells();
        }
        world.repair_after(REPAIR_ROUNDS);
        (1..nodes).for_each(|_| world.join());
        (0..CALM_ROUNDS / 2).for_each(|_| world.round(false));

        for death in 0..2 {
            world.kill(&[NodeId(1 + (seed + death) % nodes)]);
            for _ in 0..CALM_ROUNDS / 2 {
                world.round(true);
                world.check();
            }
            assert!(world.is_whole(), "seed {seed}, death {death}:\n{}", world.describe());
        }
    }
}
